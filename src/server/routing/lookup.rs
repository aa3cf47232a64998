//! Resolves statements to shards, and fetches the layouts that this requires.
//!
//! A layout comes from the local replica of the item's home shard, or else from that shard's
//! leader. It only selects the shard to ask; the ledger decides.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use holdfast_client::collect::CollectTree;
use holdfast_ledger::{
    Answer, BucketRef, Found, ItemName, ItemRef, NameRef, PauseReason, Query, Scope, ShardId,
};

use super::bucket_rpc::{BucketRequest, BucketResponse};
use super::directory::item_of;
use super::replies::{PartialReplies, Positioned, ShardGroups, no_such_shard};
use super::router::Router;
use super::target::{LastRoute, item_of_key_lookup, item_routed_by_buyer, unlocated_bucket};
use crate::runtime::Instant;
use crate::shard::{
    Addressed, Consistency, Outcome, Reply, Request, Statement, is_expired, late_or_paused,
};

#[derive(Debug, Default)]
pub(crate) struct LookupFailures {
    /// Buckets that certainly do not exist.
    absent: Vec<BucketRef>,
    /// Items whose home shard did not respond.
    silent: BTreeSet<ItemName>,
    /// Whether the caller's deadline ended a lookup.
    is_late: bool,
}

impl LookupFailures {
    /// Returns whether a statement is about a key whose item's layout could not be refreshed.
    pub(crate) fn blocks(&self, statement: &Statement) -> bool {
        !self.silent.is_empty()
            && item_of_key_lookup(statement).is_some_and(|name| self.silent.contains(&name.owned()))
    }
}

impl Router {
    /// Groups requests by shard. Answers local reads and unroutable requests at once.
    pub(crate) async fn group(
        &self,
        requests: Vec<Request>,
        deadline: Instant,
    ) -> (ShardGroups, PartialReplies) {
        let statements = requests.iter().map(|request| &request.statement);
        let failures = self.learn_missing(statements, deadline).await;
        if let Some(first) = requests.first() {
            self.learn_first(&first.statement);
        }
        let mut replies = PartialReplies::new(requests.len());
        let mut groups = ShardGroups::default();
        let mut last = LastRoute::default();
        for (at, Request { statement, consistency, .. }) in requests.into_iter().enumerate() {
            let shard = last.shard_of(&statement, self.homes, &self.directory);
            let shard = shard.filter(|_| !failures.blocks(&statement));
            let Some(handle) = shard.and_then(|shard| self.shard(shard)) else {
                replies.put(at, self.unroutable(&statement, &failures));
                continue;
            };
            if consistency == Consistency::Local
                && let Some(reply) = handle.answer_from_memory(&statement, consistency)
            {
                let addressed = Addressed { shard: handle.shard(), statement, consistency };
                replies.put(at, self.with_history(&addressed, reply, deadline).await);
            } else {
                groups.push(at, Addressed { shard: handle.shard(), statement, consistency });
            }
        }
        (groups, replies)
    }

