//! Routes and request fields of distinct items: sections, the map, and named units.

pub(super) mod bodies;
pub(super) mod choice;
pub(super) mod draft;
pub(super) mod map;
pub(super) mod problems;
pub(super) mod sections;

use super::backend::home_among;
use super::holds::bodies::{HoldBody, HoldPage};
use super::problem::{HttpError, Origin};
use super::request::{HttpCall, Parameters};
use super::state::HttpState;
use crate::server::ledger::{HoldView, ItemName, ItemView, Ledger, Refusal};
use crate::server::shard::Consistency;

/// Reads this node's replica of an item's home shard, once it is as fresh as `consistency` asks.
/// A plan or a map may be too large for a message between nodes.
async fn read_at_home<T>(
    state: &HttpState,
    call: &HttpCall,
    name: &ItemName,
    consistency: Consistency,
    read: impl Fn(&Ledger) -> Result<T, Refusal>,
) -> Result<T, HttpError> {
    let deadline = call.deadline()?;
    if consistency != Consistency::Local {
        let (_, origin) = state.find_item(call, name, consistency).await?;
        state.reach(&origin, deadline).await?;
    }
    let home = home_among(name.borrowed(), &state.all_shards()?);
    Ok(state.read_local(home, read).ok_or_else(HttpError::late_read)??)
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
    let read = |ledger: &Ledger| ledger.hold_of_unit(name.borrowed(), &unit);
    let hold = read_at_home(state, call, name, consistency, read).await?;
    let show = |hold| HoldBody::new(hold, call.positions());
    let holds = hold.map(|hold| *hold).filter(is_wanted).map(show).into_iter().collect();
    Ok((HoldPage { holds, next_cursor: None }, Origin::default()))
}

/// Refuses a change of stock or layout if this node knows that the item is distinct. The ledger has
/// the same rule; this check covers requests that end before they reach it.
pub(super) fn require_counted(state: &HttpState, item: &ItemView) -> Result<(), HttpError> {
    if is_distinct(state, item) { Err(problems::units_are_named()) } else { Ok(()) }
}

/// Returns whether this node's replica has a section of the item.
pub(super) fn is_distinct(state: &HttpState, item: &ItemView) -> bool {
    let read = |ledger: &Ledger| ledger.has_named_units(item.name.borrowed(), item.number);
    state.read_local(item.home, read) == Some(true)
}
