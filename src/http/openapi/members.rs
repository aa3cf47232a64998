//! Members of bodies that the published structs of [`crate::api`] do not have.

use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{ObjectBuilder, Schema, Type};

use super::SchemaRegistry;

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
    /// Adds the members to their schemas.
    pub(super) fn add_members(&mut self) {
        for (schema, name, kind, description) in MEMBERS {
            if let Some(RefOr::T(Schema::Object(object))) = self.schemas.get_mut(schema) {
                let member = ObjectBuilder::new().schema_type(kind).description(Some(description));
                object.properties.insert(name.to_owned(), member.into());
            }
        }
    }
}
