//! Keeps this node's files of a shard's history: saves, indexes, verifies and fetches its volumes.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use holdfast_ledger::shop::history::{Volume, VolumeName};
use tokio::sync::watch;

use crate::routing::{MemberSpec, Router};
use crate::runtime::{self, REST_TICK};
use crate::shard::ShardHandle;
use crate::storage::history::{ShardHistory, UpkeepRequest};

/// Each volume is verified in one minute of the week, which follows from its number. So a start
/// reads none, and a node that restarts often still reads them all.
const MINUTES_OF_WEEK: u64 = 7 * 24 * 60;
/// The longest wait for one member's copy of a volume.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The task that every node runs for each shard.
pub(crate) struct HistoryKeeper {
    shard: ShardHandle,
    router: Arc<Router>,
    files: Arc<ShardHistory>,
}

impl HistoryKeeper {
    /// Runs on the shard's runtime until the node stops.
    pub(crate) async fn run(
        shard: ShardHandle,
        router: Arc<Router>,
        mut stop: watch::Receiver<bool>,
    ) {
        let Some(files) = shard.replica().history().cloned() else { return };
        let keeper = HistoryKeeper { shard, router, files };
        let work = async {
            while keeper.shard.replica().read().ledger.history().end() == 0 {
                keeper.files.has_work.notified().await;
            }
            join(keeper.keep_up(), keeper.fetch_missing()).await
        };
        tokio::select! {
            biased;
            _ = stop.wait_for(|has_stopped| *has_stopped) => {}
            _ = work => {}
        }
    }

    async fn keep_up(&self) {
        let replica = self.shard.replica();
        let mut minute = self.minute();
        let mut is_idle = false;
        let mut is_settled = false;
        loop {
            let now = self.minute();
            let mut has_more = false;
            // The list of a replica that has diverged must delete no file.
            if replica.is_suspect() {
                is_settled = false;
            } else if !(is_idle && is_settled && now == minute) {
                let mut request = UpkeepRequest::of(replica.read().ledger.history());
                request.rescans = is_idle || now != minute;
                request.flushes = is_idle;
                if std::mem::replace(&mut minute, now) != now {
                    request.checks = self.due_for_check(now);
                }
                let progress = self.files.keep_up(request).await;
                replica.drop_saved_volumes(&progress.saved);
                has_more = progress.has_more;
                is_settled = progress.is_settled;
            }
            // Half a tick at least, so that a steady stream of volumes never looks idle.
            let until = runtime::next_tick(runtime::now() + REST_TICK / 2, REST_TICK);
            is_idle = !has_more
                && runtime::timeout_at(until, self.files.has_work.notified()).await.is_err();
        }
    }

    /// The time of the last entry would skip the minutes, and the volumes, of every quiet night.
    fn minute(&self) -> u64 {
        let state = self.shard.replica().read();
        state.time().unwrap_or(state.ledger.now()).0 / 60_000
    }

    fn due_for_check(&self, minute: u64) -> Vec<VolumeName> {
        let state = self.shard.replica().read();
        let history = state.ledger.history();
        let numbers = (minute % MINUTES_OF_WEEK) as u32..history.end();
        numbers.step_by(MINUTES_OF_WEEK as usize).filter_map(|it| history.volume(it)).collect()
    }

    async fn fetch_missing(&self) {
        loop {
            runtime::tick(REST_TICK).await;
            let missing = self.files.health().missing;
            let mut members = if missing.is_empty() { Vec::new() } else { self.router.others() };
            // The leader has the most to do.
            members.sort_by_key(|member| Some(member.node) == self.shard.group().leader());
            for name in missing {
                let Some(volume) = self.fetch(name, &mut members).await else {
                    self.files.note_unobtainable(name);
                    runtime::yield_now().await;
                    continue;
                };
                self.files.note_obtained(name);
                if let Err(error) = self.files.receive(volume).await {
                    crate::debug!(%error, "cannot store a volume");
                    break;
                }
            }
        }
    }

    /// Asks each member in turn. The one that answers is the first for the next volume.
    async fn fetch(&self, name: VolumeName, members: &mut [MemberSpec]) -> Option<Volume> {
        for _ in 0..members.len() {
            let shard = self.shard.shard();
            let deadline = runtime::now() + FETCH_TIMEOUT;
            if let Some(volume) = self.router.volume_at(&members[0], shard, name, deadline).await {
                return Some(volume);
            }
            members.rotate_left(1);
        }
        None
    }
}
