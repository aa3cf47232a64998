//! Members of bodies that the published structs of [`crate::api`] do not have.

use utoipa::ToSchema;
use utoipa::openapi::schema::{ObjectBuilder, Schema, Type};
use utoipa::openapi::{Ref, RefOr};

use super::SchemaRegistry;
use crate::http::items::draw::DrawSource;
use crate::http::items::settings::WaitingList;

/// Schema, member, type and description.
const MEMBERS: [(&str, &str, Type, &str); 7] = [
    (
        "Cluster",
        "open_on_public_address",
        Type::Boolean,
        "True if this node listens beyond the loopback and requires no token; absent otherwise.",
    ),
    ("Joined", "access", Type::Object, "The cluster's access revision and mode, if it has any."),
    ("Receipt", "detail", Type::String, "With `voided`: a sentence on the limits of a void."),
    (
        "PutItem",
        "buyer_required",
        Type::Boolean,
        "Whether a placement without `buyer` is refused with 422; false when absent. Set it \
         beside every `limit_per_buyer`. Needs schema version 4.",
    ),
    (
        "Item",
        "buyer_required",
        Type::Boolean,
        "True if a placement without `buyer` is refused; absent otherwise.",
    ),
    (
        "Hold",
        "confirm_reference",
        Type::String,
        "The `reference` of the confirm that sold the hold. Stored from schema version 4 on. \
         Omitted inside a problem.",
    ),
    (
        "Hold",
        "release_reason",
        Type::String,
        "The `reason` of the release that ended the hold. Stored from schema version 4 on. \
         Omitted inside a problem.",
    ),
];

impl SchemaRegistry {
    /// Adds an optional member of type `T` to each of `schemas`.
    fn add_object<T: ToSchema>(&mut self, schemas: &[&str], name: &str) {
        self.schemas.insert(T::name().into_owned(), T::schema());
        for schema in schemas {
            if let Some(RefOr::T(Schema::Object(object))) = self.schemas.get_mut(*schema) {
                object.properties.insert(name.to_owned(), Ref::from_schema_name(T::name()).into());
            }
        }
    }

    /// Adds the members to their schemas.
    pub(super) fn add_members(&mut self) {
        self.add_object::<DrawSource>(&["PutItem", "Item"], "draw");
        self.add_object::<WaitingList>(&["PutItem", "Item"], "waiting");
        for (schema, name, kind, description) in
            MEMBERS.iter().cloned().chain(super::draws::MEMBERS)
        {
            if let Some(RefOr::T(Schema::Object(object))) = self.schemas.get_mut(schema) {
                let member = ObjectBuilder::new().schema_type(kind).description(Some(description));
                object.properties.insert(name.to_owned(), member.into());
            }
        }
    }
}
