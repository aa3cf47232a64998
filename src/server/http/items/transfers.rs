//! Transfers between an item's buckets: their running totals, and manual moves.

use axum::http::StatusCode;
use holdfast_client::api::{self, ProblemKind};
use holdfast_ledger::{
    AcceptStock, Adjust, Answer, BucketId, Change, Command, SendStock, SettleStock,
};
use utoipa::openapi::Required;

use super::conditions;
use super::layout::ItemLevels;
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult};
use crate::http::seats;
use crate::http::seats::problems::UNITS_ARE_NAMED;
use crate::http::state::HttpState;
use crate::shard::{Consistency, Outcome};
use crate::transfer::transit_bound;

/// `GET /v1/items/{item}/transfers`
pub(crate) async fn list(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let consistency = call.consistency()?;
    let current = ItemLevels::read(state, call, &call.item()?, consistency).await?;
    let transfer = |((from, to), (sent, accepted))| api::Transfer { from, to, sent, accepted };
    let body = api::Transfers {
        item: current.item.name.item.clone(),
        bound: transit_limit(state, current.item.total),
        transfers: current.pairs().into_iter().map(transfer).collect(),
    };
    response::ok(&body)
}

pub(crate) fn list_doc() -> RouteDoc {
    RouteDoc::lookup::<api::Transfers>(
        "layout",
        "Lists the running transfer totals of each pair of buckets",
    )
}

/// `POST /v1/items/{item}/transfers`
pub(crate) async fn create(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let call = &call.without_redirect();
    call.query(&[])?;
    let name = call.item()?;
    let key = call.key()?.into_owned();
    let mut fields = call.fields()?;
    let mut bucket = |name| BucketId(fields.required().integer(name, 0, u16::MAX).unwrap_or(0));
    let from = bucket("from");
    let to = bucket("to");
    let quantity = fields.required().units("quantity");
    fields.reject_unread();
    if from == to && fields.is_valid() {
        fields.reject("to", "must be another bucket than `from`");
    }
    let quantity = fields.finish_with(quantity)?;
    conditions::check(state, call).await?;
    let current = ItemLevels::read(state, call, &name, Consistency::Leader).await?;
    seats::require_counted(state, &current.item)?;
    let place = |bucket: BucketId, field: &str| {
        let rule = format!("must be one of the item's {} buckets", current.item.buckets.len());
        current.item.place_of(bucket).ok_or_else(|| HttpError::invalid(field, rule))
    };
    let donor = place(from, "from")?;
    let receiver = place(to, "to")?;
    let of = |bucket| current.item.bucket_ref(bucket);
    // Accepted units no longer count against the transit limit.
    let accepted = current.level(to).and_then(|level| {
        level.pairs.iter().find(|pair| pair.peer == from).map(|pair| pair.accepted)
    });
    let send = SendStock {
        from: of(from),
        to,
        quantity,
        acked: accepted.unwrap_or_default(),
        // The donor's ledger fills this in.
        if_sent: 0,
        same_region: donor.region == receiver.region,
        bound: transit_limit(state, current.item.total),
    };
    let keyed = |change| {
        let name = name.clone();
        let key = key.clone();
        Command::Adjust(Adjust {
            name,
            key,
            change,
            reason: String::new(),
            only_free: false,
            protect: None,
        })
    };
    if donor.shard != current.item.home_shard() {
        // Claiming the key on the home shard records the request and moves no stock.
        let (answer, _) = state.change(call, keyed(Change::Claim(send))).await?;
        if answer != Answer::Noted {
            return Err(HttpError::unexpected(&answer));
        }
    }
    let floor = current.level(from).map_or(0, |level| level.floor);
    let moved = state.change(call, keyed(Change::Move(send))).await;
    let (answer, origin) = moved.map_err(|error| with_limits(error, &send, floor))?;
    let Answer::Moved { sent, sent_in_all, floor_sent, replayed } = answer else {
        return Err(HttpError::unexpected(&answer));
    };
    let mut moved = api::MovedStock { from: from.0, to: to.0, sent, accepted: 0 };
    if donor.shard == receiver.shard {
        moved.accepted = sent_in_all;
    } else {
        let accept = AcceptStock { to: of(to), from, sent: sent_in_all, floor_sent };
        // Best effort: if either step fails, the leaders complete the transfer themselves.
        let deadline = call.deadline()?;
        let propose =
            |command: Command| state.gateway.forward(command.into(), Consistency::Leader, deadline);
        let reply = propose(Command::AcceptStock(accept)).await;
        if let Outcome::Answered(Answer::Accepted { accepted }) = reply.outcome {
            moved.accepted = accepted;
            let settle = SettleStock { from: of(from), to, accepted };
            propose(Command::SettleStock(settle)).await;
        }
    }
    let has_arrived = moved.accepted >= moved.sent;
    let status = if has_arrived { StatusCode::OK } else { StatusCode::ACCEPTED };
    let mut response = response::json(status, &moved, &origin);
    response::mark_replayed(&mut response, replayed);
    Ok(response)
}

/// Adds the donor's limits to a refused move. The ledger names only the rule.
fn with_limits(mut error: HttpError, send: &SendStock, floor: u64) -> HttpError {
    if error.problem.slug() == ProblemKind::StockCommitted.slug() {
        let bound = send.bound;
        *error.problem.detail.to_mut() += &format!(
            " The donor's share of the floor is {floor}, and its limit in transit {bound}."
        );
    }
    error
}

pub(crate) fn create_doc() -> RouteDoc {
    RouteDoc::change("layout", "Moves stock between two buckets, once per key")
        .keyed()
        .conditional()
        .or(&[UNITS_ARE_NAMED])
        .body::<api::MoveStock>(Required::True)
        .returns::<api::MovedStock>(200, "Moved.")
        .returns::<api::MovedStock>(202, "Sent; the transfer completes automatically.")
        .or(&[ProblemKind::StockCommitted])
}

/// Returns the most units that a bucket may have in transit, by this node's configuration.
fn transit_limit(state: &HttpState, total: u64) -> u64 {
    transit_bound(total, state.node.status().stock.transit_percent_max)
}
