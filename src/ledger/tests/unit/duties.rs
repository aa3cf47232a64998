//! Scanning a leader's duties.

use super::*;

/// Duties towards an unreachable shard must not starve the duties listed after them.
#[test]
fn every_duty_has_its_turn_however_many_stand_before_it() {
    let mut shard = Shard::new(Settings { shards: 2, ..settings() });
    let names = (0..).map(|n| ItemName { tenant: "t".into(), item: format!("i{n}") });
    let here = names.filter(|name| home_shard(name.borrowed(), 2) == ShardId(0));
    for name in here.take(5) {
        let plan = RegionPlan { quota: 10, floor: 0, buckets: 2 };
        let define = Define {
            name,
            total: Some(10),
            regions: BTreeMap::from([("eu".to_owned(), plan)]),
            definition: definition(),
            if_revision: None,
            ..Define::default()
        };
        let shards = BTreeMap::from([("eu".to_owned(), vec![ShardId(0), ShardId(1)])]);
        let made = shard.one(1_000, Command::DefineSpread(DefineSpread { define, shards }));
        let Answer::Item { item, .. } = made else { panic!("{made:?}") };
        let from = BucketRef { home: ShardId(0), item: item.number, bucket: BucketId(0) };
        let (to, same_region, bound) = (BucketId(1), true, 4);
        let send = SendStock { from, to, quantity: 1, acked: 0, if_sent: 0, same_region, bound };
        let sent = shard.one(1_000, Command::SendStock(send));
        assert!(matches!(sent, Answer::Sent { .. }), "{sent:?}");
    }
    let (all, _) = shard.ledger.next_duties(DutyCursor::default(), 100);
    assert_eq!(all.len(), 10, "of each item its stock and its copy: {all:?}");
    let (mut at, mut met) = (DutyCursor::default(), Vec::new());
    for _ in 0..3 {
        let (duties, next) = shard.ledger.next_duties(at, 2);
        assert!(duties.len() <= 4, "two buckets and two items: {duties:?}");
        met.extend(duties);
        at = next;
    }
    assert_eq!(met.len(), all.len());
    assert!(all.iter().all(|duty| met.contains(duty)), "{met:?}");
    assert_eq!(at, DutyCursor::default(), "then it begins again");
}
