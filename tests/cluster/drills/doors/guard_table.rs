//! The guards on taking stock, one row each.

use serde_json::{Value, json};

use super::Difference::{Absent, Allowed, Forbidden};
use super::door::{CARTS, CHANGES, ITEM_IN_PATH, KEY_IN_HEADER, REACQUIRES, WAITS, Way};
use super::guards::{BODY_BYTES_MAX, Guard};
use super::shop::Step::{Buy, Define, Replace, Send, Take, TakeRest};
use super::shop::{Shop, Step};
use super::{because, invalid, merged, problem, waiting};
use crate::access::{everywhere, id_of, token};
use crate::draw;

pub(super) const JOINS_LIST: &str = "waiting.md: a wait that lacks units joins the list";
pub(super) const NO_LIST: &str = "waiting.md: halls and items of several buckets have no list";
pub(super) const CART_CANNOT_WAIT: &str = "waiting.md: carts cannot wait";
pub(super) const DRAW_COMES_FIRST: &str = "draws.md: an item that has had holds gets no draw";
pub(super) const SAME_SEATS: &str = "sections.md: a reacquire takes the same units again";
pub(super) const NO_SUCH_FIELD: &str = "a confirm has none of the fields of its placement";
pub(super) const SOLD_AT_ONCE: &str = "a change sells at once, to the buyer of its order";
pub(super) const NOT_LOCAL: &str = "a change takes no spread item, and none with a draw";
const MALFORMED: &str = "design/api.md: a wrong path or header is 400, a wrong value 422";

pub(super) async fn tokens(shop: &mut Shop) -> Vec<Guard> {
    shop.open_tenant("other").await;
    shop.open_tenant("shop").await;
    let of = async |tenant, scope| token(&shop.fleet, Some(tenant), &[scope]).await;
    let (seller, revoked) = (of("shop", "sell").await, of("shop", "sell").await);
    let revoke = format!("DELETE /admin/v1/tokens/{}", id_of(&revoked));
    everywhere(&shop.fleet, &revoke, json!({})).await;
    let forged = format!("hft_{}_{}", id_of(&seller), "0".repeat(52));
    let row = |name, refusal, token: &str, tenant: Option<&str>| {
        Guard::new(name, refusal)
            .on("usual")
            .allows(json!({"token": seller, "tenant": null}))
            .forbids(json!({"token": token, "tenant": tenant}))
    };
    let unauthenticated = |reason| because(401, "unauthenticated", reason);
    let forbidden = |reason| because(403, "forbidden", reason);
    vec![
        row("no token", unauthenticated("missing"), "", Some("shop")),
        row("forged token", unauthenticated("unknown"), &forged, None),
        row("revoked token", unauthenticated("revoked"), &revoked, None),
        row("token that reads", forbidden("scope"), &of("shop", "read").await, None),
        row("token that configures", forbidden("scope"), &of("shop", "configure").await, None),
        row("other tenant's name", forbidden("tenant"), &seller, Some("other")),
        row("other tenant's item", problem(404, "not-found"), &of("other", "sell").await, None),
    ]
}

/// Starts a guard on a field of a placement.
fn field(name: &'static str, field: &str, allowed: Value, forbidden: Value) -> Guard {
    let lacking = if ["buyer", "ttl_ms", "wait_ms"].contains(&field) { CHANGES } else { &[] };
    Guard::new(name, invalid(field))
        .except(lacking, Absent, SOLD_AT_ONCE)
        .on("usual")
        .allows(json!({field: allowed}))
        .forbids(json!({field: forbidden}))
        .except(REACQUIRES, Absent, NO_SUCH_FIELD)
}

/// Returns a name of this many bytes that no recent wish has.
fn long(bytes: usize) -> Value {
    json!("x".repeat(bytes - 3) + "{n}")
}

pub(super) fn values() -> Vec<Guard> {
    let ttl = |name, forbidden: u64| {
        let why = "carts.md: a line has no `ttl_ms`";
        field(name, "ttl_ms", json!(3_600_000), json!(forbidden)).except(
            &[Way::Line],
            Allowed(invalid("ttl_ms")),
            why,
        )
    };
    vec![
        field("no units", "quantity", json!(1), json!(0)),
        field("too many units", "quantity", json!(2), json!(1_u64 << 53)),
        field("fraction", "quantity", json!(2.0), json!(2.5)),
        ttl("no lifetime", 0),
        ttl("item's longest lifetime", 3_600_001),
        field("long reference", "reference", long(128), long(129)),
        field("control character", "reference", json!("für"), json!("a\u{85}")),
        field("unknown field", "price", Value::Null, json!(1)),
        field("seat of a counted item", "units", Value::Null, json!(["s.A.1"])),
        field("longest wait", "wait_ms", json!(86_400_000), json!(86_400_001)).unpacked().except(
            CARTS,
            Allowed(invalid("wait_ms")),
            CART_CANNOT_WAIT,
        ),
        Guard::new("large body", problem(413, "too-large"))
            .on("usual")
            .forbids(json!({"reference": long(BODY_BYTES_MAX)}))
            .except(REACQUIRES, Absent, NO_SUCH_FIELD),
    ]
}

