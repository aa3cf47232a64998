//! Clusters of real processes on the loopback: races, kills, stops, resizing and upgrades.

mod clients;
mod clock;
mod deletion;
mod disk;
mod doctor;
mod expiry;
mod formats;
mod handover;
mod harness;
mod identity;
mod layout;
mod lifecycle;
mod membership;
mod monitoring;
mod quorum;
mod race;
mod recover;
mod restart;
mod retry;
mod shards;
mod snapshot;
mod spread;
mod steps;
mod stopped;
mod total;
mod versions;
