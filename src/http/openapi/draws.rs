//! The descriptions of the draw routes.

use serde_json::json;
use utoipa::openapi::Required;
use utoipa::openapi::schema::Type;

use super::parameter::{consistency, query, unicode_name};
use super::route_doc::RouteDoc;
use crate::api::ProblemKind as K;
use crate::http::items::draw::{Draw, SetDrawValue};
use crate::http::problem::draws::ALREADY_DRAWN;

/// The members that draws add to published schemas.
pub(super) const MEMBERS: [(&str, &str, Type, &str); 4] = [
    ("Problem", "number", Type::Integer, "With `not-admitted`: the buyer's number, once drawn."),
    ("Problem", "mark", Type::Integer, "With `not-admitted`: lower numbers are admitted."),
    ("Problem", "retry_after_ms", Type::Integer, "With `not-admitted`: the least time to wait."),
    ("Availability", "mark", Type::Integer, "In `/v1/stock` only: the mark of the item's draw."),
];

pub(crate) fn read_draw() -> RouteDoc {
    RouteDoc::read("draw", "Reads an item's draw, from the local replica by default")
        .with(query("buyer", unicode_name(), "Adds this buyer's number. Write a plus as `%2B`."))
        .with(consistency())
        .returns::<Draw>(200, "The draw. A local read without `buyer` may be cached for a second.")
        .or(&[K::NotFound])
}

pub(crate) fn set_draw_value() -> RouteDoc {
    RouteDoc::change("draw", "Sets the public random value, once; nothing is sold without it")
        .body::<SetDrawValue>(Required::True)
        .example(json!({"value": "5f0c9e41b7a2d836"}))
        .returns::<Draw>(200, "The draw has this value. The call is safe to repeat.")
        .or(&[K::NotFound])
        .or(&[ALREADY_DRAWN])
}

pub(crate) fn reveal_draw_key() -> RouteDoc {
    RouteDoc::read("draw", "Returns the draw with its secret key, for a CDN worker")
        .returns::<Draw>(200, "The draw and its key. Nothing is changed or made public.")
        .or(&[K::NotFound, K::Validation, K::BodyTimeout, K::TooLarge])
}
