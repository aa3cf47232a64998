//! Frees the units of a paid purchase before it is recorded.
//!
//! The lost log may have moved units between buckets and released holds. Free units are therefore
//! fetched from any bucket, and unpaid holds give way, also to avoid a deficit. None is released
//! until every item of the purchase is known to have room.

use holdfast_ledger::shop::paid::Shards::Offline;
use holdfast_ledger::shop::paid::{cart_id, hold_by_id};
use holdfast_ledger::{
    Answer, BucketId, Command, HoldId, HoldView, ItemName, ItemRef, Ledger, PAID_NOTE, Place,
    Precheck, Refusal, Release, ShardId,
};

use super::decide;
use super::placing::SalePlacer;
use super::supply::{BucketUnits, SaleSupply};
use super::unpaid::{Basket, UnpaidBaskets};
use crate::offline::recover::pause::{apply_command, referred};
use crate::offline::recover::transfers;

/// One placement of a purchase, and the bucket that decides it.
pub(super) struct RoomRequest {
    pub(super) name: ItemName,
    pub(super) shard: ShardId,
    /// The hold or cart whose units are deducted from the claim already.
    pub(super) credited: Option<HoldId>,
    item: ItemRef,
    bucket: BucketId,
    /// Zero for named seats, which only their own holders can give.
    units: u64,
    /// The placement or its probe.
    command: Command,
}

/// The claim that does not fit, by its number, and the reason.
pub(super) struct NoRoom {
    pub(super) claim: usize,
    pub(super) why: String,
}

