//! Detects components that have stopped permanently, so that the process exits.
//!
//! A restart rebuilds everything from the log and the pages, so no component is restarted alone. A
//! full disk is not such a failure: the node waits for space.

use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::node::controller::NodeController;
use crate::node::running::RunningNode;
use crate::raft::Group;
use crate::runtime::{self, vital};

/// Time between two probes of a Raft core.
const PROBE_EVERY: Duration = Duration::from_millis(500);
/// A core is stuck after this many periods without a response or a reason to wait. Periods are
/// counted on the core's own thread, so a stopped or starved process does not use them up.
const SILENT_PERIODS_MAX: u32 = 30;

/// Starts probing the Raft core of every shard.
pub(crate) fn start(controller: &Arc<NodeController>, running: &Arc<RunningNode>) {
    for (shard, spawner) in running.shards.iter().zip(&running.spawners) {
        let controller = Arc::downgrade(controller);
        let running = Arc::downgrade(running);
        spawner(Box::pin(supervise(controller, running, shard.group().clone())));
    }
}

async fn supervise(controller: Weak<NodeController>, running: Weak<RunningNode>, group: Group) {
    let cause = loop {
        runtime::tick(PROBE_EVERY).await;
        if running.strong_count() == 0 {
            return;
        }
        let mut applied = group.replica().read().applied;
        let is_busy = || {
            let before = std::mem::replace(&mut applied, group.replica().read().applied);
            let log = running.upgrade().map(|live| live.log.health());
            before != applied || log.and_then(|log| log.oldest_unsynced) >= Some(PROBE_EVERY)
        };
        if let Err(cause) = await_probe(group.probe(), PROBE_EVERY, is_busy).await {
            break cause;
        }
    };
    // A failed log and an unknown schema version stop the core too, and have their own messages.
    let log_works = running.upgrade().is_some_and(|live| live.log.health().failed.is_none());
    if log_works
        && group.replica().beyond().is_none()
        && let Some(controller) = controller.upgrade()
    {
        let why = format!(
            "the replica of shard {} has stopped: {cause}. The process exits; start it again, and \
             run `holdfast doctor DATA_DIR` if this repeats",
            group.shard()
        );
        controller.fail(why, false).await;
    }
}

/// Waits for a probe, without a limit while `is_busy` explains the delay.
async fn await_probe(
    probe: impl Future<Output = Result<(), String>> + Send,
    period: Duration,
    mut is_busy: impl FnMut() -> bool,
) -> Result<(), String> {
    let mut probe = std::pin::pin!(probe);
    let mut silent = 0;
    while silent < SILENT_PERIODS_MAX {
        if let Ok(response) = runtime::timeout(period, probe.as_mut()).await {
            return response;
        }
        silent = if is_busy() { 0 } else { silent + 1 };
    }
    Err("its Raft core does not respond".to_owned())
}

/// Installs a panic hook that reports the loss of a vital thread, or of any task on one. This
/// covers the tasks and threads that openraft and sled start themselves.
pub fn install_panic_hook() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let thread = std::thread::current();
        let name = thread.name().unwrap_or_default();
        let cause = panic.payload_as_str().unwrap_or("no message");
        if name.starts_with("pages") {
            // sled panics on some disk errors. These threads catch that and fail the checkpoint.
            let at = panic.location().map(ToString::to_string);
            crate::error!(cause, at, "work on a page database failed");
            return;
        }
        if is_vital(name) {
            vital::report(format!("the thread `{name}` panicked: {cause:?}"));
        }
        print(panic);
    }));
}

/// Threads that serve requests are not vital: a panic there costs one request, and must not let a
/// client stop the node. Their long-lived tasks use [`vital::task`].
fn is_vital(thread: &str) -> bool {
    ["shard-", "log-", "sled-io-"].iter().any(|prefix| thread.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::fixtures::{Alone, run};

    #[test]
    fn silent_core_is_given_up_only_once_it_has_no_reason_to_wait() {
        run(async {
            let mut periods = 0;
            let is_busy = || {
                periods += 1;
                periods <= 2 * SILENT_PERIODS_MAX
            };
            let probed = await_probe(std::future::pending(), Duration::from_millis(1), is_busy);
            assert!(probed.await.is_err());
            assert_eq!(periods, 3 * SILENT_PERIODS_MAX);
        });
    }

    #[test]
    fn probe_fails_once_the_core_has_stopped() {
        run(async {
            let alone = Alone::start().await;
            assert_eq!(alone.group.probe().await, Ok(()));
            alone.group.shutdown().await;
            assert!(alone.group.probe().await.is_err());
        });
    }
}
