//! Draw routes: read a draw or a buyer's number, set the value, and reveal the key.

use axum::http::StatusCode;
use holdfast_client::api::ProblemKind;
use holdfast_ledger::shop::draw::{DRAW_TEXT_BYTES_MAX, DrawRules, ItemUse};
use holdfast_ledger::{Answer, Command, DrawReply, DrawValue, ItemName, ItemView};
use serde::Serialize;
use utoipa::ToSchema;
use utoipa::openapi::Required;

use super::{conditions, spread};
use crate::http::openapi::parameter::{consistency, query, unicode_name};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::draws::ALREADY_DRAWN;
use crate::http::problem::{BrokenRule, HttpError, Origin};
use crate::http::request::HttpCall;
use crate::http::request::fields::Fields;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::service::DrawView;
use crate::shard::Consistency;

/// Admits buyers in a random order that anyone can check. Every placement then needs a `buyer`.
/// When it is added, it needs a future `sale.opens_at` and an item without
/// holds. It cannot be changed or removed.
#[derive(Debug, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct DrawSource {
    /// Names a public random value that nobody knows yet, such as a round of a beacon.
    #[schema(min_length = 1, max_length = 256)]
    pub(crate) source: String,
}

/// The request that draws.
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SetDrawValue {
    /// The value exactly as the source published it. It is hashed as text, so case matters.
    #[schema(min_length = 1, max_length = 256, pattern = "^[!-~]([ -~]*[!-~])?$")]
    value: String,
}

/// An item's draw.
#[derive(Serialize, ToSchema)]
pub(crate) struct Draw {
    /// The announced source of the value.
    source: String,
    /// `sha256:` and the hash of the key's 32 bytes. Publish it before the value is known.
    commitment: String,
    /// The public random value; null until it is drawn.
    value: Option<String>,
    /// Buyers with a lower number are admitted. It rises from 0 to at most 2^52, and never falls.
    mark: u64,
    /// The units that are neither held nor sold, from this node's replicas.
    available: u64,
    /// The key in hexadecimal. Public once the item is closed or `sale.closes_at` has passed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key: Option<String>,
    /// With `buyer`, once drawn: the first 52 bits of HMAC-SHA-256(key, value, a zero byte, buyer).
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    number: Option<u64>,
    /// With `buyer`: whether the number is below the mark.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    admitted: Option<bool>,
}

/// The optional members that a response shows.
#[derive(Clone, Copy, Default)]
struct DrawDetail<'a> {
    buyer: Option<&'a str>,
    key: bool,
}

impl Draw {
    fn of(draw: DrawView, detail: DrawDetail<'_>) -> Draw {
        let DrawView { source, key, is_over, value, mark, available, number } = draw;
        Draw {
            source,
            commitment: key.commitment(),
            value,
            mark,
            available,
            key: (detail.key || is_over).then(|| key.to_hex()),
            number,
            admitted: detail.buyer.map(|_| number.is_some_and(|number| number < mark)),
        }
    }
}

/// Reads the member `draw` of an item's definition.
pub(super) fn read_rules(draw: &mut Fields<'_>) -> DrawRules {
    let source = draw.required().text("source", DRAW_TEXT_BYTES_MAX);
    DrawRules { source: source.unwrap_or_default().into_owned() }
}

/// Refuses to add a draw to an item that has had holds on any shard. The ledger sees only the
/// home shard.
pub(super) async fn check_addition(
    state: &HttpState,
    call: &HttpCall,
    name: &ItemName,
) -> Result<(), HttpError> {
    let lacks_draw = |it: &ItemView| !it.deleting && it.definition.settings.draw.is_none();
    let Some(item) = spread::read(state, call, name).await?.filter(|it| lacks_draw(it)) else {
        return Ok(());
    };
    // A copy that has not heard of a later opening would go on selling after this check.
    let (item, status) = spread::await_propagation(state, call, item).await?;
    if status != StatusCode::OK {
        let detail = "The item's last change has not reached all its shards, so nothing was \
                      changed. Add the draw again once `holdfast status` shows that all sell.";
        return Err(HttpError::new(ProblemKind::NotServing, detail));
    }
    let uses = state.gateway.earlier_uses(&item, call.deadline()?).await;
    let uses = uses.map_err(|reply| HttpError::from(reply).for_read())?;
    let uses = uses.ok_or_else(HttpError::late_read)?;
    if uses.contains(&ItemUse::Holds) {
        let rule = "cannot be added to an item that has had holds";
        return Err(HttpError::invalid("draw", BrokenRule::Predicate(rule.into())));
    }
    Ok(())
}

