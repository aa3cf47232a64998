//! The resources of a real node: threads, sockets, file descriptors and memory.

mod certificates;
pub(crate) mod descriptors;
mod http_ports;
pub(crate) mod memory;
pub(crate) mod startup_log;
pub(crate) mod threads;
