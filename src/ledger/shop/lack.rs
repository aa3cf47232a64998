//! Finds the stock that a command lacks at a dry bucket, so that its leader can borrow that much.
//!
//! This only reads. A wrong figure costs time, and the command is checked again in any case.

use crate::holds::hold::transitions::HoldRef;
use crate::holds::record::RecordStatus;
use crate::shop::cart::WholeLine;
use crate::{
    BucketRef, ChangeOrder, Command, Confirm, Demand, DryLine, Ledger, NameRef, PlacePlan,
    PlaceRef, Refusal,
};

/// The free units that one bucket must have for a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lack {
    pub bucket: BucketRef,
    pub units: u64,
}

impl Lack {
    /// Subtracts the units that the command itself gives back to the bucket.
    fn credited(self, units: u64) -> Lack {
        Lack { units: self.units.saturating_sub(units), ..self }
    }

    /// Asks for more than the refusal has found, because the sums ignore the choices of `from`.
    fn beyond(self, why: &Refusal) -> Lack {
        let (Refusal::InsufficientStock { available }, Some(_)) = why.cause() else {
            return Lack { units: self.units.max(1), ..self };
        };
        Lack { units: self.units.max(available.saturating_add(1)), ..self }
    }
}

impl Ledger {
    /// Returns the lack for which a command was refused. Returns `None` if this shard does not have
    /// the bucket, or if no stock would help.
    pub fn lack_of(&self, command: &Command, why: &Refusal) -> Option<Lack> {
        if let Some(place) = command.placing() {
            return self.lack_of_placement(place, why);
        }
        let lack = if let Command::ChangeOrder(change) = command {
            self.lack_of_change(change, &why.dry_line()?)
        } else {
            self.lack_of_late_confirm(command.reacquisition()?, why.dry_line())
        };
        lack.map(|lack| lack.beyond(why))
    }

    /// As [`Ledger::lack_of`], for a placement.
    pub fn lack_of_placement(&self, place: PlaceRef<'_>, why: &Refusal) -> Option<Lack> {
        let lack = if let Some(dry) = why.dry_line() {
            let lack = self.lack_of_lines(place.name.tenant, place.whole_lines(), &dry)?;
            lack.credited(self.given_back_to(place, lack.bucket).unwrap_or(0))
        } else {
            let lack = Lack { bucket: self.bucket_for(place)?, units: place.quantity };
            lack.credited(self.given_back(place).units)
        };
        Some(lack.beyond(why))
    }
}

impl Ledger {
    fn lack_of_change(&self, change: &ChangeOrder, dry: &DryLine) -> Option<Lack> {
        let (lines, _) = self.with_parts(&change.tenant, &change.lines);
        let lack = self.lack_of_lines(&change.tenant, &lines, dry)?;
        Some(lack.credited(self.given_back_by(change, lack.bucket)?))
    }

    /// Sums the lines that take the bucket of the dry one.
    fn lack_of_lines(&self, tenant: &str, lines: &[WholeLine], dry: &DryLine) -> Option<Lack> {
        let (key, item) = self.named(NameRef { tenant, item: &dry.item })?;
        // Any other line is a part of that one. It has no region unless its item is pooled.
        let own = lines.get(dry.line).filter(|line| line.items().any(|name| name == dry.item));
        let bucket = item.bucket_of_line(key, own.and_then(|line| line.region.as_deref()));
        let with_choice = own.filter(|line| line.has_from());
        let without_choice = lines.iter().filter(|line| {
            !line.has_from()
                && line.item == dry.item
                && item.bucket_of_line(key, line.region.as_deref()) == bucket
        });
        let quantities = without_choice.chain(with_choice).map(|line| line.quantity);
        Some(Lack { bucket, units: quantities.fold(0, u64::saturating_add) })
    }

    /// Returns the units that an order's predecessor gives back to a bucket.
    fn given_back_to(&self, order: PlaceRef<'_>, bucket: BucketRef) -> Option<u64> {
        let predecessor = order.options.predecessor()?;
        let hashes = self.hashes(order.buyer, order.key);
        let (location, _, _) = self.locate_placement(hashes, order).ok()?;
        let mut plan = PlacePlan::new(location, Demand::default());
        self.plan_handover(order, predecessor, &mut plan).ok()?;
        Some(plan.credit_in(bucket)?.units)
    }

    fn lack_of_late_confirm(&self, confirm: &Confirm, dry: Option<DryLine>) -> Option<Lack> {
        let hold = self.hold(&confirm.hold, &confirm.tenant).ok()?;
        let Some(dry) = dry else {
            let units = confirm.quantity.unwrap_or(hold.record.quantity);
            let bucket = hold.bucket.key;
            return (!hold.item.is_dormant(bucket)).then_some(Lack { bucket, units });
        };
        let order = hold.order()?;
        let bucket = order.line_refs(self).nth(dry.line)?.site.bucket;
        let takes_again = |line: &HoldRef<'_>| {
            line.bucket.key == bucket && line.record.status == RecordStatus::Expired
        };
        let quantities = order.holds(self).filter(takes_again).map(|line| line.record.quantity);
        Some(Lack { bucket, units: quantities.fold(0, u64::saturating_add) })
    }
}
