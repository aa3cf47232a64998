//! Changing holds: extensions, sales, releases, returns and shipments.

use http::Method;
use serde_json::{Value, json};

use super::batcher::BatchOperation;
use super::holds::RawHold;
use super::request::ClientRequest;
use super::returned::ReviewedRefusal;
use super::{CallError, Client, ConfirmOptions, Problem, path_segment, to_json};
use crate::runtime::Instant;

/// A return of sold units: unshipped ones, or those of a parcel that came back.
///
/// ```no_run
/// use holdfast_client::{Client, ReturnOrder};
///
/// # async fn refund(client: &Client, hold: &str) {
/// let broken = ReturnOrder::any(1).without_restock();
/// let returned = client.take_back(hold, &broken, "refund-81", client.deadline()).await;
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReturnOrder {
    /// The number of units. Without it and without `units`, all that qualify come back.
    pub quantity: Option<u64>,
    /// The ids of the units on a distinct item. An empty list is refused.
    pub units: Option<Vec<String>>,
    /// Whether the units go on sale again. Otherwise they are written off.
    pub restock: bool,
    /// Whether a cart's lines come back too.
    pub lines: bool,
    /// Whether shipped units come back, instead of unshipped ones.
    pub after_shipment: bool,
}

impl ReturnOrder {
    /// Returns all unshipped units to stock.
    pub fn all() -> ReturnOrder {
        ReturnOrder {
            quantity: None,
            units: None,
            restock: true,
            lines: false,
            after_shipment: false,
        }
    }

    /// Returns `quantity` units to stock.
    pub fn any(quantity: u64) -> ReturnOrder {
        ReturnOrder { quantity: Some(quantity), ..ReturnOrder::all() }
    }

    /// Returns these units to stock.
    pub fn named(units: impl IntoIterator<Item = impl Into<String>>) -> ReturnOrder {
        ReturnOrder { units: Some(units.into_iter().map(Into::into).collect()), ..Self::all() }
    }

    /// Writes the units off instead.
    #[must_use]
    pub fn without_restock(self) -> ReturnOrder {
        ReturnOrder { restock: false, ..self }
    }

    /// Takes back a cart's lines too.
    #[must_use]
    pub fn with_lines(self) -> ReturnOrder {
        ReturnOrder { lines: true, ..self }
    }

    /// Takes back shipped units instead. It excludes the lines.
    #[must_use]
    pub fn after_shipment(self) -> ReturnOrder {
        ReturnOrder { after_shipment: true, ..self }
    }
}

/// One change of a hold, as every attempt sends it.
#[doc(hidden)]
pub struct ChangeCall<'a> {
    verb: &'static str,
    body: Value,
    /// A shipment has no key.
    key: Option<&'a str>,
    is_confirm: bool,
}

