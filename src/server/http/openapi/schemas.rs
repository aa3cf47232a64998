//! Adjusts the derived schemas: optional request fields take `null`, integers get a format, and
//! batch operations get names.

use std::collections::BTreeSet;

use utoipa::openapi::schema::{
    AnyOfBuilder, Discriminator, KnownFormat, Object, Schema, SchemaFormat, SchemaType, Type,
};
use utoipa::openapi::{Ref, RefOr};

use super::SchemaRegistry;
use super::tree::{name_of, visit};

/// The requests whose types say which members take `null`: their optional `quantity` does not.
const PLACEMENTS: [&str; 2] = ["PlaceHold", "PlaceOperation"];

impl SchemaRegistry {
    /// Allows `null` for every optional field of a request body, at any depth.
    pub(super) fn allow_null(&mut self) {
        let mut pending = std::mem::take(&mut self.bodies);
        let mut done = BTreeSet::from(PLACEMENTS.map(String::from));
        while let Some(name) = pending.pop() {
            let Some(schema) = self.schemas.get_mut(&name).filter(|_| done.insert(name)) else {
                continue;
            };
            visit(schema, &mut |inner| {
                pending.extend(name_of(inner).map(str::to_owned));
                let RefOr::T(Schema::Object(object)) = inner else { return };
                for (name, field) in &mut object.properties {
                    if !object.required.contains(name) {
                        or_null(field);
                    }
                }
            });
        }
    }

    /// Gives `int64` to every integer that lacks a format. Generators would choose 32 bits.
    pub(super) fn widen_integers(&mut self) {
        for schema in self.schemas.values_mut() {
            visit(schema, &mut |inner| {
                if let RefOr::T(Schema::Object(object)) = inner
                    && is_integer(&object.schema_type)
                {
                    object.format.get_or_insert(SchemaFormat::KnownFormat(KnownFormat::Int64));
                }
            });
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

fn is_integer(kind: &SchemaType) -> bool {
    match kind {
        SchemaType::Type(only) => *only == Type::Integer,
        SchemaType::Array(several) => several.contains(&Type::Integer),
        SchemaType::AnyValue => false,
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
    let choice = AnyOfBuilder::new().item(schema).item(Object::with_type(Type::Null));
    Schema::AnyOf(choice.build()).into()
}
