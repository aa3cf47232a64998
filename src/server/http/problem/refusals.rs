//! Maps the refusals of the ledger and the gate to problems.

use std::borrow::Cow;

use holdfast_client::api::{self, ProblemKind as K};
use holdfast_ledger::{HoldState, HoldView, Refusal, UnixMs};

use super::body::ProblemBody;
use super::{HttpError, choices, draws, holds, not_found, orders, validation, waiting};
use crate::http::holds::replacements::not_replaceable;
use crate::http::items::links::OTHER_STOCK;
use crate::http::seats::problems as seats;
use crate::http::{access, response};

const MAY_RETURN: &str = "Nothing is left now, but held units may come back.";
const INCLUDES_CHANGED: &str = "The item's `includes` changed during the call.";
const NO_SUCH_REGION: &str = "The item has no such region. Send one of the item's `regions`, which \
                              GET /v1/items/{item} lists, or leave `region` out if it has none. \
                              All items of a `from` need the line's region.";

impl From<Refusal> for HttpError {
    fn from(refused: Refusal) -> HttpError {
        failure_of(refused)
    }
}

pub(crate) fn refusal(refused: Refusal) -> ProblemBody {
    *failure_of(refused).problem
}

/// Returns a refusal's cause as the API words it, for a report.
pub(crate) fn describe_refusal(refused: Refusal) -> String {
    refusal(refused).detail.trim_end_matches('.').to_owned()
}

fn failure_of(refused: Refusal) -> HttpError {
    HttpError::from(match refused {
        Refusal::NotAdmitted(excluded) => return excluded.into(),
        Refusal::Throttled(throttled) => return throttled.into(),
        Refusal::UnitsTaken { units, may_return } => return seats::units_taken(units, may_return),
        Refusal::NotAdjacent => return seats::not_adjacent(),
        Refusal::OnRequest { available } => return seats::on_request(available),
        Refusal::UnitsAreNamed => return seats::units_are_named(),
        Refusal::NotReplaceable { hold, obstacle } => return not_replaceable(hold, obstacle),
        Refusal::Waiting { ahead } => return waiting::hold_waiting(ahead),
        Refusal::WaitingListFull { max } => return waiting::list_full(max),
        Refusal::SoldOutWithList { may_return, waiting } => {
            return waiting::sold_out(may_return, waiting);
        }
        Refusal::OpenWaits { waiting } => return waiting::open_waits(waiting),
        Refusal::Line { line, item, why } => return failure_of(*why).of_line(line, &item),
        Refusal::Final { why } => return stored(*why),
        Refusal::Gathering => return holds::gathering(),
        Refusal::PartOfCart { cart } => return holds::part_of_cart(cart),
        Refusal::HoldShipped { hold } => return holds::shipped(*hold),
        Refusal::PartOfBundle { cart } => return holds::part_of_bundle(cart),
        Refusal::OtherStock => ProblemBody::new(
            OTHER_STOCK,
            "`stock_id` is not this item's; it may have been created again. Read its links.",
        ),
        Refusal::Unexpanded { .. } => moving(INCLUDES_CHANGED),
        Refusal::StockMoving => moving("Stock is still moving between the item's buckets."),
        Refusal::Undecided(choice) => choices::problem(choice),
        Refusal::PaidTwice { hold } => holds::paid_twice(*hold),
        Refusal::SoldOut { may_return } => sold_out(may_return),
        Refusal::InsufficientStock { available } => insufficient_stock(available),
        Refusal::BuyerLimit { limit, held, sold } => buyer_limit(limit, held, sold),
        Refusal::ItemPaused { reason } => paused(reason.word()),
        Refusal::ItemClosed => ProblemBody::new(
            K::ItemClosed,
            "The item is closed for good. Its existing holds remain valid, unless it is cancelled.",
        ),
        Refusal::RegionClosed => ProblemBody::new(
            K::RegionClosed,
            "The region is closed until it gets a quota above 0. Other regions are not affected.",
        ),
        Refusal::SaleNotOpen { opens_at, closes_at } => not_open(opens_at, closes_at),
        Refusal::KeyVoided => ProblemBody::new(
            K::KeyVoided,
            "The key was voided and made no hold. Use a fresh key for a new attempt.",
        ),
        Refusal::KeyReused { field } => key_reused(field),
        Refusal::HoldExpired { hold } | Refusal::Renewable { hold } => {
            hold_problem(K::HoldExpired, hold)
        }
        Refusal::NotRenewed { hold, why } => not_renewed(hold, *why),
        Refusal::HoldConfirmed { hold } => hold_problem(K::HoldConfirmed, hold),
        Refusal::HoldReleased { hold } if hold.pays_for_others() => {
            hold_problem(K::HoldConfirmed, hold)
        }
        Refusal::HoldReleased { hold } => hold_problem(K::HoldReleased, hold),
        Refusal::Emptied { hold } => orders::emptied(*hold),
        Refusal::OrderChanged { hold } => orders::changed(*hold),
        Refusal::NotSold { hold } => hold_problem(K::HoldNotSold, hold),
        Refusal::ExtendBudgetSpent { extends_used, latest } => budget_spent(extends_used, latest),
        Refusal::Invalid { field, rule } => validation(vec![api::FieldError { field, rule }]),
        Refusal::Infeasible { field, obstacle } => {
            let problem = validation(vec![api::FieldError { field, rule: obstacle.rule() }]);
            return HttpError { obstacle: Some(Box::new(obstacle)), ..problem.into() };
        }
        Refusal::ItemNotFound => not_found("item"),
        Refusal::RegionNotFound => ProblemBody::new(K::NotFound, NO_SUCH_REGION),
        Refusal::HoldNotFound => not_found("hold"),
        Refusal::StockCommitted { needed, available, held, sold } => {
            stock_committed([needed, available, held, sold])
        }
        Refusal::OpenHolds { held } => {
            let detail = units_are(held) + " held. Close the item; delete it once its holds end.";
            ProblemBody { held: Some(held), ..ProblemBody::new(K::StockCommitted, detail) }
        }
        Refusal::UseAdjustments { total } => {
            let detail = format!("The total is {total}. Omit `total`, or POST to …/adjustments.");
            ProblemBody { total: Some(total), ..ProblemBody::new(K::UseAdjustments, detail) }
        }
        Refusal::RevisionMismatch { revision } => revision_mismatch(revision),
        Refusal::TransferRefused { rule } => {
            ProblemBody::new(K::StockCommitted, format!("Nothing was moved: {rule}."))
        }
        Refusal::NotOwner
        | Refusal::NotLocal
        | Refusal::LinesEnding
        | Refusal::MayBeFiled
        | Refusal::NotCompared { .. }
        | Refusal::LinesUnread { .. }
        | Refusal::OrderDecides(_)
        | Refusal::Referred(_)
        | Refusal::Unreferred { .. }
        | Refusal::ShipmentsUnread { .. }
        | Refusal::UnderWay { .. }
        | Refusal::NotAnswered { .. } => paused("moving"),
        Refusal::NotUnderWay | Refusal::LowerInSteps => {
            ProblemBody::new(K::Internal, "The steps of an operation ran out of order.")
        }
    })
}

