//! The descriptions of the event feed and of movements.

use utoipa::openapi::path::ParameterIn;

use super::parameter::{integer, parameter, query, text, unicode_name};
use super::route_doc::RouteDoc;
use crate::api::ProblemKind as K;
use crate::server::http::events::bodies::EventList;
use crate::server::http::events::movements::MovementsBody;
use crate::server::http::events::{CURSOR_EXPIRED, LIMIT_MAX, WAIT_MS_MAX};
use crate::server::ledger::events::EventKinds;

pub(crate) fn list_events() -> RouteDoc {
    let after = "The `next` of the previous page, or `now` for a cursor without events. When \
                 absent, reading begins with the oldest event kept.";
    let limit = "The most events; 500 by default. A page also ends at 1 MiB.";
    let wait = "How long to wait for the first event, in ms; 0 by default.";
    let resume = "The last `id:` line of a stream. It takes the place of `after`.";
    let page = "A page. With `Accept: text/event-stream`, an endless stream of server-sent events \
                instead: `data:` is an event, and `id:` the cursor after it. Messages named \
                `position` carry only the cursor. One named `problem` ends the stream, and takes \
                the place of a 429 or 503.";
    RouteDoc::new("events", "Lists the changes of holds, stock and items after a cursor")
        .with(query("after", text(), after))
        .with(query("item", unicode_name(), "Filters by item."))
        .with(query("type", text(), &format!("Filters by {}.", EventKinds::RULE)))
        .with(query("limit", integer(1, LIMIT_MAX.into()), limit))
        .with(query("wait_ms", integer(0, WAIT_MS_MAX), wait))
        .with(parameter("Last-Event-ID", ParameterIn::Header, false, text(), resume))
        .returns::<EventList>(200, page)
        .or(&[CURSOR_EXPIRED])
        .or(&[K::Overloaded, K::NotServing])
}

pub(crate) fn list_movements() -> RouteDoc {
    RouteDoc::read("items", "Lists the changes of an item's stock, from this node's events")
        .paged()
        .returns::<MovementsBody>(200, "A page, the newest movement first.")
}
