//! The sequence in which lost sales are recorded: that of their payments.
//!
//! A seat that came back can be in several rows. If a later buyer got it first, the earlier order
//! could never be recorded. A row therefore waits for the previous row of each of its seats.

use std::collections::{BTreeMap, BTreeSet};

use super::{PaidSale, RowKind, purchases};
use crate::UnixMs;

/// The sort key of a purchase. The fields compare from top to bottom.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PaymentRank {
    /// A purchase without a time comes first.
    paid_at: Option<UnixMs>,
    /// At equal times, a purchase with a predecessor comes last.
    has_predecessor: bool,
    first_row: usize,
}

impl PaymentRank {
    /// Returns the rank of a purchase's rows, which must not be empty.
    pub(super) fn of(rows: &[&PaidSale]) -> PaymentRank {
        PaymentRank {
            paid_at: rows[0].paid_at,
            has_predecessor: rows.iter().any(|sale| sale.predecessor.is_some()),
            first_row: rows[0].row,
        }
    }
}

#[derive(Clone, Copy)]
struct RankedSale<'a> {
    rank: PaymentRank,
    sale: &'a PaidSale,
}

/// The sequence of the rows that share a seat.
#[derive(Default)]
pub struct SeatQueue {
    /// For each row, the rows that had its seats before it.
    earlier: BTreeMap<usize, Vec<usize>>,
    /// The pairs of such rows whose times are equal or missing.
    pub ties: Vec<[usize; 2]>,
}

impl SeatQueue {
    pub fn of<'a>(sales: impl IntoIterator<Item = &'a PaidSale> + Clone) -> SeatQueue {
        let mut queue = SeatQueue::default();
        let mut last_row_of_seat = BTreeMap::new();
        for current in rows_that_took_seats(sales) {
            let RankedSale { rank, sale } = current;
            for seat in &sale.seats {
                let previous = last_row_of_seat.insert((&sale.scope.name, seat), current);
                let Some(previous) = previous else { continue };
                if previous.sale.purchase() == sale.purchase() {
                    continue;
                }
                let is_tie = previous.rank.paid_at == rank.paid_at;
                // At equal or missing times, an exchange may be the earlier one: it never waits.
                if is_tie && rank.has_predecessor {
                    continue;
                }
                queue.earlier.entry(sale.row).or_default().push(previous.sale.row);
                if is_tie {
                    queue.ties.push([previous.sale.row, sale.row]);
                }
            }
        }
        queue
    }

    /// Refuses a row that waits for another.
    pub fn check(&self, row: usize, is_recorded: impl Fn(usize) -> bool) -> Result<(), String> {
        for &other in self.earlier.get(&row).into_iter().flatten() {
            if !is_recorded(other) {
                return Err(format!(
                    "row {other} had one of its seats before it. Settle that first"
                ));
            }
        }
        Ok(())
    }
}

/// Returns the rows that have bought seats, sorted by rank.
fn rows_that_took_seats<'a>(
    sales: impl IntoIterator<Item = &'a PaidSale> + Clone,
) -> Vec<RankedSale<'a>> {
    // A rank depends on all rows of the purchase, including those without seats.
    let with_seats = sales.clone().into_iter().filter(|sale| !sale.seats.is_empty());
    let seated_purchases = BTreeSet::from_iter(with_seats.map(PaidSale::purchase));
    let seated_rows = sales.into_iter().filter(|sale| seated_purchases.contains(&sale.purchase()));
    let mut ranked = Vec::new();
    for rows in purchases(seated_rows) {
        let (changes, placed): (Vec<_>, Vec<_>) =
            rows.into_iter().partition(|sale| sale.is_change());
        for &sale in &placed {
            ranked.push(RankedSale { rank: PaymentRank::of(&placed), sale });
        }
        // A change is later than its order, so only a time of its own can rank it.
        for sale in changes.into_iter().filter(|change| change.paid_at.is_some()) {
            ranked.push(RankedSale { rank: PaymentRank::of(&[sale]), sale });
        }
    }
    ranked.retain(|RankedSale { sale, .. }| {
        !sale.seats.is_empty() && !sale.is_refunded && sale.kind != RowKind::Part
    });
    ranked.sort_by_key(|row| row.rank);
    ranked
}
