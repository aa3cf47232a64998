//! Reads all shards of a cluster, one short read at a time.

use crate::shop::cart::{BundlePart, LineRef, RECOVERY_NOTE};
use crate::shop::history::{FetchedRows, KnownRecords, MissListener};
use crate::shop::seats::UnitIds;
use crate::{HoldId, HoldState, HoldView, ItemName, KeyScope, Ledger, PAID_NOTE, Receipt, ShardId};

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

    pub(super) fn line(self, line: &LineRef) -> Option<HoldView> {
        self.records_at(line.site.shard, |it| Some(*it.line(line)?))
    }

    /// Returns the units that a hold was sold for, including those returned since.
    pub(super) fn confirmed_units(self, hold: &HoldView) -> Option<u64> {
        self.find_record(|it| Some(it.hold(&hold.id, &hold.name.tenant)?.record.confirmed))
    }

    pub(super) fn is_filed(self, hold: &HoldView) -> bool {
        self.find_record(|it| it.is_filed(&hold.id, &hold.name.tenant).then_some(())).is_some()
    }

    /// Returns whether a key's outcome is filed, so that a refund would change nothing.
    pub fn has_filed_verdict(self, scope: &KeyScope) -> bool {
        self.find_record(|it| it.has_filed_verdict(scope.borrowed()).then_some(())).is_some()
    }

    pub(super) fn at_home<T>(
        self,
        name: &ItemName,
        read: impl Fn(&Ledger) -> Option<T>,
    ) -> Option<T> {
        self.at(self.find(|it| Some(it.homes()))?.of(name.borrowed()), read)
    }

    pub(super) fn has_item(self, name: &ItemName) -> bool {
        self.at_home(name, |it| it.named(name.borrowed()).map(drop)).is_some()
    }
}

/// Returns the parts of a bundle. Any other item has none.
pub fn includes_of(ledgers: Shards<'_>, name: &ItemName) -> Vec<BundlePart> {
    ledgers.at_home(name, |it| Some(it.includes_of(name.borrowed())?.to_vec())).unwrap_or_default()
}

/// Returns the region that a placement with this scope has used, unless its item is unknown.
pub(super) fn region_of(ledgers: Shards<'_>, scope: &KeyScope) -> Option<String> {
    let default = |it: &Ledger| it.default_region(scope.name.borrowed()).map(str::to_owned);
    scope.region.clone().or_else(|| ledgers.find(default))
}

/// Finds the shard that owns a key, and the key's receipt. If a cart is the key's substitute, the
/// receipt shows that cart.
pub fn receipt(ledgers: Shards<'_>, scope: &KeyScope) -> Option<(ShardId, Receipt)> {
    let read = |records: KnownRecords<'_>| {
        let (ledger, receipt) = (records.ledger, records.receipt(scope.borrowed())?);
        let cart = records.substitute(scope.borrowed(), 0).filter(|it| it.requested_lines() > 0);
        Some((ledger.context.shard, cart.map_or(receipt, Receipt::Committed)))
    };
    // Two shards may have the key of a collapsed item.
    let mut owners = (0..ledgers.count()).filter_map(|at| ledgers.records_at(ShardId(at), read));
    let first = owners.next()?;
    let is_collapsed =
        || ledgers.at_home(&scope.name, |it| Some(it.is_collapsed(scope.name.borrowed())));
    let has_other = first.1 == Receipt::Unknown && is_collapsed() == Some(true);
    has_other.then(|| owners.next()).flatten().or(Some(first))
}

pub fn hold_of(ledgers: Shards<'_>, scope: &KeyScope) -> Option<HoldView> {
    let (_, Receipt::Committed(hold)) = receipt(ledgers, scope)? else { return None };
    Some(*hold)
}

pub fn hold_by_id(ledgers: Shards<'_>, id: HoldId, tenant: &str) -> Option<(ShardId, HoldView)> {
    ledgers.find_record(|it| {
        Some((it.ledger.context.shard, *it.ledger.view_of(&it.hold(&id, tenant)?)))
    })
}

/// Returns the id of a line's cart, or of the hold itself if it is no line.
pub fn cart_id(hold: &HoldView) -> HoldId {
    hold.facts.as_ref().and_then(|facts| facts.line).map_or(hold.id, |line| line.cart)
}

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

pub fn unit_ids(seats: &[String]) -> Option<UnitIds> {
    (!seats.is_empty()).then(|| UnitIds(seats.join("\n")))
}