impl SalePlacer<'_> {
    /// Locates a placement. `command` is that placement or its probe.
    pub(super) fn claim(&self, place: &Place, command: Command) -> Result<RoomRequest, String> {
        let (item, owner) = self.owner(&place.borrowed().key_scope().owned())?;
        let (shard, command) = referred(self.ledgers, &command).unwrap_or((owner.shard, command));
        let ledger = &self.ledgers[usize::from(shard.0)];
        let taken = command.placing().and_then(|placement| ledger.bucket_for(placement));
        let is_replay = matches!(ledger.precheck(&command), Precheck::Answer(Answer::Hold { .. }));
        let units = if is_replay || place.options.named_seats().is_some() {
            0
        } else {
            place.quantity.saturating_sub(ledger.given_back(place.borrowed()).units)
        };
        Ok(RoomRequest {
            name: place.name.clone(),
            shard,
            credited: place.options.predecessor(),
            item,
            bucket: taken.map_or(owner.bucket, |taken| taken.bucket),
            units,
            command,
        })
    }

    /// Frees units until all claims would succeed, if possible without a deficit.
    pub(super) fn make_room(&mut self, claims: &[RoomRequest]) -> Result<(), NoRoom> {
        for (number, claim) in claims.iter().enumerate() {
            if let Some(refusal) = self.refusal_of(claim)
                && !self.may_fit(claim, claims, &refusal)
            {
                return Err(NoRoom { claim: number, why: self.explain(refusal, claim) });
            }
        }
        for claim in claims {
            self.free_seats(claim);
            self.free_units(claim, &needs_on(claim.item, claims));
        }
        for (number, claim) in claims.iter().enumerate() {
            if let Some(refusal) = self.refusal_of(claim) {
                return Err(NoRoom { claim: number, why: self.explain(refusal, claim) });
            }
        }
        Ok(())
    }

    fn refusal_of(&self, claim: &RoomRequest) -> Option<Refusal> {
        let precheck = self.ledgers[usize::from(claim.shard.0)].precheck(&claim.command);
        let Precheck::Answer(Answer::Refused(refusal)) = precheck else { return None };
        Some(refusal)
    }

    /// Returns whether transfers and releases can end the refusal of one of `claims`.
    fn may_fit(&mut self, claim: &RoomRequest, claims: &[RoomRequest], refusal: &Refusal) -> bool {
        use Refusal::{InsufficientStock, SoldOut, SoldOutWithList};
        if let Refusal::UnitsTaken { may_return, .. } = refusal {
            return *may_return;
        }
        matches!(refusal, SoldOut { .. } | SoldOutWithList { .. } | InsufficientStock { .. })
            && self.choose_baskets(claim, &needs_on(claim.item, claims)).is_some()
    }

    /// Releases the holds that have a claim's seats.
    fn free_seats(&mut self, claim: &RoomRequest) {
        while let Some(Refusal::UnitsTaken { units, may_return: true }) = self.refusal_of(claim) {
            let before = self.released.len();
            for seat in &units {
                let ledger = &self.ledgers[usize::from(claim.shard.0)];
                if let Ok(Some(hold)) = ledger.hold_of_unit(claim.name.borrowed(), seat) {
                    self.displace(claim.shard, &hold);
                }
            }
            if self.released.len() == before {
                return;
            }
        }
    }

    /// Releases the holds that the `needs` on a claim's item call for, and fetches the free units.
    fn free_units(&mut self, claim: &RoomRequest, needs: &BucketUnits) {
        while let Some(baskets) = self.choose_baskets(claim, needs)
            && !baskets.is_empty()
        {
            for basket in baskets {
                // A cart may have freed units in several buckets.
                if self.supply(claim, needs).shortfall(&BucketUnits::new()) > 0 {
                    self.release_basket(claim, basket);
                }
            }
        }
        if !self.is_pooled(claim) {
            transfers::gather(self.ledgers, claim.item, needs);
        }
    }

    /// Returns the baskets that must give way, or `None` if the units would still be too few.
    fn choose_baskets(&mut self, claim: &RoomRequest, needs: &BucketUnits) -> Option<Vec<Basket>> {
        let supply = self.supply(claim, needs);
        if supply.shortfall(&BucketUnits::new()) == 0 {
            return Some(Vec::new());
        }
        if !supply.may_suffice() {
            return None;
        }
        let later_units = self.later_units.get(&claim.name).copied().unwrap_or(0);
        let list = || UnpaidBaskets::list(self.ledgers, &claim.name);
        let unpaid = self.unpaid.entry(claim.item).or_insert_with(list);
        unpaid.choose(self.ledgers, &supply, later_units, claim.credited)
    }

    fn supply<'a>(&self, claim: &RoomRequest, needs: &'a BucketUnits) -> SaleSupply<'a> {
        let deficit_on = |ledger: &Ledger| ledger.deficit_of(claim.item);
        SaleSupply {
            levels: transfers::levels_of(self.ledgers, claim.item),
            needs,
            deficit: self.ledgers.iter().map(deficit_on).sum(),
            fills_floors: self.is_pooled(claim),
        }
    }

    fn is_pooled(&self, claim: &RoomRequest) -> bool {
        self.ledgers[usize::from(claim.shard.0)].is_pooled(claim.name.borrowed())
    }

    fn release_basket(&mut self, claim: &RoomRequest, basket: Basket) {
        if let Some(unpaid) = self.unpaid.get_mut(&claim.item) {
            unpaid.remove(basket);
        }
        let found = hold_by_id(Offline(self.ledgers), basket.hold, &claim.name.tenant);
        if let Some((shard, hold)) = found {
            self.displace(shard, &hold);
        }
    }

    /// Releases a held hold, with the whole cart that it belongs to.
    fn displace(&mut self, shard: ShardId, hold: &HoldView) {
        let found = hold_by_id(Offline(self.ledgers), cart_id(hold), &hold.name.tenant);
        let (shard, hold) = found.unwrap_or_else(|| (shard, hold.clone()));
        let tenant = hold.name.tenant.clone();
        let key = PAID_NOTE.to_owned();
        let release = Release { hold: hold.id, tenant, key, reason: Some(PAID_NOTE.to_owned()) };
        let answer = decide(self.ledgers, shard, Command::Release(release));
        if matches!(answer, Ok(Answer::Hold { replayed: false, .. })) {
            for line in hold.lines() {
                apply_command(self.ledgers, line.site.shard, line.end(false));
            }
            self.released.push(hold.id.to_string());
        }
    }
}

/// Sums the units that claims need from the buckets of one item.
fn needs_on(item: ItemRef, claims: &[RoomRequest]) -> BucketUnits {
    let mut needs = BucketUnits::new();
    for claim in claims.iter().filter(|claim| claim.item == item && claim.units > 0) {
        *needs.entry(claim.bucket).or_default() += claim.units;
    }
    needs
}
