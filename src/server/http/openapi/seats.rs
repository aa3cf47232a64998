//! The descriptions of the routes of distinct items.

use serde_json::json;
use utoipa::openapi::Required;

use super::parameter::{query, text};
use super::route_doc::RouteDoc;
use super::routes::{NOT_MODIFIED, lookup};
use crate::api::ProblemKind as K;
use crate::server::http::seats::bodies::{MapBody, SectionBody, SectionList};

pub(crate) fn put_section() -> RouteDoc {
    RouteDoc::change("seats", "Adds a section of named units to an item, or changes one")
        .conditional()
        .body::<SectionBody>(Required::True)
        .example(json!({"category": "gold", "rows": [{"row": "A", "numbers": [1, 40]}]}))
        .returns::<SectionBody>(201, "Created.")
        .returns::<SectionBody>(200, "Changed, or already as requested.")
        .or(&[K::PreconditionRequired])
}

pub(crate) fn read_section() -> RouteDoc {
    lookup::<SectionBody>("seats", "Reads a section").returns_text(304, NOT_MODIFIED)
}

pub(crate) fn list_sections() -> RouteDoc {
    lookup::<SectionList>("seats", "Lists an item's sections").returns_text(304, NOT_MODIFIED)
}

pub(crate) fn read_units() -> RouteDoc {
    lookup::<MapBody>("seats", "Reads the state of every unit, by default from this node's replica")
        .with(query("since", text(), "The `revision` of the caller's map."))
        .returns_text(304, NOT_MODIFIED)
}