/// Returns the detail of a refused placement without its advice to retry with the same key, or
/// `None` if it has no such advice.
pub(crate) fn without_retry_advice(refused: &Refusal) -> Option<Cow<'static, str>> {
    if let Refusal::Throttled(throttled) = *refused {
        Some(access::problems::limit_reached(throttled).into())
    } else if let Refusal::NotAdmitted(excluded) = *refused {
        Some(draws::why_not_admitted(excluded).into())
    } else if let Refusal::InsufficientStock { available } = refused {
        Some(why_insufficient(*available).into())
    } else if let Refusal::Unexpanded { .. } = refused {
        Some(INCLUDES_CHANGED.into())
    } else if let Refusal::OnRequest { available } = refused {
        Some(seats::why_on_request(*available).into())
    } else if let Refusal::ItemPaused { reason } = refused {
        Some(why_paused(reason.word()).into())
    } else {
        let with_empty_list = Refusal::SoldOutWithList { may_return: true, waiting: 0 };
        let may_return =
            *refused == Refusal::SoldOut { may_return: true } || *refused == with_empty_list;
        may_return.then_some(MAY_RETURN.into())
    }
}

fn key_reused(field: String) -> ProblemBody {
    let advice = if field == "protect" {
        "Its units are booked, and a fresh key would book them twice. To change the floor, PUT \
         the item's layout."
    } else {
        "The first request stands: repeat it unchanged to get its answer. A fresh key acts in \
         addition to it, so use one only for a further decision."
    };
    let detail = format!("The key was already used with a different `{field}`. {advice}");
    ProblemBody { field: Some(field), ..ProblemBody::new(K::KeyReused, detail) }
}

