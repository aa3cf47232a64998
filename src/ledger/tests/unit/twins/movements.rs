//! Checks that the movements of each entry add up to the change of its buckets.

use super::*;
use crate::Rule;
use crate::events::{MovementFinder, MovementKind};
use crate::holds::bucket::Bucket;

/// The unsold, sold and shipped units of each bucket, and its allowance.
pub(super) type BucketSums = BTreeMap<BucketRef, [i64; 4]>;

pub(super) fn sums_of(ledger: &Ledger) -> BucketSums {
    let sums = |bucket @ Bucket { stock, hall, .. }: &Bucket| {
        let off_sale = hall.as_ref().map_or(bucket.stock.excess(), |hall| hall.blocked());
        let unsold = (stock.available() + stock.held()) as i64 - off_sale as i64;
        [unsold, stock.sold() as i64, bucket.shipped() as i64, bucket.shelf_allowance()]
    };
    ledger.buckets.values().map(|bucket| (bucket.key, sums(bucket))).collect()
}

/// Asserts that the notes of the last entry lead from `before` to the ledger's state.
pub(super) fn assert_explained(before: &BucketSums, notes: &[u8], ledger: &Ledger) {
    use MovementKind::*;
    for (key, after) in
        sums_of(ledger).into_iter().filter(|_| ledger.follows(Rule::MovementsHaveCauses))
    {
        let Some(item) = ledger.live_item(key.item_ref()) else { continue };
        // The history corrupts a bucket between two entries.
        if item.record.invariant_broken {
            continue;
        }
        let (name, number) = (item.record.name.clone(), key.item);
        let finder =
            MovementFinder::new(&ItemView { name, number, ..ItemView::default() }, [0; 16]);
        let found = (!notes.is_empty()).then(|| finder.find(1, notes).expect("valid notes"));
        let found = found.unwrap_or_default();
        let mut sums = before.get(&key).copied().unwrap_or_default();
        assert_eq!(found.created.contains(&key.bucket), !before.contains_key(&key), "{found:?}");
        for movement in found.movements.iter().filter(|it| it.bucket == key.bucket) {
            let signs = match movement.kind {
                Sale | Return => [1, -1, 0, 0],
                ReturnAfterShipment => [1, -1, -1, 0],
                Shipment | Forgotten => [0, 0, -1, 0],
                Allowance => [1, 0, 0, 1],
                WriteOff | Delta | Move | Count | Link | Created | Transfer | Seats => [1, 0, 0, 0],
                Unknown => panic!("a command does not call `note_adjustment`: {found:?}"),
            };
            let units = movement.units.expect("units");
            sums.iter_mut().zip(signs).for_each(|(sum, sign)| *sum += sign * units);
            assert_eq!(movement.figures.map(|it| it.sold as i64), Some(after[1]));
        }
        assert_eq!(sums, after, "entry {}: {found:?}", ledger.applied());
    }
}
