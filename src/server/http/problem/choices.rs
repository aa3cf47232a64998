//! The problem of a call whose plain form could lose stock or money.

use holdfast_ledger::Choice;

use super::body::ProblemBody;
use super::catalog::ProblemType;

/// A checkout takes a 404, 409, 410 or 422 for a verdict and refunds, so this has another status.
pub(crate) const CHOICE_REQUIRED: ProblemType = ProblemType {
    uri: "/problems/choice-required",
    status: 428,
    title: "The call leaves a choice open.",
    retryable: false,
    retry_same_key: true,
    explanation: "In this form, the call could lose stock or money. `reason` names the choice: \
                  `confirm`, `buyer`, `returned-lines`, `dropped-rule` or `sold-bundles`. Nothing \
                  was changed, and the key is unused. This is no verdict, so refund nothing: \
                  complete the call as `detail` says.",
};

pub(super) fn problem(choice: Choice) -> ProblemBody {
    let (reason, field, advice) = match choice {
        Choice::Confirm => (
            "confirm",
            Some("confirm"),
            "An exchange needs `confirm`. Send true to sell it at once. With false it is only \
             held, and its units go on sale if it expires."
                .to_owned(),
        ),
        Choice::Buyer => (
            "buyer",
            Some("buyer"),
            "The item has a limit for each buyer, so the hold needs a `buyer`.".to_owned(),
        ),
        Choice::ReturnedLines => (
            "returned-lines",
            None,
            "The buyer keeps shipped or exchanged units, and the return would give back every \
             line that never ships, such as a gift card that has paid for them. Name the units \
             that come back instead: in a change of the order, or in a return of each line of a \
             cart."
                .to_owned(),
        ),
        Choice::DroppedRule(rule) => (
            "dropped-rule",
            Some(rule.field()),
            format!(
                "The item has `{}`, and this definition omits it. Send the rule again to keep it. \
                 To end it, send it as null, or send If-Match with the item's ETag.",
                rule.field()
            ),
        ),
        Choice::SoldBundles => (
            "sold-bundles",
            Some("sold_keep_parts"),
            "Held and sold bundles keep their old parts, and take no units of a new part, so \
             those would sell again. If you have allowed for that, send `\"sold_keep_parts\": \
             true`, or pass --sold-keep-parts."
                .to_owned(),
        ),
    };
    let problem = ProblemBody::new(CHOICE_REQUIRED, format!("{advice} Nothing was changed."));
    ProblemBody { reason: Some(reason.to_owned()), field: field.map(str::to_owned), ..problem }
}
