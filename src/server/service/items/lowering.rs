//! Completes an adjustment. A spread item lowers its total in steps.

use std::time::Duration;

use holdfast_ledger::{
    Adjust, Answer, Change, Command, FinalAdjust, Found, ItemView, LowerBegin, Query, Refusal,
    UnixMs,
};

use super::{ItemError, ItemSteps, answer_in};
use crate::runtime;
use crate::service::gateway::Origin;
use crate::shard::{Outcome, Reply};

/// The item after an adjustment, whether that was a retry or changed no figure, and its origin.
pub(crate) type Adjusted = (Box<ItemView>, bool, Origin);

impl ItemSteps<'_> {
    /// Completes the change of a total, given the reply to its command. Lowering the total of a
    /// spread item gathers the units first.
    pub(crate) async fn complete_adjustment(
        &self,
        adjust: Adjust,
        reply: Reply,
    ) -> Result<Adjusted, ItemError> {
        match answer_in(reply)? {
            (Answer::Item { item, replayed, .. }, origin) if item.deleting => {
                let item = self.await_deletion(&item).await?;
                Ok((item.ok_or(ItemError::NotFound(Origin::default()))?, replayed, origin))
            }
            (Answer::Item { item, replayed, .. }, origin) => {
                if adjust.protect.is_some() {
                    self.await_protection(&item).await?;
                }
                Ok((item, replayed, origin))
            }
            (Answer::Refused(Refusal::LowerInSteps), _) => self.lower(adjust).await,
            other => Err(ItemError::of_answer(other)),
        }
    }

    /// As [`ItemSteps::complete_adjustment`] for a [`FinalAdjust`]. Stores the refusal of a
    /// lowering that has failed.
    pub(crate) async fn complete_final_adjustment(
        &self,
        adjust: Adjust,
        reply: Reply,
    ) -> Result<Adjusted, ItemError> {
        let has_steps = reply.outcome == Outcome::Answered(Answer::Refused(Refusal::LowerInSteps));
        let result = self.complete_adjustment(adjust.clone(), reply).await;
        let (true, Err(ItemError::Refused(why, origin))) = (has_steps, &result) else {
            return result;
        };
        let why = if why.is_about_stock() {
            Refusal::clone(why)
        } else if matches!(&**why, Refusal::Invalid { field, .. } if field == "delta") {
            // The removal exceeds the total, which a delivery could raise.
            self.stock_committed(&adjust, *origin).await?
        } else {
            return result;
        };
        let store = Command::FinalAdjust(Box::new(FinalAdjust::NotLowered { adjust, why }));
        match self.propose(store).await? {
            (Answer::Item { item, replayed, .. }, origin) => Ok((item, replayed, origin)),
            // Another attempt with this key has begun its own lowering.
            (Answer::Refused(Refusal::LowerInSteps), _) => Err(ItemError::Unknown),
            other => Err(ItemError::of_answer(other)),
        }
    }

    async fn lower(&self, adjust: Adjust) -> Result<Adjusted, ItemError> {
        let item = self.read_existing(&adjust.name).await?;
        let Adjust { name, key, change, reason, .. } = adjust.clone();
        let now = runtime::now();
        let left = if self.deadline > now { self.deadline - now } else { Duration::ZERO };
        // The home shard aborts the lowering when ledger time reaches this deadline.
        let left_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
        let wall = self.node.status().wall_clock;
        let until = UnixMs(wall.0.saturating_add(left_ms));
        let begin = LowerBegin { name, item: item.number, key, change, reason, until };
        let begun = self.propose(Command::LowerBegin(begin)).await?;
        if !matches!(begun.0, Answer::Item { .. }) {
            return Err(ItemError::of_answer(begun));
        }
        // The lowering continues on its own, so a failed read must not be reported as a refusal.
        loop {
            let is_running = match self.read(&adjust.name).await {
                Ok(None) => return Err(ItemError::NotFound(Origin::default())),
                Ok(Some(now)) => now.lowering.is_some_and(|begun| begun.key == adjust.key),
                Err(_) => true,
            };
            if !is_running {
                // A completed lowering replays under its key. An aborted one leaves no receipt.
                let retried = self.propose(Command::Adjust(adjust.clone())).await;
                return match retried.map_err(|_| ItemError::Unknown)? {
                    (Answer::Item { item, .. }, origin) => Ok((item, false, origin)),
                    // The lowering changed the revision, so a `set_total` no longer matches.
                    (
                        Answer::Refused(Refusal::LowerInSteps | Refusal::RevisionMismatch { .. }),
                        origin,
                    ) => Err(ItemError::Refused(
                        Box::new(self.stock_committed(&adjust, origin).await?),
                        origin,
                    )),
                    other => Err(ItemError::of_answer(other)),
                };
            }
            // The lowering may outlast the deadline. A retry with the same key finds out.
            self.pause().await?;
        }
    }

    /// Builds the refusal for an aborted lowering from the current stock.
    async fn stock_committed(&self, adjust: &Adjust, origin: Origin) -> Result<Refusal, ItemError> {
        let item = self.read(&adjust.name).await?.ok_or(ItemError::NotFound(origin))?;
        let query = Query::Availability(adjust.name.clone());
        let mut available = 0_u64;
        let mut held = 0_u64;
        let mut sold = 0_u64;
        for found in self.read_shards(&item, query).await? {
            if let Found::Availability(stock) = found {
                for bucket in stock.buckets {
                    available = available.saturating_add(bucket.available);
                    held = held.saturating_add(bucket.held);
                    sold = sold.saturating_add(bucket.sold);
                }
            }
        }
        let needed = match adjust.change {
            Change::Lower(units) | Change::LowerIn { units, .. } => units,
            Change::Set { total, .. } => item.total.saturating_sub(total),
            Change::Raise(_) | Change::RaiseIn { .. } | Change::Claim(_) | Change::Move(_) => 0,
        };
        Ok(Refusal::StockCommitted { needed, available, held, sold })
    }
}
