//! The sequence in which lost sales are recorded: that of their payments.
//!
//! A seat that came back can be in several rows. If a later buyer got it first, the earlier order
//! could never be recorded. A row therefore waits for the previous row of each of its seats.

use std::collections::{BTreeMap, BTreeSet};

use super::{PaidSale, RowKind, purchases};
use crate::UnixMs;

/// Returns the sort key of a purchase. At equal times, one with a predecessor comes last.
pub(super) fn rank(rows: &[&PaidSale]) -> (Option<UnixMs>, bool, usize) {
    (rows[0].paid_at, rows.iter().any(|it| it.predecessor.is_some()), rows[0].row)
}

#[derive(Default)]
pub struct SeatQueue {
    /// For each row, the rows that had its seats before it.
    earlier: BTreeMap<usize, Vec<usize>>,
    /// The pairs of such rows whose times are equal or missing.
    pub ties: Vec<[usize; 2]>,
}

impl SeatQueue {
    pub fn of<'a>(sales: impl IntoIterator<Item = &'a PaidSale> + Clone) -> SeatQueue {
        let seated = sales.clone().into_iter().filter(|it| !it.seats.is_empty());
        let (seated, mut claims) =
            (BTreeSet::from_iter(seated.map(PaidSale::purchase)), Vec::new());
        for rows in purchases(sales.into_iter().filter(|it| seated.contains(&it.purchase()))) {
            let (changes, paid): (Vec<_>, Vec<_>) = rows.into_iter().partition(|it| it.is_change());
            claims.extend(paid.iter().map(|sale| (rank(&paid), *sale)));
            let dated = changes.into_iter().filter(|it| it.paid_at.is_some());
            claims.extend(dated.map(|change| (rank(&[change]), change)));
        }
        claims
            .retain(|(_, it)| !it.seats.is_empty() && !it.is_refunded && it.kind != RowKind::Part);
        claims.sort_by_key(|(rank, _)| *rank);
        let (mut last, mut queue) = (BTreeMap::new(), SeatQueue::default());
        for ((time, is_successor, _), sale) in claims {
            for seat in &sale.seats {
                // At equal or missing times, an exchange may be the earlier one: it never waits.
                if let Some((earlier, other)) = last.insert((&sale.scope.name, seat), (time, sale))
                    && other.purchase() != sale.purchase()
                    && (earlier < time || !is_successor)
                {
                    queue.earlier.entry(sale.row).or_default().push(other.row);
                    queue.ties.extend((earlier == time).then_some([other.row, sale.row]));
                }
            }
        }
        queue
    }

    /// Refuses a row that waits for another.
    pub fn check(&self, row: usize, is_recorded: impl Fn(usize) -> bool) -> Result<(), String> {
        let mut earlier = self.earlier.get(&row).into_iter().flatten();
        let Some(other) = earlier.find(|it| !is_recorded(**it)) else { return Ok(()) };
        Err(format!("row {other} had one of its seats before it. Settle that first"))
    }
}
