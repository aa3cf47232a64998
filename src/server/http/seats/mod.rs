//! Routes and request fields of distinct items: sections, the map, and named units.

pub(super) mod bodies;
pub(super) mod choice;
pub(super) mod draft;
pub(super) mod map;
pub(super) mod problems;
pub(super) mod sections;

use holdfast_ledger::{HoldView, ItemName, ItemView, Refusal, ShardId};

use super::holds::bodies::{HoldBody, HoldPage};
use super::problem::{HttpError, Origin};
use super::request::{HttpCall, Parameters};
use super::state::HttpState;
use crate::shard::Consistency;

/// Calls `read` with an item's home shard, once this node's replica of it is as fresh as
/// `consistency` asks.
async fn read_at_home<T>(
    state: &HttpState,
    call: &HttpCall,
    name: &ItemName,
    consistency: Consistency,
    read: impl FnOnce(ShardId) -> Option<Result<T, Refusal>>,
) -> Result<T, HttpError> {
    let deadline = call.deadline()?;
    if consistency != Consistency::Local {
        let (_, origin) = state.find_item(call, name, consistency).await?;
        state.reach(&origin, deadline).await?;
    }
    let home = state.homes()?.of(name.borrowed());
    Ok(read(home).ok_or_else(HttpError::late_read)??)
}

/// `GET /v1/holds?item=…&unit=…`: the hold that has the unit, if it passes the other filters.
pub(super) async fn holder(
    state: &HttpState,
    call: &HttpCall,
    parameters: &Parameters,
    name: &ItemName,
    is_wanted: impl Fn(&HoldView) -> bool,
) -> Result<(HoldPage, Origin), HttpError> {
    let unit = parameters.required_id("unit")?;
    let consistency = parameters.consistency(Consistency::Leader)?;
    let read = |home| state.gateway.hold_of_unit(home, name.borrowed(), &unit);
    let hold = read_at_home(state, call, name, consistency, read).await?;
    let found = Vec::from_iter(hold.map(|hold| *hold).filter(is_wanted));
    let holds = HoldBody::of_each(state, call, found);
    Ok((HoldPage { holds, next_cursor: None, omits_old_sales: false }, Origin::default()))
}

/// Refuses a change of stock or layout if this node knows that the item is distinct. The ledger has
/// the same rule; this check covers requests that end before they reach it.
pub(super) fn require_counted(state: &HttpState, item: &ItemView) -> Result<(), HttpError> {
    if state.gateway.is_distinct(item) { Err(problems::units_are_named()) } else { Ok(()) }
}
