//! Tests that take long or check the timers of a node. `make test-long` runs them.

mod access;
mod certificates;
mod clients;
mod clock;
mod dashboard;
mod deletion;
mod disk;
mod doctor;
mod draw;
mod events;
mod expiry;
mod handover;
mod lifecycle;
mod membership;
mod quorum;
mod recover;
mod restart;
mod seats;
mod shards;
mod snapshot;
mod spread;
mod steps;
mod stopped;
mod traces;
mod versions;
mod waiting;
