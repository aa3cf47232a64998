//! The problem of a call whose plain form could lose stock or money.

use holdfast_ledger::{Choice, ItemRule};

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
                  `confirm`, `buyer`, `region`, `part-region`, `returned-lines`, `counts`, \
                  `have-left`, `dropped-rule`, `limit-per-region`, `sold-bundles` or \
                  `erase-sales`. Nothing was changed, and the key is unused. This is no verdict, \
                  so refund nothing: complete the call as `detail` says.",
};

const CONFIRM: &str = "An exchange needs `confirm`. Send true to sell it at once. With false it is \
    only held, and its units go on sale if it expires.";
const BUYER: &str = "The item has a limit for each buyer, so the hold needs a `buyer`.";
const REGION: &str = "The item has several regions, and none is called `default`. Send the buyer's \
    `region`, or pass --region.";
const PART_REGION: &str = "The bundle would take a part from the floor of another region. Give \
    the bundle and its part the same local regions and send the buyer's `region`, or end that \
    floor.";
const RETURNED_LINES: &str = "The buyer keeps shipped or exchanged units, and the return would \
    give back every line that never ships, such as a gift card that has paid for them. Name the \
    units that come back instead: in a change of the order, or in a return of each line of a cart.";
const COUNTS: &str = "The order has changed since its payment, so the parcel may have other units. \
    Send the `line_count` and `unit_count` that you have read for packing, or pass --line-count \
    and --unit-count.";
const SHIPPED_UNITS: &str = "Units were cancelled since the payment, so the parcel may have more \
    than are sold. Send the packed units as `shipped`, or pass --shipped: for a cart, to each of \
    its lines.";
const HAVE_LEFT: &str = "The shelf has fewer units than this shipment takes, as with a pre-order. \
    Leave it waiting. If the units have really left, send `\"have_left\": true`, or pass \
    --have-left.";
const LIMIT_PER_REGION: &str = "Regions on several shards cannot share one limit, so a buyer would \
    get it in each. Allow that with `\"limit_per_region\": true` or --limit-per-region, or create \
    an item with local regions.";
const SOLD_BUNDLES: &str = "Held and sold bundles keep their old parts, and take no units of a new \
    part, so those would sell again. If you have allowed for that, send `\"sold_keep_parts\": \
    true`, or pass --sold-keep-parts.";
const ERASE_SALES: &str = "The item has paid sales that have not shipped, and a deletion erases \
    them. Close the item to keep them. To erase them, add `?erase_sales=true`, or pass \
    --erase-sales.";

pub(super) fn problem(choice: Choice) -> ProblemBody {
    let (reason, field, advice) = match choice {
        Choice::Confirm => ("confirm", Some("confirm"), CONFIRM),
        Choice::Buyer => ("buyer", Some("buyer"), BUYER),
        Choice::Region => ("region", Some("region"), REGION),
        Choice::PartRegion => ("part-region", Some("region"), PART_REGION),
        Choice::ReturnedLines => ("returned-lines", None, RETURNED_LINES),
        Choice::Counts => ("counts", Some("unit_count"), COUNTS),
        Choice::ShippedUnits => ("counts", Some("shipped"), SHIPPED_UNITS),
        Choice::HaveLeft => ("have-left", Some("have_left"), HAVE_LEFT),
        Choice::DroppedRule(rule) => ("dropped-rule", Some(rule.field()), &*dropped(rule)),
        Choice::LimitPerRegion => ("limit-per-region", Some("limit_per_region"), LIMIT_PER_REGION),
        Choice::SoldBundles => ("sold-bundles", Some("sold_keep_parts"), SOLD_BUNDLES),
        Choice::EraseSales => ("erase-sales", Some("erase_sales"), ERASE_SALES),
    };
    let problem = ProblemBody::new(CHOICE_REQUIRED, format!("{advice} Nothing was changed."));
    ProblemBody { reason: Some(reason.to_owned()), field: field.map(str::to_owned), ..problem }
}

fn dropped(rule: ItemRule) -> String {
    format!(
        "The item has `{}`, and this definition omits it. Send the rule again to keep it. To end \
         it, send it as null, or send If-Match with the item's ETag.",
        rule.field()
    )
}
