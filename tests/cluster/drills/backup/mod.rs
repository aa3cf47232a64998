//! Backups through damage, kills and full disks, and the clusters that are restored from them.

mod access;
mod bases;
mod bottleneck;
mod copy;
mod damage;
mod follow;
mod sale;
mod shop;
