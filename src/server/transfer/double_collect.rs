//! Proves that an item is sold out by reading every bucket twice.
//!
//! An item is sold out if, at one instant, no unit is free or in transit. One round cannot show
//! that, because a unit can move to a bucket that was already read. Two rounds can, if both find
//! nothing free or in transit and no bucket was *credited* in between. The ledger counts every
//! increase of a bucket's free units as a credit, so all buckets were empty between the rounds.
//! Comparing transfer counters would not prove this.
//!
//! The functions are pure. The caller must start the second round after the first has ended, and
//! each reading must have passed its leader's fence.

use std::collections::BTreeMap;

use holdfast_ledger::BucketId;

use crate::routing::StockFinding;

/// One bucket's figures at one applied entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reading {
    /// The available and expired units that the bucket could give to the region.
    pub(crate) free: u64,
    /// Units that may return: live holds, and units earmarked for lowering the total.
    pub(crate) held: u64,
    /// Whether the bucket has unacknowledged transfers.
    pub(crate) unsettled: bool,
    /// The running total of increases to the bucket's free units.
    pub(crate) credits: u64,
}

/// One reading of every bucket.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Round {
    /// The layout version on the home shard.
    pub(crate) version: u64,
    /// The buckets that answered.
    pub(crate) buckets: BTreeMap<BucketId, Reading>,
}

/// Evaluates one round. Only a provisional `SoldOut` makes a second round worthwhile.
pub(crate) fn check_round(round: &Round, buckets: &[BucketId]) -> StockFinding {
    let free = round.buckets.values().fold(0_u64, |sum, one| sum.saturating_add(one.free));
    let whole = buckets.iter().all(|bucket| round.buckets.contains_key(bucket));
    let still = round.buckets.values().all(|one| !one.unsettled);
    if free > 0 {
        StockFinding::SomeLeft { free }
    } else if whole && still && !buckets.is_empty() {
        let may_return = round.buckets.values().any(|one| one.held > 0);
        StockFinding::SoldOut { may_return }
    } else {
        StockFinding::Unclear
    }
}

/// Evaluates two consecutive rounds over the same buckets.
pub(crate) fn compare_rounds(first: &Round, second: &Round, buckets: &[BucketId]) -> StockFinding {
    let one = check_round(first, buckets);
    let two = check_round(second, buckets);
    let StockFinding::SoldOut { .. } = one else { return one };
    let StockFinding::SoldOut { may_return } = two else { return two };
    let same = |bucket: &BucketId| {
        let credits = |round: &Round| round.buckets.get(bucket).map(|one| one.credits);
        credits(first) == credits(second)
    };
    let same_layout = first.version == second.version
        && first.buckets.len() == second.buckets.len()
        && first.buckets.len() == buckets.len();
    if same_layout && buckets.iter().all(same) {
        StockFinding::SoldOut { may_return }
    } else {
        StockFinding::Unclear
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DRY: Reading = Reading { free: 0, held: 0, unsettled: false, credits: 7 };
    const BOTH: [BucketId; 2] = [BucketId(0), BucketId(1)];

    fn round(zero: Reading, one: Reading) -> Round {
        let buckets = BTreeMap::from([(BucketId(0), zero), (BucketId(1), one)]);
        Round { version: 3, buckets }
    }

    fn sold_out(may_return: bool) -> StockFinding {
        StockFinding::SoldOut { may_return }
    }

    #[test]
    fn two_rounds_of_nothing_without_a_credit_between_are_sold_out() {
        let dry = round(DRY, DRY);
        assert_eq!(compare_rounds(&dry, &dry, &BOTH), sold_out(false));
        let held = round(DRY, Reading { held: 2, ..DRY });
        assert_eq!(
            compare_rounds(&held, &held, &BOTH),
            sold_out(true),
            "what is held may come back"
        );
    }

    #[test]
    fn one_unit_free_in_either_round_is_not_sold_out() {
        let dry = round(DRY, DRY);
        let left = round(DRY, Reading { free: 1, ..DRY });
        assert_eq!(compare_rounds(&left, &dry, &BOTH), StockFinding::SomeLeft { free: 1 });
        assert_eq!(compare_rounds(&dry, &left, &BOTH), StockFinding::SomeLeft { free: 1 });
    }

    /// A unit passes through bucket 0 between the rounds. Only the credit counter reveals it.
    #[test]
    fn a_unit_that_walked_between_the_rounds_is_seen_by_its_credit() {
        let first = round(DRY, DRY);
        let second = round(Reading { credits: 8, ..DRY }, DRY);
        assert_eq!(compare_rounds(&first, &second, &BOTH), StockFinding::Unclear);
    }

    #[test]
    fn one_round_of_zeros_with_a_unit_in_transit_behind_the_reader_is_not_sold_out() {
        let on_its_way = round(DRY, Reading { unsettled: true, ..DRY });
        let dry = round(DRY, DRY);
        assert_eq!(compare_rounds(&on_its_way, &dry, &BOTH), StockFinding::Unclear);
        assert_eq!(compare_rounds(&dry, &on_its_way, &BOTH), StockFinding::Unclear);
    }

    #[test]
    fn bucket_that_did_not_answer_leaves_it_unclear() {
        let dry = round(DRY, DRY);
        let mut half = dry.clone();
        half.buckets.remove(&BucketId(1));
        assert_eq!(compare_rounds(&half, &dry, &BOTH), StockFinding::Unclear);
        assert_eq!(compare_rounds(&dry, &half, &BOTH), StockFinding::Unclear);
        assert_eq!(compare_rounds(&half, &half, &BOTH), StockFinding::Unclear);
    }

    #[test]
    fn bucket_zero_left_out_is_never_sold_out() {
        let mut rest = round(DRY, DRY);
        rest.buckets.remove(&BucketId(0));
        assert_eq!(compare_rounds(&rest, &rest, &BOTH), StockFinding::Unclear);
    }

    #[test]
    fn layout_that_changed_between_the_rounds_leaves_it_unclear() {
        let (first, mut second) = (round(DRY, DRY), round(DRY, DRY));
        second.version = 4;
        assert_eq!(compare_rounds(&first, &second, &BOTH), StockFinding::Unclear);
        let mut more = round(DRY, DRY);
        more.buckets.insert(BucketId(2), DRY);
        assert_eq!(
            compare_rounds(&more, &more, &BOTH),
            StockFinding::Unclear,
            "a bucket of another layout"
        );
    }

    #[test]
    fn no_bucket_at_all_proves_nothing() {
        assert_eq!(
            compare_rounds(&Round::default(), &Round::default(), &[]),
            StockFinding::Unclear
        );
    }

    #[test]
    fn hold_that_is_due_counts_as_free_and_so_is_not_sold_out() {
        // The ledger counts expired units as free, even before they are swept.
        let due = round(Reading { free: 1, held: 0, ..DRY }, DRY);
        assert_eq!(compare_rounds(&due, &due, &BOTH), StockFinding::SomeLeft { free: 1 });
    }
}
