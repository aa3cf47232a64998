//! The carts of a batch: operations with `lines`, and placements that turn out to be on a bundle.
//!
//! They and the paid sales run after the batch's other operations, several at a time.

use std::collections::BTreeSet;

use futures_util::{StreamExt, stream};
use holdfast_ledger::shop::cart::{CartOrder, LINES_MAX};
use holdfast_ledger::{Answer, Place, format::codec};

use super::PendingResult;
use crate::http::carts;
use crate::http::holds::HoldAction;
use crate::http::holds::transitions::Conclusion;
use crate::http::problem::HttpError;
use crate::http::state::HttpState;
use crate::raft::PackedPlaces;
use crate::runtime::Instant;
use crate::service::needs_parts;
use crate::shard::Reply;

/// The carts that are placed at once. With 32 lines each they still fit a shard's queue.
const CARTS_AT_ONCE: usize = 128;

/// Places the carts, and replaces their pending results. `orders` has the operations with `lines`,
/// each with its position in `pending`.
pub(super) async fn place_all(
    state: &HttpState,
    mut orders: Vec<(usize, CartOrder)>,
    (places, replies): (&PackedPlaces, &[Reply]),
    pending: &mut [PendingResult],
    deadline: Instant,
) {
    orders.extend(on_bundles(places, replies, pending));
    orders.sort_by_key(|(at, _)| *at);
    let (ready, others): (Vec<_>, Vec<_>) =
        orders.into_iter().partition(|it| state.gateway.is_ready(&it.1));
    let mut answered = Vec::with_capacity(ready.len());
    for some in ready.chunks(CARTS_AT_ONCE) {
        answered.extend(state.gateway.send_all_whole(some.iter().map(|it| &it.1), deadline).await);
    }
    let at_once = window(state, &others);
    // The repeats of a key go last. Beside its first use, they would count as further attempts.
    let mut rounds = [Vec::new(), Vec::new()];
    let mut keys = BTreeSet::new();
    let mut answered = answered.into_iter();
    for (at, order) in ready.into_iter().chain(others) {
        let sent = answered.next();
        let action = if order.cart.options.paid { HoldAction::Sale } else { HoldAction::Place };
        let is_repeat =
            sent.is_none() && !keys.insert((order.cart.buyer.clone(), order.cart.key.clone()));
        rounds[usize::from(is_repeat)].push(async move {
            (at, (action, Box::pin(carts::conclude(state, order, sent, deadline)).await))
        });
    }
    let [firsts, repeats] = rounds.map(|work| stream::iter(work).buffer_unordered(at_once));
    let mut results = firsts.chain(repeats);
    while let Some((at, mut result)) = results.next().await {
        let was_sent = pending[at].has_reply();
        let folded = result.1.as_mut().ok().and_then(fold_lines);
        pending[at] = PendingResult::Cart { was_sent, folded, result: Some(Box::new(result)) };
    }
}

/// Returns the placements that turned out to be on a bundle, each with its position in `pending`.
fn on_bundles(
    places: &PackedPlaces,
    replies: &[Reply],
    pending: &[PendingResult],
) -> impl Iterator<Item = (usize, CartOrder)> {
    let sent = pending.iter().enumerate().filter(|(_, one)| one.has_reply()).zip(replies);
    let placements = sent.filter(|((_, one), _)| one.is_packed()).zip(places.borrowed());
    let bundles = placements.filter(|((_, reply), _)| needs_parts(reply));
    bundles.map(|(((at, _), _), place)| (at, CartOrder { cart: place.owned(), lines: Vec::new() }))
}

/// Returns how many of these carts to place at once. Long ones go in smaller numbers, because a
/// replay has only a second to read its lines.
fn window(state: &HttpState, orders: &[(usize, CartOrder)]) -> usize {
    let with_parts = |line: &Place| 1 + state.gateway.local_includes(line.name.borrowed()).len();
    let lengths = orders.iter().map(|(_, order)| order.lines.iter().map(with_parts).sum());
    (CARTS_AT_ONCE * LINES_MAX).div_ceil(lengths.fold(LINES_MAX, usize::max))
}

/// Takes many lines out of a result, and returns them attached to the encoded answer. They then
/// need less than half of the memory.
fn fold_lines(Conclusion { answer, lines, .. }: &mut Conclusion) -> Option<Box<[u8]>> {
    let many = lines.as_mut().filter(|it| it.len() > LINES_MAX)?;
    let Answer::Hold { hold, replayed } = answer else { return None };
    // Lines that were read a moment after their cart take its time, as attached ones do.
    many.iter_mut().for_each(|line| line.now = hold.now);
    let mut cart = hold.clone();
    cart.attach(many);
    let whole = (cart.attached_lines() == *lines).then_some(cart)?;
    let bytes =
        codec::encode_in_one_pass(&Answer::Hold { hold: whole, replayed: *replayed }).ok()?;
    hold.facts.as_mut()?.lines = None;
    *lines = None;
    Some(bytes.as_slice().into())
}

/// Completes the shipments with `lines` and the returns of parts. Returns the failures, each with
/// the index of its reply.
pub(super) async fn complete_all(
    state: &HttpState,
    pending: &[PendingResult],
    replies: &mut [Reply],
    deadline: Instant,
) -> Vec<(usize, HttpError)> {
    let sent = pending.iter().filter(|one| one.has_reply());
    let mut work = Vec::new();
    for (at, (one, reply)) in sent.zip(replies).enumerate() {
        if let PendingResult::Other(_, Some(subject)) = one
            && subject.continues_after(reply)
        {
            work.push(async move {
                Some((at, Box::pin(subject.complete(state, reply, deadline)).await.err()?))
            });
        }
    }
    let failures: Vec<_> = stream::iter(work).buffer_unordered(CARTS_AT_ONCE).collect().await;
    failures.into_iter().flatten().collect()
}
