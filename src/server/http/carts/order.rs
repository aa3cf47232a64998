//! Reads the request for a cart.

use std::collections::BTreeMap;

use holdfast_ledger::shop::cart::{CartOrder, LINES_MAX};
use holdfast_ledger::shop::seats::UnitChoice;
use holdfast_ledger::{NameRef, Place};

use crate::http::holds::{PlaceFields, replacements};
use crate::http::problem::HttpError;
use crate::http::request::fields::Fields;
use crate::http::request::json::Json;

/// Reads a placement with the given, non-empty `lines`. The caller finishes `fields`, and passes
/// the order to [`checked`].
pub(crate) fn read<'a>(
    fields: &mut Fields<'a>,
    lines: Vec<Json<'a>>,
    name: NameRef<'_>,
    key: &str,
) -> Result<Option<CartOrder>, HttpError> {
    if lines.len() > LINES_MAX {
        return Err(HttpError::invalid("lines", format!("must have at most {LINES_MAX} elements")));
    }
    if !fields.has("buyer") {
        fields.reject("buyer", "is required for a hold with `lines`");
    }
    let cart = read_hold(fields, name, key);
    let buyer = cart.as_ref().and_then(|cart| cart.buyer.as_ref());
    let read_line = |line: &mut Fields<'a>| {
        let item = line.required().id_text("item").unwrap_or_default();
        read_line(line, NameRef { tenant: name.tenant, item: &item }, key, buyer)
    };
    let mut ordered = Vec::with_capacity(lines.len());
    for (at, json) in lines.into_iter().enumerate() {
        ordered.extend(fields.element(("lines", at), json, read_line).flatten());
    }
    Ok(cart.map(|cart| CartOrder { cart, lines: ordered }))
}

/// Reads a line of a cart or an order, apart from its item.
pub(crate) fn read_line(
    line: &mut Fields<'_>,
    name: NameRef<'_>,
    key: &str,
    buyer: Option<&String>,
) -> Option<Place> {
    let mut ordered = read_hold(line, name, key)?;
    if ordered.ttl_ms.is_some() {
        line.reject("ttl_ms", "must be omitted: a line ends with its cart");
    }
    let Some(buyer) = buyer else { return Some(ordered) };
    if ordered.buyer.replace(buyer.clone()).is_some_and(|own| own != *buyer) {
        line.reject("buyer", "must be omitted, or the buyer of the cart");
    }
    Some(ordered)
}

/// Refuses a line that names a unit of an earlier part. The ledger checks within one part.
pub(crate) fn checked(order: CartOrder) -> Result<CartOrder, HttpError> {
    let mut owners = BTreeMap::new();
    for (line, place) in order.parts() {
        let Some(UnitChoice::Named(ids)) = &place.options.choice else { continue };
        for id in ids.iter() {
            if *owners.entry((&place.name.item, id)).or_insert(line) != line {
                let field = format!("lines.{}.units", line.unwrap_or_default());
                let rule = format!("must not repeat `{id}`, which the cart has already");
                return Err(HttpError::invalid(&field, rule));
            }
        }
    }
    Ok(order)
}

fn read_hold(fields: &mut Fields<'_>, name: NameRef<'_>, key: &str) -> Option<Place> {
    let placement = PlaceFields::read(fields)?;
    if placement.options.wait_ms.is_some() {
        fields.reject("wait_ms", "must be omitted: only a single hold can wait");
    }
    replacements::reject_in_cart(fields, &placement.options);
    Some(placement.of(name, key).owned())
}
