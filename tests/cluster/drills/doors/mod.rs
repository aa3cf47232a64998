//! Every guard and limit on taking stock counts the same at every door.
//!
//! A *door* is a way to take stock (`door.rs`), on the shard's leader or forwarded by a follower.
//! `guard_table.rs` and `limit_table.rs` have one row for each rule, and every row is tried at
//! every door. A row lists the doors that differ, each with its reason. A rule gives a
//! replacement two answers, so `successors.rs` has a table of its own. `sales.rs` has that of paid
//! sales, and `orders.rs` those of `from` and of joint adjustments. `shortage.rs` tries a node
//! whose memory is nearly full.
//!
//! The tables run with `--shop`, where a spread line can lie on another shard. The ledger's rules
//! are also tried on one shard.

mod door;
mod guard_table;
mod guards;
mod limit_table;
mod limits;
mod orders;
mod rates;
mod sales;
mod shop;
mod shortage;
mod successors;

use serde_json::{Value, json};

use self::door::{Door, Way};

/// The difference between some doors and the others, for one rule.
#[derive(Debug, Clone)]
enum Difference {
    /// The rule cannot meet this door.
    Absent,
    /// The answer to the request that the rule allows.
    Allowed(Value),
    /// The answer to the request that the rule forbids.
    Forbidden(Value),
    /// The share of a limit that one request uses.
    Cost(u64),
}

/// The answers that a rule gives. Each lists the members that a verdict must have.
#[derive(Debug, Clone)]
struct Expectation {
    allowed: Value,
    forbidden: Value,
    differences: Vec<(Vec<Way>, Difference, &'static str)>,
}

/// An [`Expectation`] at one door.
#[derive(Debug)]
struct Cell {
    door: Door,
    allowed: Value,
    forbidden: Value,
    cost: u64,
    /// The reasons why this door differs.
    reasons: Vec<&'static str>,
}

impl Expectation {
    fn refusing(forbidden: Value) -> Expectation {
        Expectation { allowed: granted(), forbidden, differences: Vec::new() }
    }

    /// Returns a cell for each door that the rule can meet.
    fn cells(&self) -> Vec<Cell> {
        Door::all().filter_map(|door| self.at(door)).collect()
    }

    fn at(&self, door: Door) -> Option<Cell> {
        let (allowed, forbidden) = (self.allowed.clone(), self.forbidden.clone());
        let mut cell = Cell { door, allowed, forbidden, cost: 1, reasons: Vec::new() };
        for (_, difference, why) in self.differences.iter().filter(|it| it.0.contains(&door.way)) {
            match difference {
                Difference::Absent => return None,
                Difference::Allowed(answer) => cell.allowed.clone_from(answer),
                Difference::Forbidden(answer) => cell.forbidden.clone_from(answer),
                Difference::Cost(cost) => cell.cost = *cost,
            }
            cell.reasons.push(why);
        }
        Some(cell)
    }
}

fn granted() -> Value {
    json!({"type": "granted"})
}

fn waiting() -> Value {
    json!({"type": "waiting"})
}

fn problem(status: u16, slug: &str) -> Value {
    json!({"status": status, "type": slug})
}

fn because(status: u16, slug: &str, reason: &str) -> Value {
    merged(problem(status, slug), &json!({"reason": reason}))
}

fn invalid(field: &str) -> Value {
    merged(problem(422, "validation"), &json!({"field": field}))
}

/// Returns `object` with the members of `changes`. A `null` removes a member.
fn merged(mut object: Value, changes: &Value) -> Value {
    let members = object.as_object_mut().expect("an object");
    members.extend(changes.as_object().expect("an object").clone());
    members.retain(|_, value| !value.is_null());
    object
}

/// Returns whether a verdict has every member of `expected`.
fn agrees(verdict: &Value, expected: &Value) -> bool {
    expected.as_object().expect("an object").iter().all(|(name, value)| verdict[name] == *value)
}
