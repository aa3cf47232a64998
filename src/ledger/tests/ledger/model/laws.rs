//! Checks of the ledger's invariants.
//!
//! The checks use only the public API, recompute every sum, and panic with the figures.

use holdfast_ledger::{
    Answer, Audit, BucketAudit, Command, Found, ItemName, ItemView, Ledger, Levels, Query, Refusal,
};

/// Returns whether a lone command was answered as prechecked. One difference is allowed: the gate
/// refuses a change of total that reuses a running lowering's key, but an entry still applies it.
pub(crate) fn is_as_prechecked(command: &Command, known: &Answer, answer: &Answer) -> bool {
    let may_differ =
        matches!(known, Answer::Refused(Refusal::KeyReused { .. } | Refusal::LowerInSteps));
    known == answer || (may_differ && matches!(command, Command::Adjust(_)))
}

/// Returns an item's audit, after checking laws 1 and 2 on every bucket of this shard.
pub(crate) fn audit(ledger: &Ledger, name: &ItemName) -> Option<Audit> {
    let audit = equations(ledger, name)?;
    for bucket in &audit.buckets {
        assert!(bucket.holds, "the ledger says itself that a law is broken: {audit:?}");
    }
    if let Some(total) = audit.total {
        let taken: u64 = audit.buckets.iter().map(|b| b.held - b.due + b.sold).sum();
        assert!(taken <= total, "law 2: {taken} are held or sold of {total}: {audit:?}");
    }
    availability_agrees(ledger, name, &audit);
    Some(audit)
}

/// Returns an item's audit, after checking each bucket's own sums, whatever the total is.
pub(crate) fn equations(ledger: &Ledger, name: &ItemName) -> Option<Audit> {
    let found = ledger.run_query(&Query::Audit(name.clone()));
    if found == Found::NotFound {
        return None;
    }
    let Found::Audit(audit) = found else { panic!("an audit answers an audit, not {found:?}") };
    for bucket in &audit.buckets {
        equation_of(bucket);
    }
    let sums = ledger.run_query(&Query::Sums(name.clone()));
    assert_eq!(sums, Found::Audit(audit.clone()), "what slots keep is what their holds add up to");
    let (mut from, mut more) = (None, true);
    while more {
        let found = ledger.run_query(&Query::Recount { name: name.clone(), from });
        let Found::Recount(recount) = found else { panic!("a recount, not {found:?}") };
        assert_eq!(recount.astray, [], "a slot's holds add up to its sums");
        (from, more) = (recount.next, recount.next.is_some());
    }
    Some(*audit)
}

fn equation_of(b: &BucketAudit) {
    let wide = |pairs: &[(_, u64)]| pairs.iter().map(|(_, units)| u128::from(*units)).sum::<u128>();
    let came = u128::from(b.received) + wide(&b.accepted);
    let went = [b.available, b.held, b.sold, b.written_off].map(u128::from).into_iter();
    assert_eq!(came, went.sum::<u128>() + wide(&b.sent), "law 1 (conservation): {b:?}");
    assert_eq!(b.held, b.held_counted, "held is the sum of the live holds: {b:?}");
    assert_eq!(b.sold, b.sold_counted + b.sold_forgotten, "sold is the sum of the sales: {b:?}");
    assert!(b.due <= b.held, "due units are held units: {b:?}");
}

fn availability_agrees(ledger: &Ledger, name: &ItemName, audit: &Audit) {
    let found = ledger.run_query(&Query::Availability(name.clone()));
    let Found::Availability(stock) = found else {
        panic!("an item with an audit has an availability, not {found:?}");
    };
    assert!(!stock.invariant_broken, "the ledger paused an item for a broken law: {audit:?}");
    assert_eq!(stock.buckets.len(), audit.buckets.len());
    for (read, audited) in stock.buckets.iter().zip(&audit.buckets) {
        assert_eq!(read.bucket, audited.bucket);
        let can_be_taken = audited.available + audited.due - read.earmarked;
        assert_eq!(read.available, can_be_taken, "due units can be taken: {audited:?}");
        assert_eq!(read.held, audited.held - audited.due, "a due hold is not held: {audited:?}");
        assert_eq!(read.sold, audited.sold);
    }
}

/// Checks conservation across shards: the buckets' units plus those in transit equal the total.
/// Reads R from the receiver and S from the donor.
pub(crate) fn item_adds_up(audits: &[Audit]) {
    let buckets = || audits.iter().flat_map(|audit| &audit.buckets);
    let mut sum: i128 = buckets().map(|b| i128::from(b.available + b.held + b.sold)).sum();
    for donor in buckets() {
        for (to, sent) in &donor.sent {
            let accepted = buckets()
                .filter(|b| b.bucket == *to)
                .flat_map(|b| &b.accepted)
                .find(|(from, _)| *from == donor.bucket)
                .map_or(0, |(_, units)| *units);
            assert!(accepted <= *sent, "more was accepted than sent: {audits:?}");
            sum += i128::from(*sent) - i128::from(accepted);
        }
    }
    let total = audits.iter().find_map(|audit| audit.total).expect("the home shard was read");
    assert_eq!(sum, i128::from(total), "law 1: the item does not add up: {audits:?}");
}

/// Checks that each region's floor equals its buckets' shares, plus shares in transit, less debts.
/// Skips the check while a copy lags behind the home shard.
pub(crate) fn floors_add_up(item: &ItemView, levels: &[Levels]) {
    if levels.iter().any(|levels| levels.revision < item.config) {
        return;
    }
    let buckets = || levels.iter().flat_map(|levels| &levels.buckets);
    if buckets().count() < item.buckets.len() {
        return;
    }
    for region in &item.region_list {
        let mine = || buckets().filter(|bucket| bucket.region == region.ordinal);
        let shares: i128 = mine().map(|b| i128::from(b.floor) - i128::from(b.floor_owed)).sum();
        let pairs = mine().flat_map(|bucket| &bucket.pairs);
        let travels: i128 =
            pairs.map(|pair| i128::from(pair.floor_sent) - i128::from(pair.floor_accepted)).sum();
        let floor = i128::from(region.floor);
        assert_eq!(shares + travels, floor, "the floor of {}: {levels:?}", region.name);
    }
}
