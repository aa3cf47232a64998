//! Every problem type that the server can return, with the text of its page.
//!
//! Callers match [`ProblemKind`] exhaustively, so it cannot grow. To add a type, define a
//! [`ProblemType`] constant and list it in `EXTENSIONS`. `HttpError::new` and the OpenAPI
//! descriptions accept both.

use std::borrow::Cow;

use super::{draws, holds, waiting};
use crate::api::{Problem, ProblemKind};
use crate::http::access::problems::{FORBIDDEN, TOO_MANY_REQUESTS, UNAUTHENTICATED, UNKNOWN_HOST};
use crate::http::events::CURSOR_EXPIRED;
use crate::http::seats::problems::{NOT_ADJACENT, UNITS_ARE_NAMED, UNITS_TAKEN};

/// The problem types that have no variant in [`ProblemKind`].
const EXTENSIONS: &[ProblemType] = &[
    CURSOR_EXPIRED,
    UNAUTHENTICATED,
    FORBIDDEN,
    TLS_REQUIRED,
    UNKNOWN_HOST,
    TOO_MANY_REQUESTS,
    UNITS_TAKEN,
    NOT_ADJACENT,
    UNITS_ARE_NAMED,
    draws::NOT_ADMITTED,
    draws::ALREADY_DRAWN,
    waiting::HOLD_WAITING,
    waiting::WAITING_LIST_FULL,
    holds::HOLD_GATHERING,
    holds::PART_OF_CART,
];

/// A plain request from a client that `http.plain` does not admit.
pub(crate) const TLS_REQUIRED: ProblemType = ProblemType {
    uri: "/problems/tls-required",
    status: 403,
    title: "The request must use TLS.",
    retryable: false,
    retry_same_key: true,
    explanation: "The node has a certificate, and `http.plain` does not admit this client without \
                  TLS. Nothing was done. Use https:// on the same port. If the request carried a \
                  token, others may have read it: revoke it.",
};

/// An RFC 9457 problem type.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ProblemType {
    /// `/problems/<slug>`.
    pub uri: &'static str,
    pub status: u16,
    pub title: &'static str,
    pub retryable: bool,
    pub retry_same_key: bool,
    /// The text of the page: the meaning, the effect on stock, and the caller's next step.
    pub explanation: &'static str,
}

impl ProblemType {
    /// Returns every type, ordered by status.
    pub(crate) fn all() -> Vec<ProblemType> {
        let mut all: Vec<Self> = ProblemKind::ALL.iter().copied().map(Self::from).collect();
        all.extend(EXTENSIONS);
        all.sort_by_key(|kind| kind.status);
        all
    }

    pub(crate) fn slug(self) -> &'static str {
        self.uri.trim_start_matches("/problems/")
    }

    pub(crate) fn problem(self, detail: Cow<'static, str>) -> Problem {
        let ProblemType { status, retryable, retry_same_key, .. } = self;
        let (kind, title) = (self.uri.into(), self.title.into());
        Problem { kind, title, status, detail, retryable, retry_same_key, ..Problem::default() }
    }
}

impl From<ProblemKind> for ProblemType {
    fn from(kind: ProblemKind) -> ProblemType {
        let explanation = EXPLANATIONS.iter().find(|(known, _)| *known == kind);
        ProblemType {
            uri: kind.uri(),
            status: kind.status(),
            title: kind.title(),
            retryable: kind.retryable(),
            retry_same_key: kind.retry_same_key(),
            explanation: explanation.map_or("", |(_, text)| text),
        }
    }
}

