//! Parses problem responses (RFC 9457) and classifies them for retries.

use std::fmt;

use serde_json::{Map, Value};

use super::Incoming;
use super::provenance::is_own_problem;
use crate::api::REASON_LOADING;

/// The phrase that follows `node 3 ` in the problem detail of a removed node.
pub const WAS_REMOVED: &str = "was removed from the cluster";
/// Phrases that start the retry advice in a problem's detail. The client removes the advice, which
/// covers only the last attempt.
const ADVICE: [&str; 3] = ["; nothing was taken", " Nothing was taken", " Retry with"];
/// Ends the detail of an answer that is not provably Holdfast's.
const FOREIGN: &str = "the answer is not from Holdfast's API; check the URL and any gateway";

/// An error response: a refusal, a temporary failure or an unknown outcome.
#[derive(Debug, Clone, PartialEq)]
pub struct Problem {
    /// The HTTP status.
    pub status: u16,
    /// The last segment of `type`, such as `sold-out`. It is `about:blank` if the response did not
    /// come from Holdfast, such as a proxy's error page.
    pub slug: String,
    /// A readable description of the failure.
    pub detail: String,
    /// The `Retry-After` header, in seconds.
    pub retry_after_s: Option<u64>,
    /// All members of the problem's JSON object.
    pub members: Map<String, Value>,
}

impl Problem {
    /// Parses a response whose status is not 2xx. One that is not provably Holdfast's has the slug
    /// `about:blank` and no members.
    pub fn read(answer: &Incoming) -> Problem {
        let members = serde_json::from_slice(&answer.body).unwrap_or_default();
        let retry_after_s = answer.header("retry-after").and_then(|text| text.parse().ok());
        let status = answer.status.as_u16();
        let problem = Problem::from_members(status, members, retry_after_s);
        if is_own_problem(status, &problem.members) {
            return problem;
        }
        let detail = match problem.cause() {
            "" => FOREIGN.to_owned(),
            cause => format!("{cause} ({FOREIGN})"),
        };
        Problem { detail, ..Problem::from_members(status, Map::new(), retry_after_s) }
    }

    /// Returns whether the answer may be that of a gateway, which may have passed the request on.
    pub(super) fn is_foreign(&self) -> bool {
        self.slug == "about:blank"
    }

    /// Returns whether a gateway has rejected the request, so that a retry would not help.
    pub(super) fn is_foreign_rejection(&self) -> bool {
        self.is_foreign() && self.status >= 300 && !self.is_temporary()
    }

    /// Returns whether the node has answered that a shard did not decide the call.
    pub(super) fn is_stall(&self) -> bool {
        matches!(self.slug.as_str(), "item-paused" | "deadline-passed" | "outcome-unknown")
    }

    pub(super) fn is_temporary(&self) -> bool {
        self.outcome_unknown() || self.nothing_taken_yet()
    }

    /// Builds a problem from its JSON members, such as one result of a batch.
    pub fn from_members(
        status: u16,
        members: Map<String, Value>,
        retry_after_s: Option<u64>,
    ) -> Problem {
        let text = |name: &str| members.get(name).and_then(Value::as_str);
        let slug = text("type")
            .and_then(|uri| uri.rsplit_once("/problems/"))
            .map_or("about:blank", |(_, slug)| slug)
            .to_owned();
        let detail = text("detail").or_else(|| text("title")).unwrap_or_default().to_owned();
        let mut problem = Problem { status, slug, detail, retry_after_s, members };
        // For several invalid fields, the server's detail gives only their number.
        let rules = problem.broken_rules();
        if rules.len() > 1 {
            problem.detail = format!("{} fields break a rule: {}", rules.len(), rules.join("; "));
        }
        problem
    }

    /// Returns the fields that break a rule, each with its rule.
    pub fn broken_rules(&self) -> Vec<String> {
        let errors = self.members.get("errors").and_then(Value::as_array);
        let text = |error: &Value, name: &str| Some(error.get(name)?.as_str()?.to_owned());
        let text = errors.into_iter().flatten().filter_map(|error| {
            Some(format!("{}: {}", text(error, "field")?, text(error, "rule")?))
        });
        text.collect()
    }

    /// Returns whether the attempt may still take effect. Only Holdfast itself can rule that out; a
    /// proxy's 502 or 503 cannot.
    pub fn outcome_unknown(&self) -> bool {
        self.slug == "outcome-unknown"
            || (self.status >= 500 && !matches!(self.status, 501 | 503))
            || (self.status == 503 && self.is_foreign())
    }

    /// Returns whether the attempt had no effect and a retry with the same key may soon succeed.
    pub fn nothing_taken_yet(&self) -> bool {
        let soon = matches!(self.status, 425 | 429 | 503) && !self.waits_for_an_operator();
        // A cart that lost a line has been released, which uses up its key.
        let is_spent = self.members.contains_key("line")
            && self.members.get("retry_same_key") == Some(&Value::Bool(false));
        soon && !is_spent && !self.outcome_unknown()
    }

