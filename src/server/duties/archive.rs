//! Finds the sales and keys whose time is over, and proposes `Archive` for them.
//!
//! A search is repeated by a new leader, in each hour of ledger time, and under a new retention.
//! It keeps nothing but its position, and the ledger checks each row again.
//!
//! With history, each command makes a file. Rows are therefore gathered, and the last few wait
//! until one of them is overdue.

use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::shop::order::ArchiveCursor;
use holdfast_ledger::{
    ARCHIVED_RECORDS_MAX, Answer, Archive, Command, LeaderId, Ledger, Precheck, RecordAddress,
    Rule, ShardId, UnixMs,
};
use tokio::sync::watch;

use crate::routing::Router;
use crate::runtime;
use crate::shard::{Outcome, ShardHandle};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(2);
/// The ledger time between two searches, in ms. Records are forgotten by the hour.
const SEARCH_EVERY_MS: u64 = 3_600_000;
/// The longest wait of a due row for others, in ms, unless receipts are kept for less.
const OVERDUE_MS: u64 = 86_400_000;
/// The volumes that may wait for this node's disk and index. A lookup searches these one by one.
const UNSAVED_MAX: usize = 3;
/// The pause before a command that had to wait is tried again.
const RETRY_AFTER: Duration = Duration::from_millis(10);

/// The pause after a full command on a busy shard, as a multiple of its duration. About one call in
/// so many then waits for such a command.
const PAUSE_FACTOR: u32 = 500;
/// The longest such pause. A busy shard then files 200 records a second.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// A search that has lasted this long uses [`CATCH_UP_FACTOR`]. A shard that is never idle could
/// otherwise sell faster than it files, until its memory is full.
const CATCH_UP_AFTER: Duration = Duration::from_secs(3 * 3_600);
const CATCH_UP_FACTOR: u32 = 4;

/// The facts whose change calls for a new search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct SearchOccasion {
    leader: LeaderId,
    period: u64,
    sold_retention_ms: u64,
    history_ms: u64,
    keeps_every_sale: bool,
}

/// The task that files or forgets rows. Every node runs one per shard.
pub(crate) struct Archiver {
    shard: ShardHandle,
    router: Arc<Router>,
    stop: watch::Receiver<bool>,
}

impl Archiver {
    /// Runs on the shard's runtime until the node stops.
    pub(crate) async fn run(shard: ShardHandle, router: Arc<Router>, stop: watch::Receiver<bool>) {
        let task = Archiver { shard, router, stop };
        let mut done = None;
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
        let leader = self.shard.group().leadership()?.id;
        if !self.shard.leads() {
            return None;
        }
        let ledger = &self.shard.replica().read().ledger;
        if !ledger.follows(Rule::OrdersLeaveWithTheirLines) {
            return None;
        }
        if ledger.has_records_to_forget() {
            return None;
        }
        Some(SearchOccasion {
            leader,
            period: ledger.settled_time().0 / SEARCH_EVERY_MS,
            sold_retention_ms: ledger.capacity().sold_retention_ms,
            history_ms: ledger.capacity().history_ms,
            keeps_every_sale: ledger.capacity().keeps_every_sale,
        })
    }

    /// Searches the whole shard. Returns `None` if the search must be repeated.
    async fn search(&self) -> Option<()> {
        let empty = || Archive::of(self.shard.shard());
        let mut next = Some(ArchiveCursor::default());
        let mut gathered = empty();
        let mut records = 0;
        let catch_up_at = runtime::now() + CATCH_UP_AFTER;
        while let Some(from) = next.filter(|_| !*self.stop.borrow()) {
            let began = runtime::now();
            let mut factor = 1;
            let (found, after) = self.shard.replica().read().ledger.due_sales(from);
            next = after;
            if let Some(found) = found {
                let found = self.without_kept_rows(found)?;
                let more = self.records_of(&found, 0).max(found.named());
                if records + more > ARCHIVED_RECORDS_MAX {
                    self.propose(std::mem::replace(&mut gathered, empty())).await?;
                    records = 0;
                    factor = if began < catch_up_at { PAUSE_FACTOR } else { CATCH_UP_FACTOR };
                }
                gathered.sales.extend(found.sales);
                gathered.adjusted.extend(found.adjusted);
                records += more;
            }
            let applied = || self.shard.replica().read().ledger.history().point();
            give_way(runtime::now() - began, factor, applied).await;
        }
        let limits = self.shard.replica().read().ledger.capacity();
        let overdue_ms = limits.sold_retention_ms_min.min(OVERDUE_MS);
        let may_wait = limits.history_ms > 0 && self.records_of(&gathered, overdue_ms) == 0;
        // A command without rows still forgets the old volumes.
        self.propose(if may_wait { empty() } else { gathered }).await
    }

