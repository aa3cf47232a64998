//! Carts whose own item was returned.
//!
//! Such a cart has the state `returned`, but it was paid, and its lines may still be sold. A node
//! can answer `hold-released` for it, with a hold that has no `line_count`. The client then reads
//! the hold, so that no caller refunds a line that is sold.

use http::Method;
use serde_json::Value;

use super::{Client, Problem, RawHold, path_segment};
use crate::runtime::Instant;

/// The meaning of a refusal, once a returned hold in it has been read.
pub(super) enum ReviewedRefusal {
    /// The refusal stands.
    Stands(Problem),
    /// The hold is a cart with a line that may be sold. The problem is now `hold-confirmed`.
    PaidCart { cart: Value, problem: Problem },
    /// The hold could not be read, and may be such a cart.
    Unreadable(Problem),
}

impl ReviewedRefusal {
    pub(super) fn into_problem(self) -> Problem {
        let (ReviewedRefusal::Stands(problem)
        | ReviewedRefusal::PaidCart { problem, .. }
        | ReviewedRefusal::Unreadable(problem)) = self;
        problem
    }
}

/// Returns whether a sale has ended after an exchange. It still counts as paid.
#[doc(hidden)]
pub fn is_exchanged(hold: &Value) -> bool {
    hold["state"] == "returned" && hold["replaced_by"].is_string()
}

/// Returns whether a restore has recorded a sale by itself. It may be one line of a lost cart, so
/// its order still counts as paid after its return.
#[doc(hidden)]
pub fn is_restored_alone(hold: &Value) -> bool {
    let mut lines = hold["lines"].as_array().into_iter().flatten();
    hold["confirm_reference"] == "holdfast --sales" && lines.all(|line| line["included"] == true)
}

/// Returns whether a returned cart may have a sold line. A held line is about to be sold, and a
/// forgotten one may never have come back. Only an order's return covers all its lines.
fn may_be_sold(cart: &Value) -> bool {
    let is_sold = |line: &Value| {
        matches!(line["state"].as_str(), Some("sold" | "held")) || is_exchanged(line)
    };
    let Some(lines) = cart["lines"].as_array() else { return true };
    let lacks_line = cart["line_count"].as_u64().is_some_and(|count| count > lines.len() as u64);
    lines.iter().any(is_sold) || (lacks_line && cart["order"] != true)
}

/// Returns whether a hold shows that it is a cart.
#[doc(hidden)]
pub fn is_cart(hold: &Value) -> bool {
    hold["line_count"].as_u64().is_some_and(|count| count > 0)
}

impl Client {
    /// Reads a hold with its lines, which receipts and problems omit.
    pub(super) async fn read_whole(&self, hold: &Value, deadline: Instant) -> Option<Value> {
        let path = format!("/v1/holds/{}", path_segment(hold["id"].as_str()?));
        let read = Box::pin(self.send::<()>(Method::GET, &path, None, None, deadline)).await;
        read.ok().map(|answer| answer.body)
    }

    /// Returns the hold that a void has found, with its lines, unless it has ended unpaid.
    pub(super) async fn live_hold(
        &self,
        hold: &Value,
        has_lines: bool,
        deadline: Instant,
    ) -> Option<RawHold> {
        if matches!(hold["state"].as_str(), Some("released" | "expired")) {
            return None;
        }
        let has_lines = has_lines || is_cart(hold);
        let whole = if has_lines { self.read_whole(hold, deadline).await } else { None };
        let whole = whole.as_ref().unwrap_or(hold);
        let is_paid =
            is_exchanged(whole) || is_restored_alone(whole) || (has_lines && may_be_sold(whole));
        (hold["state"] != "returned" || is_paid).then(|| RawHold::found(whole))
    }

    /// Checks whether a `hold-released` concerns a paid cart. `has_lines` is true if the caller
    /// knows that the hold is a cart.
    pub(super) async fn review_refusal(
        &self,
        mut problem: Problem,
        has_lines: bool,
        deadline: Instant,
    ) -> ReviewedRefusal {
        let is_released = problem.slug == "hold-released";
        let hold = problem.members.get("hold");
        let Some(hold) = hold.filter(|hold| is_released && hold["state"] == "returned") else {
            return ReviewedRefusal::Stands(problem);
        };
        let cart = match self.read_whole(hold, deadline).await {
            Some(whole) if is_cart(&whole) && may_be_sold(&whole) => whole,
            Some(_) => return ReviewedRefusal::Stands(problem),
            None if has_lines || is_cart(hold) => hold.clone(),
            None => return ReviewedRefusal::Unreadable(problem),
        };
        "hold-confirmed".clone_into(&mut problem.slug);
        problem.members.insert("type".into(), "/problems/hold-confirmed".into());
        problem.set_detail("The cart is sold, although its own item was returned.".into());
        ReviewedRefusal::PaidCart { cart, problem }
    }
}