    /// Returns whether the response came from a removed node or a peer port. Neither will ever
    /// serve the request.
    pub fn comes_from_the_wrong_place(&self) -> bool {
        (self.slug == "not-serving" && self.detail.contains(WAS_REMOVED)) || self.status == 421
    }

    /// Returns the member `reason`: the cause in one word.
    #[doc(hidden)]
    pub fn reason_code(&self) -> Option<&str> {
        self.members.get("reason").and_then(Value::as_str)
    }

    /// Returns whether the node is loading its data.
    #[doc(hidden)]
    pub fn is_loading(&self) -> bool {
        self.reason_code() == Some(REASON_LOADING)
    }

    /// Returns whether the node does not know the token, rather than knows it to be invalid.
    #[doc(hidden)]
    pub fn is_unknown_token(&self) -> bool {
        self.slug == "unauthenticated" && self.reason_code() == Some("unknown")
    }

    /// Returns whether the problem judges the request itself, unlike that of an outage, a pause, a
    /// limit or a token.
    pub(super) fn is_lasting(&self) -> bool {
        matches!(self.status, 404 | 409 | 410 | 413 | 422)
            && !self.is_foreign()
            && self.reason_code() != Some("schema-version")
    }

    /// Returns whether a 429 names a limit that another node would apply too.
    pub(super) fn limits_every_node(&self) -> bool {
        self.slug == "too-many-requests"
            && !matches!(self.reason_code(), Some("tenant" | "in-flight"))
    }

    /// Describes the failure without the server's retry advice.
    pub(super) fn reason(&self) -> String {
        Problem { detail: self.cause().to_owned(), ..self.clone() }.to_string()
    }

    fn cause(&self) -> &str {
        let cut = ADVICE.iter().filter_map(|reason| self.detail.find(reason)).min();
        self.detail.get(..cut.unwrap_or(self.detail.len())).unwrap_or(&self.detail)
    }

    /// Corrects the retry advice of a refusal whose key the client has voided since.
    pub(super) fn with_key_voided(mut self) -> Problem {
        let wait = self.retry_after_s.map(|seconds| format!(" in {seconds} s")).unwrap_or_default();
        let cause = self.cause().trim_end_matches('.');
        self.set_detail(format!("{cause}. The key is now void: try a new key{wait}."));
        self.members.insert("retry_same_key".into(), false.into());
        self
    }

    pub(super) fn set_detail(&mut self, detail: String) {
        self.members.insert("detail".into(), detail.clone().into());
        self.detail = detail;
    }

    /// Returns whether the item stays paused until an operator resumes it.
    pub fn waits_for_an_operator(&self) -> bool {
        self.slug == "item-paused" && matches!(self.reason_code(), Some("operator" | "invariant"))
    }

    /// Returns whether the refusal applies to every attempt with this key: the key is void, belongs
    /// to another request, its hold has ended permanently, the units that it gives back are gone
    /// for good, or the refusal is stored under the key.
    pub fn settles(&self) -> bool {
        match self.slug.as_str() {
            "key-voided" | "idempotency-key-reused" => true,
            "hold-confirmed" | "hold-released" | "hold-shipped" | "order-changed" => true,
            "paid-twice" => true,
            // A waiting hold can still get its units, and an unsold one can still be sold.
            "not-replaceable" => !matches!(self.reason_code(), Some("waiting" | "not-sold")),
            _ => self.members.get("final") == Some(&Value::Bool(true)),
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.status, self.slug)?;
        if !self.detail.is_empty() {
            write!(f, ": {}", self.detail)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn problem(status: u16, members: Value) -> Problem {
        let Value::Object(members) = members else { panic!("an object") };
        Problem::from_members(status, members, None)
    }

    #[test]
    fn every_field_that_breaks_a_rule_is_named() {
        let errors = json!([{"field": "total", "rule": "is required"},
            {"field": "hold.ttl_ms", "rule": "is at most 5"}]);
        let two = problem(422, json!({"detail": "2 fields; see `errors`.", "errors": errors}));
        let expected = "2 fields break a rule: total: is required; hold.ttl_ms: is at most 5";
        assert_eq!(two.detail, expected);
        let one = json!([{"field": "total", "rule": "is required"}]);
        let one = problem(422, json!({"detail": "`total` is required.", "errors": one}));
        assert_eq!(one.detail, "`total` is required.");
    }

    #[test]
    fn reason_of_an_attempt_gives_no_advice_about_its_key() {
        let reason = |detail: &str| problem(503, json!({"detail": detail})).reason();
        let why = "The shard has no fresh quorum.";
        let text = format!("{why} Nothing was taken: retry with the same key.");
        assert_eq!(reason(&text), format!("503 about:blank: {why}"));
        let text = "Too much is queued here; nothing was taken. Retry with the same key.";
        assert_eq!(reason(text), "503 about:blank: Too much is queued here");
        assert_eq!(reason(why), format!("503 about:blank: {why}"));
    }
}