fn not_renewed(hold: Box<HoldView>, why: Refusal) -> ProblemBody {
    let cause = refusal(why);
    let detail = format!(
        "The order has expired, and cannot take its units again. {} Release the order before you \
         refund, because its key can still buy until then.",
        cause.detail
    );
    ProblemBody {
        detail: detail.into(),
        renewal_refused: Some(cause.slug()),
        item: cause.item,
        line: cause.line,
        ..hold_problem(K::HoldExpired, hold)
    }
}

/// Returns the failure of an adjustment or a change whose key has ended with this refusal.
fn stored(why: Refusal) -> HttpError {
    let cause = if why == Refusal::KeyVoided {
        Some("An earlier attempt with this key was refused, and changed nothing.".into())
    } else {
        without_retry_advice(why.without_line())
    };
    let mut failure = failure_of(why.without_line().clone());
    if let Some(cause) = cause {
        failure.problem.detail = cause;
    }
    if let Refusal::Line { line, item, .. } = &why {
        failure = failure.of_line(*line, item);
    }
    let problem = &mut *failure.problem;
    problem.detail.to_mut().push_str(" This refusal is final: a new attempt needs a fresh key.");
    problem.is_final = true;
    problem.retryable = false;
    problem.retry_same_key = false;
    failure
}

fn sold_out(may_return: bool) -> ProblemBody {
    let detail: Cow<'static, str> = if may_return {
        [MAY_RETURN, " A later retry may use the same key."].concat().into()
    } else {
        "Nothing is left, and nothing is held that could come back.".into()
    };
    let problem = ProblemBody::new(K::SoldOut, detail);
    ProblemBody { may_return: Some(may_return), retryable: may_return, ..problem }
}

fn budget_spent(extends_used: u32, latest: UnixMs) -> ProblemBody {
    let latest = response::time(latest);
    let detail = format!(
        "Extensions used: {extends_used}. The hold can last until {latest} at most. Confirm or \
         release it."
    );
    let problem = ProblemBody::new(K::ExtendBudgetSpent, detail);
    ProblemBody { extends_used: Some(extends_used), latest: Some(latest), ..problem }
}

fn stock_committed(units @ [needed, available, held, sold]: [u64; 4]) -> ProblemBody {
    let detail = format!(
        "Units needed: {needed}. Available: {available}, held: {held}, sold: {sold}. Remove fewer \
         units, or wait for holds to end."
    );
    let [needed, available, held, sold] = units.map(Some);
    ProblemBody { needed, available, held, sold, ..ProblemBody::new(K::StockCommitted, detail) }
}

fn why_insufficient(available: u64) -> String {
    units_are(available) + " available now: fewer than requested, or stock is in transit."
}

fn insufficient_stock(available: u64) -> ProblemBody {
    let detail = why_insufficient(available) + " Ask for fewer, or retry with the same key.";
    ProblemBody {
        available_hint: Some(available),
        ..ProblemBody::new(K::InsufficientStock, detail)
    }
}

fn revision_mismatch(revision: u64) -> ProblemBody {
    let detail = format!("The current revision is {revision}. Read the item again.");
    ProblemBody { revision: Some(revision), ..ProblemBody::new(K::RevisionMismatch, detail) }
}

fn buyer_limit(limit: u64, held: u64, sold: u64) -> ProblemBody {
    let left = limit.saturating_sub(held.saturating_add(sold));
    let detail =
        format!("The buyer holds {held} and has bought {sold} of at most {limit}: {left} left.");
    let problem = ProblemBody::new(K::BuyerLimit, detail);
    ProblemBody { limit: Some(limit), held: Some(held), sold: Some(sold), ..problem }
}

/// Explains the cause and the duration of a pause.
pub(super) fn why_paused(reason: &str) -> &'static str {
    match reason {
        "operator" => "An operator or a restore paused the item; sales continue after `resume`.",
        "invariant" => "An invariant is violated; the item is paused until an operator resumes it.",
        "quorum-lost" => {
            "The shard has no fresh quorum, or this node is cut off; sales resume by themselves."
        }
        "moving" => {
            "A leader is changing, or the call waits for another bucket; that ends by itself."
        }
        _ => "The shard is restoring; it resumes automatically.",
    }
}

pub(super) fn paused(reason: &str) -> ProblemBody {
    let detail = format!("{} Nothing was taken: retry with the same key.", why_paused(reason));
    ProblemBody { reason: Some(reason.to_owned()), ..ProblemBody::new(K::ItemPaused, detail) }
}

