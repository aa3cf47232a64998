//! Repeats a shard's messages to the other shards of its spread items until they are answered.
//!
//! The ledger lists these duties: unacknowledged transfers, outdated copies, and unfinished
//! deletions and lowerings. A new leader therefore resumes them, and every message reflects applied
//! state. The task keeps only retry delays and a cursor, which stops an unresponsive shard from
//! starving the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use holdfast_ledger::{
    AcceptStock, Answer, BucketId, BucketRef, Command, CopyAnswered, Delete, Duty, DutyCursor,
    ItemRef, NoteWriteOffs, OrdersTold, Refusal, SettleStock, ShardId,
};
use tokio::sync::watch;

use super::cancellation::call_off;
use super::exchange::StockExchange;
use super::layout_upkeep::LayoutUpkeep;
use super::lowering::advance_lowering;
use crate::raft::AppliedState;
use crate::runtime::{self, Instant};
use crate::shard::ShardHandle;

/// The interval between polls while the shard has duties.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The delay before an unacknowledged transfer is repeated. The receiver usually settles it sooner.
const DELIVER_AFTER: Duration = Duration::from_millis(40);
/// The initial and maximum retry delay.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));
/// The maximum number of buckets and items whose duties one poll reads.
const DUTIES_PER_POLL: usize = 256;

/// Identifies a duty across retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum DutyKey {
    Deliver(BucketPair),
    Copy(ItemRef, ShardId),
    Item(ItemRef),
    Report(BucketRef),
    Drain(BucketRef),
    CallOff(BucketRef),
}

type BucketPair = (BucketRef, BucketId);

/// The retry state of a duty.
#[derive(Debug, Clone, Copy)]
struct DeliveryAttempt {
    /// The value to deliver, such as the units sent or a copy's revision. A change resets the
    /// backoff.
    version: u64,
    next: Instant,
    pause: Duration,
    /// Whether the current pass has listed the duty.
    is_seen: bool,
}

/// The retry states, bounded by the number of duties in the ledger.
#[derive(Debug, Default)]
struct Attempts(BTreeMap<DutyKey, DeliveryAttempt>);

/// The task that performs one shard's duties to other shards. Every node runs one per shard.
pub struct Delivery {
    shard: ShardHandle,
    exchange: Arc<StockExchange>,
    stop: watch::Receiver<bool>,
    attempts: Attempts,
    /// The position at which the next poll continues.
    at: DutyCursor,
    layouts: LayoutUpkeep,
}

impl Delivery {
    /// Creates the task, which must run on the shard's runtime.
    pub(crate) fn for_shard(
        shard: ShardHandle,
        exchange: Arc<StockExchange>,
        stop: watch::Receiver<bool>,
    ) -> Delivery {
        Delivery {
            shard,
            exchange,
            stop,
            attempts: Attempts::default(),
            at: DutyCursor::default(),
            layouts: LayoutUpkeep::default(),
        }
    }

    /// Delivers until the node stops.
    pub async fn run(mut self) {
        while !*self.stop.borrow() {
            self.layouts.advance(&self.shard, &self.exchange.router);
            if self.shard.leads() {
                self.poll().await;
            } else {
                self.attempts = Attempts::default();
                self.at = DutyCursor::default();
            }
            let has_work = |AppliedState { ledger, .. }: &AppliedState| {
                ledger.may_have_duties() || ledger.spread_changes().has_layouts()
            };
            self.shard.replica().next_poll((POLL_INTERVAL, runtime::REST_TICK), has_work).await;
        }
    }

