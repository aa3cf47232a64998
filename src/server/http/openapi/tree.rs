//! Walks the schemas within a schema.

use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{AdditionalProperties, ArrayItems, Schema};

/// Returns the name of the schema to which a reference leads.
pub(super) fn name_of(schema: &RefOr<Schema>) -> Option<&str> {
    let RefOr::Ref(reference) = schema else { return None };
    reference.ref_location.rsplit('/').next()
}

/// Calls `change` for each schema within `schema`, and then for `schema`. Follows no reference.
pub(super) fn visit(schema: &mut RefOr<Schema>, change: &mut dyn FnMut(&mut RefOr<Schema>)) {
    for inner in children(schema) {
        visit(inner, change);
    }
    change(schema);
}

fn children(schema: &mut RefOr<Schema>) -> Vec<&mut RefOr<Schema>> {
    let RefOr::T(schema) = schema else { return Vec::new() };
    let mut children = Vec::new();
    if let Schema::OneOf(choice) = schema {
        children.extend(&mut choice.items);
    } else if let Schema::AnyOf(choice) = schema {
        children.extend(&mut choice.items);
    } else if let Schema::AllOf(parts) = schema {
        children.extend(&mut parts.items);
    } else if let Schema::Array(list) = schema {
        if let ArrayItems::RefOrSchema(item) = &mut list.items {
            children.push(item.as_mut());
        }
    } else if let Schema::Object(object) = schema {
        children.extend(object.properties.values_mut());
        if let Some(AdditionalProperties::RefOr(value)) =
            object.additional_properties.as_deref_mut()
        {
            children.push(value);
        }
    }
    children
}
