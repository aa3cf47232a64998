//! Self-monitoring: a full or hung disk, full memory, clock skew, slow links and stopped Raft
//! cores.

pub(super) mod clocks;
pub(super) mod full_disk;
pub(super) mod full_memory;
pub(super) mod leases;
pub(super) mod links;
pub(super) mod log_status;
mod lost_files;
pub(super) mod monitor;
pub(super) mod overload;
pub(super) mod supervision;
pub(super) mod witness;
