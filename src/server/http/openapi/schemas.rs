//! Adjusts the derived schemas: optional request fields take `null`, batch operations get names.

use utoipa::openapi::schema::{
    AdditionalProperties, ArrayItems, Discriminator, Object, Schema, SchemaType, Type,
};
use utoipa::openapi::{Ref, RefOr};

use super::{SchemaRegistry, either};

/// The requests whose types say which members take `null`: their optional `quantity` does not.
const PLACEMENTS: [&str; 2] = ["PlaceHold", "PlaceOperation"];

impl SchemaRegistry {
    /// Allows `null` for every optional field of a request body, at any depth.
    pub(super) fn allow_null(&mut self, schema: &mut RefOr<Schema>) {
        if let RefOr::Ref(reference) = schema {
            let name = reference.ref_location.rsplit('/').next().unwrap_or_default();
            if !PLACEMENTS.contains(&name)
                && self.nullable.insert(name.to_owned())
                && let Some(mut named) = self.schemas.remove(name)
            {
                self.allow_null(&mut named);
                self.schemas.insert(name.to_owned(), named);
            }
        } else if let RefOr::T(Schema::OneOf(choice)) = schema {
            choice.items.iter_mut().for_each(|item| self.allow_null(item));
        } else if let RefOr::T(Schema::Array(list)) = schema
            && let ArrayItems::RefOrSchema(item) = &mut list.items
        {
            self.allow_null(item);
        } else if let RefOr::T(Schema::Object(object)) = schema {
            if let Some(AdditionalProperties::RefOr(value)) =
                object.additional_properties.as_deref_mut()
            {
                self.allow_null(value);
            }
            for (name, field) in &mut object.properties {
                self.allow_null(field);
                if !object.required.contains(name) {
                    or_null(field);
                }
            }
        }
    }

    /// Moves each variant of `Operation` into a schema of its own, such as `PlaceOperation`. Code
    /// generators number the variants that have no name.
    pub(super) fn name_operations(&mut self) {
        let Some(RefOr::T(Schema::OneOf(choice))) = self.schemas.get_mut("Operation") else {
            return;
        };
        let mut discriminator = Discriminator::new("op");
        let mut named = Vec::new();
        for variant in &mut choice.items {
            let json = serde_json::to_value(&*variant).expect("a schema serialises");
            let op = json["properties"]["op"]["enum"][0].as_str().expect("`op` is the tag");
            let name = format!("{}{}Operation", op[..1].to_uppercase(), &op[1..]);
            let reference = Ref::from_schema_name(&name);
            discriminator.mapping.insert(op.to_owned(), reference.ref_location.clone());
            named.push((name, std::mem::replace(variant, reference.into())));
        }
        choice.discriminator = Some(discriminator);
        self.schemas.extend(named);
    }
}

fn or_null(field: &mut RefOr<Schema>) {
    if let RefOr::T(Schema::Object(object)) = field {
        if let SchemaType::Type(only) = &object.schema_type {
            object.schema_type = SchemaType::Array(vec![only.clone(), Type::Null]);
        }
    } else {
        *field = nullable(field.clone());
    }
}

/// Returns a schema that also accepts `null`.
pub(crate) fn nullable(schema: RefOr<Schema>) -> RefOr<Schema> {
    either(schema, Object::with_type(Type::Null).into())
}
