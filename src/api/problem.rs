//! Problem responses (RFC 9457) and their kinds. The server explains each kind at
//! `/problems/{slug}`.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::hold::{Hold, HoldState};
use super::time::Timestamp;

/// `application/problem+json`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// `/problems/<slug>`, served as documentation.
    #[serde(rename = "type")]
    pub kind: Cow<'static, str>,
    /// The kind in a few words.
    pub title: Cow<'static, str>,
    /// The HTTP status.
    pub status: u16,
    /// The cause of this occurrence, and the caller's next step.
    pub detail: Cow<'static, str>,
    /// Whether the same request may succeed soon, without anything else being done.
    pub retryable: bool,
    /// Whether a retry, now or later, may use the same idempotency key. False for requests without
    /// a key.
    pub retry_same_key: bool,
    /// The fields that break a rule.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<FieldError>,
    /// For a reused key, the field that differs from the first request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub field: Option<String>,
    /// The cause in one word: why nothing is granted (`quorum-lost`), which rule refuses
    /// (`not-a-placing-key`), or which operation has an unknown outcome (`confirm-unanswered`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub reason: Option<String>,
    /// Whether units are held that may come back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub may_return: Option<bool>,
    /// The units available at the time of the refusal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub available_hint: Option<u64>,
    /// The limit that would be exceeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub limit: Option<u64>,
    /// Units held.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub held: Option<u64>,
    /// Units sold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub sold: Option<u64>,
    /// Units available.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub available: Option<u64>,
    /// Units that would have to be available.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub needed: Option<u64>,
    /// The current total.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub total: Option<u64>,
    /// The current revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub revision: Option<u64>,
    /// The hold's state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub state: Option<HoldState>,
    /// When the hold expired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub expired_at: Option<Timestamp>,
    /// When the sale opens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub opens_at: Option<Timestamp>,
    /// When the sale closes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub closes_at: Option<Timestamp>,
    /// How many times the hold was extended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub extends_used: Option<u32>,
    /// The latest deadline that the hold can have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub latest: Option<Timestamp>,
    /// The hold as it is now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub hold: Option<Box<Hold>>,
}

/// A field and the rule that it breaks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FieldError {
    /// The field, with dots into nested objects.
    pub field: String,
    /// The rule, as a sentence whose subject is the field.
    pub rule: String,
}

macro_rules! kinds {
    ($(
        $name:ident $slug:literal $status:literal $title:literal $retry:literal $same:literal;
    )*) => {
        /// The common kinds of problems. A server may return others, so handle unknown slugs by
        /// status.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum ProblemKind {
            $(#[doc = $title] $name,)*
        }

        impl ProblemKind {
            /// Every kind, by status.
            pub const ALL: &'static [ProblemKind] = &[$(ProblemKind::$name,)*];

            /// Returns the slug: the part of the type after `/problems/`.
            pub const fn slug(self) -> &'static str {
                match self { $(ProblemKind::$name => $slug,)* }
            }

            /// Returns the type, a relative URI.
            pub const fn uri(self) -> &'static str {
                match self { $(ProblemKind::$name => concat!("/problems/", $slug),)* }
            }

            /// Returns the HTTP status.
            pub const fn status(self) -> u16 {
                match self { $(ProblemKind::$name => $status,)* }
            }

            /// Returns a short summary.
            pub const fn title(self) -> &'static str {
                match self { $(ProblemKind::$name => $title,)* }
            }

            /// Whether the same request may succeed soon.
            pub const fn retryable(self) -> bool {
                match self { $(ProblemKind::$name => $retry,)* }
            }

            /// Whether a retry, soon or later, may take the same idempotency key.
            pub const fn retry_same_key(self) -> bool {
                match self { $(ProblemKind::$name => $same,)* }
            }

            /// Finds a kind by its slug.
            pub fn by_slug(slug: &str) -> Option<ProblemKind> {
                ProblemKind::ALL.iter().copied().find(|kind| kind.slug() == slug)
            }
        }
    };
}

