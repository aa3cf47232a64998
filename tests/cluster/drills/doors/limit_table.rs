//! The counted limits on taking stock, one row each. `rates.rs` has those that depend on time.

use serde_json::{Value, json};

use super::Difference::{Absent, Allowed, Cost, Forbidden};
use super::door::{CARTS, CHANGES, REACQUIRES, WAITS, Way, all_but};
use super::guard_table::{
    CART_CANNOT_WAIT, DRAW_COMES_FIRST, JOINS_LIST, NO_LIST, NO_SUCH_FIELD, NOT_LOCAL, SAME_SEATS,
    SOLD_AT_ONCE,
};
use super::limits::Limit;
use super::shop::Step::{self, Define, Send, Take, TakeRest};
use super::{Expectation, because, problem, waiting};

/// Starts a limit on a counted item, for wishes of one buyer.
fn limit(name: &'static str, refusal: Value, rule: fn(u64) -> Vec<Step>) -> Limit {
    let (setup, wishes) = (Step::counted_item(), vec![json!({"buyer": "ann"})]);
    Limit { name, item: "lamp", setup, rule, wishes, expectation: Expectation::refusing(refusal) }
}

pub(super) fn of_items() -> Vec<Limit> {
    let for_a_buyer = |name| {
        limit(name, problem(409, "buyer-limit"), |size| {
            vec![Define(json!({"limit_per_buyer": size}))]
        })
    };
    let seats = limit("seats", problem(409, "sold-out"), |size| {
        vec![TakeRest, Send("PUT", "/sections/t", json!({"rows": [{"numbers": [1, size]}]}))]
    });
    let list = limit("length of the list", problem(409, "waiting-list-full"), |size| {
        vec![TakeRest, Define(json!({"waiting": {"max": size}}))]
    });
    let spellings = vec![
        json!({"item": "caf\u{e9}", "buyer": "zo\u{eb}"}),
        json!({"item": "cafe\u{301}", "buyer": "zoe\u{308}"}),
    ];
    vec![
        limit("stock", problem(409, "sold-out"), |size| vec![TakeRest, Step::restock(size)])
            .except(WAITS, Forbidden(waiting()), JOINS_LIST),
        Limit { setup: Step::hall(json!({"rows": [{"numbers": [1, 1]}]})), ..seats }
            .except(REACQUIRES, Absent, SAME_SEATS)
            .except(WAITS, Absent, NO_LIST),
        for_a_buyer("units of a buyer"),
        Limit { item: "caf\u{e9}", wishes: spellings, ..for_a_buyer("units in two spellings") },
        Limit { wishes: vec![json!({"wait_ms": 600_000})], ..list }
            .answering(waiting())
            .except(CARTS, Absent, CART_CANNOT_WAIT)
            .except(CHANGES, Absent, SOLD_AT_ONCE)
            .except(REACQUIRES, Absent, NO_SUCH_FIELD),
    ]
}

pub(super) fn of_tenants() -> Vec<Limit> {
    let attempts = |name, setup: Vec<Step>| {
        let rule = |size| vec![Step::Limit(json!({"buyer_attempts_per_minute": size}))];
        Limit { setup, ..limit(name, because(429, "too-many-requests", "buyer"), rule) }.except(
            REACQUIRES,
            Cost(0),
            "access.md: only placements are attempts",
        )
    };
    let sold_out = || vec![Define(json!({})), TakeRest];
    let at_the_limit = vec![Define(json!({"limit_per_buyer": 1})), Take(json!({"buyer": "ann"}))];
    let no_hold = "an expired hold cannot be made here, and a reacquire is no attempt";
    let voided = [sold_out(), vec![Step::Void { key: "gone", buyer: "ann" }]].concat();
    let voided = attempts("attempts under a key that the item knows", voided);
    vec![
        attempts("granted attempts", Step::counted_item()),
        attempts("attempts that are sold out", sold_out())
            .answering(problem(409, "sold-out"))
            .except(WAITS, Allowed(waiting()), JOINS_LIST)
            .except(REACQUIRES, Absent, no_hold),
        attempts("attempts above the buyer's limit", at_the_limit)
            .answering(problem(409, "buyer-limit"))
            .except(REACQUIRES, Absent, no_hold),
        attempts("attempts that a draw turns away", vec![Step::draw(2200), Step::draw(2000)])
            .answering(problem(409, "not-admitted"))
            .except(REACQUIRES, Absent, DRAW_COMES_FIRST)
            .except(CHANGES, Absent, NOT_LOCAL),
        Limit { wishes: vec![json!({"buyer": "ann", "key": "gone"})], ..voided }
            .answering(problem(409, "sold-out"))
            .except(&all_but(&[Way::Line]), Absent, "the receipt answers, which is no attempt"),
        limit("holds", because(429, "too-many-requests", "holds"), |size| {
            vec![Step::HoldsLeft(size)]
        })
        .except(CARTS, Cost(2), "carts.md: the cart and each line are one hold")
        .except(REACQUIRES, Cost(0), "a reacquire makes no new hold"),
    ]
}
