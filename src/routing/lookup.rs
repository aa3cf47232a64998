//! How this node learns where the buckets of an item live.
//!
//! From this node's own replica of the item's home when it knows the item, else from the home's
//! leader. What is learned only chooses whom to ask; the ledgers decide.

use std::collections::BTreeSet;

use futures_util::future::join_all;

use super::bucket_rpc::{BucketRequest, BucketResponse};
use super::directory::item_of;
use super::replies::{PartialReplies, Positioned, ShardGroups, no_such_shard};
use super::router::Router;
use super::target::{LastRoute, item_of_key_lookup, item_routed_by_buyer, unlocated_bucket};
use crate::collect::CollectTree;
use crate::ledger::{
    Answer, BucketRef, Found, ItemCursor, ItemName, NameRef, PauseReason, Query, Scope, ShardId,
    home_shard,
};
use crate::runtime::Instant;
use crate::shard::{
    Addressed, Consistency, Outcome, Question, Reply, Request, is_expired, late_or_paused,
};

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
    /// Groups requests by shard. Answers local reads and unroutable requests at once.
    pub(crate) async fn group(
        &self,
        requests: Vec<Request>,
        deadline: Instant,
    ) -> (ShardGroups, PartialReplies) {
        let questions = requests.iter().map(|request| &request.question);
        let failures = self.learn_missing(questions, deadline).await;
        if let Some(first) = requests.first() {
            self.learn_first(&first.question);
        }
        let mut replies = PartialReplies::new(requests.len());
        let (mut groups, mut last) = (ShardGroups::default(), LastRoute::default());
        for (at, Request { question, consistency, .. }) in requests.into_iter().enumerate() {
            let shard = last.shard_of(&question, self.shard_count(), &self.directory);
            let shard = shard.filter(|_| !failures.blocks(&question));
            let Some(handle) = shard.and_then(|shard| self.shard(shard)) else {
                replies.put(at, self.unroutable(&question, &failures));
                continue;
            };
            if consistency == Consistency::Local
                && let Some(reply) = handle.answer_from_memory(&question, consistency)
            {
                replies.put(at, reply);
            } else {
                groups.push(at, Addressed { shard: handle.shard(), question, consistency });
            }
        }
        (groups, replies)
    }

    /// Learns the layouts without which these questions cannot be routed, and anew those of keys
    /// whose fate is asked for.
    ///
    /// An item that was deleted is there on its other shards until they have heard of it. They
    /// would void a key in the life that is over, while it makes a hold in the next one.
    pub(crate) async fn learn_missing(
        &self,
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
    async fn is_absent(&self, bucket: BucketRef, deadline: Instant) -> bool {
        let item = item_of(bucket);
        let Some(handle) = self.shard(item.home) else { return true };
        let here = handle.replica.read().ledger.item_numbered(item.home, item.item);
        if let Some(view) = here {
            self.directory.learn(&view);
        }
        if self.directory.shard_of_bucket(bucket).is_some() {
            return false;
        }
        let response = if handle.is_leader() {
            self.local_layout(item.home, item)
        } else {
            self.call_leader(item.home, BucketRequest::Layout(item), deadline).await
        };
        let Some(BucketResponse::Layout(view)) = response else { return false };
        let Some(view) = view else { return true };
        self.directory.learn(&view);
        self.directory.shard_of_bucket(bucket).is_none()
    }

    /// The answer to a question that could not be routed.
    pub(crate) fn unroutable(&self, question: &Question, failures: &LookupFailures) -> Reply {
        let bucket = unlocated_bucket(question, &self.directory);
        let may_exist = bucket.is_some_and(|bucket| !failures.absent.contains(&bucket));
        if may_exist || failures.blocks(question) {
            return late_or_paused(failures.is_late, PauseReason::QuorumLost);
        }
        no_such_shard()
    }

    /// Asks questions that went astray where they belong: by what was learned meanwhile, else by
    /// what their items' homes say now. Each once; those that belong nowhere else are left out.
    pub(crate) async fn regroup(
        &self,
        misrouted: Positioned,
        deadline: Instant,
    ) -> (ShardGroups, Vec<(usize, Reply)>) {
        let instead = |asked: &Addressed| {
            self.shard_for(&asked.question).filter(|shard| *shard != asked.shard)
        };
        let stale = misrouted.iter().filter(|(_, asked)| instead(asked).is_none());
        let stale = stale.filter_map(|(_, asked)| item_routed_by_buyer(&asked.question));
        let stale: BTreeSet<ItemName> = stale.map(|name| name.owned()).collect_tree();
        let learned =
            join_all(stale.iter().map(|name| self.learn(name.borrowed(), deadline))).await;
        let silent = stale.into_iter().zip(learned).filter(|(_, learned)| !learned);
        let silent: BTreeSet<_> = silent.map(|(name, _)| name).collect_tree();
        let mut groups = ShardGroups::default();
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
                groups.push(at, Addressed { shard, ..asked });
            } else if silent.contains(&name.owned()) {
                // That shard does not have it, and nobody says which one does: that is no answer.
                unknown.push((at, late_or_paused(is_expired(deadline), PauseReason::Moving)));
            }
        }
        (groups, unknown)
    }

    /// Learns where an item's buckets live from its home's leader; `false` when that says nothing.
    pub(crate) async fn learn(&self, name: NameRef<'_>, deadline: Instant) -> bool {
        let home = home_shard(name, self.shard_count());
        let question = Question::query(Query::Item(name.owned()), Some(home));
        let outcome = self.ask_shard(home, question, deadline).await.outcome;
        if let Outcome::Found(Found::Item(view)) = &outcome {
            self.directory.learn(view);
        } else if outcome == Outcome::Found(Found::NotFound) {
            self.directory.forget_name(name);
        } else {
            return false;
        }
        true
    }

    /// Learns the layout of the item that a batch begins with, and mostly consists of, from this
    /// node's own replica of its home: a new item's is not in the directory yet, and its buckets'
    /// shards would say that they do not own the buyers.
    fn learn_first(&self, question: &Question) {
        let Some(name) = item_routed_by_buyer(question) else { return };
        if self.directory.named(name).is_some() {
            return;
        }
        let Some(handle) = self.shard(home_shard(name, self.shard_count())) else { return };
        let Some(state) = handle.replica.try_read() else { return };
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
    pub(crate) fn scan_layouts(
        &self,
        shard: ShardId,
        from: ItemCursor,
        steps: usize,
    ) -> ItemCursor {
        let Some(handle) = self.shard(shard) else { return from };
        let state = handle.replica.read();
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

/// Whether it changes a hold that it names.
fn is_of_a_hold(question: &Question) -> bool {
    matches!(question, Question::Command(command) if matches!(command.scope(), Scope::Hold { .. }))
}
