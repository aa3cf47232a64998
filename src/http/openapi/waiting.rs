//! The members and the state that waiting lists add to the published schemas.

use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{KnownFormat, Object, ObjectBuilder, Schema, SchemaFormat, Type};

use super::SchemaRegistry;
use crate::api;

const AHEAD: &str = "While the hold is `waiting`: the number of holds that have waited longer.";
const UNITS: &str = "The units that waiting holds ask for; absent without a waiting list.";

/// Schema, member and description.
const COUNTS: [(&str, &str, &str); 6] = [
    ("Hold", "ahead", AHEAD),
    ("Hold", "wait_ms", "The `wait_ms` of the placement. Omitted inside a problem."),
    ("Problem", "ahead", AHEAD),
    ("Problem", "waiting", UNITS),
    ("Availability", "waiting", UNITS),
    ("Availability", "waiting_holds", "The waiting holds; absent without a waiting list."),
];

impl SchemaRegistry {
    /// Call this before optional members become nullable.
    pub(super) fn add_waiting(&mut self) {
        let of =
            |kind: Type, text: &str| ObjectBuilder::new().schema_type(kind).description(Some(text));
        let count = |text| of(Type::Integer, text).minimum(Some(0));
        for (schema, name, text) in COUNTS {
            self.edit(schema, |object| add(object, name, count(text)));
        }
        let text = "With `wait_ms`: the time at which the hold got its units, if it did.";
        let format = || Some(SchemaFormat::KnownFormat(KnownFormat::DateTime));
        self.edit("Hold", |hold| add(hold, "offered_at", of(Type::String, text).format(format())));
        let text = "If too few units are free, the hold joins the item's waiting list for up to \
                    this many ms (202). Needs `buyer`, and a `quantity` of at most 100.";
        let wait_ms = || count(text).minimum(Some(1)).maximum(Some(api::TTL_MS_MAX));
        for schema in ["PlaceHold", "Operation"] {
            self.edit(schema, |object| {
                if ["item", "quantity"].iter().all(|name| object.properties.contains_key(*name))
                    || schema == "PlaceHold"
                {
                    add(object, "wait_ms", wait_ms());
                }
            });
        }
        self.edit("HoldState", |it| it.enum_values.get_or_insert_default().push("waiting".into()));
    }

    /// Changes a schema, or each of its variants.
    fn edit(&mut self, schema: &str, change: impl Fn(&mut Object)) {
        let Some(schema) = self.schemas.get_mut(schema) else { return };
        let variants = match schema {
            RefOr::T(Schema::OneOf(choice)) => &mut choice.items[..],
            RefOr::T(_) | RefOr::Ref(_) => std::slice::from_mut(schema),
        };
        for variant in variants {
            if let RefOr::T(Schema::Object(object)) = variant {
                change(object);
            }
        }
    }
}

fn add(object: &mut Object, name: &str, member: ObjectBuilder) {
    object.properties.insert(name.to_owned(), member.into());
}