/// `GET /v1/items/{item}/draw`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&["buyer", "consistency"])?;
    let name = call.item()?;
    let buyer = parameters.id("buyer")?;
    let consistency = parameters.consistency(Consistency::Local)?;
    let (_, origin) = state.find_item(call, &name, consistency).await?;
    let detail = DrawDetail { buyer: buyer.as_deref(), key: false };
    let mut response = show(state, call, &name, origin, detail).await?;
    if consistency == Consistency::Local && buyer.is_none() {
        response::cache_for_a_second(&mut response, call);
    }
    Ok(response)
}

pub(crate) fn read_doc() -> RouteDoc {
    RouteDoc::read("draw", "Reads an item's draw, from the local replica by default")
        .with(query("buyer", unicode_name(), "Adds this buyer's number. Write a plus as `%2B`."))
        .with(consistency())
        .returns::<Draw>(200, "The draw. A local read without `buyer` may be cached for a second.")
}

/// `POST /v1/items/{item}/draw`
pub(crate) async fn set_value(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let name = call.item()?;
    let mut fields = call.fields()?;
    let value = fields.required().text("value", DRAW_TEXT_BYTES_MAX);
    let set = DrawValue { name: name.clone(), value: fields.finish_with(value)?.into_owned() };
    conditions::check(state, call).await?;
    let (answer, origin) = state.change(call, Command::DrawValue(set)).await?;
    let Answer::Draw(reply) = answer else {
        return Err(HttpError::unexpected(&answer).with_origin(origin));
    };
    let failure = match reply {
        DrawReply::Drawn => {
            // The value is set, so a failure must not claim that nothing was done.
            let response = show(state, call, &name, origin, DrawDetail::default()).await;
            return response.map_err(|_| HttpError::unknown());
        }
        DrawReply::OtherValue => {
            HttpError::new(ALREADY_DRAWN, "The draw has another value, which cannot be changed.")
        }
        DrawReply::NoDraw => no_draw(),
    };
    Err(failure.with_origin(origin))
}

pub(crate) fn set_value_doc() -> RouteDoc {
    RouteDoc::change("draw", "Sets the public random value, once; nothing is sold without it")
        .conditional()
        .body::<SetDrawValue>(Required::True)
        .returns::<Draw>(200, "The draw has this value. The call is safe to repeat.")
        .or(&[ALREADY_DRAWN])
}

/// `POST /v1/items/{item}/draw/key`: a POST, so that the audit log records each disclosure.
pub(crate) async fn reveal_key(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    call.optional_fields()?.finish()?;
    let name = call.item()?;
    let (_, origin) = state.find_item(call, &name, Consistency::Leader).await?;
    show(state, call, &name, origin, DrawDetail { buyer: None, key: true }).await
}

pub(crate) fn reveal_key_doc() -> RouteDoc {
    RouteDoc::read("draw", "Returns the draw with its secret key, for a CDN worker")
        .returns::<Draw>(200, "The draw and its key. Nothing is changed or made public.")
        .or(&[ProblemKind::Validation, ProblemKind::BodyTimeout, ProblemKind::TooLarge])
}

/// Responds with the draw from the local replicas, once the home shard has reached `origin`.
async fn show(
    state: &HttpState,
    call: &HttpCall,
    name: &ItemName,
    origin: Origin,
    detail: DrawDetail<'_>,
) -> HandlerResult {
    state.reach(&origin, call.deadline()?).await?;
    let home = state.homes()?.of(name.borrowed());
    let draw = state.gateway.draw(home, name.borrowed(), detail.buyer).ok_or_else(no_draw)?;
    let body = Draw::of(draw, detail);
    let mut response = response::json(StatusCode::OK, &body, &origin);
    response::set_caching(&mut response, "no-store");
    Ok(response)
}

fn no_draw() -> HttpError {
    let detail = "The item has no draw. One can be added to its definition before its sale opens.";
    HttpError::new(ProblemKind::NotFound, detail)
}