/// The page text of each published kind.
const EXPLANATIONS: [(ProblemKind, &str); 33] = [
    (
        ProblemKind::Malformed,
        "The request cannot be parsed: a header, the path, the query or the body breaks a rule \
         that `detail` names. Nothing was done. Names and keys are 1 to 128 bytes, with no control \
         characters and no space at either end. Items and buyers are UTF-8, keys ASCII, tenants \
         and regions ASCII without `/`. Bodies are JSON in UTF-8 \
         (`Content-Type: application/json`, not compressed), with each member once and nesting of \
         at most 16; query parameters are given once.",
    ),
    (
        ProblemKind::KeyMissing,
        "A request that changes holds or stock needs the `Idempotency-Key` header. A batch \
         operation uses the member `key`, and a void has the key in its path. PUT, DELETE, pause, \
         resume and close are safe to repeat and ignore the header. Use a fresh key for each \
         decision and the same key on every retry, so that a retry never takes a second unit. \
         Nothing was done.",
    ),
    (
        ProblemKind::NotFound,
        "There is no such path, item, region, hold or page, or it belongs to another tenant. An \
         ended hold remains readable for the retention period.",
    ),
    (
        ProblemKind::MethodNotAllowed,
        "The path does not support this method. The `Allow` header lists the methods it supports.",
    ),
    (
        ProblemKind::BodyTimeout,
        "The body did not arrive in time. Nothing was done, and the connection is closed.",
    ),
    (
        ProblemKind::SoldOut,
        "No stock was left for this attempt. An earlier, unanswered attempt may still succeed: \
         resolve it by retrying or voiding its key. This attempt did not consume its key. \
         `may_return` is true if held units may come back. An item with a waiting list adds \
         `waiting`, the units waited for; send `wait_ms` to join the list.",
    ),
    (
        ProblemKind::KeyVoided,
        "The key was voided with `POST /v1/receipts/{key}/void` before it made a hold. No request \
         with this key will ever make one.",
    ),
    (
        ProblemKind::UseAdjustments,
        "PUT cannot change the total, because it could overwrite a concurrent change. Omit \
         `total`, or use `POST /v1/items/{item}/adjustments`.",
    ),
    (
        ProblemKind::InsufficientStock,
        "Fewer units are left than were requested (`available_hint`), or stock is in transit. \
         Nothing was taken. `retryable` is false if the request would not fit even after every \
         hold has ended.",
    ),
    (
        ProblemKind::BuyerLimit,
        "The buyer's held and sold units in this region would exceed the item's limit (`limit`, \
         `held`, `sold`). Nothing was taken. An immediate retry fails again (`retryable` is \
         false), but the same key can be used after one of the buyer's holds has ended \
         (`retry_same_key` is true).",
    ),
    (
        ProblemKind::ItemClosed,
        "The item is closed permanently and takes no new holds. Existing holds can still be \
         confirmed, extended and released.",
    ),
    (
        ProblemKind::RegionClosed,
        "An operator closed this region by setting its quota to 0; a higher quota reopens it. \
         Nothing was taken. Existing holds and other regions are not affected.",
    ),
    (
        ProblemKind::SaleNotOpen,
        "Holds can be placed only from `opens_at` until `closes_at`. Nothing was taken.",
    ),
    (
        ProblemKind::HoldConfirmed,
        "The hold is sold, so it cannot be released, extended or placed again. Sold units come \
         back to stock with `POST /v1/holds/{id}/return`. `hold` has its state.",
    ),
    (
        ProblemKind::HoldReleased,
        "The hold was released or returned, which is final. `hold` shows its state.",
    ),
    (
        ProblemKind::HoldNotSold,
        "Only sold units can be returned. Use `release` for a hold that is still held.",
    ),
    (
        ProblemKind::StockCommitted,
        "The change would remove held or sold units, or delete an item with open holds. The \
         problem includes the figures where they are known. Nothing was changed. An immediate \
         retry fails again, but the same key can be used after holds have ended.",
    ),
    (
        ProblemKind::ClusterRefused,
        "The cluster or node cannot perform this operation in its current state. `detail` explains \
         why, and `reason` names the rule. For example, a member of one cluster never joins \
         another, and features of a newer schema version need `holdfast cluster upgrade`.",
    ),
    (
        ProblemKind::HoldExpired,
        "The hold's deadline has passed (`expired_at`). Void the payment, or confirm with \
         `\"reacquire\": true`. That takes the stock again atomically, provided that units are \
         left and the hold was not released.",
    ),
    (
        ProblemKind::RevisionMismatch,
        "The item has changed since it was read (`revision`). Nothing was changed: read it \
         again.",
    ),
    (
        ProblemKind::TooLarge,
        "The body is too large, or the batch has more than 1,000 operations. Nothing was done.",
    ),
    (
        ProblemKind::Validation,
        "Some fields are invalid. `errors` lists each field, its rule and the value received. \
         Unknown fields are refused. `null` for an optional field means absent. Integers are JSON \
         numbers with a whole value up to 2^53 - 1: `2.0` is 2, but `2.5` and `\"2\"` are refused. \
         Times are RFC 3339 with a zone. Nothing was done.",
    ),
    (
        ProblemKind::KeyReused,
        "The key was used before for another request (`field` differs). The first request \
         stands and can be replayed as it was; nothing was done for this one. A void with \
         `reason` not-a-placing-key named the key of another operation, such as a confirm: that \
         operation stands, and `hold` shows its hold.",
    ),
    (
        ProblemKind::ExtendBudgetSpent,
        "The hold has reached its maximum number of extensions or its maximum lifetime.",
    ),
    (
        ProblemKind::PreconditionRequired,
        "An absolute change needs `If-Match` with the `ETag` of the item as it was read.",
    ),
    (
        ProblemKind::HeadTooLarge,
        "The request line and its headers are limited to 32 KiB and 100 lines. Nothing was done, \
         and the connection is closed.",
    ),
    (
        ProblemKind::Internal,
        "Holdfast encountered an internal error, and the outcome is unknown. Retry with the same \
         key, and please report the error with the node's log.",
    ),
    (
        ProblemKind::NotImplemented,
        "This version does not support the requested feature. Nothing was done.",
    ),
    (
        ProblemKind::ItemPaused,
        "The item or its whole shard is paused. Nothing was taken: retry a change with the same \
         key. `reason` is quorum-lost (resumes when the shard regains a quorum), operator (until \
         `resume`), moving (leadership is being transferred), invariant (a consistency check \
         failed; until an operator resumes the item) or restoring (state is being rebuilt).",
    ),
    (
        ProblemKind::Overloaded,
        "The shard's queue is full, or too many connections are open. Nothing was taken: retry \
         with the same key after `Retry-After`.",
    ),
    (
        ProblemKind::DeadlinePassed,
        "The caller's deadline (`Holdfast-Deadline-Ms`, default 2,000) passed before anything was \
         proposed. Nothing was taken: retry with the same key.",
    ),
    (
        ProblemKind::NotServing,
        "The node belongs to no cluster yet, was stopped, was removed, or cannot confirm that its \
         tokens are up to date; `detail` says which and what to do. Nothing was taken: ask another \
         node.",
    ),
    (
        ProblemKind::OutcomeUnknown,
        "The change was proposed and its outcome did not arrive in time: it may be committed. \
         Repeat a placement with the same key until you get a hold, or void its key: a refused \
         retry does not prove that the first attempt failed. Repeat a confirm with the same key \
         until the answer is 200, 409 or 410, and refund nothing before that. Repeat every other \
         keyed change until it is answered. A void concerns placing keys only.",
    ),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_one_explanation() {
        for kind in ProblemKind::ALL {
            assert_eq!(
                EXPLANATIONS.iter().filter(|(of, _)| of == kind).count(),
                1,
                "{}",
                kind.slug()
            );
        }
    }
}
