//! Limits how many clusters run at once. Most of them wait for timers, so they can share cores.

use parking_lot::{Condvar, Mutex};

/// Clusters that share two cores.
const PER_TWO_CORES: usize = 3;

static TAKEN: Mutex<usize> = Mutex::new(0);
static FREED: Condvar = Condvar::new();

/// A permit to run a cluster, returned on drop.
#[derive(Debug)]
pub(crate) struct Turn {
    shares: usize,
}

impl Turn {
    /// Waits for a share of two cores or, if `undisturbed`, for both. Blocks the thread: each test
    /// has one of its own, and nothing on it runs before its cluster does.
    pub(crate) fn wait(undisturbed: bool) -> Turn {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let all = (cores / 2).max(1) * PER_TWO_CORES;
        let shares = if undisturbed { PER_TWO_CORES } else { 1 };
        let mut taken = TAKEN.lock();
        FREED.wait_while(&mut taken, |taken| *taken + shares > all);
        *taken += shares;
        Turn { shares }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        *TAKEN.lock() -= self.shares;
        FREED.notify_all();
    }
}
