//! The sequential model of one paid order, by `docs/guides/orders.md`.
//!
//! The lines of a placement or a change come from the final lists. Their sequence within that
//! request does not matter, because no `line_count` of the workload divides them.

use super::{key_of, key_of_call};
use crate::history::{Action, HoldRow, LineRow, Op, Value};

/// A paid order between two calls.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OrderModel<'a> {
    lines: Vec<LineModel<'a>>,
    changes: u64,
    has_had_ship: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct LineModel<'a> {
    id: &'a str,
    item: &'a str,
    ships: bool,
    is_appended: bool,
    has_cancelled_units: bool,
    unshipped: u64,
    with_buyer: u64,
    came_back: u64,
    written_off: u64,
}

/// The part of the model that an answer shows.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct OrderView {
    changes: u64,
    /// The `sold`, `shipped` and `came_back` of each line, sorted by its id.
    lines: Vec<(String, [u64; 3])>,
}

impl OrderView {
    pub(super) fn of(order: &HoldRow, lines: &[LineRow]) -> OrderView {
        let lines = lines.iter().map(|it| {
            let figures = [it.sold, it.shipped.unwrap_or(0), it.came_back.unwrap_or(0)];
            (it.id.clone().unwrap_or_default(), figures)
        });
        OrderView::new(order.facts.changes.unwrap_or(0), lines.collect())
    }

    fn new(changes: u64, mut lines: Vec<(String, [u64; 3])>) -> OrderView {
        lines.sort_unstable();
        OrderView { changes, lines }
    }
}

impl<'a> OrderModel<'a> {
    /// Returns an order right after its payment. `last` are its final lines.
    pub(super) fn paid(last: &[(&'a str, &'a HoldRow)]) -> OrderModel<'a> {
        let first = last.iter().filter(|(_, line)| line.facts.change.is_none());
        OrderModel { lines: first.map(LineModel::sold).collect(), ..OrderModel::default() }
    }

    /// Returns the order after a change, a ship or a return, or `None` if it must refuse the call.
    pub(super) fn after(
        &self,
        op: Op<'_>,
        last: &[(&'a str, &'a HoldRow)],
    ) -> Option<OrderModel<'a>> {
        let (mut next, input) = (self.clone(), op.input());
        if op.f() == Action::Change {
            next.change(op, last)?;
        } else if op.f() == Action::Ship {
            next.ship(input.line_count, input.unit_count)?;
        } else if input.quantity.is_some() {
            next.return_part(input)?;
        } else {
            next.return_all(input);
        }
        Some(next)
    }

    pub(super) fn view(&self) -> OrderView {
        let lines = self.lines.iter().map(|it| {
            let figures =
                [it.unshipped + it.with_buyer, it.with_buyer + it.came_back, it.came_back];
            (it.id.to_owned(), figures)
        });
        OrderView::new(self.changes, lines.collect())
    }

    pub(super) fn written_off(&self, item: &str) -> u64 {
        self.lines.iter().filter(|line| line.item == item).map(|line| line.written_off).sum()
    }

    fn is_emptied(&self) -> bool {
        self.lines.iter().all(|line| line.unshipped + line.with_buyer == 0)
    }

    fn change(&mut self, op: Op<'_>, last: &[(&'a str, &'a HoldRow)]) -> Option<()> {
        self.changes += 1;
        let number = Some(self.changes);
        let new =
            last.iter().filter(|it| key_of(it.1) == key_of_call(op) && it.1.facts.change == number);
        if self.is_emptied() || new.clone().count() != op.input().lines.iter().flatten().count() {
            return None;
        }
        op.input().taken_back.iter().flatten().try_for_each(|part| self.return_part(part))?;
        self.lines.extend(new.map(LineModel::sold));
        Some(())
    }

    fn ship(&mut self, line_count: Option<usize>, unit_count: Option<u64>) -> Option<()> {
        let is_refused = if self.has_had_ship {
            line_count.is_none() && self.lines.iter().any(|line| line.ships && line.unshipped > 0)
        } else {
            self.is_emptied()
        };
        let count = line_count.unwrap_or(self.lines.len());
        let goods = Vec::from_iter(self.lines.get(..count)?.iter().filter(|line| line.ships));
        if !is_parcel_of(&goods, line_count, unit_count) {
            return None;
        }
        for line in self.lines[..count].iter_mut().filter(|line| line.ships) {
            line.with_buyer += std::mem::take(&mut line.unshipped);
        }
        self.has_had_ship = true;
        (!is_refused).then_some(())
    }

    /// Takes units from the only line that `part` names and that has them.
    fn return_part(&mut self, part: &Value) -> Option<()> {
        let units = part.quantity?;
        let is_parcel = |line: &LineModel<'_>| line.ships && part.after_shipment.is_some();
        let mut able = self.lines.iter_mut().filter(|it| {
            let is_named =
                part.hold.as_deref() == Some(it.id) || part.item.as_deref() == Some(it.item);
            is_named && units <= if is_parcel(it) { it.with_buyer } else { it.unshipped }
        });
        let line = able.next().filter(|_| able.next().is_none())?;
        line.give_back(units, is_parcel(line), part.restock == Some(false));
        Some(())
    }

    fn return_all(&mut self, input: &Value) {
        // Such a return reports a shipment, whose own report may still come.
        self.has_had_ship |= input.after_shipment.is_some();
        for line in &mut self.lines {
            let is_written_off = line.ships && input.restock == Some(false);
            line.give_back(line.unshipped, false, is_written_off);
            if input.after_shipment.is_some() {
                line.give_back(line.with_buyer, true, is_written_off);
            }
        }
    }
}

/// Returns whether a ship's counts fit the lines that it covers. Without counts, the lines must be
/// as they were paid, or have no unit left to ship.
fn is_parcel_of(goods: &[&LineModel<'_>], line_count: Option<usize>, units: Option<u64>) -> bool {
    if let Some(units) = units {
        let packed = goods.iter().map(|it| it.unshipped + it.with_buyer + it.came_back);
        return units == packed.sum::<u64>();
    }
    let is_unforeseen = |line: &&LineModel<'_>| {
        line.has_cancelled_units || (line_count.is_none() && line.is_appended && line.unshipped > 0)
    };
    !goods.iter().any(is_unforeseen) || goods.iter().all(|line| line.unshipped == 0)
}

impl<'a> LineModel<'a> {
    fn sold(&(item, line): &(&'a str, &'a HoldRow)) -> LineModel<'a> {
        let ships = line.facts.ships != Some(false);
        let is_appended = line.facts.change.is_some();
        let unshipped = line.quantity;
        LineModel { id: &line.id, item, ships, is_appended, unshipped, ..LineModel::default() }
    }

    fn give_back(&mut self, units: u64, is_parcel: bool, is_written_off: bool) {
        if is_parcel {
            self.with_buyer -= units;
            self.came_back += units;
        } else {
            self.unshipped -= units;
            self.has_cancelled_units |= units > 0;
        }
        if is_written_off {
            self.written_off += units;
        }
    }
}