    async fn poll(&mut self) {
        let (duties, next) =
            self.shard.replica().read().ledger.next_duties(self.at, DUTIES_PER_POLL);
        self.at = next;
        let now = runtime::now();
        let mut attempts = Vec::new();
        for duty in duties {
            let (name, version) = key_of(&duty);
            if self.attempts.is_due(name, version, now) {
                let attempt = Box::pin(perform(&self.exchange, self.shard.shard(), duty));
                attempts.push(async move { (name, attempt.await) });
            }
        }
        for (name, progressed) in join_all(attempts).await {
            if progressed {
                self.attempts.0.remove(&name);
            }
        }
        self.attempts.forget_settled(|name| match name {
            DutyKey::Deliver(_) | DutyKey::Report(_) | DutyKey::Drain(_) | DutyKey::CallOff(_) => {
                next.has_passed_buckets()
            }
            DutyKey::Copy(..) | DutyKey::Item(_) => next.has_passed_items(),
        });
    }
}

impl Attempts {
    /// Returns whether a duty is due, and if so schedules its next retry.
    fn is_due(&mut self, name: DutyKey, version: u64, now: Instant) -> bool {
        let waits = matches!(name, DutyKey::Deliver(_));
        let next = if waits { now + DELIVER_AFTER } else { now };
        let begun = DeliveryAttempt { version, next, pause: BACKOFF.0, is_seen: true };
        let attempt = self.0.entry(name).or_insert(begun);
        if attempt.version != version {
            *attempt = begun;
        }
        attempt.is_seen = true;
        if now < attempt.next {
            return false;
        }
        attempt.next = now + attempt.pause;
        attempt.pause = (attempt.pause * 2).min(BACKOFF.1);
        true
    }

    /// Drops the duties that a completed pass did not list. Age would be no evidence, since a pass
    /// can take many polls.
    fn forget_settled(&mut self, is_passed: impl Fn(&DutyKey) -> bool) {
        self.0.retain(|name, attempt| !is_passed(name) || std::mem::take(&mut attempt.is_seen));
    }
}

fn key_of(duty: &Duty) -> (DutyKey, u64) {
    match duty {
        Duty::Deliver { accept, .. } => (DutyKey::Deliver((accept.to, accept.from)), accept.sent),
        Duty::ReportWriteOffs { note, .. } => (DutyKey::Report(note.at), note.units),
        Duty::CallOff { bucket, held } => (DutyKey::CallOff(*bucket), *held),
        Duty::Drain(bucket) => (DutyKey::Drain(*bucket), 0),
        Duty::TellOrders { bucket, .. } => (DutyKey::Report(*bucket), 0),
        Duty::Configure { shard, configure } => {
            (DutyKey::Copy(configure.item, *shard), configure.revision)
        }
        Duty::Erase { shard, erase } => (DutyKey::Copy(erase.item, *shard), u64::MAX),
        Duty::Lower { item, earmarked, .. } => (DutyKey::Item(*item), *earmarked),
        Duty::Delete { item, held, .. } => (DutyKey::Item(*item), *held),
    }
}

/// Attempts one duty and returns whether it made progress.
async fn perform(exchange: &StockExchange, shard: ShardId, duty: Duty) -> bool {
    match duty {
        Duty::Deliver { accept, shard: to } => deliver(exchange, shard, accept, to).await,
        Duty::ReportWriteOffs { note, home } => {
            let at_home =
                NoteWriteOffs { at: BucketRef { bucket: BucketId(0), ..note.at }, ..note };
            exchange.execute(home, Command::NoteWriteOffs(at_home)).await == Some(Answer::Noted)
                && exchange.execute(shard, Command::NoteWriteOffs(note)).await.is_some()
        }
        Duty::CallOff { bucket, .. } => call_off(exchange, shard, bucket).await,
        Duty::Drain(bucket) => exchange.drain(shard, bucket).await,
        Duty::TellOrders { bucket, home } => {
            tell_orders(exchange, (shard, bucket), home).await.is_some()
        }
        Duty::Configure { shard: to, configure } => {
            update_copy(exchange, shard, configure.item, to, Command::Configure(configure)).await
        }
        Duty::Erase { shard: to, erase } => {
            update_copy(exchange, shard, erase.item, to, Command::EraseCopy(erase)).await
        }
        Duty::Lower { item, begun, earmarked, needed } => {
            advance_lowering(exchange, (shard, item), begun, earmarked, needed).await
        }
        Duty::Delete { item, name, held } => {
            end_deletion(exchange, shard, Delete { name, item: item.item }, held).await
        }
    }
}

