//! Restores and recoveries in every state of a link.
//!
//! Each item is one case: the clusters are lost after some step of [`HISTORY`], and each lost side
//! remembers some of its own steps. The test then follows the manual. It checks that every item
//! which remembers a link is kept from sale, that every debt is reported, and that the units on
//! offer and the paid ones add up to the stock whenever `link run --once` has passed.

use std::collections::BTreeSet;

use futures_util::{StreamExt, stream};
use serde_json::{Value, json};

use self::LinkStep::{Accepted, Release, Sell, Sent};
use super::pair;
use crate::access::call;
use crate::backup::{exits, report_of, serve};
use crate::harness::{Fleet, copy_dir, verb_path};
use crate::sales::{change, place};

#[derive(Debug, Clone, Copy)]
enum LinkStep {
    Sent(u64),
    Accepted(u64),
    /// A paid sale of so many units.
    Sell(u64),
    /// Ends the hold that the donor has from the start.
    Release,
}

const DONOR: usize = 0;
const RECEIVER: usize = 1;
const QUOTAS: [u64; 2] = [10, 3];
/// A donor that forgets the release of these units cannot pay its debt.
const HELD: u64 = 8;
/// Both sides send, transfers cross, and each side sells units that it has received.
const HISTORY: [(usize, LinkStep); 12] = [
    (DONOR, Accepted(0)),
    (RECEIVER, Accepted(0)),
    (DONOR, Release),
    (DONOR, Sent(4)),
    (RECEIVER, Accepted(4)),
    (RECEIVER, Sell(5)),
    (DONOR, Sent(7)),
    (DONOR, Sell(3)),
    (RECEIVER, Sent(2)),
    (RECEIVER, Accepted(7)),
    (DONOR, Accepted(2)),
    (DONOR, Sell(2)),
];
const REGIONS: [&str; 2] = ["eu", "us"];

/// The way in which a region comes back.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RegionFate {
    Survives,
    Restored,
    /// From a data directory that has fallen behind.
    Recovered,
}

struct LinkCase {
    item: String,
    /// The region of the donor.
    donor: usize,
    /// The number of steps before the loss.
    done: usize,
    /// Each region remembers its own steps among so many first ones.
    kept: [usize; 2],
}

impl LinkCase {
    fn all(fates: [RegionFate; 2], donors: &[usize]) -> Vec<LinkCase> {
        let mut cases = Vec::new();
        for (&donor, done) in donors.iter().flat_map(|it| (0..=HISTORY.len()).map(move |n| (it, n)))
        {
            let cuts = |region: usize| -> Vec<usize> {
                let is_cut = |n: &usize| *n == 0 || HISTORY[n - 1].0 == region ^ donor;
                match fates[region] {
                    RegionFate::Survives => vec![done],
                    RegionFate::Restored | RegionFate::Recovered => {
                        (0..=done).filter(is_cut).collect()
                    }
                }
            };
            for (eu, us) in
                cuts(0).into_iter().flat_map(|eu| cuts(1).into_iter().map(move |us| (eu, us)))
            {
                let item = format!("from-{}.done-{done}.eu-{eu}.us-{us}", REGIONS[donor]);
                cases.push(LinkCase { item, donor, done, kept: [eu, us] });
            }
        }
        cases
    }

    /// Returns a region's steps among the first `end`, with their positions.
    fn steps(&self, region: usize, end: usize) -> impl Iterator<Item = (usize, LinkStep)> {
        let (role, steps) = (region ^ self.donor, HISTORY.into_iter().enumerate().take(end));
        steps.filter(move |(_, (side, _))| *side == role).map(|(at, (_, step))| (at, step))
    }

    /// Returns the key and the units of each paid sale of a region.
    fn sales(&self, region: usize) -> impl Iterator<Item = (String, u64)> {
        self.steps(region, self.done).filter_map(|(at, step)| match step {
            Sell(units) => Some((format!("sale-{at}"), units)),
            Sent(_) | Accepted(_) | Release => None,
        })
    }

    /// Returns the `sent` and the `accepted` that a region remembers, if it remembers the link.
    fn counters(&self, region: usize) -> Option<(u64, u64)> {
        self.steps(region, self.kept[region]).fold(None, |known, (_, step)| match step {
            Sent(units) => Some((units, known.map_or(0, |it| it.1))),
            Accepted(units) => Some((known.map_or(0, |it| it.0), units)),
            Sell(_) | Release => known,
        })
    }

    fn debt(&self, region: usize) -> u64 {
        let [own, peer] = [region, region ^ 1].map(|it| self.counters(it).unwrap_or_default());
        peer.1.saturating_sub(own.0)
    }