fn moving(cause: &str) -> ProblemBody {
    let detail = format!("{cause} Nothing was taken: retry with the same key.");
    ProblemBody { detail: detail.into(), ..paused("moving") }
}

fn not_open(opens_at: Option<UnixMs>, closes_at: Option<UnixMs>) -> ProblemBody {
    let opens_at = opens_at.map(response::time);
    let closes_at = closes_at.map(response::time);
    let detail = match (opens_at, closes_at) {
        (Some(at), None) => format!("The sale opens at {at}."),
        (None, Some(at)) => format!("The sale closed at {at}."),
        (Some(from), Some(to)) => format!("The sale runs from {from} to {to}."),
        (None, None) => "The sale is not open.".to_owned(),
    };
    // Without an opening time, the refusal can only mean that the sale is over.
    let retryable = opens_at.is_some();
    ProblemBody { opens_at, closes_at, retryable, ..ProblemBody::new(K::SaleNotOpen, detail) }
}

pub(crate) fn hold_problem(kind: K, hold: Box<HoldView>) -> ProblemBody {
    let expired_at = response::time(hold.expires_at);
    let detail = orders::state_of(kind, &hold).unwrap_or_else(|| match hold.state {
        HoldState::Expired if hold.lacks_offer() => {
            format!("The wait ended at {expired_at} without units. A new hold needs a fresh key.")
        }
        HoldState::Released if let Some(cause) = hold.called_off() => format!(
            "The item {:?} was cancelled, so nothing was sold: refund any payment. Other lines \
             need a new order with a fresh key.",
            cause.item
        ),
        HoldState::Released if hold.lacks_offer() => {
            "The hold has left the waiting list. Place a new hold with a fresh key.".to_owned()
        }
        HoldState::Expired if hold.cart().is_some() => format!(
            "The cart expired at {expired_at} and cannot be reacquired. Release it with \
             `\"final\": true` and refund, or place a new cart with a fresh key."
        ),
        HoldState::Expired => format!(
            "The hold expired at {expired_at}. Confirm with `\"reacquire\": true` while units are \
             left, or release it with `\"final\": true` and refund. A new hold needs a fresh key."
        ),
        HoldState::Sold if hold.is_recorded_sale() => format!(
            "The order is sold: keep the payment. After a restore it was recorded as {}, so ship \
             or return that hold. Its lines may be separate sales: list the buyer's holds.",
            hold.id
        ),
        HoldState::Sold => {
            "The hold is sold. To bring its units back to stock, POST to …/return.".to_owned()
        }
        HoldState::Returned if hold.is_exchanged() => {
            "The hold was sold, and units of it were exchanged: keep the payment. `replaced_by` \
             names the hold to ship or return instead."
                .to_owned()
        }
        HoldState::Returned if hold.pays_for_others() => {
            "The hold's units were returned. It was recorded after a restore, so other lines of \
             its order may be separate sales: list the buyer's holds before you refund more."
                .to_owned()
        }
        HoldState::Returned if kind == K::HoldConfirmed => {
            "The cart is sold. Its own units were returned, but not all its lines: read the cart \
             to see them. `\"lines\": true` returns their unshipped units."
                .to_owned()
        }
        HoldState::Released | HoldState::Returned => {
            "The hold's units were given back. Place a new hold with a fresh key.".to_owned()
        }
        HoldState::Held | HoldState::Waiting => {
            "The hold is held, not sold: there is nothing to return. POST to …/release.".to_owned()
        }
    });
    let expired_at = (kind == K::HoldExpired).then_some(expired_at);
    ProblemBody { expired_at, ..ProblemBody::new(kind, detail) }.with_hold(*hold)
}

/// Returns the hold if it is still held, and otherwise the problem for its state.
pub(crate) fn require_held(hold: Box<HoldView>) -> Result<Box<HoldView>, HttpError> {
    let kind = match hold.state {
        HoldState::Held | HoldState::Waiting => return Ok(hold),
        HoldState::Sold => K::HoldConfirmed,
        HoldState::Returned if hold.pays_for_others() => K::HoldConfirmed,
        HoldState::Expired => K::HoldExpired,
        HoldState::Released | HoldState::Returned => K::HoldReleased,
    };
    Err(hold_problem(kind, hold).into())
}

fn units_are(units: u64) -> String {
    if units == 1 { "1 unit is".to_owned() } else { format!("{units} units are") }
}
