//! `GET /v1/holds` without `item`, or with `unshipped`: a search over the tenant's items.
//!
//! The pages come from this node's replicas. Unless the read is local, each replica first catches
//! up with its leader. A cursor consists of the tenant's own names and numbers only.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use holdfast_ledger::{BucketId, HoldSearch, ItemName, Query, SearchPoint, ShardId};

use super::bodies::{HoldBody, HoldPage};
use super::list::{LIST_PARAMETERS, state_of};
use crate::http::door::scans::wait_to_scan;
use crate::http::items::spread;
use crate::http::problem::HttpError;
use crate::http::request::{HttpCall, Parameters};
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::shard::Consistency;

/// The meaning of a raw `+` in the buyer. It is a plus if that finds any hold, which may take
/// several pages to decide.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum PlusMeaning {
    #[default]
    Undecided,
    Plus,
    Space,
}

#[derive(Debug, Default)]
struct SearchCursor {
    meaning: PlusMeaning,
    point: SearchPoint,
}

impl SearchCursor {
    fn parse(text: &str) -> Option<SearchCursor> {
        let text = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(text).ok()?).ok()?;
        let mut parts = text.splitn(4, '.');
        let meanings = [PlusMeaning::Undecided, PlusMeaning::Plus, PlusMeaning::Space];
        let meaning = *meanings.get(parts.next()?.parse::<usize>().ok()?)?;
        let place = parts.next()?;
        let (bucket, slot) = place.split_once('-').unwrap_or((place, "0"));
        let bucket = BucketId(bucket.parse().ok()?);
        let slot = slot.parse().ok()?;
        let sequence = parts.next()?.parse().ok()?;
        let item = parts.next()?.to_owned();
        Some(SearchCursor { meaning, point: SearchPoint { item, bucket, slot, sequence } })
    }

    fn text(&self) -> String {
        let meaning = self.meaning as u8;
        let SearchPoint { item, bucket, slot, sequence } = &self.point;
        // A buyer's cursor has no slot.
        let slot = if *slot == 0 { String::new() } else { format!("-{slot}") };
        BASE64_URL_SAFE_NO_PAD.encode(format!("{meaning}.{bucket}{slot}.{sequence}.{item}"))
    }
}

/// Returns whether a list takes a search. Only a search finds a buyer's filed sales of an item.
pub(super) fn is_needed(state: &HttpState, parameters: &Parameters) -> Result<bool, HttpError> {
    let has = |name: &str| parameters.text(name).is_some();
    // A list goes on as it has begun.
    let needs_history = || match parameters.text("cursor") {
        Some(cursor) => SearchCursor::parse(cursor).is_some(),
        None => state.gateway.has_volumes(),
    };
    Ok(!has("item")
        || parameters.flag("unshipped")?
        || (has("buyer") && !has("unit") && needs_history()))
}

pub(super) async fn list(
    state: &HttpState,
    call: &HttpCall,
    parameters: &Parameters,
) -> HandlerResult {
    let only_unshipped = parameters.flag("unshipped")?;
    if parameters.text("unit").is_some() {
        return Err(HttpError::malformed(match only_unshipped {
            true => "The query parameter `unit` cannot be combined with `unshipped`.",
            false => "The query parameter `unit` needs `item`.",
        }));
    }
    let buyers = call.readings("buyer", &LIST_PARAMETERS)?.pop().unwrap_or_default();
    let [with_plus, with_space] = [buyers.first(), buyers.last()].map(|it| it.map(String::as_str));
    if buyers.is_empty() && !only_unshipped {
        let detail = "This call needs the query parameter `item` or `buyer`, or `unshipped=true`.";
        return Err(HttpError::malformed(detail));
    }
    let tenant = call.tenant()?;
    let limit = parameters.limit()? as usize;
    let wanted = parameters.text("state").map(state_of).transpose()?;
    let cursor =
        parameters.text("cursor").map_or(Some(SearchCursor::default()), SearchCursor::parse);
    let SearchCursor { mut meaning, mut point } = cursor
        .ok_or_else(|| parameters.wrong("cursor", "the `next_cursor` of the previous page"))?;
    let consistency = parameters.consistency(Consistency::Leader)?;
    let item = existing_item(state, call, consistency).await?;
    let shards = catch_up_on_tenant(state, call, consistency).await?;
    let _place = wait_to_scan(call).await?;
    let found = loop {
        let buyer = if meaning == PlusMeaning::Space { with_space } else { with_plus };
        let search =
            HoldSearch { tenant, item: item.as_deref(), buyer, state: wanted, only_unshipped };
        let found =
            state.gateway.search_holds(&shards, search, &point, limit, call.deadline()?).await;
        let found = found.map_err(|reply| HttpError::from(reply).for_read())?;
        let is_open = meaning == PlusMeaning::Undecided && with_plus != with_space;
        if is_open && !found.holds.is_empty() {
            meaning = PlusMeaning::Plus;
        } else if is_open && found.next.is_none() {
            meaning = PlusMeaning::Space;
            point = SearchPoint::default();
            continue;
        }
        break found;
    };
    let to_pack = found.holds.iter().filter(|_| only_unshipped);
    let short = Vec::from_iter(to_pack.map(state.gateway.shelf_cover()));
    let mut holds = HoldBody::of_each(state, call, found.holds);
    holds.iter_mut().zip(short).for_each(|(hold, units)| hold.mark_short(units));
    let next_cursor = found.next.map(|point| SearchCursor { meaning, point }.text());
    response::ok(&HoldPage { holds, next_cursor, omits_old_sales: false })
}

/// Returns the reading of the parameter `item` that names an item.
async fn existing_item(
    state: &HttpState,
    call: &HttpCall,
    consistency: Consistency,
) -> Result<Option<String>, HttpError> {
    let mut result = Ok(None);
    for item in call.readings("item", &LIST_PARAMETERS)?.pop().unwrap_or_default() {
        let name = ItemName { tenant: call.tenant()?.to_owned(), item };
        match spread::find_shards(state, &call.without_redirect(), &name, consistency).await {
            Err(failure) if failure.problem.status < 500 => result = Err(failure),
            found => return found.map(|_| Some(name.item)),
        }
    }
    result
}

/// As [`catch_up`], for the shards that have holds of the caller's tenant. Returns those shards.
pub(crate) async fn catch_up_on_tenant(
    state: &HttpState,
    call: &HttpCall,
    consistency: Consistency,
) -> Result<Vec<ShardId>, HttpError> {
    let homes = state.homes_of(call.tenant()?)?;
    catch_up(state, call, &homes, consistency).await?;
    let others = state.gateway.shards_beside_homes(call.tenant()?);
    if !others.is_empty() {
        catch_up(state, call, &others, consistency).await?;
    }
    Ok([homes, others].concat())
}

/// Waits until this node's replicas are as fresh as `consistency` asks.
pub(crate) async fn catch_up(
    state: &HttpState,
    call: &HttpCall,
    shards: &[ShardId],
    consistency: Consistency,
) -> Result<(), HttpError> {
    let deadline = call.deadline()?;
    if consistency == Consistency::Local {
        return Ok(());
    }
    // Only the log position of each answer is needed.
    let query = Query::Items { tenant: call.tenant()?.to_owned(), after: None, limit: 0 };
    for (_, origin) in state.find_in(call, shards, &query, consistency).await? {
        state.reach(&origin, deadline).await?;
    }
    Ok(())
}