/// Repeats a transfer to its receiver and settles it at the donor.
async fn deliver(
    exchange: &StockExchange,
    donor: ShardId,
    accept: AcceptStock,
    to: Option<ShardId>,
) -> bool {
    let Some(to) = to.or_else(|| exchange.router.directory.shard_of_bucket(accept.to)) else {
        return false;
    };
    let answer = exchange.execute(to, Command::AcceptStock(accept)).await;
    let Some(Answer::Accepted { accepted }) = answer else { return false };
    let from = BucketRef { bucket: accept.from, ..accept.to };
    let settle = SettleStock { from, to: accept.to.bucket, accepted };
    matches!(exchange.execute(donor, Command::SettleStock(settle)).await, Some(Answer::Settled))
}

/// Notes the unshipped lines of a deleted item's bucket in their orders, and lets it erase them.
async fn tell_orders(
    exchange: &StockExchange,
    (shard, bucket): (ShardId, BucketRef),
    home: ShardId,
) -> Option<Answer> {
    let replica = &exchange.router.shard(shard)?.replica;
    let mut slots = 0..u16::MAX;
    let mut notes = Vec::new();
    loop {
        while notes.len() < DUTIES_PER_POLL
            && let Some(more) =
                slots.next().and_then(|slot| replica.read().ledger.notes_of_erasure(bucket, slot))
        {
            notes.extend(more);
        }
        if notes.is_empty() {
            return exchange.execute(shard, Command::OrdersTold(OrdersTold(bucket))).await;
        }
        let some = notes.split_off(notes.len().saturating_sub(DUTIES_PER_POLL));
        let answers = join_all(some.into_iter().map(|note| exchange.execute(home, note))).await;
        answers.iter().all(Option::is_some).then_some(())?;
    }
}

/// Sends a command to an item's copy, and records the copy's state on the home shard.
async fn update_copy(
    exchange: &StockExchange,
    home: ShardId,
    item: ItemRef,
    shard: ShardId,
    command: Command,
) -> bool {
    let Some(Answer::Copy(state)) = exchange.execute(shard, command).await else { return false };
    let answered = Command::CopyAnswered(CopyAnswered { item, shard, state });
    matches!(exchange.execute(home, answered).await, Some(Answer::Noted))
}

/// Commits a deletion once every copy has paused with nothing held. Aborts it if units are held.
async fn end_deletion(exchange: &StockExchange, home: ShardId, delete: Delete, held: u64) -> bool {
    let end = |command| exchange.execute(home, command);
    match end(Command::DeleteCommit(delete.clone())).await {
        Some(Answer::Retired { .. }) => true,
        // Every copy has answered, so the refusal is final.
        Some(Answer::Refused(Refusal::OpenHolds { .. })) if held > 0 => {
            matches!(end(Command::DeleteAbort(delete)).await, Some(Answer::Item { .. }))
        }
        Some(_) | None => false,
    }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::ItemNumber;

    use super::*;

    /// If the retry state were dropped between polls, the initial delay would restart for ever.
    #[test]
    fn retry_state_lasts_until_a_full_pass_omits_the_duty() {
        let to = BucketRef { home: ShardId(0), item: ItemNumber(1), bucket: BucketId(1) };
        let name = DutyKey::Deliver((to, BucketId(0)));
        let mut attempts = Attempts::default();
        let begun = runtime::now();
        assert!(!attempts.is_due(name, 5, begun), "whoever pulled it usually says so sooner");
        for _ in 0..100 {
            attempts.forget_settled(|_| false);
        }
        assert!(attempts.is_due(name, 5, begun + Duration::from_secs(60)));
        attempts.forget_settled(|_| true);
        assert_eq!(attempts.0.len(), 1, "it was met");
        attempts.forget_settled(|_| true);
        assert!(attempts.0.is_empty(), "it is not owed any more");
    }
}
