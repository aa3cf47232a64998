//! `GET /v1/holds?buyer=…` without `item`: a buyer's holds over all of the tenant's items.
//!
//! The pages come from this node's replicas. Unless the read is local, each replica first catches
//! up with its leader. A cursor consists of the tenant's own names and numbers only.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};

use super::bodies::{HoldBody, HoldPage};
use super::{LIST_PARAMETERS, state_of};
use crate::server::http::problem::HttpError;
use crate::server::http::request::{HttpCall, Parameters};
use crate::server::http::response::{self, HandlerResult};
use crate::server::http::state::HttpState;
use crate::server::ledger::{BucketId, BuyerSearch, Query, SearchPoint, ShardId};
use crate::server::shard::Consistency;

/// The meaning of a raw `+` in the buyer. It is a plus if that finds any hold, which may take
/// several pages to decide.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum PlusMeaning {
    #[default]
    Undecided,
    Plus,
    Space,
}

/// The content of `cursor`.
#[derive(Debug, Default)]
struct BuyerCursor {
    meaning: PlusMeaning,
    point: SearchPoint,
}

impl BuyerCursor {
    fn parse(text: &str) -> Option<BuyerCursor> {
        let text = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(text).ok()?).ok()?;
        let mut parts = text.splitn(4, '.');
        let meanings = [PlusMeaning::Undecided, PlusMeaning::Plus, PlusMeaning::Space];
        let meaning = *meanings.get(parts.next()?.parse::<usize>().ok()?)?;
        let bucket = BucketId(parts.next()?.parse().ok()?);
        let (sequence, item) = (parts.next()?.parse().ok()?, parts.next()?.to_owned());
        Some(BuyerCursor { meaning, point: SearchPoint { item, bucket, sequence } })
    }

    fn text(&self) -> String {
        let (meaning, SearchPoint { item, bucket, sequence }) = (self.meaning as u8, &self.point);
        BASE64_URL_SAFE_NO_PAD.encode(format!("{meaning}.{bucket}.{sequence}.{item}"))
    }
}

/// Returns one page.
pub(super) async fn list(
    state: &HttpState,
    call: &HttpCall,
    parameters: &Parameters,
) -> HandlerResult {
    if parameters.text("unit").is_some() {
        return Err(HttpError::malformed("The query parameter `unit` needs `item`."));
    }
    let buyers = call.readings("buyer", &LIST_PARAMETERS)?.pop().unwrap_or_default();
    let Some((with_plus, with_space)) = buyers.first().zip(buyers.last()) else {
        return Err(HttpError::malformed("This call needs the query parameter `item` or `buyer`."));
    };
    let (tenant, limit) = (call.tenant()?, parameters.limit()? as usize);
    let wanted = parameters.text("state").map(state_of).transpose()?;
    let cursor = parameters.text("cursor").map_or(Some(BuyerCursor::default()), BuyerCursor::parse);
    let BuyerCursor { mut meaning, mut point } = cursor
        .ok_or_else(|| parameters.wrong("cursor", "the `next_cursor` of the previous page"))?;
    let shards = state.all_shards()?;
    catch_up(state, call, &shards, parameters.consistency(Consistency::Leader)?).await?;
    let found = loop {
        let buyer = if meaning == PlusMeaning::Space { with_space } else { with_plus };
        let search = BuyerSearch { tenant, buyer, state: wanted };
        let found = state.gateway.buyer_holds(&shards, search, &point, limit).await;
        let found = found.ok_or_else(HttpError::late_read)?;
        let is_open = meaning == PlusMeaning::Undecided && with_plus != with_space;
        if is_open && !found.holds.is_empty() {
            meaning = PlusMeaning::Plus;
        } else if is_open && found.next.is_none() {
            (meaning, point) = (PlusMeaning::Space, SearchPoint::default());
            continue;
        }
        break found;
    };
    let holds = found.holds.into_iter().map(|hold| HoldBody::new(hold, call.positions()));
    let next_cursor = found.next.map(|point| BuyerCursor { meaning, point }.text());
    response::ok(&HoldPage { holds: holds.collect(), next_cursor })
}

/// Waits until this node's replicas are as fresh as `consistency` asks.
async fn catch_up(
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
