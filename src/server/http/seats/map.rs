//! `GET /v1/items/{item}/units`: the map of a hall, from this node's memory.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use holdfast_ledger::shop::seats::reads::{MapRevision, UnitMap};

use super::bodies::MapBody;
use super::read_at_home;
use crate::http::openapi::parameter::{query, text};
use crate::http::openapi::route_doc::{NOT_MODIFIED, RouteDoc};
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult, tagged};
use crate::http::state::HttpState;
use crate::shard::Consistency;

pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&["since", "consistency"])?;
    let consistency = parameters.consistency(Consistency::Local)?;
    let wrong = || parameters.wrong("since", "the `revision` of an earlier map");
    let since = parameters.text("since").map(|text| MapRevision::parse(text).ok_or_else(wrong));
    // A revision contains a log position.
    let is_hidden = call.clearance.hides_positions();
    let name = call.item()?;
    let since = since.transpose()?.filter(|_| !is_hidden);
    let read = |home| state.gateway.unit_map(home, name.borrowed(), since);
    let map = read_at_home(state, call, &name, consistency, read).await?;
    let mut response = if is_hidden {
        let body = body(&UnitMap { revision: MapRevision::default(), ..map });
        tagged(call, &xxhash_rust::xxh3::xxh3_64(&body).to_string(), || body)
    } else {
        tagged(call, &map.revision.to_string(), || body(&map))
    };
    response::cache_for_a_second(&mut response, call);
    if consistency != Consistency::Local {
        response::set_caching(&mut response, "no-cache");
    }
    Ok(response)
}

pub(crate) fn read_doc() -> RouteDoc {
    RouteDoc::lookup::<MapBody>(
        "seats",
        "Reads the state of every unit, by default from this node's replica",
    )
    .with(query("since", text(), "The `revision` of the caller's map."))
    .returns_text(304, NOT_MODIFIED)
}

/// Writes a `MapBody`, with the sections in order of creation. Base64 needs no escaping.
fn body(UnitMap { revision, is_full, sections }: &UnitMap) -> Vec<u8> {
    let mut out = format!(r#"{{"revision":"{revision}","full":{is_full},"sections":{{"#);
    out.reserve(sections.iter().map(|(name, bits)| name.len() + bits.len() * 4 / 3 + 10).sum());
    for (at, (name, bits)) in sections.iter().enumerate() {
        let name = serde_json::to_string(name).expect("a string serialises");
        out.extend([if at == 0 { "" } else { "," }, name.as_str(), ":\""]);
        BASE64_URL_SAFE_NO_PAD.encode_string(bits, &mut out);
        out.push('"');
    }
    out.push_str("}}");
    out.into_bytes()
}
