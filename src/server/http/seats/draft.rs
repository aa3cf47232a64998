//! Checks a series of sections by the rules of `PUT …/sections/{section}`, without a cluster.
//!
//! The rules for an item's first section are left out: they need the item, and a refusal of the
//! first section changes nothing.

use std::collections::BTreeMap;

use holdfast_client::api::FieldError;
use holdfast_ledger::shop::seats::{Section, check_item_rows, check_room_for_section};

use super::sections::read_section;
use crate::http::problem::{BrokenRule, HttpError};
use crate::http::request::explain;
use crate::http::request::fields::Fields;
use crate::http::request::json::{self, JsonError};

/// The sections that an item would have.
#[derive(Default)]
pub struct HallDraft {
    sections: BTreeMap<String, Section>,
    /// The rows of all sections.
    rows: usize,
}

impl HallDraft {
    /// Adds or replaces a section, given its name in NFC and its JSON.
    ///
    /// # Errors
    ///
    /// The broken rules, as a node would list them. The draft is then unchanged.
    pub fn put(&mut self, name: &str, body: &[u8]) -> Result<(), Vec<FieldError>> {
        self.try_put(name, body).map_err(|mut failure| {
            explain::request(&mut failure, body);
            failure.problem.errors
        })
    }

    fn try_put(&mut self, name: &str, body: &[u8]) -> Result<(), HttpError> {
        let sent = json::parse(body).map_err(|JsonError { rule, at }| {
            let place = explain::quoted(body.get(at..).unwrap_or_default());
            let rule = format!("is not valid at {place}: {rule}");
            HttpError::invalid("section", BrokenRule::Predicate(rule))
        })?;
        let section = read_section(name.to_owned(), Fields::of(sent, "section")?)?.section;
        let mut rows = self.rows + section.rows().len();
        match self.sections.get(name) {
            Some(old) => {
                section.check_same_units(old)?;
                rows -= old.rows().len();
            }
            None => check_room_for_section(self.sections.len())?,
        }
        check_item_rows(rows)?;
        self.rows = rows;
        self.sections.insert(name.to_owned(), section);
        Ok(())
    }
}
