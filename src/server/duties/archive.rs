//! Finds the orders and keys whose time is over, and proposes `Archive` for them.
//!
//! A search is repeated by a new leader, in each hour of ledger time, and under a new retention.
//! It keeps nothing but its position, and the ledger checks each row again.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::server::ledger::cart::LineRef;
use crate::server::ledger::order::ArchiveCursor;
use crate::server::ledger::{Answer, Archive, Command, LeaderId, UnixMs};
use crate::server::routing::Router;
use crate::server::runtime;
use crate::server::shard::ShardHandle;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(2);
/// The ledger time between two searches, in ms. Records are forgotten by the hour.
const SEARCH_EVERY_MS: u64 = 3_600_000;

/// The facts whose change calls for a new search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct SearchOccasion {
    leader: LeaderId,
    period: u64,
    sold_retention_ms: u64,
}

/// The task that forgets orders. Every node runs one per shard.
pub(crate) struct Archiver {
    shard: ShardHandle,
    router: Arc<Router>,
    stop: watch::Receiver<bool>,
}

impl Archiver {
    /// Runs on the shard's runtime until the node stops.
    pub(crate) async fn run(shard: ShardHandle, router: Arc<Router>, stop: watch::Receiver<bool>) {
        let (task, mut done) = (Archiver { shard, router, stop }, None);
        while !*task.stop.borrow() {
            let occasion = task.occasion();
            if occasion.is_none() || (occasion != done && task.search().await.is_some()) {
                done = occasion;
            }
            runtime::tick(POLL_INTERVAL).await;
        }
    }

    /// Returns `None` on a follower, and while a clean-up may still retain records.
    fn occasion(&self) -> Option<SearchOccasion> {
        let leader = self.shard.group().leadership().filter(|_| self.shard.leads())?.id;
        let ledger = &self.shard.replica().read().ledger;
        (ledger.has_v8_rules() && !ledger.has_records_to_forget()).then(|| SearchOccasion {
            leader,
            period: ledger.now().0 / SEARCH_EVERY_MS,
            sold_retention_ms: ledger.capacity().sold_retention_ms,
        })
    }

    /// Searches the whole shard. Returns `None` if the search must be repeated.
    async fn search(&self) -> Option<()> {
        let mut next = Some(ArchiveCursor::default());
        while let Some(from) = next.filter(|_| !*self.stop.borrow()) {
            let began = runtime::now();
            let (found, after) = self.shard.replica().read().ledger.due_sales(from);
            next = after;
            if let Some(archive) = found {
                let command = Command::Archive(self.without_kept_lines(archive)?);
                let deadline = runtime::now() + COMMAND_TIMEOUT;
                let reply = self.router.command_on(self.shard.shard(), command, deadline).await;
                reply.into_answer().filter(|answer| *answer == Answer::Noted)?;
            }
            // The callers get at least half of the shard's time.
            runtime::sleep(runtime::now() - began).await;
        }
        Some(())
    }

    /// Leaves out the orders of which another shard keeps a line, such as a seat.
    fn without_kept_lines(&self, mut archive: Archive) -> Option<Archive> {
        for row in std::mem::take(&mut archive.sales) {
            let (lines, now) = {
                let ledger = &self.shard.replica().read().ledger;
                (ledger.lines_elsewhere(row), ledger.now())
            };
            let kept: Option<Vec<_>> = lines.iter().map(|line| self.is_kept(line, now)).collect();
            archive.sales.extend((!kept?.contains(&true)).then_some(row));
        }
        Some(archive)
    }

    /// Returns `None` if this node's replica may not have applied the line yet.
    fn is_kept(&self, line: &LineRef, now: UnixMs) -> Option<bool> {
        let shard = self.router.shard(line.site.shard)?;
        let is_current = shard.leads() || shard.replica().is_caught_up();
        is_current.then(|| shard.replica().read().ledger.keeps_line(line, now))
    }
}
