//! Storage: the log, checkpoints and the identity file under crashes, damage and full disks.

mod checkpoint_cycle;
mod checkpoint_damage;
mod checkpoint_faults;
mod checkpoint_power;
mod checkpoint_site;
mod checkpoint_space;
#[path = "../kit/dice.rs"]
mod dice;
mod identity;
#[path = "../kit/skip.rs"]
mod skip;
mod wal_crash;
mod wal_damage;
mod wal_driver;
mod wal_room;
mod wal_world;
