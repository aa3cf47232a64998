//! `--starve`: lowers the capacity of a local cluster, so that this machine can overload it.

use std::fs;
use std::sync::Arc;

use rustix::thread::{CpuSet, Pid, sched_getaffinity, sched_setaffinity};

use crate::CliError;

/// The busy loops, which end when this is dropped.
pub(super) struct Starvation {
    _alive: Arc<()>,
}

impl Starvation {
    /// Moves the nodes and `loops` busy loops to one core, and this thread to the others.
    pub(super) fn begin(nodes: &[u32], loops: u16) -> Result<Starvation, CliError> {
        let mut others = sched_getaffinity(None).map_err(std::io::Error::from)?;
        let core = (0..CpuSet::MAX_CPU).find(|core| others.is_set(*core));
        let Some(core) = core.filter(|_| others.count() > 1) else {
            return Err(CliError::Usage("--starve needs two cores".to_owned()));
        };
        let mut shared = CpuSet::new();
        shared.set(core);
        others.unset(core);
        for node in nodes {
            for thread in fs::read_dir(format!("/proc/{node}/task"))? {
                let id = thread?.file_name().to_str().and_then(|id| id.parse().ok());
                if let Some(id) = id.and_then(Pid::from_raw) {
                    // The thread may have ended. A new one inherits the core.
                    sched_setaffinity(Some(id), &shared).ok();
                }
            }
        }
        let alive = Arc::new(());
        // The loops inherit the core from this thread.
        sched_setaffinity(None, &shared).map_err(std::io::Error::from)?;
        for _ in 0..loops {
            let alive = Arc::downgrade(&alive);
            let spin = move || {
                while alive.strong_count() > 0 {
                    std::hint::spin_loop();
                }
            };
            std::thread::Builder::new().name("busy-loop".to_owned()).spawn(spin)?;
        }
        sched_setaffinity(None, &others).map_err(std::io::Error::from)?;
        Ok(Starvation { _alive: alive })
    }
}