pub(super) fn names() -> Vec<Guard> {
    let malformed = || Forbidden(problem(400, "malformed"));
    let key = |name, allowed: Value, forbidden: Value| {
        Guard::new(name, invalid("key"))
            .on("usual")
            .allows(json!({"key": allowed}))
            .forbids(json!({"key": forbidden}))
            .except(KEY_IN_HEADER, malformed(), MALFORMED)
    };
    let quoted = |bytes| json!(format!("\"{}\"", "x".repeat(bytes)));
    // Normalisation turns three bytes into two.
    let decomposed = |letters| json!("e\u{301}".repeat(letters));
    vec![
        field("long buyer", "buyer", long(128), long(129)),
        field("long buyer in NFC", "buyer", decomposed(64), decomposed(65)),
        field("space before a buyer", "buyer", json!("a {n}"), json!(" a")),
        field("slash in a region", "region", json!("default"), json!("a/b")),
        field("long item", "item", json!("usual"), long(129)).except(
            ITEM_IN_PATH,
            malformed(),
            MALFORMED,
        ),
        key("long key", long(128), long(129)),
        key("long key in quotes", quoted(128), quoted(129)),
        key("key beyond ASCII", json!("a/{n}"), json!("é")),
        Guard::new("voided key in quotes", problem(409, "key-voided"))
            .on("usual")
            .rule(Step::Void { key: "gone", buyer: "ann" })
            .forbids(json!({"key": "\"gone\"", "buyer": "ann"}))
            .except(REACQUIRES, Absent, "retries.md: a void concerns placing keys only")
            .except(CHANGES, Absent, "a change's key belongs to its order")
            .except(&[Way::Line], Absent, "a cart's key belongs to the item in its path"),
    ]
}

pub(super) fn modes() -> Vec<Guard> {
    let sale = |name, window: Value| {
        Guard::new(name, problem(409, "sale-not-open")).then(Define(json!({"sale": window})))
    };
    vec![
        Guard::new("unknown item", problem(404, "not-found"))
            .on("usual")
            .forbids(json!({"item": "none"}))
            .except(REACQUIRES, Absent, NO_SUCH_FIELD),
        Guard::new("paused", because(503, "item-paused", "operator")).then(Send(
            "POST",
            "/pause",
            json!({}),
        )),
        Guard::new("closed", problem(409, "item-closed")).then(Send("POST", "/close", json!({}))),
        sale("before the sale", json!({"opens_at": "2200-01-01T00:00:00Z"})),
        sale("after the sale", json!({"closes_at": "2000-01-01T00:00:00Z"})),
        Guard::new("buyer required", invalid("buyer"))
            .setup(vec![Define(json!({"limit_per_buyer": null, "waiting": null})), Take(json!({}))])
            .rule(Define(json!({"buyer_required": true})))
            .forbids(json!({"buyer": null}))
            .except(&[Way::LateOrder], Absent, "orders.md: every order has a buyer")
            .except(CHANGES, Absent, SOLD_AT_ONCE),
        Guard::new("limit for a buyer", merged(problem(409, "buyer-limit"), &json!({"limit": 2})))
            .rule(Define(json!({"limit_per_buyer": 2})))
            .allows(json!({"quantity": 2}))
            .forbids(json!({"quantity": 3})),
    ]
}

pub(super) fn stock() -> Vec<Guard> {
    let wait = || Take(json!({"wait_ms": 600_000}));
    vec![
        Guard::new("too little stock", problem(409, "insufficient-stock"))
            .then(TakeRest)
            .then(Step::restock(20))
            .forbids(json!({"quantity": 21}))
            .except(WAITS, Forbidden(waiting()), JOINS_LIST),
        Guard::new("waiting list", merged(problem(409, "sold-out"), &json!({"waiting": 1})))
            .then(TakeRest)
            .then(wait())
            .then(wait())
            .then(Step::restock(1))
            .except(WAITS, Forbidden(waiting()), JOINS_LIST),
    ]
}

