//! The descriptions of the draw routes.

use serde_json::json;
use utoipa::openapi::Required;

use super::parameter::{consistency, query, unicode_name};
use super::route_doc::RouteDoc;
use crate::api::ProblemKind as K;
use crate::server::http::items::draw::{Draw, SetDrawValue};
use crate::server::http::problem::draws::ALREADY_DRAWN;

pub(crate) fn read_draw() -> RouteDoc {
    RouteDoc::read("draw", "Reads an item's draw, from the local replica by default")
        .with(query("buyer", unicode_name(), "Adds this buyer's number. Write a plus as `%2B`."))
        .with(consistency())
        .returns::<Draw>(200, "The draw. A local read without `buyer` may be cached for a second.")
}

pub(crate) fn set_draw_value() -> RouteDoc {
    RouteDoc::change("draw", "Sets the public random value, once; nothing is sold without it")
        .body::<SetDrawValue>(Required::True)
        .example(json!({"value": "5f0c9e41b7a2d836"}))
        .returns::<Draw>(200, "The draw has this value. The call is safe to repeat.")
        .or(&[ALREADY_DRAWN])
}

pub(crate) fn reveal_draw_key() -> RouteDoc {
    RouteDoc::read("draw", "Returns the draw with its secret key, for a CDN worker")
        .returns::<Draw>(200, "The draw and its key. Nothing is changed or made public.")
        .or(&[K::Validation, K::BodyTimeout, K::TooLarge])
}
