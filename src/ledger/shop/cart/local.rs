//! Decides whether a cart is *local*, so that one command can place it.
//!
//! A cart is local if each of its items has one bucket, on the cart's shard; no line's item has a
//! draw; and several wishes for one hall all name their seats. The ledger decides that when it
//! applies the entry, after the key and the cart's own item.
//!
//! A line's item may also be collapsed, or have regions if the line's own has one bucket, on the
//! item's home shard. Before [`Rule::RegionOnHomeShardIsLocal`] that had to be bucket 0, and held
//! only for an order that cannot take the steps.
//!
//! Such a line borrows within the command if its item is pooled (`holds/pool/mod.rs`). Otherwise it
//! takes only its own bucket's units. If they are too few, the leader borrows (`shop/lack.rs`) and
//! proposes the command again.

use super::new_lines::NewLines;
use super::{CartOrder, CartTerms, LINES_MAX, LineSite};
use crate::holds::item::StoredItem;
use crate::holds::item::lookup::{bucket_ref, first_bucket};
use crate::shop::seats::UnitChoice;
use crate::validate::{Checked, refuse, require};
use crate::{
    Answer, BucketId, BucketRef, ItemRef, Ledger, NameRef, PlaceRef, Refusal, RegionOrdinal, Rule,
};

/// The reason why an item keeps a cart from being local.
#[derive(Debug, Clone, Copy)]
enum Distance {
    NotHere,
    Spread,
    Draw,
    OpenWishes,
}

impl Distance {
    /// Refuses a line of an order that cannot take the steps because of `ability`.
    fn refusal(self, field: &str, item: &str, ability: &str, ledger: &Ledger) -> Refusal {
        let cause = match self {
            Distance::NotHere => return Refusal::ItemNotFound,
            Distance::Spread => "has several buckets or regions",
            Distance::Draw => "has a draw",
            Distance::OpenWishes => "is in several lines, and not all name their `units`",
        };
        let or = if matches!(self, Distance::Spread) { ", or collapse the item" } else { "" };
        let rule = if field == "from" && ledger.follows(Rule::RegionOnHomeShardIsLocal) {
            format!(
                "cannot choose `{item}`, which {cause}. Name it with `item`, in a new order of its \
                 own{or}"
            )
        } else {
            format!(
                "cannot be in an order with {ability}, because `{item}` {cause}. Put it into a new \
                 order of its own{or}"
            )
        };
        Refusal::invalid(field, &rule)
    }
}

/// A line's wish for seats in a hall.
struct HallWish {
    hall: BucketRef,
    names_seats: bool,
}

/// The items of a cart that were found to be local so far.
pub(crate) struct LocalItems<'a> {
    ledger: &'a Ledger,
    /// The longest life that all of them allow, in ms.
    life_ms: u64,
    wishes: Vec<HallWish>,
    /// Whether only one command can place the order.
    has_no_steps: bool,
    has_bundle: bool,
}

impl LocalItems<'_> {
    pub(crate) fn of(ledger: &Ledger) -> LocalItems<'_> {
        LocalItems {
            ledger,
            life_ms: u64::MAX,
            wishes: Vec::new(),
            has_no_steps: false,
            has_bundle: false,
        }
    }

    fn add(
        &mut self,
        name: NameRef<'_>,
        region: Option<&str>,
        choice: Option<&UnitChoice>,
        is_line: bool,
    ) -> Result<BucketRef, Distance> {
        let (key, item) = self.ledger.named(name).ok_or(Distance::NotHere)?;
        let has_one_bucket = item.record.layout.len() == 1;
        let has_local_bucket = has_one_bucket || (is_line && self.takes_line(item, region));
        if !has_local_bucket {
            return Err(Distance::Spread);
        }
        let bucket = self.ledger.buckets.get(&item.bucket_of_line(key, region));
        let bucket = bucket.ok_or(Distance::Spread)?;
        if is_line && item.draw_rules().is_some() {
            // Only the gate enforces a draw, and only that of the cart's own item.
            return Err(Distance::Draw);
        }
        if bucket.hall.is_some() {
            let names_seats = matches!(choice, Some(UnitChoice::Named(_)));
            let mut rivals = self.wishes.iter().filter(|wish| wish.hall == bucket.key);
            if rivals.any(|rival| !rival.names_seats || !names_seats) {
                return Err(Distance::OpenWishes);
            }
            self.wishes.push(HallWish { hall: bucket.key, names_seats });
        }
        self.has_bundle |= item.is_bundle();
        self.life_ms = self.life_ms.min(item.rules.hold.lifetime_ms_max);
        Ok(bucket.key)
    }

    /// Returns whether a line of an item with several buckets is local. An unknown region counts as
    /// the default one, and the check of the line refuses it.
    fn takes_line(&self, item: &StoredItem, region: Option<&str>) -> bool {
        if item.is_collapsed() {
            return true;
        }
        if !self.has_no_steps && !self.ledger.follows(Rule::RegionOnHomeShardIsLocal) {
            return false;
        }
        let region = item.region(region).map_or_default(|region| region.ordinal);
        self.ledger.sells_at_home(item, region)
    }

    /// Adds the items of lines. `ability` is the reason why they cannot take the steps.
    pub(crate) fn terms_of(
        mut self,
        new: NewLines<'_>,
        ability: Option<&str>,
    ) -> Checked<CartTerms> {
        let shard = self.ledger.context.shard;
        let mut sites = Vec::with_capacity(new.lines.len());
        self.has_no_steps = ability.is_some();
        for (number, line) in new.lines.iter().enumerate() {
            for (rank, item) in line.items().enumerate() {
                let name = NameRef { tenant: new.tenant, item };
                match self.add(name, line.region.as_deref(), line.choice.as_ref(), true) {
                    Ok(bucket) if rank == 0 => sites.push(LineSite { shard, bucket }),
                    Ok(_) => {}
                    Err(distance) => {
                        let Some(ability) = ability else { return refuse(Refusal::NotLocal) };
                        let field = if line.has_from() { "from" } else { "item" };
                        let why = distance.refusal(field, item, ability, self.ledger);
                        return Err(Answer::Refused(why).of_line(number, item));
                    }
                }
            }
        }
        Ok(CartTerms { life_ms: self.life_ms, sites, ..CartTerms::default() })
    }
}

