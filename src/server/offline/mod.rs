//! Tools that run without a node: [`doctor`] inspects a data directory, [`backup`] writes and reads
//! the files of a backup, and [`recover`] builds a new cluster from either.

pub mod backup;
pub mod doctor;
pub mod history_repair;
mod pages;
pub mod recover;
pub mod volumes;