    /// Counts the records that have been due for `ms`.
    fn records_of(&self, archive: &Archive, ms: u64) -> usize {
        let ledger = &self.shard.replica().read().ledger;
        archive.due_records(ledger, UnixMs(ledger.settled_time().0.saturating_sub(ms))).sum()
    }

    /// Repeats a command until it has no work left. One volume may lack the room for all its rows.
    async fn propose(&self, archive: Archive) -> Option<()> {
        let replica = self.shard.replica();
        let command = Command::Archive(archive);
        while matches!(replica.read().ledger.precheck(&command), Precheck::Admit(_)) {
            if *self.stop.borrow() || !self.shard.leads() {
                return None;
            } else if replica.read().ledger.history().unsaved().len() >= UNSAVED_MAX {
                // On a full disk, this lasts until there is room.
                self.forget_volumes().await;
                runtime::tick(runtime::IDLE_TICK).await;
                continue;
            }
            let outcome = self.send(command.clone()).await;
            if outcome == Outcome::Overloaded {
                runtime::sleep(RETRY_AFTER).await;
            } else if outcome != Outcome::Answered(Answer::Noted) {
                return None;
            }
        }
        Some(())
    }

    /// A shorter history must free the disk even while nothing can be filed.
    async fn forget_volumes(&self) {
        let command = Command::Archive(Archive::of(self.shard.shard()));
        if matches!(self.shard.replica().read().ledger.precheck(&command), Precheck::Admit(_)) {
            self.send(command).await;
        }
    }

    async fn send(&self, command: Command) -> Outcome {
        let deadline = runtime::now() + COMMAND_TIMEOUT;
        self.router.command_on(self.shard.shard(), command, deadline).await.outcome
    }

    /// Leaves out the rows that another shard keeps, such as the order of a seat there.
    fn without_kept_rows(&self, mut archive: Archive) -> Option<Archive> {
        for row in std::mem::take(&mut archive.sales) {
            archive.sales.extend((!self.is_kept(row)?).then_some(row));
        }
        Some(archive)
    }

    fn is_kept(&self, row: RecordAddress) -> Option<bool> {
        let (mut lines, order, now) = {
            let ledger = &self.shard.replica().read().ledger;
            (ledger.lines_elsewhere(row), ledger.order_elsewhere(row), ledger.settled_time())
        };
        if let Some(order) = order {
            match self
                .read(order.shard, |it| it.lines_that_may_keep(&order.id, &order.tenant, now))?
            {
                Some(siblings) => lines.extend(siblings),
                None => return Some(true),
            }
        }
        lines.iter().try_fold(false, |is_kept, line| {
            Some(is_kept || self.read(line.site.shard, |ledger| ledger.keeps_line(line, now))?)
        })
    }

    /// Returns `None` if this node's replica may not have applied the record yet.
    fn read<T>(&self, shard: ShardId, read: impl FnOnce(&Ledger) -> T) -> Option<T> {
        let shard = self.router.shard(shard)?;
        let is_current = shard.leads() || shard.replica().is_caught_up();
        is_current.then(|| read(&shard.replica().read().ledger))
    }
}

/// Pauses for as long as a step `took`, and up to `factor` times while callers change the `state`.
/// The looks become rarer, so that a short gap between calls does not end the pause.
async fn give_way<T: PartialEq>(took: Duration, factor: u32, state: impl Fn() -> T) {
    let until = runtime::now() + (took * factor).min(PAUSE_MAX);
    let mut gap = took.min(POLL_INTERVAL);
    loop {
        let before = state();
        runtime::sleep(gap).await;
        gap = (gap * 2).min(POLL_INTERVAL);
        if runtime::now() >= until || state() == before {
            return;
        }
    }
}

#[cfg(all(test, not(feature = "sim")))]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn pause_ends_at_once_on_an_idle_shard_and_at_its_limit_on_a_busy_one() {
        let (took, looks) = (Duration::from_millis(1), Cell::new(0));
        give_way(took, PAUSE_FACTOR, || looks.set(looks.get() + 1)).await;
        assert!(looks.get() <= 2);
        let began = runtime::now();
        give_way(took, PAUSE_FACTOR, || looks.replace(looks.get() + 1)).await;
        assert!(runtime::now() - began >= took * PAUSE_FACTOR);
    }
}
