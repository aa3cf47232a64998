//! Tries each guard at each door: one request that it allows, and one that it forbids.

use serde_json::{Value, json};

use super::door::{CHANGES, Door, REACQUIRES, Way};
use super::shop::{Shop, Step};
use super::{Cell, Difference, Expectation, agrees, guard_table, problem};
use crate::harness::{Plan, SOON, wait_for};

/// The limit on the size of a body in these tests.
pub(super) const BODY_BYTES_MAX: usize = 128 * 1024;

/// A rule that forbids some requests.
#[derive(Debug, Clone)]
pub(super) struct Guard {
    pub(super) name: &'static str,
    item: String,
    /// Creates the item. Afterwards, the reacquires get their expired holds.
    setup: Vec<Step>,
    /// Runs before the allowed requests.
    rule: Vec<Step>,
    /// Runs between the allowed and the forbidden requests.
    then: Vec<Step>,
    /// The changes to the usual wish.
    allowed: Value,
    forbidden: Value,
    /// Whether a run of allowed requests takes the packed path.
    is_packed: bool,
    /// Whether `insufficient-stock` can mean that a bucket did not answer in time.
    is_spread: bool,
    expectation: Expectation,
}

impl Guard {
    /// Starts a guard with a counted item of its own.
    pub(super) fn new(name: &'static str, refusal: Value) -> Guard {
        Guard {
            name,
            item: name.to_owned(),
            setup: Step::counted_item(),
            rule: Vec::new(),
            then: Vec::new(),
            allowed: json!({}),
            forbidden: json!({}),
            is_packed: true,
            is_spread: false,
            expectation: Expectation::refusing(refusal),
        }
    }

    pub(super) fn setup(self, setup: Vec<Step>) -> Guard {
        Guard { setup, ..self }
    }

    /// Uses an item that exists already.
    pub(super) fn on(self, item: &str) -> Guard {
        Guard { item: item.to_owned(), setup: Vec::new(), ..self }
    }

    pub(super) fn rule(mut self, step: Step) -> Guard {
        self.rule.push(step);
        self
    }

    pub(super) fn then(mut self, step: Step) -> Guard {
        self.then.push(step);
        self
    }

    pub(super) fn allows(self, allowed: Value) -> Guard {
        Guard { allowed, ..self }
    }

    pub(super) fn forbids(self, forbidden: Value) -> Guard {
        Guard { forbidden, ..self }
    }

    pub(super) fn unpacked(self) -> Guard {
        Guard { is_packed: false, ..self }
    }

    pub(super) fn spread(self) -> Guard {
        Guard { is_spread: true, ..self }
    }

    pub(super) fn except(mut self, ways: &[Way], how: Difference, why: &'static str) -> Guard {
        self.expectation.differences.push((ways.to_vec(), how, why));
        self
    }

    /// Sends the wishes as paid sales.
    pub(super) fn paid(mut self) -> Guard {
        (self.allowed["paid"], self.forbidden["paid"]) = (json!(true), json!(true));
        self.unpacked()
            .except(REACQUIRES, Difference::Absent, "a confirm records no lost sale")
            .except(CHANGES, Difference::Absent, "only a restored book exempts a change")
            .except(
                &[Way::GeneralBatch, Way::GeneralRun],
                Difference::Absent,
                "the general parser reads every sale, so these equal the plain doors",
            )
    }

    pub(super) async fn check(&self, shop: &mut Shop) {
        let Guard { name, item, .. } = self;
        shop.apply(item, &self.setup).await;
        let mut cells = Vec::new();
        for cell in self.expectation.cells() {
            let allowed = shop.wishes(cell.door, item, &self.allowed).await;
            let forbidden = shop.wishes(cell.door, item, &self.forbidden).await;
            cells.push((cell, allowed, forbidden));
        }
        shop.apply(item, &self.rule).await;
        let before = shop.packed().await;
        for (cell, allowed, _) in &cells {
            let verdicts = shop.pass(cell.door, allowed).await;
            shop.compare(name, cell, &cell.allowed, &verdicts);
        }
        let packed = (shop.packed().await - before) as usize;
        let runs = cells.iter().filter(|(cell, ..)| cell.door.is_run() && self.is_packed);
        let in_runs: usize = runs.map(|(_, allowed, _)| allowed.len()).sum();
        shop.require(packed == in_runs, || format!("{name}: {packed} packed, not {in_runs}"));
        shop.apply(item, &self.then).await;
        for (cell, _, forbidden) in cells {
            let verdicts = self.refusals(shop, &cell, forbidden).await;
            shop.compare(name, &cell, &cell.forbidden, &verdicts);
        }
    }

    /// Returns the verdicts on the forbidden wishes.
    async fn refusals(&self, shop: &mut Shop, cell: &Cell, mut wishes: Vec<Value>) -> Vec<Value> {
        // A run starts with an allowed wish, so that the others meet its template and its terms.
        let leading = usize::from(cell.door.is_run());
        wishes.splice(..0, vec![shop.wish(&self.item, &self.allowed); leading]);
        let unsure = problem(409, "insufficient-stock");
        let may_be_unsure = self.is_spread && cell.forbidden != unsure;
        wait_for(self.name, SOON, async || {
            let verdicts = shop.pass(cell.door, &wishes).await.split_off(leading);
            if !(may_be_unsure && verdicts.iter().any(|verdict| agrees(verdict, &unsure))) {
                return Ok(verdicts);
            }
            // A refused line may have used up the key.
            for wish in &mut wishes {
                wish["key"] = format!("again-{}", shop.next_serial()).into();
            }
            Err(format!("{verdicts:?}"))
        })
        .await
    }
}

async fn check_all(mut shop: Shop, guards: Vec<Guard>) {
    for guard in guards {
        Box::pin(guard.check(&mut shop)).await;
        shop.report().await;
    }
    shop.close().await;
}

pub(super) async fn secured_shop(plan: Plan) -> Shop {
    let mut shop = Shop::secured(plan.set("http.body_bytes_max", BODY_BYTES_MAX)).await;
    shop.open_tenant("shop").await;
    shop.apply("usual", &[Step::Define(json!({"total": 100_000})), Step::Take(json!({}))]).await;
    shop
}

#[tokio::test]
async fn rules_of_an_item_refuse_alike_at_every_door() {
    for plan in Shop::plans() {
        let mut shop = secured_shop(plan).await;
        let mut guards = guard_table::draws(&mut shop).await;
        guards.extend(guard_table::modes());
        guards.extend(guard_table::stock());
        guards.extend(guard_table::regions());
        guards.extend(guard_table::seats());
        check_all(shop, guards).await;
    }
}

#[tokio::test]
async fn rules_of_a_request_refuse_alike_at_every_door() {
    let [_, plan] = Shop::plans();
    let mut shop = secured_shop(plan).await;
    shop.check_doors().await;
    for door in Door::all().filter(|door| door.is_run()) {
        let wishes: Vec<Value> = (0..1_001).map(|_| shop.wish("none", &json!({}))).collect();
        for (count, expected) in
            [(1_000, problem(404, "not-found")), (1_001, problem(413, "too-large"))]
        {
            let verdict = shop.pass(door, &wishes[..count]).await.remove(count - 1);
            shop.require(agrees(&verdict, &expected), || format!("{count}, {door:?}: {verdict}"));
        }
    }
    let mut guards = guard_table::tokens(&mut shop).await;
    guards.extend(guard_table::values());
    guards.extend(guard_table::names());
    check_all(shop, guards).await;
}
