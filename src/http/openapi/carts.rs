//! The members that carts add to placements, holds and problems.

use utoipa::openapi::schema::{ArrayBuilder, ObjectBuilder, Schema, SchemaType, Type};
use utoipa::openapi::{Ref, RefOr};

use super::SchemaRegistry;
use super::parameter::unicode_name;
use crate::ledger::cart::LINES_MAX;

/// Schema, member, type and description.
const MEMBERS: [(&str, &str, Type, &str); 6] = [
    ("Hold", "cart", Type::String, "For a line: the id of its cart."),
    ("Hold", "gathering", Type::Boolean, "True while a cart does not have all its lines."),
    ("Hold", "line_count", Type::Integer, "For a cart: the number of its lines."),
    ("Problem", "cart", Type::String, "With `part-of-cart`: the id of the cart."),
    ("Problem", "line", Type::Integer, "For a refused cart: the index of the refused line."),
    ("Problem", "item", Type::String, "For a refused cart: the item of the refused line."),
];

impl SchemaRegistry {
    /// Adds the members. `PlaceHold` must be complete, because `CartLine` is derived from it.
    pub(super) fn add_cart_members(&mut self) {
        if let Some(RefOr::T(Schema::Object(mut line))) = self.schemas.get("PlaceHold").cloned() {
            line.description = Some("A hold that ends with its cart, for the same buyer.".into());
            line.properties.retain(|name, _| name != "ttl_ms" && name != "wait_ms");
            line.properties.insert("item".to_owned(), unicode_name());
            line.required.push("item".to_owned());
            self.schemas.insert("CartLine".to_owned(), Schema::Object(line).into());
        }
        let list = |of: &str, description: &str| {
            let list = ArrayBuilder::new().items(Ref::from_schema_name(of));
            list.max_items(Some(LINES_MAX)).description(Some(description))
        };
        let asked = "Further holds, placed all or none. Needs `buyer` and schema version 5.";
        let or_null = SchemaType::Array(vec![Type::Array, Type::Null]);
        self.add_member("PlaceHold", "lines", list("CartLine", asked).schema_type(or_null).into());
        let shown = "A cart's lines, in the order of the request. Omitted in lists, batches, \
                     receipts and problems, and if a line's shard did not answer in time.";
        self.add_member("Hold", "lines", list("Hold", shown).into());
        for (schema, name, kind, description) in MEMBERS {
            let member = ObjectBuilder::new().schema_type(kind).description(Some(description));
            self.add_member(schema, name, member.into());
        }
    }

    fn add_member(&mut self, schema: &str, name: &str, member: RefOr<Schema>) {
        if let Some(RefOr::T(Schema::Object(object))) = self.schemas.get_mut(schema) {
            object.properties.insert(name.to_owned(), member);
        }
    }
}
