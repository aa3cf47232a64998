//! Batch placement.

use super::*;

/// Two regions and no limit, or one region and a limit.
pub(super) fn open(shard: &mut Shard, limited: bool) {
    let Command::Define(define) = define(3_000) else { unreachable!() };
    let region = RegionPlan { quota: 1_500, floor: 0, buckets: 1 };
    let regions: &[&str] = if limited { &[] } else { &["eu", "us"] };
    let regions = regions.iter().map(|name| ((*name).to_owned(), region)).collect();
    let definition = Definition {
        limit_per_buyer: limited.then_some(4),
        opens_at: Some(UnixMs(2_000)),
        ..define.definition
    };
    shard.one(1_000, Command::Define(Define { regions, definition, ..define }));
}

/// Mostly placements that differ in buyer and key only.
pub(super) fn command(random: &mut Random, holds: &[HoldId], limited: bool) -> Command {
    if random.below(30) == 0 {
        return random_command(random, holds);
    }
    let some = |random: &mut Random, of: u64| random.below(of) == 0;
    let buyer = some(random, 12).then(|| format!("b{}", random.below(9)));
    let key = match random.below(40) {
        0 => "a\nb".to_owned(),
        2 => format!("\"k{}\"", random.below(20)),
        1 => format!("k{}", random.below(20)),
        _ => format!("k{}", random.below(1 << 40)),
    };
    Command::Place(Place {
        name: name(),
        region: (!limited && some(random, 20)).then(|| "us".to_owned()),
        buyer: buyer.or_else(|| (!some(random, 8)).then(|| format!("b{}", random.below(3_000)))),
        key,
        quantity: if some(random, 15) { random.below(6) } else { 1 },
        ttl_ms: some(random, 25).then(|| random.below(2_400)),
        reference: some(random, 9).then(|| "row 7".to_owned()),
        ..Place::default()
    })
}

/// Two ledgers apply the same entries, one of them placement by placement.
#[test]
fn batch_placement_equals_placing_one_by_one() {
    let (mut placed, mut refused) = (0, 0);
    for seed in 1..=12_u64 {
        let mut random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let limited = seed % 2 == 0;
        let mut pair = [Shard::new(settings()), Shard::new(settings())];
        pair[1].ledger.context.one_by_one = true;
        pair.iter_mut().for_each(|shard| open(shard, limited));
        let (mut now, mut holds) = (1_000, Vec::new());
        for step in 0..120 {
            now += random.below(if step % 10 == 0 { 2_000 } else { 60 });
            // Some entries exceed the maximum length of a run.
            let count = if step % 40 == 39 { 1_500 } else { random.below(200) };
            let commands: Vec<Command> =
                (0..count).map(|_| command(&mut random, &holds, limited)).collect();
            let cuts = random.below(4) == 0;
            let [batched, one_by_one] = pair.each_mut().map(|shard| {
                if cuts {
                    shard.ledger.begin_cut(Turn::B, false);
                }
                let answers = shard.apply(now, commands.clone());
                let cut = taken(&mut shard.ledger, 64);
                shard.ledger.end_cut(true);
                let figures = format!("{:?}", shard.ledger.figures());
                (answers, cut, shard.ledger.digest(), shard.ledger.next_due(), figures)
            });
            assert_eq!(batched, one_by_one, "seed {seed} step {step}");
            for answer in batched.0 {
                match answer {
                    Answer::Hold { hold, replayed: false } => {
                        placed += 1;
                        holds.push(hold.id);
                    }
                    _ => refused += 1,
                }
            }
        }
        let [batched, one_by_one] = pair.each_mut().map(|shard| whole(&mut shard.ledger));
        assert_eq!(batched, one_by_one, "seed {seed}");
    }
    assert!(placed > 10_000 && refused > 10_000, "{placed} placed, {refused} refused");
}