impl<'a> ChangeCall<'a> {
    fn new(verb: &'static str, mut body: Value, key: Option<&'a str>) -> ChangeCall<'a> {
        if let Some(members) = body.as_object_mut() {
            members.retain(|_, value| !value.is_null());
        }
        ChangeCall { verb, body, key, is_confirm: false }
    }

    pub fn of_extension(ttl_ms: Option<u64>, key: &'a str) -> ChangeCall<'a> {
        ChangeCall::new("extend", json!({ "ttl_ms": ttl_ms }), Some(key))
    }

    pub fn of_confirm(options: &ConfirmOptions, key: &'a str) -> ChangeCall<'a> {
        let body = json!({
            "quantity": options.quantity,
            "units": options.units,
            "reacquire": options.reacquire.then_some(true),
            "reference": options.reference,
        });
        ChangeCall { is_confirm: true, ..ChangeCall::new("confirm", body, Some(key)) }
    }

    pub fn of_release(reason: Option<&str>, key: &'a str) -> ChangeCall<'a> {
        ChangeCall::new("release", json!({ "reason": reason }), Some(key))
    }

    /// A final release is remembered as long as a sale.
    pub(super) fn of_last_release(is_final: bool, key: &'a str) -> ChangeCall<'a> {
        ChangeCall::new("release", json!({"final": is_final.then_some(true)}), Some(key))
    }

    pub fn of_return(order: &ReturnOrder, key: &'a str) -> ChangeCall<'a> {
        let body = json!({
            "quantity": order.quantity,
            "units": order.units,
            "restock": (!order.restock).then_some(false),
            "lines": order.lines.then_some(true),
            "after_shipment": order.after_shipment.then_some(true),
        });
        ChangeCall::new("return", body, Some(key))
    }

    pub fn of_shipment(shipped: Option<u64>, lines: bool) -> ChangeCall<'a> {
        ChangeCall::new("ship", json!({"shipped": shipped, "lines": lines.then_some(true)}), None)
    }

    pub fn of_parcel(line_count: usize, unit_count: u64) -> ChangeCall<'a> {
        ChangeCall::new("ship", json!({"line_count": line_count, "unit_count": unit_count}), None)
    }

    /// Lets a shipment say that its units have left, whatever the shelf has.
    pub fn have_left(mut self, have_left: bool) -> ChangeCall<'a> {
        if have_left {
            self.body["have_left"] = true.into();
        }
        self
    }

    /// Returns whether the refusal of a retry also applies to earlier attempts. An expired hold can
    /// still be sold, but only with `reacquire`. Each attempt leaves the same choice open.
    fn is_settled_by(&self, problem: &Problem) -> bool {
        let has_expired = problem.slug == "hold-expired" && self.body["reacquire"] != true;
        problem.settles() || has_expired || problem.slug == "choice-required"
    }
}

impl Client {
    /// Runs any change, and retries it with the same key until the deadline.
    #[doc(hidden)]
    pub async fn run_change(
        &self,
        hold: &str,
        call: ChangeCall<'_>,
        deadline: Instant,
    ) -> Result<RawHold, CallError> {
        if call.body["units"].as_array().is_some_and(Vec::is_empty) {
            return Err(CallError::Refused(invalid("units", "must list at least one unit")));
        }
        let path = format!("/v1/holds/{}/{}", path_segment(hold), call.verb);
        let body = to_json(&call.body)?;
        let operation = BatchOperation::new(call.verb, hold, call.key, &body);
        let request = ClientRequest::new(Method::POST, &path, call.key, body);
        let outcome = self.retry_batched(&request, Some(operation), deadline).await;
        let unresolved = |last: String| CallError::Unknown { key: request.key.clone(), last };
        let is_final = |problem: &Problem| !outcome.unanswered || call.is_settled_by(problem);
        let failed = match outcome.result {
            Ok(answer) => return Ok(RawHold::of(answer)),
            Err(CallError::Refused(problem)) if is_final(&problem) => {
                match self.review_refusal(problem, false, deadline).await {
                    ReviewedRefusal::PaidCart { cart, .. } if call.is_confirm => {
                        return Ok(RawHold::found(&cart));
                    }
                    ReviewedRefusal::PaidCart { problem, .. }
                    | ReviewedRefusal::Stands(problem) => CallError::Refused(problem),
                    ReviewedRefusal::Unreadable(_) => {
                        unresolved("the hold was returned, but lines of it may be sold".into())
                    }
                }
            }
            Err(CallError::Refused(problem)) => unresolved(problem.to_string()),
            Err(error) => error,
        };
        Err(failed)
    }
}

/// Judges the failure of a call that may have been made before, and may be made again.
pub(super) fn final_or_unknown(error: CallError, key: Option<&str>) -> CallError {
    let last = match error {
        CallError::Refused(why) if !why.is_lasting() && !why.settles() => why.to_string(),
        CallError::Unavailable(last) => last,
        CallError::Refused(_) | CallError::Unknown { .. } | CallError::Invalid(_) => return error,
    };
    CallError::Unknown { key: key.map(str::to_owned), last }
}

/// Returns the refusal that a node would give for a wrong field.
pub(super) fn invalid(field: &str, rule: &str) -> Problem {
    let members = [
        ("type", json!("/problems/validation")),
        ("status", json!(422)),
        ("detail", json!(format!("`{field}` {rule}."))),
        ("errors", json!([{"field": field, "rule": rule}])),
    ];
    let members = members.into_iter().map(|(name, value)| (name.to_owned(), value));
    Problem::from_members(422, members.collect(), None)
}
