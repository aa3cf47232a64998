//! The descriptions of the routes and members of distinct items.

use serde_json::json;
use utoipa::PartialSchema;
use utoipa::openapi::schema::{ArrayBuilder, Object, Schema};
use utoipa::openapi::{RefOr, Required};

use super::SchemaRegistry;
use super::parameter::{query, text};
use super::route_doc::RouteDoc;
use super::routes::{NOT_MODIFIED, lookup};
use crate::api::ProblemKind as K;
use crate::http::seats::bodies::{MapBody, SectionBody, SectionList};
use crate::ledger::seats::HOLD_UNITS_MAX;

pub(crate) fn put_section() -> RouteDoc {
    RouteDoc::change("seats", "Adds a section of named units to an item, or changes one")
        .conditional()
        .body::<SectionBody>(Required::True)
        .example(json!({"category": "gold", "rows": [{"row": "A", "numbers": [1, 40]}]}))
        .returns::<SectionBody>(201, "Created.")
        .returns::<SectionBody>(200, "Changed, or already as requested.")
        .or(&[K::NotFound, K::PreconditionRequired])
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

const PLACEMENTS: &[&str] = &["PlaceHold", "PlaceOperation"];
const FINISHES: &[&str] = &["ConfirmHold", "ConfirmOperation", "ReturnHold", "ReturnOperation"];

/// Schemas, member and description.
const MEMBERS: [(&[&str], &str, &str); 10] = [
    (PLACEMENTS, "units", "Holds these units, all or none. Without it, `quantity` is required."),
    (PLACEMENTS, "category", "Chooses the best units of this category."),
    (PLACEMENTS, "section", "Chooses the best units of this section."),
    (PLACEMENTS, "row", "Chooses the best units in rows of this name."),
    (PLACEMENTS, "adjacent", "Accepts only units side by side."),
    (FINISHES, "units", "The named units to act on; all when absent."),
    (&["Hold"], "units", "The named units. A sold hold lists those that it still has."),
    (&["Hold"], "adjacent", "With `units`: whether they lie side by side."),
    (&["Availability"], "named_units", "Present and true if the item has sections."),
    (&["Problem"], "units", "With `units-taken`: the units that are not free."),
];

impl SchemaRegistry {
    /// Adds the members for named units. The batch operations must have their names by now.
    pub(super) fn add_unit_members(&mut self) {
        for (schemas, name, description) in MEMBERS {
            let mut member = match name {
                "units" => {
                    let list = ArrayBuilder::new().items(text()).description(Some(description));
                    Schema::Array(list.min_items(Some(1)).max_items(Some(HOLD_UNITS_MAX)).build())
                        .into()
                }
                "adjacent" | "named_units" => bool::schema(),
                _ => text(),
            };
            if let RefOr::T(Schema::Object(plain)) = &mut member {
                plain.description = Some(description.to_owned());
            }
            if schemas == PLACEMENTS || schemas == FINISHES {
                super::schemas::or_null(&mut member);
            }
            for schema in schemas {
                self.object(schema).properties.insert(name.to_owned(), member.clone());
            }
        }
        for schema in PLACEMENTS {
            self.object(schema).required.retain(|name| name != "quantity");
        }
    }

    fn object(&mut self, name: &str) -> &mut Object {
        let Some(RefOr::T(Schema::Object(object))) = self.schemas.get_mut(name) else {
            unreachable!("{name} is the schema of an object")
        };
        object
    }
}
