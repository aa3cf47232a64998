//! Clusters of real processes on the loopback: races, kills, stops, resizing and upgrades.

mod drills;
mod formats;
mod harness;
mod identity;
mod layout;
mod monitoring;
mod race;
mod retry;
mod total;
