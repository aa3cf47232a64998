//! Makes room for a paid sale whose hold is lost or has expired, and lets the ledger record it.
//!
//! The lost log may have moved units between buckets and released holds. Free units are therefore
//! fetched from any bucket, and a hold that is not paid gives way.

use std::collections::BTreeMap;

use holdfast_ledger::shop::history::FetchedRows;
use holdfast_ledger::shop::paid::Shards::{self, Offline};
use holdfast_ledger::shop::paid::{LostSale, UNKNOWN_ITEM, cart_id, hold_by_id, includes_of};
use holdfast_ledger::{
    Answer, BucketPlacement, Command, Found, HoldId, HoldState, HoldView, ItemName, ItemRef,
    KeyScope, Ledger, PAID_NOTE, Place, Precheck, Query, Refusal, Release, ShardId,
};

use super::history::recall_for;
use super::{decide, describe_refusal, find_item};
use crate::offline::recover::pause::{apply_command, referred};
use crate::offline::recover::transfers;

pub(super) struct SalePlacer<'a> {
    pub(super) ledgers: &'a mut [Ledger],
    pub(super) filed: &'a FetchedRows,
    /// For each item and shard, the last hold that was released, or `None` if no more are held.
    searched: BTreeMap<(ItemRef, ShardId), Option<HoldId>>,
    /// The ids of the unpaid holds and carts that were released to make room.
    pub(super) released: Vec<String>,
}

impl<'a> SalePlacer<'a> {
    pub(super) fn new(ledgers: &'a mut [Ledger], filed: &'a FetchedRows) -> SalePlacer<'a> {
        SalePlacer { ledgers, filed, searched: BTreeMap::new(), released: Vec::new() }
    }

    pub(super) fn shards(&self) -> Shards<'_> {
        Shards::WithFiled(self.ledgers, self.filed)
    }

    /// Records a sale, or returns the reason why it does not fit.
    pub(super) fn place(&mut self, lost: &LostSale) -> Result<HoldId, String> {
        let place = lost.placement(self.shards())?;
        recall_for(self.ledgers, self.filed, &place)?;
        if !includes_of(Offline(self.ledgers), &place.name).is_empty() {
            return self.sell_bundle(place);
        }
        let command = Command::Place(place.clone());
        let shard = self.make_room(&place, &command)?;
        self.place_new(shard, command).map(|hold| hold.id)
    }

    pub(super) fn place_new(&mut self, shard: ShardId, place: Command) -> Result<HoldView, String> {
        let Answer::Hold { hold, replayed: false } = decide(self.ledgers, shard, place)? else {
            return Err("its key bought other units".to_owned());
        };
        Ok(*hold)
    }

    /// Frees units until the command of a placement would succeed, if possible without a deficit.
    /// Returns its shard.
    pub(super) fn make_room(
        &mut self,
        place: &Place,
        command: &Command,
    ) -> Result<ShardId, String> {
        let (item, mut bucket) = self.owner(&place.borrowed().key_scope().owned())?;
        let at_home = referred(self.ledgers, command);
        let (shard, command) = at_home.as_ref().map_or((bucket.shard, command), |it| (it.0, &it.1));
        let taken =
            command.placing().and_then(|it| self.ledgers[usize::from(shard.0)].bucket_for(it));
        bucket.shard = shard;
        bucket.bucket = taken.map_or(bucket.bucket, |it| it.bucket);
        let name = &place.name;
        let shard = usize::from(bucket.shard.0);
        let mut has_gathered = false;
        loop {
            let ledger = &self.ledgers[shard];
            let units = place.quantity.saturating_sub(ledger.given_back(place.borrowed()).units);
            let Precheck::Answer(Answer::Refused(refusal)) = ledger.precheck(command) else {
                // The ledger would take a deficit while dormant buckets have the units.
                let is_held_elsewhere = ledger.is_collapsed(name.borrowed())
                    && transfers::gather(self.ledgers, item, bucket.bucket, units) > 0
                    && transfers::reachable(self.ledgers, item, bucket.region) >= units;
                if (is_held_elsewhere || self.ledgers[shard].needs_held_units(item, units))
                    && self.free_any(item, name)
                {
                    continue;
                }
                return Ok(bucket.shard);
            };
            let may_fit = if let Refusal::UnitsTaken { units, may_return } = &refusal {
                *may_return && self.free_seats(bucket.shard, name, units)
            } else {
                use Refusal::{InsufficientStock, SoldOut, SoldOutWithList};
                matches!(
                    refusal,
                    SoldOut { .. } | SoldOutWithList { .. } | InsufficientStock { .. }
                ) && transfers::reachable(self.ledgers, item, bucket.region) >= units
                    && (!std::mem::replace(&mut has_gathered, true) || self.free_any(item, name))
            };
            if !may_fit {
                return Err(self.explain(refusal, bucket.shard, name));
            }
            transfers::gather(self.ledgers, item, bucket.bucket, units);
        }
    }

    /// Explains a refusal. For a seat it names the other buyer, whom the operator has to call.
    fn explain(&self, refusal: Refusal, shard: ShardId, name: &ItemName) -> String {
        let is_dry = matches!(refusal, Refusal::InsufficientStock { .. } | Refusal::SoldOut { .. });
        if is_dry && self.has_floors(name) {
            return "its region cannot get so many units. Other regions' floors may keep them: \
                    lower those with `holdfast item regions`, and record the sale again"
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
        Ok((ItemRef { home: view.home, item: view.number }, bucket))
    }

    /// Releases the holds that have these seats. Returns whether there were any.
    fn free_seats(&mut self, shard: ShardId, name: &ItemName, seats: &[String]) -> bool {
        let before = self.released.len();
        for seat in seats {
            let holder = self.ledgers[usize::from(shard.0)].hold_of_unit(name.borrowed(), seat);
            if let Ok(Some(hold)) = holder {
                self.displace(shard, &hold);
            }
        }
        self.released.len() > before
    }

    /// Releases the next held hold of an item. Returns whether there was one.
    fn free_any(&mut self, item: ItemRef, name: &ItemName) -> bool {
        for shard in (0..).map(ShardId).take(self.ledgers.len()) {
            let searched = self.searched.entry((item, shard)).or_insert(Some(HoldId::default()));
            let Some(after) = *searched else { continue };
            let name = name.clone();
            let state = Some(HoldState::Held);
            let query = Query::Holds { name, buyer: None, state, after: Some(after), limit: 1 };
            let found = self.ledgers[usize::from(shard.0)].run_query(&query);
            let hold = if let Found::Holds { mut holds, .. } = found { holds.pop() } else { None };
            *searched = hold.as_ref().map(|hold| hold.id);
            if let Some(hold) = hold {
                self.displace(shard, &hold);
                return true;
            }
        }
        false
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
