//! Members of bodies that the published structs of [`crate::api`] do not have.

use utoipa::ToSchema;
use utoipa::openapi::schema::{
    ArrayBuilder, KnownFormat, Object, ObjectBuilder, Schema, SchemaFormat, SchemaType, Type,
};
use utoipa::openapi::{Ref, RefOr};

use super::SchemaRegistry;
use super::parameter::{text, unicode_name};
use crate::api;
use crate::server::http::items::draw::DrawSource;
use crate::server::http::items::settings::WaitingList;
use crate::server::ledger::cart::LINES_MAX;
use crate::server::ledger::seats::HOLD_UNITS_MAX;

const PLACEMENTS: &[&str] = &["PlaceHold", "PlaceOperation"];
const FINISHES: &[&str] = &["ConfirmHold", "ConfirmOperation", "ReturnHold", "ReturnOperation"];
const HOLD: &[&str] = &["Hold"];
const PROBLEM: &[&str] = &["Problem"];
const AVAILABILITY: &[&str] = &["Availability"];

impl SchemaRegistry {
    /// Adds the members. Call this after the batch operations have their names, and before optional
    /// members become nullable.
    pub(super) fn add_members(&mut self) {
        let about = "True if this node listens beyond the loopback and requires no token; absent \
                     otherwise.";
        self.add(&["Cluster"], "open_on_public_address", flag(about));
        let about = "The cluster's access revision and mode, if it has any.";
        self.add(&["Joined"], "access", described(Type::Object, about));
        let about = "With `voided`: a sentence on the limits of a void.";
        self.add(&["Receipt"], "detail", string(about));
        let about = "Whether a placement without `buyer` is refused with 422; false when absent. \
                     Set it beside every `limit_per_buyer`. Needs schema version 4.";
        self.add(&["PutItem"], "buyer_required", flag(about));
        let about = "True if a placement without `buyer` is refused; absent otherwise.";
        self.add(&["Item"], "buyer_required", flag(about));
        let about = "The `reference` of the confirm that sold the hold. Stored from schema version \
                     4 on. Omitted inside a problem.";
        self.add(HOLD, "confirm_reference", string(about));
        let about = "The `reason` of the release that ended the hold. Stored from schema version 4 \
                     on. Omitted inside a problem.";
        self.add(HOLD, "release_reason", string(about));
        self.add_draw_members();
        self.add_waiting_members();
        self.add_unit_members();
        self.add_cart_members();
    }

    fn add_draw_members(&mut self) {
        self.add_setting::<DrawSource>("draw");
        self.add(PROBLEM, "number", number("With `not-admitted`: the buyer's number, once drawn."));
        self.add(PROBLEM, "mark", number("With `not-admitted`: lower numbers are admitted."));
        self.add(PROBLEM, "retry_after_ms", number("With `not-admitted`: the least time to wait."));
        self.add(AVAILABILITY, "mark", number("In `/v1/stock` only: the mark of the item's draw."));
    }

    fn add_waiting_members(&mut self) {
        self.add_setting::<WaitingList>("waiting");
        let count = |about| number(about).minimum(Some(0));
        let about = "While the hold is `waiting`: the number of holds that have waited longer.";
        self.add(&["Hold", "Problem"], "ahead", count(about));
        let about = "The `wait_ms` of the placement. Omitted inside a problem.";
        self.add(HOLD, "wait_ms", count(about));
        let about = "The units that waiting holds ask for; absent without a waiting list.";
        self.add(&["Problem", "Availability"], "waiting", count(about));
        let about = "The waiting holds; absent without a waiting list.";
        self.add(AVAILABILITY, "waiting_holds", count(about));
        let about = "With `wait_ms`: the time at which the hold got its units, if it did.";
        let format = SchemaFormat::KnownFormat(KnownFormat::DateTime);
        self.add(HOLD, "offered_at", string(about).format(Some(format)));
        let about = "If too few units are free, the hold joins the item's waiting list for up to \
                     this many ms (202). Needs `buyer`, and a `quantity` of at most 100.";
        let wait_ms = number(about).minimum(Some(1)).maximum(Some(api::TTL_MS_MAX));
        self.add(PLACEMENTS, "wait_ms", wait_ms);
        self.object("HoldState").enum_values.get_or_insert_default().push("waiting".into());
    }