pub(super) fn regions() -> Vec<Guard> {
    let spread = ["unknown region", "closed region", "other region's floor"];
    let local = ["unknown local region", "closed local region", "other local region's floor"];
    let no_late_confirm = "order-rules.md: a late confirm needs items of one bucket";
    let spread = region_rows(spread, false).map(|row| {
        row.except(CHANGES, Absent, NOT_LOCAL).except(&[Way::LateOrder], Absent, no_late_confirm)
    });
    spread.into_iter().chain(region_rows(local, true)).collect()
}

fn region_rows([unknown, closed, floor]: [&'static str; 3], is_local: bool) -> [Guard; 3] {
    let regions = json!({"default": {"quota": 195, "floor": 195}, "us": {"quota": 5}});
    let item = json!({
        "regions": regions, "local_regions": is_local, "limit_per_region": true, "waiting": null,
    });
    let row = |name, refusal| {
        Guard::new(name, refusal)
            .setup(vec![Define(item.clone()), Take(json!({}))])
            .allows(json!({"region": "default"}))
            .forbids(json!({"region": "us"}))
            .except(WAITS, Absent, NO_LIST)
    };
    let without_us = json!({"regions": {"default": {"quota": 200}, "us": {"quota": 0}}});
    [
        row(unknown, problem(404, "not-found")).forbids(json!({"region": "asia"})).except(
            REACQUIRES,
            Absent,
            NO_SUCH_FIELD,
        ),
        row(closed, problem(409, "region-closed")).then(Replace("/layout", without_us)),
        row(floor, problem(409, "sold-out"))
            .spread()
            .then(Take(json!({"region": "us", "quantity": 5}))),
    ]
}

pub(super) fn seats() -> Vec<Guard> {
    let rows = json!([{"row": "A", "numbers": [100, 299]}, {"row": "X", "numbers": [1, 3]}]);
    let seat = json!({"units": ["s.X.2"]});
    let row = |name, refusal| {
        Guard::new(name, refusal)
            .setup(Step::hall(json!({"rows": rows})))
            .unpacked()
            .allows(json!({"units": ["s.A.{n}"]}))
            .forbids(seat.clone())
            .except(WAITS, Absent, NO_LIST)
    };
    let taken = || merged(problem(409, "units-taken"), &seat);
    let choice = |name, refusal, forbidden| {
        row(name, refusal).forbids(forbidden).except(REACQUIRES, Absent, SAME_SEATS)
    };
    let block = || Replace("/sections/s", json!({"rows": rows, "blocked": ["X.2"]}));
    let apart = json!({"quantity": 2, "row": "X", "adjacent": true});
    let small = json!({"rows": [{"numbers": [1, 60]}], "blocked": ["30"]});
    vec![
        row("blocked seat", taken()).rule(block()),
        row("held seat", taken()).rule(Take(seat.clone())),
        row("sold seat", taken()).rule(Buy(seat.clone())),
        choice("unknown seat", invalid("units"), json!({"units": ["s.X.4"]})),
        choice("too many seats", invalid("quantity"), json!({"quantity": 65})),
        choice("seats apart", problem(409, "not-adjacent"), apart).rule(block()),
        choice("counted hold of a blocked seat", problem(409, "sold-out"), json!({}))
            .setup(Step::hall(small))
            .allows(json!({}))
            .then(TakeRest),
    ]
}

/// These rows must come first: the mark rises from the opening of the sale.
pub(super) async fn draws(shop: &mut Shop) -> Vec<Guard> {
    shop.apply("ticket", &[Step::draw(2200)]).await;
    let configure = token(&shop.fleet, Some("shop"), &["configure"]).await;
    let (_, buyers) = draw::draw(&shop.fleet, &configure).await;
    let ((_, early), (number, late)) = (&buyers[0], &buyers[buyers.len() - 1]);
    let row = |name, refusal| {
        let guard = Guard::new(name, refusal).on("ticket").allows(json!({"buyer": early}));
        guard.except(REACQUIRES, Absent, DRAW_COMES_FIRST).except(CHANGES, Absent, NOT_LOCAL)
    };
    let excluded = |members| merged(problem(409, "not-admitted"), &members);
    vec![
        row("above the mark", excluded(json!({"number": number})))
            .rule(Step::draw(2000))
            .forbids(json!({"buyer": late})),
        row("draw without a buyer", invalid("buyer")).forbids(json!({"buyer": null})),
        row("draw without a value", excluded(json!({"mark": 0})))
            .on("undrawn")
            .rule(Step::draw(2200))
            .rule(Step::draw(2000))
            .allows(json!({"item": "usual"})),
    ]
}
