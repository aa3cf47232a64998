//! What a shard's leader owes the other shards of its spread items, repeated until it is answered.
//!
//! The ledger knows what is owed (`Ledger::duties_from`): stock that was sent and is not known to
//! be accepted, copies that are behind, deletions and lowerings under way. So a new leader goes on
//! where the old one died, and nothing here needs to be remembered: what is remembered only keeps
//! repetitions apart, and lets each look go on behind the last one, so that a shard that does not
//! answer keeps nothing from the others. No message says more than what is applied.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::watch;

use super::exchange::StockExchange;
use super::lowering::advance_lowering;
use crate::ledger::{
    AcceptStock, Answer, BucketId, BucketRef, Command, CopyAnswered, Delete, Duty, DutyCursor,
    ItemCursor, ItemRef, Refusal, SettleStock, ShardId,
};
use crate::runtime::{self, Instant};
use crate::shard::ShardHandle;

/// How often a leader looks for what it owes.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Stock that was sent this long ago and is not known to be accepted is announced again: whoever
/// pulled it usually says so sooner.
const DELIVER_AFTER: Duration = Duration::from_millis(40);
/// A question without an answer is asked again after so long at first, and at most.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));
/// Buckets that owe, and items, that one look takes on.
const DUTIES_PER_POLL: usize = 256;
/// Items that one look passes in search of spread ones, on every replica.
const ITEMS_PER_POLL: usize = 512;
/// Once all were passed, such a look is taken only every so many times, and only when something was
/// applied: a new item's layout is mostly learned by whoever is asked for it.
const RESCAN_POLLS: u32 = 8;

/// Names a duty, to keep its repetitions apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum DutyKey {
    Deliver(BucketPair),
    Copy(ItemRef, ShardId),
    Item(ItemRef),
}

type BucketPair = (BucketRef, BucketId);

/// How a duty has gone so far.
#[derive(Debug, Clone, Copy)]
struct Attempt {
    /// What was to be said: S of a pair, the revision of a copy.
    version: u64,
    next: Instant,
    pause: Duration,
    /// Whether it was met since its list began.
    is_seen: bool,
}

/// How the duties have gone that are owed: in all no more than the ledger knows.
#[derive(Debug, Default)]
struct Attempts(BTreeMap<DutyKey, Attempt>);

/// One shard's deliveries on one node.
pub struct Delivery {
    shard: ShardHandle,
    exchange: Arc<StockExchange>,
    stop: watch::Receiver<bool>,
    attempts: Attempts,
    /// Where the next look goes on.
    at: DutyCursor,
    scan: LayoutScan,
}

/// The search for spread items among those of the shard.
#[derive(Debug, Default)]
struct LayoutScan {
    at: ItemCursor,
    polls: u32,
    /// Commands applied when the present pass began, and when the last whole one did.
    began: u64,
    passed: Option<u64>,
}

impl LayoutScan {
    /// Passes some more items.
    fn advance(&mut self, shard: &ShardHandle, exchange: &StockExchange) {
        self.polls = self.polls.wrapping_add(1);
        let applied = shard.replica().volume().0;
        let is_at_rest = self.at == ItemCursor::default() && self.passed == Some(applied);
        if is_at_rest || (self.passed.is_some() && !self.polls.is_multiple_of(RESCAN_POLLS)) {
            return;
        }
        if self.at == ItemCursor::default() {
            self.began = applied;
        }
        self.at = exchange.router.scan_layouts(shard.shard(), self.at, ITEMS_PER_POLL);
        if self.at == ItemCursor::default() {
            self.passed = Some(self.began);
        }
    }
}

impl Delivery {
    /// Makes the task; [`Delivery::run`] must be called on the shard's runtime.
    pub(crate) fn for_shard(
        shard: ShardHandle,
        exchange: Arc<StockExchange>,
        stop: watch::Receiver<bool>,
    ) -> Delivery {
        let (attempts, at, scan) =
            (Attempts::default(), DutyCursor::default(), LayoutScan::default());
        Delivery { shard, exchange, stop, attempts, at, scan }
    }

    /// Delivers until the node stops.
    pub async fn run(mut self) {
        while !*self.stop.borrow() {
            self.scan.advance(&self.shard, &self.exchange);
            if self.shard.leads() {
                self.poll().await;
            } else {
                self.attempts = Attempts::default();
                self.at = DutyCursor::default();
            }
            runtime::sleep(POLL_INTERVAL).await;
        }
    }

