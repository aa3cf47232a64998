//! The features of orders: which clusters have each, and which answer shows that it has worked.

use std::collections::BTreeMap;

use super::{SIGNED_IN, is_local, is_ticket};
use crate::history::{Action, Event, Kind, LineRow};

/// One use of orders beyond placing, confirming and releasing them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OrderFeature {
    Edit,
    Exchange,
    Locations,
    LateConfirm,
    Move,
    SpreadLine,
    Renewal,
    Final,
    RecordedRefund,
    RecordedSale,
    Void,
    Shipment,
    Return,
    OtherBuyer,
    Change,
    BatchedChange,
    RepeatedChange,
    StoredRefusal,
    LateShip,
    VoucherWriteOff,
    ListToShip,
    SpreadChange,
    LocalRegion,
}

/// The facts about a cluster that decide which features it has.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct OrderSupport {
    pub(crate) shards: u64,
    pub(crate) is_shop: bool,
}

impl OrderSupport {
    /// Returns the requirement that the cluster does not meet. The clients, the minimums and the
    /// lines `SKIPPED` all follow this function.
    fn lacks(self, feature: OrderFeature) -> Option<&'static str> {
        use OrderFeature as F;
        match feature {
            F::Edit
            | F::Exchange
            | F::Locations
            | F::LateConfirm
            | F::Move
            | F::OtherBuyer
            | F::Change
            | F::BatchedChange
            | F::RepeatedChange
            | F::StoredRefusal
            | F::LateShip
            | F::VoucherWriteOff
            | F::ListToShip => (self.shards > 1 && !self.is_shop).then_some("a shop or one shard"),
            F::SpreadLine | F::SpreadChange | F::LocalRegion => {
                (self.shards == 1 || !self.is_shop).then_some("a shop and several shards")
            }
            F::Renewal
            | F::Final
            | F::RecordedRefund
            | F::RecordedSale
            | F::Void
            | F::Shipment
            | F::Return => None,
        }
    }

    pub(crate) fn has(self, feature: OrderFeature) -> bool {
        self.lacks(feature).is_none()
    }

    /// Describes the missing features, in one line for each requirement.
    pub(crate) fn skipped(self) -> Vec<String> {
        let mut missing: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (feature, name) in OrderFeature::NAMED {
            if let Some(need) = self.lacks(feature) {
                missing.entry(need).or_default().push(name);
            }
        }
        let lines = missing.into_iter().map(|(need, names)| (need, names.join(", ")));
        lines.map(|(need, names)| format!("workload orders: {names} need {need}")).collect()
    }
}

impl OrderFeature {
    /// Every feature with its name in a verdict.
    pub(crate) const NAMED: [(OrderFeature, &str); 23] = [
        (Self::Edit, "edits"),
        (Self::Exchange, "exchanges"),
        (Self::Locations, "lines with `from`"),
        (Self::LateConfirm, "late confirms"),
        (Self::Move, "joint adjustments"),
        (Self::SpreadLine, "orders with a spread line"),
        (Self::Renewal, "renewals"),
        (Self::Final, "calls with `final`"),
        (Self::RecordedRefund, "recorded refunds"),
        (Self::RecordedSale, "recorded sales"),
        (Self::Void, "voids of orders"),
        (Self::Shipment, "shipments of orders"),
        (Self::Return, "returns of orders"),
        (Self::OtherBuyer, "baskets passed to another buyer"),
        (Self::Change, "changes of paid orders"),
        (Self::BatchedChange, "changes in a batch"),
        (Self::RepeatedChange, "replayed changes"),
        (Self::StoredRefusal, "final refusals of changes"),
        (Self::LateShip, "ships that leave a later line"),
        (Self::VoucherWriteOff, "write-offs beside `ships: false`"),
        (Self::ListToShip, "pages of orders to ship"),
        (Self::SpreadChange, "lines added beside a spread line"),
        (Self::LocalRegion, "lines added in a local region"),
    ];

    /// Returns whether an event shows the feature at work. Most need a success that is no replay.
    pub(crate) fn is_shown_by(self, Event { kind, f, value, .. }: &Event) -> bool {
        let lines = || value.row.iter().flat_map(|row| &row.facts.lines);
        let is_used = match self {
            Self::RepeatedChange => return *f == Action::Change && value.replayed.is_some(),
            Self::StoredRefusal => return *f == Action::Change && value.is_stored.is_some(),
            Self::ListToShip => {
                return *f == Action::OrdersToShip
                    && value.rows.iter().any(|rows| !rows.is_empty());
            }
            Self::OtherBuyer => {
                value.replaces.is_some() && value.buyer.iter().any(|it| it.ends_with(SIGNED_IN))
            }
            Self::Change => *f == Action::Change,
            Self::BatchedChange => *f == Action::Change && value.is_batched.is_some(),
            Self::SpreadChange => {
                let adds = value.lines.iter().any(|new| !new.is_empty());
                *f == Action::Change && adds && lines().any(|it| is_ticket(it) && !is_local(it))
            }
            Self::LocalRegion => {
                (*f == Action::Change || value.predecessor().is_some())
                    && value.lines.iter().flatten().any(|line| line.region.is_some())
            }
            Self::LateShip => {
                return value.line_count.is_some() && lines().any(|line| line.due() > 0);
            }
            Self::VoucherWriteOff => {
                value.restock == Some(false) && lines().any(LineRow::never_ships)
            }
            Self::Edit => value.replaces.is_some(),
            Self::Exchange => value.returns.is_some(),
            Self::Locations => value.lines.iter().flatten().any(|line| line.locations.is_some()),
            Self::LateConfirm => *f == Action::Confirm && value.reacquire.is_some(),
            Self::Move => *f == Action::Adjust,
            Self::SpreadLine => value.lines.iter().flatten().any(|line| line.buckets.is_some()),
            Self::Renewal => {
                *f == Action::Place && value.row.iter().any(|row| row.facts.renews.is_some())
            }
            Self::Final => value.is_final.is_some(),
            Self::RecordedRefund => *f == Action::RecordRefund,
            Self::RecordedSale => *f == Action::RecordSale,
            Self::Void => *f == Action::Void,
            Self::Shipment => *f == Action::Ship,
            Self::Return => *f == Action::Return,
        };
        is_used && *kind == Kind::Ok && value.is_order() && value.replayed.is_none()
    }
}
