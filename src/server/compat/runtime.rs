//! Tasks and timers, real or simulated.

pub use crate::runtime::{
    Elapsed, Instant, JoinHandle, Rt, now, sleep, sleep_until, spawn, timeout, timeout_at, work,
    yield_now,
};
#[cfg(feature = "sim")]
pub use crate::runtime::{cost_of_a_command, is_running, since_start_ms};

/// The life of a simulated node.
#[cfg(feature = "sim")]
pub mod life {
    pub use crate::runtime::life::{Life, SimRt, spawn_in_the_world, take_panics, unrest};
}
