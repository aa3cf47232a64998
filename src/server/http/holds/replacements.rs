//! Reads `replaces` and `returns` of a placement, and words `not-replaceable`.

use holdfast_ledger::{HoldId, PlaceOptions, ReplaceObstacle, ReturnedUnits};

use crate::http::problem::body::ProblemBody;
use crate::http::problem::catalog::ProblemType;
use crate::http::problem::{BrokenRule, HttpError};
use crate::http::request::fields::Fields;
use crate::http::seats::choice;

pub(crate) const NOT_REPLACEABLE: ProblemType = ProblemType {
    uri: "/problems/not-replaceable",
    status: 409,
    title: "The hold cannot be replaced.",
    retryable: false,
    retry_same_key: true,
    explanation: "The placement names a hold in `replaces` or `returns`, and `reason` says why it \
                  cannot take that hold's place: `sold`, `not-sold`, `ended`, `waiting`, \
                  `in-cart`, `other-item` or `other-bucket`. Nothing was given back or taken, and \
                  this attempt did not consume its key. An earlier, unanswered attempt may still \
                  succeed: resolve it by retrying or voiding its key.",
};

/// Adds `replaces` or `returns` to the options that were read before.
pub(crate) fn read(fields: &mut Fields<'_>, options: &mut PlaceOptions) {
    if fields.is_exhausted() {
        return;
    }
    options.replaces = hold_id(fields, "replaces");
    let has_returns = fields.has("returns");
    options.returns = fields.object("returns", returned_units).flatten().map(Box::new);
    let confirm = fields.boolean("confirm");
    options.confirm = confirm == Some(true);
    if let Some(returned) = &mut options.returns {
        returned.lacks_confirm = confirm.is_none();
    }
    if options.confirm && !has_returns {
        let rule = "needs `returns`: confirm any other hold after its payment";
        fields.reject("confirm", BrokenRule::Predicate(rule.into()));
    }
    if options.replaces.is_some() && options.returns.is_some() {
        let rule = "cannot be combined with `replaces`: a placement has one predecessor";
        fields.reject("returns", BrokenRule::Predicate(rule.into()));
    }
    if options.wait_ms.is_some() && options.predecessor().is_some() {
        let rule = "cannot be combined with `replaces` or `returns`: a replacement does not wait";
        fields.reject("wait_ms", BrokenRule::Predicate(rule.into()));
    }
}

/// Rejects a replacement as a cart or as one of its lines.
pub(crate) fn reject_in_cart(fields: &mut Fields<'_>, options: &PlaceOptions) {
    if options.predecessor().is_some() {
        let field = if options.returns.is_some() { "returns" } else { "replaces" };
        let rule = "cannot be combined with `lines`: a cart and its lines replace no hold";
        fields.reject(field, BrokenRule::Predicate(rule.into()));
    }
}

pub(crate) fn hold_id(fields: &mut Fields<'_>, name: &str) -> Option<HoldId> {
    fields.read(name, |json| {
        let id = json.into_text().and_then(|text| text.parse().ok());
        id.ok_or("must be the `id` of a hold, as the server gave it")
    })
}

fn returned_units(fields: &mut Fields<'_>) -> Option<ReturnedUnits> {
    let hold = hold_id(fields.required(), "hold");
    let units = units_of_return(fields);
    Some(ReturnedUnits { hold: hold?, ..units? })
}

/// Reads the units that a return takes and its options, but not its hold.
pub(crate) fn units_of_return(fields: &mut Fields<'_>) -> Option<ReturnedUnits> {
    if !fields.has("units") {
        fields.required();
    }
    let mut quantity = fields.units("quantity");
    let units = choice::units(fields, &mut quantity);
    let write_off = fields.boolean("restock") == Some(false);
    let after_shipment = fields.flag("after_shipment");
    Some(ReturnedUnits {
        hold: HoldId::default(),
        quantity: quantity?,
        units,
        write_off,
        after_shipment,
        lacks_confirm: false,
    })
}

pub(crate) fn not_replaceable(hold: HoldId, obstacle: ReplaceObstacle) -> HttpError {
    let why = match obstacle {
        ReplaceObstacle::Sold => "is sold. To exchange sold units, name them in `returns`",
        ReplaceObstacle::NotSold => "is not sold. To change an unsold hold, name it in `replaces`",
        ReplaceObstacle::Ended => {
            "was released, returned or replaced before. Name its successor, or place an ordinary \
             hold"
        }
        ReplaceObstacle::Waiting => "is waiting and has no units. Release it, and wait again",
        ReplaceObstacle::InCart => {
            "is a cart, a bundle or a line. Release or return it, and place a new one. \
             `returns` takes a sold cart or line that is no bundle and no part. To \
             change a line of an order, edit or change the order"
        }
        ReplaceObstacle::OtherItem => {
            "is for another item. Place the new hold first, then release or return the old one. \
             In a shop, `POST /v1/orders` exchanges between items"
        }
        ReplaceObstacle::OtherBucket => {
            "is for an item of several buckets, so its successor needs the same `buyer` and \
             `region`. If the item was collapsed since, release or return the hold, and place a \
             new one"
        }
    };
    problem(hold, obstacle, format!("The hold {hold} {why}. Nothing was changed."))
}

/// As [`not_replaceable`], for the edit of an order.
pub(crate) fn not_editable(order: HoldId, obstacle: ReplaceObstacle) -> HttpError {
    let why = if obstacle == ReplaceObstacle::Sold {
        "is paid, so it cannot be edited. To add or return units, POST to its …/change"
    } else if obstacle == ReplaceObstacle::Ended {
        "was released, returned or edited before. Edit its successor, or place a new order"
    } else {
        return not_replaceable(order, obstacle);
    };
    problem(order, obstacle, format!("The order {order} {why}. Nothing was changed."))
}

fn problem(hold: HoldId, obstacle: ReplaceObstacle, detail: String) -> HttpError {
    let reason = Some(obstacle.word().to_owned());
    let replaces = Some(hold.to_string());
    ProblemBody { reason, replaces, ..ProblemBody::new(NOT_REPLACEABLE, detail) }.into()
}
