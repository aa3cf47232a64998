//! Lets the ledger record a paid sale whose hold is lost or has expired. `room.rs` frees its units.

use std::collections::BTreeMap;

use holdfast_ledger::shop::history::FetchedRows;
use holdfast_ledger::shop::paid::Shards::{self, Offline};
use holdfast_ledger::shop::paid::{LostSale, UNKNOWN_ITEM, includes_of};
use holdfast_ledger::{
    Answer, BucketPlacement, Command, HoldId, HoldView, ItemName, ItemRef, KeyScope, Ledger,
    Refusal, ShardId,
};

use super::history::recall_for;
use super::room::RoomRequest;
use super::unpaid::UnpaidBaskets;
use super::{decide, describe_refusal, find_item};

pub(super) struct SalePlacer<'a> {
    pub(super) ledgers: &'a mut [Ledger],
    pub(super) filed: &'a FetchedRows,
    /// The unpaid holds of each item that has lacked units.
    pub(super) unpaid: BTreeMap<ItemRef, UnpaidBaskets>,
    /// For each item, the units of the sales that follow the present one.
    pub(super) later_units: BTreeMap<ItemName, u64>,
    /// The ids of the unpaid holds and carts that were released to make room.
    pub(super) released: Vec<String>,
}

impl<'a> SalePlacer<'a> {
    pub(super) fn new(ledgers: &'a mut [Ledger], filed: &'a FetchedRows) -> SalePlacer<'a> {
        SalePlacer {
            ledgers,
            filed,
            unpaid: BTreeMap::new(),
            later_units: BTreeMap::new(),
            released: Vec::new(),
        }
    }

    pub(super) fn shards(&self) -> Shards<'_> {
        Shards::WithFiled(self.ledgers, self.filed)
    }

    /// Notes a sale that will be tried.
    pub(super) fn announce(&mut self, lost: &LostSale) {
        for (name, units) in self.units_of(lost) {
            let later = self.later_units.entry(name).or_default();
            *later = later.saturating_add(units);
        }
    }

    /// Notes that an announced sale has its turn.
    pub(super) fn begin(&mut self, lost: &LostSale) {
        for (name, units) in self.units_of(lost) {
            let later = self.later_units.entry(name).or_default();
            *later = later.saturating_sub(units);
        }
    }

    /// Returns the units of a sale's item, and of its parts.
    fn units_of(&self, lost: &LostSale) -> Vec<(ItemName, u64)> {
        let name = &lost.sale.scope.name;
        let mut units = vec![(name.clone(), lost.sale.quantity)];
        for part in includes_of(Offline(self.ledgers), name) {
            let part_units = lost.sale.quantity.saturating_mul(part.quantity);
            units.push((ItemName { item: part.item, ..name.clone() }, part_units));
        }
        units
    }

    /// Records a sale, or returns the reason why it does not fit.
    pub(super) fn place(&mut self, lost: &LostSale) -> Result<HoldId, String> {
        let place = lost.placement(self.shards())?;
        recall_for(self.ledgers, self.filed, &place)?;
        if !includes_of(Offline(self.ledgers), &place.name).is_empty() {
            return self.sell_bundle(place);
        }
        let command = Command::Place(place.clone());
        let claim = self.claim(&place, command.clone())?;
        let shard = claim.shard;
        self.make_room(&[claim]).map_err(|no_room| no_room.why)?;
        self.place_new(shard, command).map(|hold| hold.id)
    }

    pub(super) fn place_new(&mut self, shard: ShardId, place: Command) -> Result<HoldView, String> {
        let Answer::Hold { hold, replayed: false } = decide(self.ledgers, shard, place)? else {
            return Err("its key bought other units".to_owned());
        };
        Ok(*hold)
    }

    /// Explains a refusal. For a seat it names the other buyer, whom the operator has to call.
    pub(super) fn explain(&self, refusal: Refusal, claim: &RoomRequest) -> String {
        let RoomRequest { name, shard, .. } = claim;
        let is_dry = matches!(refusal, Refusal::InsufficientStock { .. } | Refusal::SoldOut { .. });
        if is_dry && self.has_floors(name) {
            return "its region cannot get so many units. Other regions' floors may keep them: \
                    repeat the lost deliveries, or else lower those floors with `holdfast item \
                    regions`, and record the sale again"
                .to_owned();
        }
        let Refusal::UnitsTaken { units, .. } = &refusal else { return describe_refusal(refusal) };
        let ledger = &self.ledgers[usize::from(shard.0)];
        let holder = |seat: &String| match ledger.hold_of_unit(name.borrowed(), seat) {
            Ok(Some(hold)) => {
                let state = hold.state.word();
                let buyer = hold.buyer.unwrap_or_default();
                format!("seat {seat} is {state} to {buyer:?} in hold {}", hold.id)
            }
            Ok(None) | Err(_) => format!("seat {seat} is blocked"),
        };
        units.iter().map(holder).collect::<Vec<_>>().join("; ")
    }

    fn has_floors(&self, name: &ItemName) -> bool {
        let Some(view) = find_item(self.ledgers, name) else { return false };
        view.regions.len() > 1 && view.regions.values().any(|plan| plan.floor > 0)
    }

    /// Finds the item and the bucket that owns a key.
    pub(super) fn owner(&self, scope: &KeyScope) -> Result<(ItemRef, BucketPlacement), String> {
        let view = find_item(self.ledgers, &scope.name).ok_or(UNKNOWN_ITEM)?;
        let bucket = view.owner(scope.region.as_deref(), scope.buyer.as_deref(), &scope.key);
        let region = scope.region.as_deref().unwrap_or_default();
        let bucket = bucket.ok_or_else(|| format!("the item has no region {region:?}"))?;
        Ok((view.item_ref(), bucket))
    }
}
