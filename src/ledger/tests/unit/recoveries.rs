//! Hold ids after recovery from an incomplete log.

use super::*;

/// A late confirm of a lost hold must not sell a new hold with the same sequence.
#[test]
fn id_of_a_lost_hold_is_nobodys_for_good() {
    let mut shard = Shard::new(settings());
    shard.one(1_000, define(10));
    let placed = |shard: &mut Shard, stamp, buyer| shard.hold(stamp, place(buyer, "k", 1)).id;
    let kept = placed(&mut shard, 1_010, "a");
    let mut gone = Vec::new();
    for _ in 0..2 {
        let left = whole(&mut shard.ledger);
        gone.push(placed(&mut shard, 1_020, "b"));
        shard.ledger = loaded(&left, settings()).expect("whole");
        shard.ledger.set_lost_ids_aside(shard.ledger.now());
    }
    let left = whole(&mut shard.ledger);
    let digest = shard.ledger.digest();
    shard.ledger = loaded(&left, settings()).expect("whole");
    assert_eq!(shard.ledger.digest(), digest);
    let new = placed(&mut shard, 1_020, "b");
    for lost in gone {
        assert_eq!(HoldId { tag: 0, ..new }, HoldId { tag: 0, ..lost }, "the numbers come again");
        let answer = shard.one(1_030, confirm(lost, "pay", None, false));
        assert_eq!(answer, Answer::Refused(Refusal::HoldNotFound));
    }
    for hold in [kept, new] {
        assert_eq!(shard.hold(1_040, confirm(hold, "pay", None, false)).id, hold);
    }
}
