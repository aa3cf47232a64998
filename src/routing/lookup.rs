//! How this node learns where the buckets of an item live.
//!
//! From this node's own replica of the item's home when it knows the item, else from the home's
//! leader. What is learned only chooses whom to ask; the ledgers decide.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::bucket_rpc::{BucketRequest, BucketResponse};
use super::router::Router;
use super::target::{item_of_key_lookup, item_routed_by_buyer, unlocated_bucket};
use crate::collect::CollectTree;
use crate::ledger::{
    Answer, BucketRef, Found, ItemCursor, ItemName, ItemRef, NameRef, PauseReason, Query, Refusal,
    Scope, ShardId, home_shard,
};
use crate::runtime::{self, Instant};
use crate::shard::{Addressed, Hop, Outcome, Question, Reply, reply};

/// What could not be learned.
#[derive(Debug, Default)]
pub(crate) struct LookupFailures {
    /// Buckets that certainly do not exist.
    absent: Vec<BucketRef>,
    /// Items whose homes say nothing now.
    silent: BTreeSet<ItemName>,
    /// Whether the caller's deadline ended a lookup.
    is_late: bool,
}

impl LookupFailures {
    /// Whether a question is about the fate of a key that may live elsewhere by now.
    pub(crate) fn blocks(&self, question: &Question) -> bool {
        !self.silent.is_empty()
            && item_of_key_lookup(question).is_some_and(|name| self.silent.contains(&name.owned()))
    }
}

impl Router {
    /// Learns the layouts without which these questions cannot be routed, and anew those of keys
    /// whose fate is asked for.
    ///
    /// An item that was deleted is there on its other shards until they have heard of it. They
    /// would void a key in the life that is over, while it makes a hold in the next one.
    pub(crate) async fn learn_missing(
        self: &Arc<Router>,
        questions: impl IntoIterator<Item = &Question>,
        deadline: Instant,
    ) -> LookupFailures {
        let mut asked: Vec<BucketRef> = Vec::new();
        let mut stale_layouts: BTreeSet<ItemName> = BTreeSet::new();
        for question in questions {
            if let Some(bucket) = unlocated_bucket(question, &self.directory)
                && !asked.contains(&bucket)
            {
                asked.push(bucket);
            }
            if let Some(name) = item_of_key_lookup(question)
                && self.directory.named(name).is_some()
            {
                stale_layouts.insert(name.owned());
            }
        }
        let mut failures = LookupFailures::default();
        for bucket in asked {
            if Box::pin(self.is_absent(bucket, deadline)).await {
                failures.absent.push(bucket);
            }
            failures.is_late = is_expired(deadline);
        }
        for name in stale_layouts {
            if !Box::pin(self.learn(name.borrowed(), deadline)).await {
                failures.silent.insert(name);
                failures.is_late = is_expired(deadline);
            }
        }
        failures
    }

    /// Looks for a bucket's shard: in this node's replica of its home, then at the home's leader.
    /// Tells whether that has said that there is no such bucket.
    async fn is_absent(self: &Arc<Router>, bucket: BucketRef, deadline: Instant) -> bool {
        let item = ItemRef { home: bucket.home, item: bucket.item };
        let Some(place) = self.place(item.home) else { return true };
        let here = place.replica.read().ledger.item_numbered(item.home, item.item);
        if let Some(view) = here {
            self.directory.learn(&view);
        }
        if self.shard_of_bucket(bucket).is_some() {
            return false;
        }
        match self.parley(item.home, BucketRequest::Layout(item), deadline).await {
            Some(BucketResponse::Layout(Some(view))) => {
                self.directory.learn(&view);
                self.shard_of_bucket(bucket).is_none()
            }
            Some(BucketResponse::Layout(None)) => true,
            Some(_) | None => false,
        }
    }

    /// The answer to a question that could not be routed.
    pub(crate) fn unroutable(&self, question: &Question, failures: &LookupFailures) -> Reply {
        if failures.blocks(question) {
            return late_or_paused(failures.is_late, PauseReason::QuorumLost);
        }
        match unlocated_bucket(question, &self.directory) {
            // Where it lives is not known now. Nothing was taken.
            Some(bucket) if !failures.absent.contains(&bucket) => {
                late_or_paused(failures.is_late, PauseReason::QuorumLost)
            }
            Some(_) | None => no_such_shard(),
        }
    }

