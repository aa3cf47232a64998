//! An accountant who reads only the events and the movements, and must arrive at the figures.

use super::*;
use crate::Rule;
use crate::events::{
    EntryEvents, EventData, EventFilter, EventKind, EventKinds, MovementFinder, MovementKind,
    StockMovement,
};

#[derive(Debug, Default)]
pub(super) struct ShelfAccounts {
    /// The sum of each hold's rows in the books.
    pub(super) books: BTreeMap<HoldId, u64>,
    /// The sum of the movements since the opening balance.
    balance: ShelfBalance,
    /// The movements that the warehouse has not yet compared with its own actions.
    pub(super) unclaimed: Vec<(MovementKind, i64)>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct ShelfBalance {
    on_hand: i64,
    allowance: i64,
    sold: i64,
    shipped: i64,
}

impl ShelfBalance {
    fn of((stock, facts): &(BucketStock, StockFacts)) -> ShelfBalance {
        let (sold, shipped) = (stock.sold as i64, facts.shipped as i64);
        let short = facts.untracked_short.unwrap_or(0) as i64;
        let untracked = (stock.available + stock.held) as i64 - short + sold - shipped;
        let (on_hand, allowance) =
            facts.shelf.map_or((untracked, 0), |shelf| (shelf.on_hand, shelf.allowance));
        ShelfBalance { on_hand, allowance, sold, shipped }
    }
}

impl ShelfAccounts {
    /// Reads the last entry's notes, and compares the sums with the figures after that entry.
    pub(super) fn follow(&mut self, ledger: &mut Ledger, figures: &(BucketStock, StockFacts)) {
        let mut notes = Vec::new();
        ledger.take_events(&mut notes);
        if !notes.is_empty() {
            self.book(&notes);
        }
        assert_eq!(self.books.values().sum::<u64>(), figures.0.sold, "the sum of the books");
        if !ledger.follows(Rule::CountRecordsLosses) {
            // Older movements lack their units, so the upgrade needs an opening balance.
            self.balance = ShelfBalance::of(figures);
        } else if !notes.is_empty() {
            let Found::Item(item) = ledger.run_query(&Query::Item(name())) else { panic!() };
            let found = MovementFinder::new(&item, settings().tag_key).find(1, &notes);
            for movement in found.expect("valid notes").movements {
                let row = movement.figures.map(|it| (it.sold, it.shelf));
                assert_eq!(row, Some((figures.0.sold, figures.1.shelf)), "{movement:?}");
                self.add(&movement);
            }
        }
        assert_eq!(self.balance, ShelfBalance::of(figures), "the sum of the movements");
    }

    /// Adds the rows that `sales export` makes of an entry's events.
    fn book(&mut self, notes: &[u8]) {
        let filter = EventFilter { tenant: name().tenant, item: None, kinds: EventKinds::ALL };
        let tag_key = settings().tag_key;
        let entry = EntryEvents::parse(1, notes, &filter, &tag_key).expect("valid notes");
        for event in entry.events(0).map(|event| event.expect("a valid record")) {
            let EventData::Hold { view, returned, .. } = event.data else { continue };
            if event.kind == EventKind::Confirmed {
                *self.books.entry(view.id).or_default() += view.sold;
            } else if event.kind == EventKind::Returned {
                *self.books.get_mut(&view.id).expect("a sale") -= returned.expect("units");
            }
        }
    }

    fn add(&mut self, movement: &StockMovement) {
        use MovementKind::*;
        let ShelfBalance { on_hand, allowance, sold, shipped } = &mut self.balance;
        let signs = match movement.kind {
            Sale | Return => [0, 0, -1, 0],
            ReturnAfterShipment => [1, 0, -1, -1],
            Shipment => [1, 0, 0, -1],
            Created | Delta | Count | WriteOff => [1, 0, 0, 0],
            Allowance => [0, 1, 0, 0],
            Forgotten | Move | Link | Transfer | Seats | Unknown => {
                panic!("no cause for {movement:?}")
            }
        };
        let units = movement.units.expect("units");
        for (sum, sign) in [on_hand, allowance, sold, shipped].into_iter().zip(signs) {
            *sum += sign * units;
        }
        if matches!(movement.kind, Delta | WriteOff | ReturnAfterShipment) {
            self.unclaimed.push((movement.kind, units));
        }
    }
}

/// Returns the item's audit, after comparing its sums with each other and with the stock.
pub(super) fn checked_audit(ledger: &Ledger, stock: &BucketStock) -> BucketAudit {
    let found = ledger.run_query(&Query::Audit(name()));
    assert_eq!(ledger.run_query(&Query::Sums(name())), found, "the sums of the slots");
    let Found::Audit(mut audit) = found else { panic!("{found:?}") };
    let it = audit.buckets.remove(0);
    let units = it.available + it.held + it.sold;
    assert!(it.holds, "{it:?}");
    assert_eq!((audit.total, it.received), (Some(units), units + it.written_off), "{it:?}");
    assert_eq!((it.held, it.sold), (it.held_counted, it.sold_counted + it.sold_forgotten));
    let read = (stock.available + stock.earmarked, stock.held, stock.sold);
    assert_eq!(read, (it.available + it.due, it.held - it.due, it.sold));
    let mut next = Some(None);
    while let Some(from) = next {
        let found = ledger.run_query(&Query::Recount { name: name(), from });
        let Found::Recount(recount) = found else { panic!("{found:?}") };
        assert!(recount.astray.is_empty(), "{recount:?}");
        next = recount.next.map(Some);
    }
    it
}
