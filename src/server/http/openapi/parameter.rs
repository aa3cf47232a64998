//! Parameters and the small schemas they share.

use holdfast_client::api;
use utoipa::PartialSchema;
use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::schema::{KnownFormat, ObjectBuilder, Schema, SchemaFormat, Type};
use utoipa::openapi::{RefOr, Required};

pub(crate) fn parameter(
    name: &str,
    place: ParameterIn,
    required: bool,
    schema: RefOr<Schema>,
    description: &str,
) -> Parameter {
    ParameterBuilder::new()
        .name(name)
        .parameter_in(place)
        .required(if required { Required::True } else { Required::False })
        .description(Some(description))
        .schema(Some(schema))
        .build()
}

pub(crate) fn text() -> RefOr<Schema> {
    String::schema()
}

pub(crate) fn id() -> RefOr<Schema> {
    name("^[!-.0-~]([ -.0-~]*[!-.0-~])?$")
}

pub(crate) fn key() -> RefOr<Schema> {
    name("^[!-~]([ -~]*[!-~])?$")
}

pub(crate) fn unicode_name() -> RefOr<Schema> {
    name(r"^[^\x00-\x20\x7f-\x9f]([^\x00-\x1f\x7f-\x9f]*[^\x00-\x20\x7f-\x9f])?$")
}

fn name(pattern: &str) -> RefOr<Schema> {
    ObjectBuilder::new()
        .schema_type(Type::String)
        .min_length(Some(1))
        .max_length(Some(api::ID_BYTES_MAX))
        .pattern(Some(pattern))
        .build()
        .into()
}

pub(crate) fn integer(min: u64, max: u64) -> RefOr<Schema> {
    let bound = |n: u64| Some(i64::try_from(n).unwrap_or(i64::MAX));
    let format = i32::try_from(max).map_or(KnownFormat::Int64, |_| KnownFormat::Int32);
    ObjectBuilder::new()
        .schema_type(Type::Integer)
        .format(Some(SchemaFormat::KnownFormat(format)))
        .minimum(bound(min))
        .maximum(bound(max))
        .into()
}

pub(crate) fn one_of(values: &[&str]) -> RefOr<Schema> {
    ObjectBuilder::new().schema_type(Type::String).enum_values(Some(values.iter().copied())).into()
}

/// An optional query parameter.
pub(crate) fn query(name: &str, schema: RefOr<Schema>, description: &str) -> Parameter {
    parameter(name, ParameterIn::Query, false, schema, description)
}

pub(crate) fn limit() -> Parameter {
    query("limit", integer(1, api::LIST_LIMIT_MAX.into()), "The page size; 100 by default.")
}

pub(crate) fn cursor() -> Parameter {
    query("cursor", text(), "The `next_cursor` of the previous page.")
}

pub(crate) fn consistency() -> Parameter {
    let description = "Reads from this node's replica, from the leader, or through a read index.";
    query("consistency", one_of(&["local", "leader", "linearizable"]), description)
}

pub(crate) fn dry_run() -> Parameter {
    query("dry_run", one_of(&["true", "false"]), "Returns the plan and changes nothing.")
}
