//! Tools for the data directories of stopped nodes: [`doctor`] inspects one, and [`recover`] builds
//! a new cluster from those that survive a lost quorum.

pub mod doctor;
mod pages;
pub mod recover;