    /// Creates the item in both regions. Returns their stock ids and the donor's hold.
    async fn create(&self, fleets: &[Fleet; 2]) -> ([Value; 2], Value) {
        let mut ids = [Value::Null, Value::Null];
        for (region, fleet) in fleets.iter().enumerate() {
            fleet.put_units(&self.item, QUOTAS[region ^ self.donor]).await;
            let links = fleet.read(1, &format!("/v1/items/{}/links", self.item)).await;
            ids[region] = links.body["stock_id"].clone();
        }
        (ids, place(&fleets[self.donor], &self.item, json!({"quantity": HELD})).await)
    }

    /// Plays the steps that the regions will remember, or else those that they will forget. A
    /// region's state depends only on its own steps, so one backup serves all cases.
    async fn play(&self, fleets: &[Fleet; 2], (ids, hold): &([Value; 2], Value), is_kept: bool) {
        for (region, fleet) in fleets.iter().enumerate() {
            let steps = self.steps(region, self.done);
            for (at, step) in steps.filter(|(at, _)| (*at < self.kept[region]) == is_kept) {
                let (item, peer) = (&self.item, ids[region ^ 1].as_str().expect("an id"));
                let raise = async |counter: &str, units: u64| {
                    let put = call("", &format!("PUT /v1/items/{item}/links/{peer}"));
                    put.json(json!({"stock_id": ids[region], counter: units}))
                        .gets(200, fleet, 1)
                        .await
                        .body
                };
                match step {
                    Sent(units) => raise("sent", units).await,
                    Accepted(units) => raise("accepted", units).await,
                    Release => change(fleet, hold, "release", json!({})).await,
                    Sell(units) => {
                        let key = format!("sale-{at}");
                        let order = json!({"quantity": units, "buyer": "ann"});
                        let placed = fleet.place(1, item, &key, &order).await.body;
                        change(fleet, &placed, "confirm", json!({})).await
                    }
                };
            }
        }
    }
}

async fn preserve(fleet: &mut Fleet, fate: RegionFate) {
    match fate {
        RegionFate::Survives => {}
        RegionFate::Restored => drop(exits(fleet, "backup --to old", 0)),
        RegionFate::Recovered => {
            fleet.kill(1);
            copy_dir(&fleet.data_dir(1), &fleet.dir().join("old"));
            fleet.start_node(1);
            fleet.wait_ready().await;
        }
    }
}

/// Loses a region, and brings it back with its paid sales. Checks which items may be resumed.
async fn lose(fleet: &mut Fleet, region: usize, fate: RegionFate, cases: &[LinkCase]) {
    let verb = match fate {
        RegionFate::Survives => return,
        RegionFate::Restored => "restore",
        RegionFate::Recovered => "recover --despite-majority",
    };
    fleet.kill(1);
    let paid = cases.iter().flat_map(|case| case.sales(region).map(move |sale| (&case.item, sale)));
    let paid: Vec<_> = paid.collect();
    let rows = paid.iter().map(|(item, (key, units))| format!("{item},ann,{key},{units}\n"));
    let file = format!("item,buyer,key,quantity\n{}", rows.collect::<String>());
    std::fs::write(fleet.dir().join("paid.csv"), file).expect("written");
    let report =
        report_of(fleet, &format!("{verb} old --to new --accept-loss --yes --sales paid.csv"), 4);
    serve(fleet, 1, "new").await;

    assert_eq!(report["sales"]["unfit"], json!([]));
    let resume_file = std::fs::read_to_string(fleet.dir().join("new.resume.csv")).expect("a file");
    let resumable: BTreeSet<_> =
        resume_file.lines().filter_map(|it| it.strip_circumfix("\"default\",\"", '"')).collect();
    let doubts = report["left"]["doubts"].as_array().expect("a list");
    let short: Vec<_> = doubts.iter().filter(|it| it["units_over"] != 0).collect();
    assert!(!short.is_empty(), "the history is too easy");
    for case @ LinkCase { item, .. } in cases {
        let is_linked = case.counters(region).is_some();
        let is_sure = !is_linked && short.iter().all(|it| it["item"] != **item);
        assert_eq!(resumable.contains(&**item), is_sure, "{item} in the resume file");
        let is_advised =
            |it: &Value| it["item"] == **item && it["why"].to_string().contains("link run");
        assert_eq!(doubts.iter().any(is_advised), is_linked, "{item} among the doubts");
    }
}

