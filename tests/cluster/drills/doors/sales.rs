//! The guards and limits on a paid sale, at each door that takes one.
//!
//! A paid sale has the body of a placement, so it meets the same guards on values and names. It
//! needs other scopes and a paused item, and passes the rules that choose among buyers.

use serde_json::{Value, json};

use super::Difference::{Absent, Forbidden};
use super::door::{CARTS, KEY_IN_HEADER, SPARE, SPREAD_SPARE, WAITS, Way, all_but};
use super::guard_table::{self, CART_CANNOT_WAIT, NO_LIST};
use super::guards::{BODY_BYTES_MAX, Guard};
use super::shop::Shop;
use super::shop::Step::{self, Buy, Define, HoldsLeft, Limit, Send, Take, TakeRest};
use super::{because, granted, invalid, problem};
use crate::access::{secured, token};

fn verb(path: &'static str) -> Step {
    Send("POST", path, json!({}))
}

async fn scopes(shop: &Shop) -> Vec<Guard> {
    let row = async |name, scope| {
        let token = token(&shop.fleet, Some("shop"), &[scope]).await;
        let guard = Guard::new(name, because(403, "forbidden", "scope")).on("usual");
        guard.forbids(json!({"token": token}))
    };
    let why = "paid-sales.md: only a batch needs `sell` as well";
    let configures = row("token that configures", "configure").await;
    vec![
        row("token that reads", "read").await,
        row("token that sells", "sell").await,
        configures.except(KEY_IN_HEADER, Forbidden(granted()), why),
    ]
}

fn values() -> Vec<Guard> {
    let why = "a paid sale neither expires nor waits, and its item's rules may have changed";
    let row = |guard: Guard| match guard.name {
        "item's longest lifetime" => {
            guard.except(&all_but(&[Way::Line]), Forbidden(granted()), why)
        }
        "longest wait" => guard.except(&all_but(CARTS), Forbidden(granted()), why),
        _ => guard,
    };
    guard_table::values().into_iter().map(row).collect()
}

/// Starts a row whose sales pass a rule while the item is paused, and are refused once it is open.
fn passed(name: &'static str, setup: Vec<Step>, wish: Value) -> Guard {
    let guard = Guard::new(name, invalid("item")).setup(setup).then(verb("/resume"));
    guard.allows(wish.clone()).forbids(wish)
}

fn of_items() -> Vec<Guard> {
    let (usual, anybody, ann) = (|| Define(json!({})), || json!({}), || json!({"buyer": "ann"}));
    let window = |sale: Value| vec![Define(json!({"sale": sale}))];
    let bundle = Define(json!({"includes": [{"item": "usual"}], "waiting": null}));
    let regions = json!({"eu": {"quota": 195}, "us": {"quota": 5, "floor": 5}});
    let spread = Define(json!({
        "regions": regions, "local_regions": false, "limit_per_region": true, "waiting": null,
    }));
    vec![
        passed("before the sale", window(json!({"opens_at": "2200-01-01T00:00:00Z"})), anybody()),
        passed("after the sale", window(json!({"closes_at": "2000-01-01T00:00:00Z"})), anybody()),
        passed("limit for a buyer", vec![Define(json!({"limit_per_buyer": 1}))], ann()),
        passed("draw", vec![Step::draw(2200), Step::draw(2000)], anybody()),
        passed("no stock", vec![usual(), TakeRest], anybody()),
        passed("list", vec![usual(), TakeRest, Take(json!({"wait_ms": 600_000}))], anybody()),
        passed("bundle", vec![bundle], anybody()).except(WAITS, Absent, CART_CANNOT_WAIT),
        passed("cart", vec![usual()], json!({"lines": [{"item": SPARE, "quantity": 1}]}))
            .except(WAITS, Absent, CART_CANNOT_WAIT)
            .except(CARTS, Absent, "these doors have lines of their own"),
        Guard::new("closed", problem(409, "item-closed")).then(verb("/close")),
        Guard::new("unknown item", problem(404, "not-found")).forbids(json!({"item": "none"})),
        Guard::new("spread", problem(409, "insufficient-stock"))
            .setup(vec![spread])
            .allows(json!({"region": "eu"}))
            .forbids(json!({"region": "eu", "quantity": 200})),
    ]
}

fn seats() -> Vec<Guard> {
    let rows = json!([{"row": "A", "numbers": [100, 299]}, {"row": "X", "numbers": [1, 1]}]);
    let seat = || json!({"units": ["s.X.1"]});
    let row = |name, refusal| {
        Guard::new(name, refusal)
            .setup(Step::hall(json!({"rows": rows})))
            .allows(json!({"units": ["s.A.{n}"]}))
            .except(WAITS, Absent, NO_LIST)
    };
    vec![
        row("held seat", problem(409, "units-taken")).rule(Take(seat())).forbids(seat()),
        row("sold seat", problem(409, "units-taken")).rule(Buy(seat())).forbids(seat()),
        row("unnamed seat", invalid("units")),
    ]
}

/// These rows must come last, because their limits stay.
fn of_tenants() -> Vec<Guard> {
    vec![
        passed("attempts", Step::counted_item(), json!({"buyer": "ann"}))
            .rule(Limit(json!({"buyer_attempts_per_minute": 1}))),
        Guard::new("holds", because(429, "too-many-requests", "holds")).then(HoldsLeft(0)),
    ]
}

#[tokio::test]
async fn rules_treat_a_paid_sale_alike_at_every_door() {
    for plan in Shop::plans() {
        let fleet = secured(plan.set("http.body_bytes_max", BODY_BYTES_MAX)).await;
        let token = token(&fleet, None, &["sell", "configure"]).await;
        let mut shop = Shop::of(fleet, token).await;
        shop.open_tenant("shop").await;
        for spare in [SPARE, SPREAD_SPARE] {
            shop.apply(spare, &[verb("/pause")]).await;
        }
        shop.apply("usual", &[Define(json!({"total": 100_000}))]).await;
        // No founding changes the parsers.
        let forms =
            if shop.shards() == 1 { [values(), guard_table::names()].concat() } else { vec![] };
        for guard in [scopes(&shop).await, forms, of_items(), seats(), of_tenants()].concat() {
            Box::pin(guard.rule(verb("/pause")).paid().check(&mut shop)).await;
        }
        shop.report().await;
    }
}