    async fn poll(&mut self) {
        let (duties, next) =
            self.shard.replica().read().ledger.duties_from(self.at, DUTIES_PER_POLL);
        self.at = next;
        let now = runtime::now();
        let due: Vec<(DutyKey, Duty)> = duties
            .into_iter()
            .filter_map(|duty| {
                let (name, version) = key_of(&duty);
                self.attempts.is_due(name, version, now).then_some((name, duty))
            })
            .collect();
        let attempts = due.into_iter().map(|(name, duty)| {
            let (exchange, shard) = (&*self.exchange, self.shard.shard());
            async move { (name, Box::pin(perform(exchange, shard, duty)).await) }
        });
        for (name, progressed) in join_all(attempts).await {
            if progressed {
                self.attempts.0.remove(&name);
            }
        }
        self.attempts.forget_settled(|name| match name {
            DutyKey::Deliver(_) => next.has_passed_buckets(),
            DutyKey::Copy(..) | DutyKey::Item(_) => next.has_passed_items(),
        });
    }
}

impl Attempts {
    /// Tells whether a duty is to be tried now, and notes that it is.
    fn is_due(&mut self, name: DutyKey, version: u64, now: Instant) -> bool {
        let waits = matches!(name, DutyKey::Deliver(_));
        let next = if waits { now + DELIVER_AFTER } else { now };
        let begun = Attempt { version, next, pause: BACKOFF.0, is_seen: true };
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

    /// Forgets what is not owed any more: what was not met in its list, now that this was passed.
    /// Time says nothing of it, because many looks can lie between two at the same duty.
    fn forget_settled(&mut self, is_passed: impl Fn(&DutyKey) -> bool) {
        self.0.retain(|name, attempt| !is_passed(name) || std::mem::take(&mut attempt.is_seen));
    }
}

fn key_of(duty: &Duty) -> (DutyKey, u64) {
    match duty {
        Duty::Deliver { accept, .. } => (DutyKey::Deliver((accept.to, accept.from)), accept.sent),
        Duty::Configure { shard, configure } => {
            (DutyKey::Copy(configure.item, *shard), configure.revision)
        }
        Duty::Erase { shard, erase } => (DutyKey::Copy(erase.item, *shard), u64::MAX),
        Duty::Lower { item, earmarked, .. } => (DutyKey::Item(*item), *earmarked),
        Duty::Delete { item, held, .. } => (DutyKey::Item(*item), *held),
    }
}

/// Carries one duty on; tells whether it went on.
async fn perform(exchange: &StockExchange, shard: ShardId, duty: Duty) -> bool {
    match duty {
        Duty::Deliver { accept, shard: to } => deliver(exchange, shard, accept, to).await,
        Duty::Configure { shard: to, configure } => {
            update_copy(exchange, shard, configure.item, to, Command::Configure(configure)).await
        }
        Duty::Erase { shard: to, erase } => {
            update_copy(exchange, shard, erase.item, to, Command::EraseCopy(erase)).await
        }
        Duty::Lower { item, begun, earmarked, needed } => {
            advance_lowering(exchange, item, begun, earmarked, needed).await
        }
        Duty::Delete { item, name, held } => {
            end_deletion(exchange, shard, Delete { name, item: item.item }, held).await
        }
    }
}

/// Says again what a bucket has sent, and learns what was accepted.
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

/// Logs at home what a copy has answered.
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

/// Ends a deletion: it is carried out once every copy has answered the pause for it with nothing
/// held, and given up once something is known to be held.
async fn end_deletion(exchange: &StockExchange, home: ShardId, delete: Delete, held: u64) -> bool {
    let end = |command| exchange.execute(home, command);
    match end(Command::DeleteCommit(delete.clone())).await {
        Some(Answer::Retired { .. }) => true,
        // Every copy has answered: this is how it is.
        Some(Answer::Refused(Refusal::OpenHolds { .. })) if held > 0 => {
            matches!(end(Command::DeleteAbort(delete)).await, Some(Answer::Item { .. }))
        }
        Some(_) | None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::ItemNumber;

    /// Stock waits a moment before it is announced again. If that were forgotten between two looks
    /// at it, each would be the first one.
    #[test]
    fn duty_is_remembered_until_all_others_were_looked_at_without_meeting_it() {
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