    fn add_unit_members(&mut self) {
        let units = |about| list(text(), HOLD_UNITS_MAX, about).min_items(Some(1));
        let about = "Holds these units, all or none. Without it, `quantity` is required.";
        self.add(PLACEMENTS, "units", units(about));
        self.add(PLACEMENTS, "category", string("Chooses the best units of this category."));
        self.add(PLACEMENTS, "section", string("Chooses the best units of this section."));
        self.add(PLACEMENTS, "row", string("Chooses the best units in rows of this name."));
        self.add(PLACEMENTS, "adjacent", flag("Accepts only units side by side."));
        self.add(FINISHES, "units", units("The named units to act on; all when absent."));
        let about = "The named units. A sold hold lists those that it still has.";
        self.add(HOLD, "units", units(about));
        self.add(HOLD, "adjacent", flag("With `units`: whether they lie side by side."));
        self.add(AVAILABILITY, "named_units", flag("Present and true if the item has sections."));
        self.add(PROBLEM, "units", units("With `units-taken`: the units that are not free."));
    }

    fn add_cart_members(&mut self) {
        let about = "A cart's lines, in the order of the request. Omitted in lists, batches, \
                     receipts and problems, and if a line's shard did not answer in time.";
        self.add(HOLD, "lines", list(Ref::from_schema_name("Hold").into(), LINES_MAX, about));
        self.add(HOLD, "cart", string("For a line: the id of its cart."));
        self.add(HOLD, "gathering", flag("True while a cart does not have all its lines."));
        self.add(HOLD, "line_count", number("For a cart: the number of its lines."));
        self.add(PROBLEM, "cart", string("With `part-of-cart`: the id of the cart."));
        self.add(PROBLEM, "line", number("For a refused cart: the index of the refused line."));
        self.add(PROBLEM, "item", string("For a refused cart: the item of the refused line."));
    }

    /// Makes `quantity` optional, derives `CartLine` from `PlaceHold`, and adds `lines`. Call this
    /// after optional members have become nullable.
    pub(super) fn complete_placements(&mut self) {
        for schema in PLACEMENTS {
            self.object(schema).required.retain(|name| name != "quantity");
        }
        let mut line = self.object("PlaceHold").clone();
        line.description = Some("A hold that ends with its cart, for the same buyer.".into());
        line.properties.retain(|name, _| name != "ttl_ms" && name != "wait_ms");
        line.properties.insert("item".to_owned(), unicode_name());
        line.required.push("item".to_owned());
        self.schemas.insert("CartLine".to_owned(), Schema::Object(line).into());
        let about = "Further holds, placed all or none. Needs `buyer` and schema version 5.";
        let lines = list(Ref::from_schema_name("CartLine").into(), LINES_MAX, about);
        let or_null = SchemaType::Array(vec![Type::Array, Type::Null]);
        self.add(&["PlaceHold"], "lines", lines.schema_type(or_null));
    }

    /// Adds a member of type `T` to the definition of an item.
    fn add_setting<T: ToSchema>(&mut self, name: &str) {
        self.schemas.insert(T::name().into_owned(), T::schema());
        self.add(&["PutItem", "Item"], name, Ref::from_schema_name(T::name()));
    }

    /// Adds an optional member to each of `schemas`.
    fn add(&mut self, schemas: &[&str], name: &str, member: impl Into<RefOr<Schema>>) {
        let member = member.into();
        for schema in schemas {
            self.object(schema).properties.insert(name.to_owned(), member.clone());
        }
    }

    fn object(&mut self, name: &str) -> &mut Object {
        let Some(RefOr::T(Schema::Object(object))) = self.schemas.get_mut(name) else {
            unreachable!("{name} is the schema of an object")
        };
        object
    }
}

fn described(kind: Type, about: &str) -> ObjectBuilder {
    ObjectBuilder::new().schema_type(kind).description(Some(about))
}

fn flag(about: &str) -> ObjectBuilder {
    described(Type::Boolean, about)
}

fn number(about: &str) -> ObjectBuilder {
    described(Type::Integer, about)
}

fn string(about: &str) -> ObjectBuilder {
    described(Type::String, about)
}

fn list(of: RefOr<Schema>, max: usize, about: &str) -> ArrayBuilder {
    ArrayBuilder::new().items(of).max_items(Some(max)).description(Some(about))
}
