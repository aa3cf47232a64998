//! Reads the request for a cart, and finds the buckets of its lines.

use std::collections::BTreeMap;

use crate::server::http::backend::home_among;
use crate::server::http::holds::PlaceFields;
use crate::server::http::problem::advice::unknown_as_late;
use crate::server::http::problem::{HttpError, Success, map_reply};
use crate::server::http::request::fields::Fields;
use crate::server::http::request::json::Json;
use crate::server::http::state::HttpState;
use crate::server::ledger::cart::{CartOrder, CartSurvey, LINES_MAX, LineSite};
use crate::server::ledger::seats::UnitChoice;
use crate::server::ledger::{
    Answer, BucketRef, Found, Ledger, NameRef, Place, Precheck, Query, Refusal, ShardId,
};
use crate::server::runtime::Instant;
use crate::server::shard::{Consistency, Statement};

/// Reads a placement with the given, non-empty `lines`.
pub(crate) fn read<'a>(
    mut fields: Fields<'a>,
    lines: Vec<Json<'a>>,
    name: NameRef<'_>,
    key: &str,
) -> Result<CartOrder, HttpError> {
    if lines.len() > LINES_MAX {
        return Err(HttpError::invalid("lines", format!("must have at most {LINES_MAX} elements")));
    }
    if !fields.has("buyer") {
        fields.reject("buyer", "is required for a hold with `lines`");
    }
    let cart = read_hold(&mut fields, name, key);
    let buyer = cart.as_ref().and_then(|cart| cart.buyer.as_ref());
    let read_line = |line: &mut Fields<'a>| {
        let item = line.required().id_text("item").unwrap_or_default();
        let mut ordered = read_hold(line, NameRef { tenant: name.tenant, item: &item }, key)?;
        if ordered.ttl_ms.is_some() {
            line.reject("ttl_ms", "must be omitted: a line ends with its cart");
        }
        let buyer = buyer?;
        if ordered.buyer.replace(buyer.clone()).is_some_and(|own| own != *buyer) {
            line.reject("buyer", "must be omitted, or the buyer of the cart");
        }
        Some(ordered)
    };
    let mut ordered = Vec::with_capacity(lines.len());
    for (at, json) in lines.into_iter().enumerate() {
        ordered.extend(fields.nested(&format!("lines.{at}"), json, read_line).flatten());
    }
    let order = fields.finish_with(cart.map(|cart| CartOrder { cart, lines: ordered }))?;
    refuse_repeated_units(&order)?;
    Ok(order)
}

/// Refuses a line that names a unit of an earlier part. The ledger checks within one part.
fn refuse_repeated_units(order: &CartOrder) -> Result<(), HttpError> {
    let mut owners = BTreeMap::new();
    for (line, place) in order.parts() {
        let Some(UnitChoice::Named(ids)) = &place.options.choice else { continue };
        for id in ids.iter() {
            if *owners.entry((&place.name.item, id)).or_insert(line) != line {
                let field = format!("lines.{}.units", line.unwrap_or_default());
                let rule = format!("must not repeat `{id}`, which the cart has already");
                return Err(HttpError::invalid(&field, rule));
            }
        }
    }
    Ok(())
}

fn read_hold(fields: &mut Fields<'_>, name: NameRef<'_>, key: &str) -> Option<Place> {
    let placement = PlaceFields::read(fields)?;
    if placement.options.wait_ms.is_some() {
        fields.reject("wait_ms", "must be omitted: a cart and its lines cannot wait");
    }
    Some(placement.of(name, key).owned())
}

/// Surveys the lines in this node's replicas, and asks a leader about any item that they lack.
pub(super) async fn survey(
    state: &HttpState,
    order: &CartOrder,
    deadline: Instant,
) -> Result<CartSurvey, HttpError> {
    let (shards, name) = (state.all_shards()?, order.cart.name.borrowed());
    let own = |ledger: &Ledger| (ledger.opening_of(name), is_sold_out(ledger, &order.cart));
    let home = home_among(name, &shards);
    let (opens_at, is_hopeless) = state.read_local(home, own).unwrap_or_default();
    let mut survey = CartSurvey {
        sites: Vec::with_capacity(order.lines.len()),
        life_ms: u64::MAX,
        doubtful: Vec::new(),
        refused: None,
        open_by: state.access.now().max(opens_at.unwrap_or_default()),
    };
    // Only a line's leader knows the buyer's attempts. Its 429 must not use up the cart's key.
    let is_limited = state.access.limits_attempts(name.tenant);
    for (at, line) in order.lines.iter().enumerate() {
        let found = match local_site(state, &shards, line) {
            Some(found) => Ok(found),
            None => remote_site(state, &line, deadline).await?,
        };
        let (site, life_ms) = match found {
            Ok(found) => found,
            Err(refusal) => return Ok(CartSurvey { refused: Some((at, refusal)), ..survey }),
        };
        survey.sites.push(site);
        survey.life_ms = survey.life_ms.min(life_ms);
        // Most carts of a rush are refused for their own item, and need no probes.
        let is_sure = || state.read_local(site.shard, |it| would_grant(it, line)) == Some(true);
        if !is_hopeless && (is_limited || !is_sure()) {
            survey.doubtful.push(at);
        }
    }
    Ok(survey)
}

fn is_sold_out(ledger: &Ledger, cart: &Place) -> bool {
    let Precheck::Answer(Answer::Refused(why)) = ledger.precheck(&cart.probe()) else {
        return false;
    };
    matches!(why, Refusal::SoldOut { .. }) || why.is_shortage()
}

fn would_grant(ledger: &Ledger, line: &Place) -> bool {
    // Only the gate knows whether a draw admits the buyer.
    ledger.draw_named(line.name.borrowed()).is_none()
        && ledger.precheck(&line.probe()) == Precheck::Answer(Answer::Noted)
}

/// Returns a line's site and the longest life that it allows, if this node's replicas know them.
pub(super) fn local_site(
    state: &HttpState,
    shards: &[ShardId],
    line: &Place,
) -> Option<(LineSite, u64)> {
    let name = line.name.borrowed();
    let home = home_among(name, shards);
    let site_on = |shard| state.read_local(shard, |ledger| ledger.site_of(line)).flatten();
    // Another shard may still have a copy of a deleted item of this name.
    let is_current = |(site, _): &(LineSite, u64)| {
        state.read_local(home, |ledger| ledger.is_bucket_of(name, site.bucket)) == Some(true)
    };
    site_on(home).or_else(|| shards.iter().copied().filter_map(site_on).find(is_current))
}

async fn remote_site(
    state: &HttpState,
    line: &Place,
    deadline: Instant,
) -> Result<Result<(LineSite, u64), Refusal>, HttpError> {
    let statement = Statement::query(Query::Item(line.name.clone()), None);
    let reply = state.forward(statement, Consistency::Leader, deadline).await;
    let (Success::Found(Found::Item(item)), _) = map_reply(unknown_as_late(reply))? else {
        return Ok(Err(Refusal::ItemNotFound));
    };
    let Some(owner) = item.owner(line.region.as_deref(), line.buyer.as_deref(), &line.key) else {
        return Ok(Err(Refusal::RegionNotFound));
    };
    if item.behind().any(|shard| shard == owner.shard) {
        // The bucket may not be open yet.
        return Ok(Err(Refusal::NotOwner));
    }
    let bucket = BucketRef { home: item.home, item: item.number, bucket: owner.bucket };
    Ok(Ok((LineSite { shard: owner.shard, bucket }, item.definition.rules.lifetime_ms_max)))
}