    /// Fetches the missing layouts for these statements, and refreshes those for voids and
    /// receipts.
    ///
    /// A deleted item remains on its other shards until they learn of the deletion. With a stale
    /// layout, a key could be voided in the deleted item and still place a hold in its successor.
    pub(crate) async fn learn_missing(
        &self,
        statements: impl IntoIterator<Item = &Statement>,
        deadline: Instant,
    ) -> LookupFailures {
        let mut unlocated: Vec<(BucketRef, ShardId)> = Vec::new();
        let mut stale_layouts: BTreeSet<ItemName> = BTreeSet::new();
        for statement in statements {
            if let Some((bucket, tenant)) = unlocated_bucket(statement, &self.directory)
                && let home = tenant.map_or(bucket.home, |it| self.homes.of_item(it, bucket.home))
                && !unlocated.contains(&(bucket, home))
            {
                unlocated.push((bucket, home));
            }
            if let Some(name) = item_of_key_lookup(statement)
                && self.directory.named(name).is_some()
            {
                stale_layouts.insert(name.owned());
            }
        }
        let mut failures = LookupFailures::default();
        for (bucket, home) in unlocated {
            if Box::pin(self.is_absent(bucket, home, deadline)).await {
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

    /// Looks up a bucket in the local replica of its home shard, then at that shard's leader.
    /// Returns whether the bucket is known not to exist.
    async fn is_absent(&self, bucket: BucketRef, home: ShardId, deadline: Instant) -> bool {
        let item = item_of(bucket);
        let Some(handle) = self.shard(home) else { return true };
        self.learn_locally(home, item);
        if self.directory.shard_of_bucket(bucket).is_some() {
            return false;
        }
        let response = if handle.is_leader() {
            self.local_layout(home, item)
        } else {
            self.call_leader(home, BucketRequest::Layout(item), deadline).await
        };
        let Some(BucketResponse::Layout(view)) = response else { return false };
        let Some(view) = view else { return true };
        self.directory.learn(&view);
        self.directory.shard_of_bucket(bucket).is_none()
    }

    pub(crate) fn unroutable(&self, statement: &Statement, failures: &LookupFailures) -> Reply {
        let bucket = unlocated_bucket(statement, &self.directory);
        let may_exist = bucket.is_some_and(|(bucket, _)| !failures.absent.contains(&bucket));
        if may_exist || failures.blocks(statement) {
            let reply = late_or_paused(failures.is_late, PauseReason::QuorumLost);
            // A statement whose shard is unknown counts for the first.
            if let Some(handle) = self.shard(self.shard_for(statement).unwrap_or_default()) {
                handle.meter.count_failure(&reply.outcome);
            }
            return reply;
        }
        no_such_shard()
    }

    /// Groups misrouted statements by their correct shard, fetching layouts if the cache has no
    /// better route. Also returns the replies for failed lookups. Statements with no other route
    /// are omitted.
    pub(crate) async fn reroute(
        &self,
        misrouted: Positioned,
        deadline: Instant,
    ) -> (ShardGroups, Vec<(usize, Reply)>) {
        let instead = |addressed: &Addressed| {
            self.shard_for(&addressed.statement).filter(|shard| *shard != addressed.shard)
        };
        let stale = misrouted.iter().filter(|(_, addressed)| instead(addressed).is_none());
        let stale = stale.filter_map(|(_, addressed)| item_routed_by_buyer(&addressed.statement));
        let stale: BTreeSet<ItemName> = stale.map(|name| name.owned()).collect_tree();
        let learned =
            join_all(stale.iter().map(|name| self.learn(name.borrowed(), deadline))).await;
        let silent = stale.into_iter().zip(learned).filter(|(_, learned)| !learned);
        let silent: BTreeSet<_> = silent.map(|(name, _)| name).collect_tree();
        let mut groups = ShardGroups::default();
        let mut unknown = Vec::new();
        for (at, addressed) in misrouted {
            let Some(name) = item_routed_by_buyer(&addressed.statement) else {
                // Buckets never move, so a missing bucket means that the item and its holds were
                // deleted. For other statements the first reply stands.
                if is_of_a_hold(&addressed.statement) {
                    unknown.push((at, no_such_shard()));
                }
                continue;
            };
            if let Some(shard) = instead(&addressed) {
                groups.push(at, Addressed { shard, ..addressed });
            } else if silent.contains(&name.owned()) {
                // The owner is unknown, so the first reply proves nothing.
                unknown.push((at, late_or_paused(is_expired(deadline), PauseReason::Moving)));
            }
        }
        (groups, unknown)
    }

    /// Fetches an item's layout from its home shard's leader. Returns whether the leader answered.
    pub(crate) async fn learn(&self, name: NameRef<'_>, deadline: Instant) -> bool {
        let home = self.homes.of(name);
        let statement = Statement::query(Query::Item(name.owned()), Some(home));
        let outcome = self.send_to_shard(home, statement, deadline).await.outcome;
        if let Outcome::Found(Found::Item(view)) = &outcome {
            self.directory.learn(view);
        } else if outcome == Outcome::Found(Found::NotFound) {
            self.directory.forget_name(name);
        } else {
            return false;
        }
        true
    }

    /// Caches the layout of a batch's first item from the local replica. Batches usually name one
    /// item, and without the layout of a new item most of the batch would be misrouted.
    fn learn_first(&self, statement: &Statement) {
        let Some(name) = item_routed_by_buyer(statement) else { return };
        if self.directory.named(name).is_some() {
            return;
        }
        let Some(handle) = self.shard(self.homes.of(name)) else { return };
        let Some(state) = handle.replica.try_read() else { return };
        let found = state.ledger.run_query(&Query::Item(name.owned()));
        drop(state);
        if let Found::Item(view) = found
            && view.buckets.len() > 1
        {
            self.directory.learn(&view);
        }
    }

    /// Caches the layout of an item from the local replica of its home shard, if that is newer.
    pub(crate) fn learn_locally(&self, home: ShardId, item: ItemRef) {
        let Some(handle) = self.shard(home) else { return };
        let view = handle.replica.read().ledger.item_by_number(item.home, item.item);
        if let Some(view) = view {
            self.directory.learn(&view);
        }
    }

    /// Caches the layout of an item that an answer contains.
    pub(crate) fn learn_from(&self, outcome: &Outcome) {
        if let Outcome::Answered(Answer::Item { item, .. }) = outcome {
            self.directory.learn(item);
        }
    }
}

/// Returns whether a statement is a command on an existing hold.
fn is_of_a_hold(statement: &Statement) -> bool {
    matches!(statement, Statement::Command(it) if matches!(it.scope(), Scope::Hold { .. }))
}