kinds! {
    Malformed "malformed" 400 "The request is malformed." false false;
    KeyMissing "idempotency-key-missing" 400 "The idempotency key is missing." false false;
    NotFound "not-found" 404 "The resource was not found." false false;
    MethodNotAllowed "method-not-allowed" 405 "The method is not allowed." false false;
    BodyTimeout "body-timeout" 408 "The request body timed out." true true;
    SoldOut "sold-out" 409 "Nothing is left." false true;
    KeyVoided "key-voided" 409 "The key was voided." false false;
    UseAdjustments "use-adjustments" 409 "The total is changed by adjustments." false false;
    InsufficientStock "insufficient-stock" 409 "Fewer units are left than asked for." true true;
    BuyerLimit "buyer-limit" 409 "The buyer's limit would be exceeded." false true;
    ItemClosed "item-closed" 409 "The item takes no more holds." false false;
    RegionClosed "region-closed" 409 "The region takes no more holds." false true;
    SaleNotOpen "sale-not-open" 409 "The sale is not open." true true;
    HoldConfirmed "hold-confirmed" 409 "The hold is sold." false false;
    HoldReleased "hold-released" 409 "The hold was given back." false false;
    HoldNotSold "hold-not-sold" 409 "The hold is not sold." false false;
    StockCommitted "stock-committed" 409 "The units are held or sold." false true;
    ClusterRefused "cluster-refused" 409 "The cluster refused the operation." false false;
    HoldExpired "hold-expired" 410 "The hold has expired." false false;
    RevisionMismatch "revision-mismatch" 412 "The revision has changed." false false;
    TooLarge "too-large" 413 "The body or the batch is above its limit." false false;
    Validation "validation" 422 "A field breaks a rule." false false;
    KeyReused "idempotency-key-reused" 422 "The key was used for another request." false false;
    ExtendBudgetSpent "extend-budget-spent" 422 "The hold cannot be extended further." false false;
    PreconditionRequired "precondition-required" 428 "The call needs If-Match." false false;
    HeadTooLarge "head-too-large" 431 "The head of the request is above its limit." false false;
    Internal "internal" 500 "An internal error occurred." true true;
    NotImplemented "not-implemented" 501 "The feature is not implemented." false false;
    ItemPaused "item-paused" 503 "Nothing is granted now; nothing was taken." true true;
    Overloaded "overloaded" 503 "The node is overloaded; nothing was taken." true true;
    DeadlinePassed "deadline-passed" 503 "The deadline passed; nothing was taken." true true;
    NotServing "not-serving" 503 "The node is not serving." true true;
    OutcomeUnknown "outcome-unknown" 504 "The outcome is unknown." true true;
}

impl Problem {
    /// Returns the `Retry-After` in seconds, for problems where waiting helps.
    pub(crate) fn retry_after_s(&self) -> Option<u64> {
        match self.slug() {
            "insufficient-stock" => self.retryable.then_some(1),
            "item-paused" | "overloaded" | "outcome-unknown" => Some(1),
            // Another node can answer at once.
            "not-serving" if self.reason.as_deref() == Some("access-stale") => None,
            "not-serving" => Some(5),
            _ => None,
        }
    }

    /// Creates a problem. `detail` gives the cause and the caller's next step.
    pub fn new(kind: ProblemKind, detail: impl Into<Cow<'static, str>>) -> Problem {
        Problem {
            kind: kind.uri().into(),
            title: kind.title().into(),
            status: kind.status(),
            detail: detail.into(),
            retryable: kind.retryable(),
            retry_same_key: kind.retry_same_key(),
            ..Problem::default()
        }
    }

    /// Returns the slug: the part of the type after `/problems/`.
    pub fn slug(&self) -> &str {
        self.kind.strip_prefix("/problems/").unwrap_or(&self.kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A 5xx must not advise a retry with the same key while `retryable` is false.
    #[test]
    fn retryable_server_errors_keep_the_key() {
        for kind in ProblemKind::ALL.iter().filter(|kind| kind.status() >= 500) {
            assert_eq!(kind.retryable(), kind.retry_same_key(), "{}", kind.slug());
        }
        // These refusals leave the key usable for a later attempt.
        let later = ProblemKind::ALL.iter().filter(|one| one.retry_same_key() && !one.retryable());
        let later: Vec<_> = later.map(|kind| kind.slug()).collect();
        assert_eq!(later, ["sold-out", "buyer-limit", "region-closed", "stock-committed"]);
    }
}
