//! Reads the fields with which a request names or selects units.

use std::borrow::Cow;

use holdfast_ledger::shop::seats::plan::NAME_BYTES_MAX;
use holdfast_ledger::shop::seats::{HOLD_UNITS_MAX, UnitChoice, UnitFilter, UnitIds};

use crate::http::problem::BrokenRule;
use crate::http::request::fields::Fields;
use crate::http::request::json::Json;
use crate::http::request::names::NameRule;

const NEEDS_QUOTES: &str = "must be a string: write the number in quotes";

/// Reads a placement's choice of units. Named units supply a missing `quantity`.
pub(crate) fn read(fields: &mut Fields<'_>, quantity: &mut Option<u64>) -> Option<UnitChoice> {
    if fields.is_exhausted() {
        return None;
    }
    let named = units(fields, quantity);
    let [category, section, row] =
        ["category", "section", "row"].map(|field| name(fields, field).map(Cow::into_owned));
    let filter = UnitFilter { category, section, row, adjacent: fields.flag("adjacent") };
    if filter == UnitFilter::default() {
        return named.map(UnitChoice::Named);
    }
    if named.is_some() {
        let rule = "cannot be combined with `category`, `section`, `row` or `adjacent`";
        fields.reject("units", BrokenRule::Predicate(rule.into()));
    }
    Some(UnitChoice::Best(Box::new(filter)))
}

/// Reads `units`, which supply a missing `quantity`.
pub(crate) fn units(fields: &mut Fields<'_>, quantity: &mut Option<u64>) -> Option<UnitIds> {
    let list = fields.list("units")?;
    let count = list.len() as u64;
    if !(1..=HOLD_UNITS_MAX).contains(&list.len()) {
        let rule = format!("must list 1 to {HOLD_UNITS_MAX} units; got {count}");
        fields.reject("units", BrokenRule::Predicate(rule));
        return None;
    }
    if *quantity.get_or_insert(count) != count {
        fields.reject("quantity", "must equal the number of `units`, or be left out");
    }
    Some(UnitIds(lines(fields, "units", list)))
}

/// Normalises a list of names and joins them, one per line.
pub(super) fn lines(fields: &mut Fields<'_>, field: &str, list: Vec<Json<'_>>) -> String {
    let mut text = String::new();
    for (at, json) in list.into_iter().enumerate() {
        let rule = if json.number().is_some() { NEEDS_QUOTES } else { "must be a string" };
        match json.into_text().ok_or(rule).and_then(|it| NameRule::Unicode.read(it)) {
            Ok(name) => text.extend([if at == 0 { "" } else { "\n" }, &*name]),
            Err(rule) => fields.reject(&format!("{field}.{at}"), rule),
        }
    }
    text
}

/// Reads the name of a section, row or category.
pub(super) fn name<'a>(fields: &mut Fields<'a>, field: &str) -> Option<Cow<'a, str>> {
    fields.read(field, |json| {
        if json.number().is_some() {
            return Err(NEEDS_QUOTES);
        }
        let name = json.into_text().and_then(|text| NameRule::Unicode.read(text).ok());
        name.filter(|name| name.len() <= NAME_BYTES_MAX)
            .ok_or("must be a string of 1 to 32 bytes, with no control characters or outer spaces")
    })
}