    /// Asks questions that went astray where they belong: by what was learned meanwhile, else by
    /// what their items' homes say now. Each once; those that belong nowhere else are left out.
    pub(crate) async fn redirect(
        self: &Arc<Router>,
        misrouted: Vec<(usize, Addressed)>,
        deadline: Instant,
        hop: Hop,
    ) -> Vec<(usize, Reply)> {
        if misrouted.is_empty() {
            return Vec::new();
        }
        let instead = |asked: &Addressed| {
            self.shard_for(&asked.question).filter(|shard| *shard != asked.shard)
        };
        let failures = misrouted.iter().filter(|(_, asked)| instead(asked).is_none());
        let failures = failures
            .filter_map(|(_, asked)| item_routed_by_buyer(&asked.question))
            .map(|name| name.owned());
        let failures: BTreeSet<ItemName> = failures.collect_tree();
        let learning = failures.iter().map(|name| self.learn(name.borrowed(), deadline));
        let learned = Box::pin(join_all(learning)).await;
        let silent: BTreeSet<_> = failures
            .iter()
            .zip(learned)
            .filter(|(_, learned)| !learned)
            .map(|(name, _)| name)
            .collect_tree();
        let mut by_shard: BTreeMap<ShardId, (Vec<usize>, Vec<Addressed>)> = BTreeMap::new();
        let mut unknown = Vec::new();
        for (at, asked) in misrouted {
            let Some(name) = item_routed_by_buyer(&asked.question) else {
                // A bucket stays on its shard for ever: when that does not have it, the item was
                // deleted, and its holds with it. What else its layout does not route is answered
                // by the shard that it names.
                if is_of_a_hold(&asked.question) {
                    unknown.push((at, no_such_shard()));
                }
                continue;
            };
            if let Some(shard) = instead(&asked) {
                let (order, group) = by_shard.entry(shard).or_default();
                order.push(at);
                group.push(Addressed { shard, ..asked });
            } else if silent.contains(&name.owned()) {
                // That shard does not have it, and nobody says which one does: that is no answer.
                unknown.push((at, late_or_paused(is_expired(deadline), PauseReason::Moving)));
            }
        }
        let groups = by_shard.into_iter().map(|(shard, (order, asked))| async move {
            let answered = self.answer_group(shard, asked, deadline, hop).await;
            order.into_iter().zip(answered.replies).collect::<Vec<_>>()
        });
        let answered = Box::pin(join_all(groups)).await;
        answered.into_iter().flatten().chain(unknown).collect()
    }

    /// Learns where an item's buckets live from its home's leader; `false` when that says nothing.
    pub(crate) async fn learn(self: &Arc<Router>, name: NameRef<'_>, deadline: Instant) -> bool {
        let home = home_shard(name, self.shard_count());
        let question = Question::query(Query::Item(name.owned()), Some(home));
        let reply = self.ask_shard(home, question, deadline).await;
        match reply.outcome {
            Outcome::Found(Found::Item(view)) => self.directory.learn(&view),
            Outcome::Found(Found::NotFound) => self.directory.forget_name(name),
            Outcome::Found(_)
            | Outcome::Answered(_)
            | Outcome::InFlight
            | Outcome::Paused(_)
            | Outcome::Overloaded
            | Outcome::Late
            | Outcome::Unknown
            | Outcome::Elsewhere { .. }
            | Outcome::NotServing(_) => return false,
        }
        true
    }

    /// Learns the layout of the item that a batch begins with, and mostly consists of, from this
    /// node's own replica of its home: a new item's is not in the directory yet, and its buckets'
    /// shards would say that they do not own the buyers.
    pub(crate) fn learn_first(&self, question: &Question) {
        let Some(name) = item_routed_by_buyer(question) else { return };
        if self.directory.named(name).is_some() {
            return;
        }
        let Some(place) = self.place(home_shard(name, self.shard_count())) else { return };
        let Some(state) = place.replica.try_read() else { return };
        let found = state.ledger.query(&Query::Item(name.owned()));
        drop(state);
        if let Found::Item(view) = found
            && view.buckets.len() > 1
        {
            self.directory.learn(&view);
        }
    }

    /// Learns the layouts of some more items whose home's replica is here, and tells where to go
    /// on.
    pub fn learn_some(&self, shard: ShardId, from: ItemCursor, steps: usize) -> ItemCursor {
        let Some(place) = self.place(shard) else { return from };
        let state = place.replica.read();
        let (items, next) = state.ledger.spread_from(from, steps);
        let views: Vec<_> = items
            .into_iter()
            .filter(|(item, revision)| {
                let known = self.directory.numbered(*item);
                known.is_none_or(|layout| layout.view().revision < *revision)
            })
            .filter_map(|(item, _)| state.ledger.item_numbered(item.home, item.item))
            .collect();
        drop(state);
        for view in views {
            self.directory.learn(&view);
        }
        next
    }

    /// Learns from an answer that shows an item.
    pub(crate) fn learn_from(&self, outcome: &Outcome) {
        if let Outcome::Answered(Answer::Item { item, .. }) = outcome {
            self.directory.learn(item);
        }
    }
}

/// Tells whether a deadline has passed. Peers get it in whole ms, and give up that much earlier.
pub(crate) fn is_expired(deadline: Instant) -> bool {
    runtime::now() + Duration::from_millis(1) >= deadline
}

/// Answers a question whose lookup failed. A caller's short deadline is no fault of the shard.
pub(crate) fn late_or_paused(is_late: bool, reason: PauseReason) -> Reply {
    reply(if is_late { Outcome::Late } else { Outcome::Paused(reason) })
}

/// Whether it changes a hold that it names.
fn is_of_a_hold(question: &Question) -> bool {
    matches!(question, Question::Command(command) if matches!(command.scope(), Scope::Hold { .. }))
}

/// The answer to a question about a hold or bucket that is nowhere.
pub(crate) fn no_such_shard() -> Reply {
    reply(Outcome::Answered(Answer::Refused(Refusal::HoldNotFound)))
}
