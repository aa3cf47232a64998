//! Every problem type that the server can return, with the text of its page.
//!
//! Callers match [`ProblemKind`] exhaustively, so it cannot grow. To add a type, define a
//! [`ProblemType`] constant and list it in `EXTENSIONS`. `HttpError::new` and the OpenAPI
//! descriptions accept both.

use std::borrow::Cow;

use crate::api::{Problem, ProblemKind};

/// The problem types that have no variant in [`ProblemKind`].
const EXTENSIONS: &[ProblemType] = &[];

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

/// What each kind means, what was done, and what to do next; [`page`] breaks the lines.
const EXPLANATIONS: [(ProblemKind, &str); 33] = [
    (
        ProblemKind::Malformed,
        "The request cannot be read: a header, the path, the query or the body breaks a rule \
         that `detail` names. Nothing was done. Names and keys are 1 to 128 bytes, with no control \
         characters and no space at either end. Items and buyers are UTF-8, keys ASCII, tenants \
         and regions ASCII without `/`. Bodies are JSON in UTF-8 (`Content-Type: \
         application/json`, not compressed), with each member once and nesting of at most 16; \
         query parameters are given once.",
    ),
    (
        ProblemKind::KeyMissing,
        "A call that changes holds or stock carries the header `Idempotency-Key` (in a batch, \
         the member `key`; of a void, the path). What its own words make safe to repeat takes \
         none and does not read one: PUT and DELETE, and pause, resume and close. Take a fresh \
         key for each decision and send the same one on every retry of it: then a retry never \
         takes a second unit. Nothing was done.",
    ),
    (
        ProblemKind::NotFound,
        "There is no such path, item, region, hold or page, or it belongs to another tenant. A \
         hold is found for the retention time after its end.",
    ),
    (
        ProblemKind::MethodNotAllowed,
        "The path exists and does not take this method. The header `Allow` lists those it \
         takes.",
    ),
    (
        ProblemKind::BodyTimeout,
        "The body did not come in time. Nothing was done, and the connection is closed.",
    ),
    (
        ProblemKind::SoldOut,
        "Nothing was left when this attempt was judged. It says nothing about an earlier \
         attempt that was not answered: resolve that one by retrying or voiding its key. The \
         key of this attempt is not consumed. `may_return` tells whether units are held that \
         may come back.",
    ),
    (
        ProblemKind::KeyVoided,
        "The key was given up with `POST /v1/receipts/{key}/void` before it made a hold. No \
         copy of it will ever make one.",
    ),
    (
        ProblemKind::UseAdjustments,
        "A PUT that repeats a definition with another total would overwrite what moved \
         meanwhile. Leave `total` out, or change it with `POST /v1/items/{item}/adjustments`.",
    ),
    (
        ProblemKind::InsufficientStock,
        "Fewer units are left than were asked for (`available_hint`), or stock is on its way. \
         Nothing was taken. `retryable` is false if the request would not fit even after every \
         hold has ended.",
    ),
    (
        ProblemKind::BuyerLimit,
        "The buyer would hold and have bought more than the item allows (`limit`, `held`, \
         `sold`; counted within a region). Nothing was taken and the key is not used up: a retry \
         now meets the same limit (`retryable` is false), and one after a hold of the buyer has \
         ended may take the same key (`retry_same_key` is true).",
    ),
    (
        ProblemKind::ItemClosed,
        "The item takes no more holds, for good: closing is final. Holds that exist can be \
         confirmed, extended and released.",
    ),
    (
        ProblemKind::RegionClosed,
        "An operator closed this region of the item: its quota is 0. Nothing was taken. The item \
         sells on in its other regions, and here again when the region gets a quota above 0. Holds \
         that exist run their course.",
    ),
    (
        ProblemKind::SaleNotOpen,
        "Holds are placed from `opens_at` until `closes_at`. Nothing was taken.",
    ),
    (
        ProblemKind::HoldConfirmed,
        "The hold is sold, so it cannot be released, extended or placed again. Sold units come \
         back to stock with `POST /v1/holds/{id}/return`. `hold` has its state.",
    ),
    (
        ProblemKind::HoldReleased,
        "The hold's units were given back, which is final. `hold` has its state.",
    ),
    (
        ProblemKind::HoldNotSold,
        "Only sold units can be returned. A live hold is given back with `release`.",
    ),
    (
        ProblemKind::StockCommitted,
        "The change would go below what is held or sold, or delete an item with open holds. The \
         figures are attached where they are known; nothing was changed and no key is used up: a \
         retry now meets the same figures, and one after holds have ended may take the same key.",
    ),
    (
        ProblemKind::ClusterRefused,
        "The cluster, or the node, does not take this step in its present state; `detail` says \
         why, and `reason` names the rule. A node that belongs to a cluster never joins another; \
         what needs a newer schema version waits for `holdfast cluster upgrade`.",
    ),
    (
        ProblemKind::HoldExpired,
        "The hold's deadline has passed (`expired_at`). This is the trigger to void the \
         payment; or confirm with `\"reacquire\": true`, which takes stock again in the same \
         step, when there is some, and the hold was not released.",
    ),
    (
        ProblemKind::RevisionMismatch,
        "The item has changed since it was read (`revision`). Nothing was changed: read it \
         again.",
    ),
    (
        ProblemKind::TooLarge,
        "The body, or the list of operations of a batch (at most 1,000), is above its limit. \
         Nothing was done.",
    ),
    (
        ProblemKind::Validation,
        "Fields break rules; `errors` names each field, what it must be, and what came. Unknown \
         fields are refused. `null` for an optional field means absent. Integers are JSON numbers \
         with a whole value up to 2^53 - 1: `2.0` is 2, but `2.5` and `\"2\"` are refused. Times \
         are RFC 3339 with a zone. Nothing was done.",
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
        "The hold was extended as often, or lasts as long, as its rules allow.",
    ),
    (
        ProblemKind::PreconditionRequired,
        "An absolute change needs `If-Match` with the `ETag` of the item as it was read.",
    ),
    (
        ProblemKind::HeadTooLarge,
        "The request line and its headers have room for 32 KiB together, in at most 100 lines. \
         Nothing was done, and the connection is closed.",
    ),
    (
        ProblemKind::Internal,
        "Holdfast broke a rule of its own. What was done is not known: retry with the same key. \
         Please report it with the node's log.",
    ),
    (
        ProblemKind::NotImplemented,
        "The contract names it and this version does not do it. Nothing was done.",
    ),
    (
        ProblemKind::ItemPaused,
        "The item, or every item of its shard, grants nothing now. Nothing was taken: retry a \
         change with the same key. `reason` is quorum-lost (the shard has no fresh quorum and \
         resumes by itself), operator (until `resume`), moving (leadership is on its way), \
         invariant (a law was found broken; until an operator resumes it) or restoring (state is \
         being rebuilt).",
    ),
    (
        ProblemKind::Overloaded,
        "Too much is queued on the shard or too many connections are open. Nothing was taken: \
         retry with the same key after `Retry-After`.",
    ),
    (
        ProblemKind::DeadlinePassed,
        "The caller's deadline (`Holdfast-Deadline-Ms`, default 2,000) came before anything was \
         proposed. Nothing was taken: retry with the same key.",
    ),
    (
        ProblemKind::NotServing,
        "The node belongs to no cluster yet, was stopped, or was removed; `detail` says which \
         and what to do. Nothing was taken: ask another node.",
    ),
    (
        ProblemKind::OutcomeUnknown,
        "The change was proposed and its outcome did not come in time: it may be committed. \
         Repeat a placement with the same key until a hold answers, or void its key: a refusal of \
         a retry does not speak for the first attempt. Repeat a confirm with the same key until \
         the answer is 200, 409 or 410, and refund nothing before that. Repeat every other keyed \
         change until it is answered. A void concerns placing keys only.",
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