/// Runs a verb of `link` for some cases, and returns the figures of each.
fn survey<'a>(
    eu: &Fleet,
    verb: &str,
    cases: &[&'a LinkCase],
    code: i32,
) -> Vec<(&'a LinkCase, Value)> {
    let items: Vec<_> = cases.iter().map(|case| &*case.item).collect();
    let report = report_of(eu, &format!("link {verb} regions.toml {}", items.join(" ")), code);
    let all = report["items"].as_array().expect("a list");
    let of =
        |case: &LinkCase| all.iter().find(|it| it["item"] == case.item).expect("listed").clone();
    cases.iter().map(|case| (*case, of(case))).collect()
}

fn count(figures: &Value, name: &str) -> u64 {
    figures[name].as_u64().expect("a number")
}

fn lacks_units(figures: &Value) -> bool {
    count(figures, "debt") + count(figures, "short") > 0
}

/// Checks that `link run --once` passes, and that no paid unit is on offer again.
fn passes_with_exact_stock(eu: &Fleet, cases: &[&LinkCase]) {
    for (case, figures) in survey(eu, "run --once", cases, 0) {
        let paid: u64 = case.sales(0).chain(case.sales(1)).map(|(_, units)| units).sum();
        let stock: u64 = QUOTAS.iter().sum();
        assert_eq!(count(&figures, "free") + count(&figures, "held") + paid, stock, "{figures}");
    }
}

/// Brings a region up to `units` from the other one.
fn fetch(eu: &Fleet, figures: &Value, region: usize, units: u64) {
    let units = units.min(count(&figures["regions"][region ^ 1], "free"));
    let (item, from, to) =
        (figures["item"].as_str().expect("an id"), REGIONS[region ^ 1], REGIONS[region]);
    if units > 0 {
        exits(
            eu,
            &format!("link move regions.toml {item} --from {from} --to {to} --quantity {units}"),
            0,
        );
    }
}

async fn no_unit_is_sold_twice_or_lost(fates: [RegionFate; 2], donors: &[usize]) {
    let (mut fleets, cases) = (pair([0, 0]).await, LinkCase::all(fates, donors));
    let created = stream::iter(&cases).map(|case| case.create(&fleets));
    let created: Vec<_> = created.buffered(16).collect().await;
    for is_kept in [true, false] {
        let plays =
            cases.iter().zip(&created).map(|(case, made)| case.play(&fleets, made, is_kept));
        stream::iter(plays).buffer_unordered(16).count().await;
        for (region, (fleet, fate)) in fleets.iter_mut().zip(fates).enumerate() {
            match is_kept {
                true => preserve(fleet, fate).await,
                false => lose(fleet, region, fate, &cases).await,
            }
        }
    }

    let (eu, all) = (&fleets[0], Vec::from_iter(&cases));
    for (case, figures) in survey(eu, "status", &all, 4) {
        let debts = [0, 1].map(|region| count(&figures["regions"][region], "debt"));
        assert_eq!(debts, [case.debt(0), case.debt(1)], "{figures}");
    }
    let (debtors, settled): (Vec<_>, Vec<_>) =
        survey(eu, "run --once", &all, 4).into_iter().partition(|(_, it)| lacks_units(it));
    passes_with_exact_stock(eu, &Vec::from_iter(settled.iter().map(|it| it.0)));
    assert!(!debtors.is_empty(), "the history is too easy");
    for (case, figures) in &debtors {
        survey(eu, "run --once", &[case], 4);
        fetch(eu, figures, case.donor, count(figures, "debt"));
    }
    // The shop repeats its releases. The restore may have released the hold for a paid sale.
    let releases = cases.iter().zip(&created).map(|(case, (_, hold))| {
        let (fleet, id) = (&fleets[case.donor], hold["id"].as_str().expect("an id"));
        let path = verb_path(id, "release");
        async move { fleet.insist(1, &path, "again", &json!({})).await }
    });
    stream::iter(releases).buffer_unordered(16).count().await;
    passes_with_exact_stock(eu, &all);
    fleets.iter().for_each(|fleet| drop(exits(fleet, "audit", 0)));
}

#[tokio::test]
async fn donor_or_receiver_is_restored_in_every_state_beside_a_living_peer() {
    no_unit_is_sold_twice_or_lost([RegionFate::Restored, RegionFate::Survives], &[0, 1]).await;
}

#[tokio::test]
async fn donor_is_recovered_and_receiver_restored_in_every_pair_of_states() {
    no_unit_is_sold_twice_or_lost([RegionFate::Recovered, RegionFate::Restored], &[0]).await;
}
