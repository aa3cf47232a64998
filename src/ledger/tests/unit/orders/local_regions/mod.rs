//! The law of local regions: at every moment, an open region can buy the free units that the other
//! regions' floors do not need.
//!
//! A random history runs on an item with local regions, and on a plain twin of it. No leader moves
//! any stock. `LAWS_CASES` sets the number of seeds, and `LAWS_FAILURES` that of the failures to
//! show. Each comes with the shortest history found.
//!
//! | file | content |
//! |---|---|
//! | `calls.rs` | the calls of buyers and operators, and their random choice |
//! | `model.rs` | the model, which knows regions and no buckets |
//! | `verdicts.rs` | the calls that the model grants, and those that it refuses |
//! | `shop.rs` | the calls as commands, and the reads of one ledger |
//! | `laws.rs` | the checks after every entry |
//! | `run.rs` | the steps of a history: entries, time, filing and the upgrade |

/// Ends a history with a message, unless the condition holds.
macro_rules! ensure {
    ($holds:expr, $($message:tt)+) => {
        if !$holds {
            return Err(format!($($message)+));
        }
    };
}

#[cfg(test)]
mod calls;
#[cfg(test)]
mod laws;
#[cfg(test)]
mod model;
#[cfg(test)]
mod run;
#[cfg(test)]
mod shop;
#[cfg(test)]
mod verdicts;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use self::run::{Beginning, Run};
use super::*;

const SEEDS: u64 = 24;
const STEPS: usize = 100;
/// In the order of their ordinals. An item has the first one, the first three, or all.
const REGIONS: [&str; 4] = ["default", "eu", "uk", "us"];
const ITEM: &str = "camera";
/// A bundle of one [`ITEM`].
const KIT: &str = "kit";

/// The result of a check. The error describes a broken law.
type Judged = Result<(), String>;

fn random_of(seed: u64) -> Random {
    Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
}

/// Runs a history. Each step has its own seed, so that any selection of steps is a history too.
fn play(beginning: &Beginning, steps: &[u64]) -> (Run, Judged) {
    let mut run = Run::new(beginning);
    let played = catch_unwind(AssertUnwindSafe(|| {
        run.check()?;
        steps.iter().try_for_each(|seed| run.step(&mut random_of(*seed)))
    }));
    let message = |panic: Box<dyn std::any::Any + Send>| {
        Err(panic.downcast_ref::<String>().cloned().unwrap_or("a panic".into()))
    };
    (run, played.unwrap_or_else(message))
}

/// Removes steps from a failing history for as long as it fails, and describes the rest.
fn shortest_failure(beginning: &Beginning, mut steps: Vec<u64>) -> String {
    for size in [32, 16, 8, 4, 2, 1, 1] {
        for start in (0..steps.len()).step_by(size).rev() {
            let mut fewer = steps.clone();
            fewer.drain(start..steps.len().min(start + size));
            if play(beginning, &fewer).1.is_err() {
                steps = fewer;
            }
        }
    }
    let (run, judged) = play(beginning, &steps);
    format!("{beginning:?}\n{}\n{}", run.trace.join("\n"), judged.expect_err("it has failed"))
}

#[test]
fn open_region_buys_at_once_what_the_other_floors_do_not_need() {
    let mut seen = BTreeSet::new();
    let mut failures = Vec::new();
    for seed in 1..=kit::cases(SEEDS) {
        let mut random = random_of(seed);
        let beginning = Beginning::draw(seed, &mut random);
        let steps = Vec::from_iter((0..STEPS).map(|_| random.below(u64::MAX)));
        let (run, judged) = play(&beginning, &steps);
        seen.extend(run.seen);
        if judged.is_err() {
            failures.push(format!("seed {seed}: {}", shortest_failure(&beginning, steps)));
        }
        if failures.len() as u64 == kit::number_from_environment("LAWS_FAILURES", 1) {
            break;
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));

    let takers = ["hold", "order", "late confirm", "edit", "replacement", "change", "exchange"];
    let refusals = takers.map(|kind| format!("refused {kind}"));
    let others = [
        "confirm",
        "release",
        "return",
        "write-off",
        "shipment",
        "delivery",
        "protected delivery",
        "removal",
        "count",
        "layout",
        "collapse",
        "bundle",
        "recall",
        "shortage",
        "uncovered sale",
        "unfilled floors",
        "lower floor",
        "closed region",
        "regions after a count",
        "open transfer",
    ];
    let wanted = takers.into_iter().chain(others).map(String::from).chain(refusals);
    let missed = Vec::from_iter(wanted.filter(|kind| !seen.contains(kind)));
    assert!(missed.is_empty(), "no history had {missed:?}");
}

#[test]
fn order_borrows_for_two_regions_from_a_third() {
    let plans = [(0, 0), (1, 0), (1, 0), (10, 0)];
    let mut run = Run::new(&Beginning::with_regions(&plans));
    let wish = |region| calls::Wish { region, units: 6, is_kit: false };
    assert_eq!(run.enter(&[calls::Call::Order(vec![wish(1), wish(2)])]), Ok(()));
    assert!(run.seen.contains("order"), "{:?}", run.trace);
}

#[test]
fn edit_to_fewer_units_is_granted_in_a_shortage_with_and_without_a_collapse() {
    use self::calls::{Call, Wish};
    for collapse in [None, Some(Call::Collapse)] {
        let mut run = Run::new(&Beginning::with_regions(&[(0, 0), (3, 0), (3, 0)]));
        let basket = |units| vec![Wish { region: 2, units, is_kit: false }];
        let counted = Some(CountedUnits { on_hand: 4, shipped: 0 });
        let count = Call::Count(ShelfReport { counted, allowance: None });
        let baskets = [(); 2].map(|()| Call::Order(basket(3)));
        for call in baskets.into_iter().chain(collapse).chain([count, Call::Edit(0, basket(2))]) {
            assert_eq!(run.enter(&[call]), Ok(()));
        }
        assert!(run.seen.contains("edit"), "{:?}", run.trace);
    }
}
