//! Finds the buckets of a cart's lines, and the lines that need a probe.

use holdfast_ledger::shop::cart::{CartDriver, CartOrder, CartSurvey, LineSite};
use holdfast_ledger::{Answer, Found, Ledger, Place, Precheck, Query, Refusal, ShardId};

use super::CartError;
use crate::runtime::Instant;
use crate::service::gateway::{FailedReply, Gateway};
use crate::shard::{Consistency, Outcome, Statement};

/// The bucket that would grant a line.
pub(super) struct FoundSite {
    pub(super) site: LineSite,
    /// The longest life that the line's item allows.
    life_ms: u64,
}

impl Gateway {
    /// Surveys a cart, and returns the driver of its steps.
    pub(super) async fn new_driver<'a>(
        &self,
        order: &'a CartOrder,
        deadline: Instant,
    ) -> Result<CartDriver<'a>, CartError> {
        let survey = self.survey_cart(order, deadline).await?;
        let has_probes = !survey.doubtful.is_empty();
        let mut driver = CartDriver::new(order, survey);
        if has_probes && order.is_order() && self.knows_key(order.cart.borrowed().key_scope()) {
            driver.note_known_key();
        }
        Ok(driver)
    }

    /// Surveys the lines in this node's replicas, and asks a leader about any item that they lack.
    async fn survey_cart(
        &self,
        order: &CartOrder,
        deadline: Instant,
    ) -> Result<CartSurvey, CartError> {
        let shards = self.node.shards();
        let name = order.cart.name.borrowed();
        if shards.is_empty() {
            return Err(CartError::NotServing);
        }
        let read_own_item =
            |ledger: &Ledger| (ledger.opening_of(name), is_sold_out(ledger, &order.cart));
        let home = self.home_of(name);
        let (opens_at, is_hopeless) = self.read_local(home, read_own_item).unwrap_or_default();
        let mut survey = CartSurvey {
            sites: Vec::with_capacity(order.lines.len()),
            life_ms: u64::MAX,
            doubtful: Vec::new(),
            refused: None,
            open_by: self.access.now().max(opens_at.unwrap_or_default()),
        };
        if let Some(refused) = order.excess_line() {
            return Ok(CartSurvey { refused: Some(refused), ..survey });
        }
        // Only a line's leader knows the buyer's attempts. Its limit must not use up the cart's
        // key.
        let is_limited = self.access.limits_attempts(name.tenant);
        for (at, line) in order.lines.iter().enumerate() {
            let found = match self.local_site(&shards, line) {
                Some(found) => Ok(found),
                None => self.remote_site(line, deadline).await?,
            };
            let FoundSite { site, life_ms } = match found {
                Ok(found) => found,
                Err(refusal) => return Ok(CartSurvey { refused: Some((at, refusal)), ..survey }),
            };
            survey.sites.push(site);
            survey.life_ms = survey.life_ms.min(life_ms);
            // Most carts of a rush are refused for their own item, and need no probes.
            if is_hopeless {
                continue;
            }
            if is_limited || self.read_local(site.shard, |it| would_grant(it, line)) != Some(true) {
                survey.doubtful.push(at);
            }
        }
        Ok(survey)
    }

    /// Returns a line's site, if the local replicas know it.
    pub(super) fn local_site(&self, shards: &[ShardId], line: &Place) -> Option<FoundSite> {
        let name = line.name.borrowed();
        let home = self.home_of(name);
        let site_on = |shard| {
            let (site, life_ms) = self.read_local(shard, |ledger| ledger.site_of(line))??;
            Some(FoundSite { site, life_ms })
        };
        // Another shard may still have a copy of a deleted item of this name.
        let is_current = |found: &FoundSite| self.has_bucket_of(home, name, found.site.bucket);
        site_on(home).or_else(|| shards.iter().copied().filter_map(site_on).find(is_current))
    }

    /// Asks the leader of a line's item for its site. The inner error refuses the line.
    async fn remote_site(
        &self,
        line: &Place,
        deadline: Instant,
    ) -> Result<Result<FoundSite, Refusal>, FailedReply> {
        let statement = Statement::query(Query::Item(line.name.clone()), None);
        let reply = self.forward(statement, Consistency::Leader, deadline).await;
        let Outcome::Found(Found::Item(item)) =
            FailedReply::check(reply.unknown_as_late())?.outcome
        else {
            return Ok(Err(Refusal::ItemNotFound));
        };
        let Some(owner) = item.owner(line.region.as_deref(), line.buyer.as_deref(), &line.key)
        else {
            return Ok(Err(Refusal::RegionNotFound));
        };
        let owner = if item.is_collapsed() { item.buckets[0] } else { owner };
        if item.behind().any(|shard| shard == owner.shard) {
            // The bucket may not be open yet.
            return Ok(Err(Refusal::NotOwner));
        }
        let bucket = item.bucket_ref(owner.bucket);
        let site = LineSite { shard: owner.shard, bucket };
        Ok(Ok(FoundSite { site, life_ms: item.definition.rules.lifetime_ms_max }))
    }
}

fn is_sold_out(ledger: &Ledger, cart: &Place) -> bool {
    let Precheck::Answer(Answer::Refused(why)) = ledger.precheck_probe(cart) else {
        return false;
    };
    matches!(why, Refusal::SoldOut { .. }) || why.is_shortage()
}

/// Returns whether a replica is sure that a line needs no probe.
pub(super) fn would_grant(ledger: &Ledger, line: &Place) -> bool {
    if ledger.draw_named(line.name.borrowed()).is_some() {
        // Only the gate knows whether a draw admits the buyer.
        return false;
    }
    if line.is_bundle_line() {
        // A bundle whose `includes` has just changed would refuse only after the key is used up.
        return false;
    }
    ledger.precheck_probe(line) == Precheck::Answer(Answer::Noted)
}
