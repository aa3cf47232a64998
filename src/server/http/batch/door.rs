//! A batch at the door of a thread that is behind (`door/mod.rs`).
//!
//! A batch of new placements waits like a single one. A batch with any other operation does not
//! wait, because one response carries all results. Instead it loses its new placements, if the
//! thread is shedding others like them.

use super::{ParsedBatch, ParsedOperation};
use crate::http::door::Pass;
use crate::http::door::triage::{DoorWaiter, Reception};
use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::route::Route;
use crate::http::state::HttpState;
use crate::raft::Packer;

/// Returns the batch once it may start, with its pass if it counts as new work.
///
/// # Errors
///
/// `overloaded` or `deadline-passed` for the whole batch. Both are definite.
pub(super) async fn pass(
    state: &HttpState,
    call: &HttpCall,
    batch: ParsedBatch,
) -> Result<(ParsedBatch, Option<Pass>), HttpError> {
    let waiter = match Reception::of_batch(call, batch.parsed.len()) {
        Reception::Start(pass) => return Ok((batch, pass)),
        Reception::Wait(waiter) => waiter,
    };
    let has_other = batch.parsed.iter().any(|it| matches!(it, ParsedOperation::Other(..)));
    let sheds = waiter.expects_shedding();
    if has_other && !sheds {
        return Ok((batch, None));
    }
    if has_other || waiter.expects_long_wait() {
        let is_new = new_placements(state, &batch);
        if is_new.contains(&false) {
            return Ok((if sheds { without(batch, &is_new, &waiter) } else { batch }, None));
        }
    }
    let pass = Box::pin(waiter.wait()).await;
    // A wait must not outlast the sender's rights.
    if state.must_authorize_again(call) {
        state.authorize(Route::BatchHolds, &mut call.clone())?;
    }
    if let Some(pass) = pass {
        return Ok((ParsedBatch { deadline: waiter.deadline(), ..batch }, Some(pass)));
    }
    let is_new = new_placements(state, &batch);
    if is_new.contains(&false) {
        return Ok((without(batch, &is_new, &waiter), None));
    }
    Err(waiter.turn_away(is_new.len() as u64).closing())
}

/// Returns for each operation whether it is the placement of a buyer who holds nothing yet.
fn new_placements(state: &HttpState, batch: &ParsedBatch) -> Vec<bool> {
    let mut places = batch.places.borrowed();
    let is_new = |operation: &ParsedOperation| {
        let place = match operation {
            ParsedOperation::Place => places.next(),
            ParsedOperation::Cart(order) => Some(order.cart.borrowed()),
            ParsedOperation::Other(..) | ParsedOperation::Invalid(_) => None,
        };
        place.is_some_and(|place| !state.is_holder_in_batch(place))
    };
    batch.parsed.iter().map(is_new).collect()
}

/// Replaces each operation that is marked in `sheds` by its failure.
fn without(mut batch: ParsedBatch, sheds: &[bool], waiter: &DoorWaiter) -> ParsedBatch {
    let mut kept = Packer::default();
    let mut places = batch.places.borrowed();
    for (operation, &is_shed) in batch.parsed.iter_mut().zip(sheds) {
        if matches!(operation, ParsedOperation::Place)
            && let Some(place) = places.next()
            && !is_shed
        {
            kept.add(place);
        }
        if is_shed {
            *operation = ParsedOperation::Invalid(Box::new(waiter.turn_away(1)));
        }
    }
    drop(places);
    ParsedBatch { places: kept.finish(), ..batch }
}
