//! Brings the statements about a collapsed item to its home shard, with the facts of its dormant
//! buckets. Every door leads through here. `ledger/holds/collapse/mod.rs` has the rules.

use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use holdfast_ledger::{
    Answer, Command, Found, KeyScope, PauseReason, PlaceOptions, Query, Receipt, Referral, Refusal,
    ScopeRef, ShardId,
};

use super::entrance::Service;
use crate::raft::{PackedCommand, PackedPlace};
use crate::routing::{Routed, ShardGroups, is_referred};
use crate::runtime::{self, Instant};
use crate::shard::{Addressed, Hop, Outcome, Reply, Statement};

/// The pause before a copy that has not heard of the collapse is asked again.
const RETRY_AFTER: Duration = Duration::from_millis(10);

impl Service {
    /// Adds the referrals that this node's replicas can give, which saves a placement one hop.
    /// Returns whether there was one.
    pub(super) fn refer_locally(&self, statement: &mut Statement) -> bool {
        let Statement::Command(PackedCommand::Place(packed)) = statement else { return false };
        let place = packed.borrowed();
        if place.options.paid || place.options.is_bound_elsewhere() {
            return false;
        }
        let lines =
            place.whole_lines().iter().flat_map(|it| it.scopes(place.name.tenant, place.buyer));
        let own = place.order().is_none().then(|| self.local_referral(place.key_scope(), true));
        let of_lines = lines.map(|scope| self.local_referral(scope, false));
        let referrals = Vec::from_iter(own.into_iter().chain(of_lines).flatten());
        let has_any = !referrals.is_empty();
        if has_any {
            *packed = PackedPlace::with(place, PlaceOptions { referrals, ..place.options.clone() });
        }
        has_any
    }

    fn local_referral(&self, scope: ScopeRef<'_>, is_key: bool) -> Option<Referral> {
        let layout = self.router.directory.named(scope.name)?;
        let is_needed = is_key || layout.view().definition.limit_per_buyer.is_some();
        (layout.view().is_collapsed() && is_needed).then_some(())?;
        let replica = &self.router.shard(layout.owner(scope)?.shard)?.replica;
        let ledger = &replica.try_read()?.ledger;
        // The buyer may have released those units since.
        let referral = ledger.referral_of(scope).filter(|it| (it.held, it.sold) == (0, 0))?;
        let may_be_filed = || {
            let uses = ledger.history().use_by_query(&Query::Receipt(scope.owned()));
            replica.to_look_up(&uses, ledger).next().is_some()
        };
        (!is_key || ledger.history().is_empty() || !may_be_filed()).then_some(referral)
    }

    /// Replaces each reply that [`is_referred`] by that of the home shard. Every repeat of a
    /// statement has a further fact, which ends the recursion.
    pub(super) fn follow_referrals<'a>(
        &'a self,
        routed: &'a mut Routed,
        deadline: Instant,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let Routed { replies, misrouted, .. } = routed;
            let open = Vec::from_iter(misrouted.extract_if(.., |it| is_referred(&replies[it.0])));
            let mut work = Vec::new();
            for (at, addressed) in &open {
                work.push(self.with_facts(&addressed.statement, &replies[*at].outcome, deadline));
            }
            let statements = join_all(work).await;
            let mut groups = ShardGroups::default();
            for ((at, Addressed { consistency, .. }), statement) in open.into_iter().zip(statements)
            {
                if let Some(statement) = statement
                    && let Some(shard) = self.router.shard_for(&statement)
                {
                    groups.push(at, Addressed { shard, statement, consistency });
                } else if matches!(replies[at].outcome, Outcome::Found(_)) {
                    replies[at] = Reply::paused(PauseReason::Moving);
                }
            }
            for (positions, home) in self.attempt_all(groups, deadline, Hop::Forward).await {
                for (at, mut reply) in positions.into_iter().zip(home.replies) {
                    if reply.outcome == Outcome::Found(Found::NotFound) {
                        // The home shard cannot tell this alone.
                        reply.outcome = Outcome::Found(Found::Receipt(Receipt::Unknown));
                    }
                    replies[at] = reply;
                }
            }
        })
    }

    /// Returns the statement for the home shard, or `None` if the outcome must stand.
    async fn with_facts(
        &self,
        statement: &Statement,
        outcome: &Outcome,
        deadline: Instant,
    ) -> Option<Statement> {
        let mut command = match statement {
            Statement::Query { query, .. } => {
                let Query::Receipt(scope) = &**query else { return None };
                let shard = Some(self.router.homes.of(scope.name.borrowed()));
                return Some(Statement::query(Query::clone(query), shard));
            }
            Statement::Command(PackedCommand::Place(it)) => Command::Place(it.borrowed().owned()),
            Statement::Command(PackedCommand::Other(it)) => Command::clone(it),
        };
        let Outcome::Answered(Answer::Refused(why)) = outcome else { return None };
        if let Refusal::Referred(referral) = why {
            command = command.referred(&[*referral])?;
        } else if let Refusal::Unreferred { scopes } = why {
            let asked = Vec::from_iter(scopes.iter().map(|it| self.referral_from(it, deadline)));
            let referrals: Option<Vec<_>> = join_all(asked).await.into_iter().collect();
            command = command.referred(&referrals?)?;
        } else if let (Refusal::ShipmentsUnread { shards }, Command::Count(count)) =
            (why, &mut command)
        {
            let mut shipped = 0_u64;
            let mut promised = 0_u64;
            for shard in shards {
                let query = Query::Stock(count.name.clone());
                let Found::Availability(stock) = self.ask_shard(*shard, query, deadline).await?
                else {
                    return None;
                };
                shipped = shipped.saturating_add(stock.facts?.shipped);
                let taken = stock.buckets.iter().flat_map(|bucket| [bucket.held, bucket.sold]);
                promised = taken.fold(promised, u64::saturating_add);
            }
            count.shipped_elsewhere = Some(shipped);
            count.promised_elsewhere = Some(promised);
        } else {
            return None;
        }
        Some(command.into())
    }

    async fn referral_from(
        &self,
        (shard, scope): &(ShardId, KeyScope),
        deadline: Instant,
    ) -> Option<Referral> {
        loop {
            let found = self.ask_shard(*shard, Query::Receipt(scope.clone()), deadline).await?;
            if let Found::Referred(referral) = found {
                return Some(referral);
            }
            (runtime::now() + RETRY_AFTER * 2 < deadline).then_some(())?;
            runtime::sleep(RETRY_AFTER).await;
        }
    }

    async fn ask_shard(&self, shard: ShardId, query: Query, deadline: Instant) -> Option<Found> {
        let statement = Statement::query(query, Some(shard));
        let outcome = self.router.send_to_shard(shard, statement, deadline).await.outcome;
        if let Outcome::Found(found) = outcome { Some(found) } else { None }
    }
}
