//! Reads all shards of a cluster, one short read at a time.

use crate::shop::cart::{BundlePart, CartOrder, LineRef, RECOVERY_NOTE};
use crate::shop::history::{FetchedRows, KnownRecords, MissListener};
use crate::shop::seats::UnitIds;
use crate::{
    HoldId, HoldState, HoldView, ItemName, KeyScope, Ledger, PAID_NOTE, Place, Receipt, Rule,
    ShardId,
};

/// Passes one shard's ledger to a function.
type ReplicaReader<'a> = dyn Fn(ShardId, &mut dyn FnMut(&Ledger)) + Sync + 'a;

/// The ledgers of a cluster. A read may lock its replica, so it must not start another read.
#[derive(Clone, Copy)]
pub enum Shards<'a> {
    /// Ledgers that nothing else changes, indexed by shard.
    Offline(&'a [Ledger]),
    /// The same, with all filed records that the sales name.
    WithFiled(&'a [Ledger], &'a FetchedRows),
    /// This many replicas of a running node, with the filed records that it has found so far.
    Replicas(u16, &'a ReplicaReader<'a>, &'a FetchedRows, &'a MissListener<'a>),
}

impl<'a> Shards<'a> {
    /// Returns the filed records that the caller has read from history.
    pub(super) fn fetched(self) -> Option<&'a FetchedRows> {
        match self {
            Shards::Offline(_) => None,
            Shards::WithFiled(_, rows) | Shards::Replicas(_, _, rows, _) => Some(rows),
        }
    }

    pub(super) fn count(self) -> u16 {
        match self {
            Shards::Offline(ledgers) | Shards::WithFiled(ledgers, _) => {
                u16::try_from(ledgers.len()).unwrap_or(u16::MAX)
            }
            Shards::Replicas(count, ..) => count,
        }
    }

    /// Reads one shard.
    pub(crate) fn at<T>(self, shard: ShardId, read: impl Fn(&Ledger) -> Option<T>) -> Option<T> {
        match self {
            Shards::Offline(ledgers) | Shards::WithFiled(ledgers, _) => {
                read(ledgers.get(usize::from(shard.0))?)
            }
            Shards::Replicas(_, reader, ..) => {
                let mut found = None;
                reader(shard, &mut |ledger| found = read(ledger));
                found
            }
        }
    }

    /// Returns the result of the first shard that has one.
    pub(crate) fn find<T>(self, read: impl Fn(&Ledger) -> Option<T>) -> Option<T> {
        (0..self.count()).find_map(|shard| self.at(ShardId(shard), &read))
    }

    pub(crate) fn any(self, test: impl Fn(&Ledger) -> bool) -> bool {
        self.find(|ledger| test(ledger).then_some(())).is_some()
    }

    /// As [`Shards::at`], with the filed records.
    pub(super) fn records_at<T>(
        self,
        shard: ShardId,
        read: impl Fn(KnownRecords<'_>) -> Option<T>,
    ) -> Option<T> {
        let filed: Option<(_, &MissListener<'_>)> = match self {
            Shards::Offline(_) => None,
            Shards::WithFiled(_, rows) => Some((rows, &|_, _| {})),
            Shards::Replicas(_, _, rows, note_miss) => Some((rows, note_miss)),
        };
        self.at(shard, |ledger| read(KnownRecords::new(ledger, filed)))
    }

    /// As [`Shards::find`], with the filed records.
    pub(super) fn find_record<T>(self, read: impl Fn(KnownRecords<'_>) -> Option<T>) -> Option<T> {
        (0..self.count()).find_map(|shard| self.records_at(ShardId(shard), &read))
    }

    /// As [`Shards::any`], with the filed records.
    fn any_records(self, test: impl Fn(KnownRecords<'_>) -> bool) -> bool {
        self.find_record(|records| test(records).then_some(())).is_some()
    }

    pub(super) fn line(self, line: &LineRef) -> Option<HoldView> {
        self.records_at(line.site.shard, |records| records.line(line)).map(|view| *view)
    }

    /// Returns the units that a hold was sold for, including those returned since.
    pub(super) fn confirmed_units(self, hold: &HoldView) -> Option<u64> {
        self.find_record(|records| {
            let found = records.hold(&hold.id, &hold.name.tenant)?;
            Some(found.record.confirmed)
        })
    }

    pub(super) fn is_filed(self, hold: &HoldView) -> bool {
        self.any_records(|records| records.is_filed(&hold.id, &hold.name.tenant))
    }

    /// Returns whether a key's outcome is filed, so that a refund would change nothing.
    pub fn has_filed_verdict(self, scope: &KeyScope) -> bool {
        self.any_records(|records| records.has_filed_verdict(scope.borrowed()))
    }

    /// Reads the home shard of an item.
    pub(super) fn at_home<T>(
        self,
        name: &ItemName,
        read: impl Fn(&Ledger) -> Option<T>,
    ) -> Option<T> {
        let homes = self.find(|ledger| Some(ledger.homes()))?;
        self.at(homes.of(name.borrowed()), read)
    }

    pub(super) fn has_item(self, name: &ItemName) -> bool {
        self.at_home(name, |ledger| Some(ledger.named(name.borrowed()).is_some())).unwrap_or(false)
    }

    fn is_collapsed(self, name: &ItemName) -> bool {
        self.at_home(name, |ledger| Some(ledger.is_collapsed(name.borrowed()))).unwrap_or(false)
    }
}

/// Returns the parts of a bundle. Any other item has none.
pub fn includes_of(ledgers: Shards<'_>, name: &ItemName) -> Vec<BundlePart> {
    let parts = ledgers.at_home(name, |ledger| Some(ledger.includes_of(name.borrowed())?.to_vec()));
    parts.unwrap_or_default()
}

/// Adds the parts of an order's bundles, as a node of the cluster would.
pub fn add_parts(ledgers: Shards<'_>, order: &mut CartOrder) {
    let exchanged = order.cart.options.returns.as_ref().map(|returned| returned.hold);
    order.expand(|_, Place { name, .. }| {
        let bought = |home: &Ledger| home.parts_for_exchange(&exchanged?, name.borrowed());
        ledgers.at_home(name, bought).unwrap_or_else(|| includes_of(ledgers, name))
    });
    // One upgraded shard suffices, as an idle one keeps old rules.
    let since = Rule::PartTakesRegionOfLine.since();
    if ledgers.any(|ledger| ledger.schema().max(ledger.rules_version()) >= since) {
        order.name_part_regions(|name, read| ledgers.at_home(&name.owned(), read));
    }
}

/// Returns the region that a placement with this scope has used, unless its item is unknown.
pub(super) fn region_of(ledgers: Shards<'_>, scope: &KeyScope) -> Option<String> {
    if let Some(region) = &scope.region {
        return Some(region.clone());
    }
    ledgers.find(|ledger| ledger.default_region(scope.name.borrowed()).map(str::to_owned))
}

/// Finds the shard that owns a key, and the key's receipt. If a cart is the key's substitute, the
/// receipt shows that cart.
pub fn receipt(ledgers: Shards<'_>, scope: &KeyScope) -> Option<(ShardId, Receipt)> {
    let read = |records: KnownRecords<'_>| {
        let shard = records.ledger.context.shard;
        let own_receipt = records.receipt(scope.borrowed())?;
        match records.substitute(scope.borrowed(), 0) {
            Some(cart) if cart.requested_lines() > 0 => Some((shard, Receipt::Committed(cart))),
            _ => Some((shard, own_receipt)),
        }
    };
    let shards = (0..ledgers.count()).map(ShardId);
    let mut owners = shards.filter_map(|shard| ledgers.records_at(shard, read));
    let (shard, receipt) = owners.next()?;
    // Two shards may have the key of a collapsed item.
    if receipt == Receipt::Unknown
        && ledgers.is_collapsed(&scope.name)
        && let Some(second_owner) = owners.next()
    {
        return Some(second_owner);
    }
    Some((shard, receipt))
}

/// Finds the hold that a key has placed.
pub fn hold_of(ledgers: Shards<'_>, scope: &KeyScope) -> Option<HoldView> {
    let (_, Receipt::Committed(hold)) = receipt(ledgers, scope)? else { return None };
    Some(*hold)
}

/// Finds a hold, and the shard that has it.
pub fn hold_by_id(ledgers: Shards<'_>, id: HoldId, tenant: &str) -> Option<(ShardId, HoldView)> {
    ledgers.find_record(|records| {
        let hold = records.hold(&id, tenant)?;
        Some((records.ledger.context.shard, *records.ledger.view_of(&hold)))
    })
}

/// Returns the id of a line's cart, or of the hold itself if it is no line.
pub fn cart_id(hold: &HoldView) -> HoldId {
    hold.cart_of_line().unwrap_or(hold.id)
}

/// Returns whether a hold was sold, even if all its units have come back since.
pub(super) fn is_sold(hold: &HoldView) -> bool {
    matches!(hold.state, HoldState::Sold | HoldState::Returned)
}

/// Returns whether the shop, and not a recovery, has released a hold.
pub(super) fn is_cancelled(hold: &HoldView) -> bool {
    hold.state == HoldState::Released
        && !matches!(hold.note.as_deref(), Some(PAID_NOTE | RECOVERY_NOTE))
}

pub fn seats_of(hold: &HoldView) -> &[String] {
    hold.facts.as_ref().and_then(|facts| facts.units.as_deref()).unwrap_or_default()
}

/// Returns seats in the form that commands take, or `None` if there are none.
pub fn unit_ids(seats: &[String]) -> Option<UnitIds> {
    (!seats.is_empty()).then(|| UnitIds(seats.join("\n")))
}