impl StoredItem {
    /// Returns the bucket of a local line in this region.
    #[inline]
    pub(crate) fn bucket_of_line(&self, key: ItemRef, region: Option<&str>) -> BucketRef {
        if self.sells_from_one_bucket() {
            return first_bucket(key);
        }
        let first = self.region(region).and_then(|region| self.first_of(region.ordinal));
        first.map_or(first_bucket(key), |first| bucket_ref(key, first.bucket))
    }
}

impl Ledger {
    /// Returns whether one bucket on the item's home shard takes all new holds of a region.
    pub(crate) fn sells_at_home(&self, item: &StoredItem, region: RegionOrdinal) -> bool {
        if item.sells_from_one_bucket() {
            return true;
        }
        let mut buckets = item.record.layout.iter().filter(|bucket| bucket.region == region);
        let Some(only) = buckets.next() else { return false };
        if buckets.next().is_some() {
            return false;
        }
        if !self.follows(Rule::RegionOnHomeShardIsLocal) {
            return self.follows(Rule::FirstBucketsRegionIsLocal) && only.bucket == BucketId(0);
        }
        item.record.home.is_some() && only.shard == self.context.shard
    }

    /// Returns whether this replica would take an expanded order by one command.
    pub fn is_local(&self, order: &CartOrder) -> bool {
        self.add_all(order, &mut LocalItems::of(self))
    }

    /// As [`Ledger::is_local`], for an order that must also have no bundle to expand.
    pub fn is_local_as_requested(&self, order: &CartOrder) -> bool {
        let mut items = LocalItems::of(self);
        self.add_all(order, &mut items) && !items.has_bundle
    }

    /// Adds an order's items while they are local. Returns whether the order is.
    fn add_all(&self, order: &CartOrder, items: &mut LocalItems<'_>) -> bool {
        if !self.follows(Rule::LocalOrderIsOneCommand) {
            return false;
        }
        // A lagging replica may lack the hall. The steps of another node may have chosen the cart's
        // own seats, and one command would then be refused as another request with that key.
        let may_be_seated = !matches!(order.cart.options.choice, Some(UnitChoice::Named(_)))
            && order.contested_items().contains(&order.cart.name);
        if may_be_seated {
            return false;
        }
        if order.cart.options.paid && !order.is_order() {
            return false;
        }
        if !(1..=LINES_MAX).contains(&order.lines.len()) {
            return false;
        }
        order.parts().all(|(number, place)| {
            let choice = place.options.choice.as_ref();
            let is_line = number.is_some();
            items.add(place.name.borrowed(), place.region.as_deref(), choice, is_line).is_ok()
        })
    }

    /// Returns the terms of a whole cart's lines. A line with `from` has its first item's site.
    pub(super) fn local_terms(
        &self,
        cart: PlaceRef<'_>,
        new: NewLines<'_>,
        request: u64,
    ) -> Checked<CartTerms> {
        let lines = new.lines;
        let has_from = lines.iter().any(|line| line.has_from());
        let ability = cart.sole_command_for(lines.len(), has_from);
        let order = cart.order();
        require(!has_from || order.is_some(), "from", "can only be used in a line of an order")?;
        require(
            ability.is_none() || self.keeps_tenants_whole(),
            "lines",
            "need a cluster founded with --shop",
        )?;
        let mut items = LocalItems::of(self);
        if items.add(cart.name, cart.region, cart.options.choice.as_ref(), false).is_err() {
            return refuse(Refusal::NotLocal);
        }
        if cart.options.paid && order.is_none() {
            return refuse(Refusal::NotLocal);
        }
        // An edit continues the life that the book's earlier rules have allowed.
        if order.is_some() {
            items.life_ms = u64::MAX;
        }
        Ok(CartTerms { request, ..items.terms_of(new, ability)? })
    }
}
