//! The sections of an item with named units, and the state of each unit.

use std::collections::BTreeMap;

use http::Method;
use serde::{Deserialize, Serialize};

use super::encoding::{not_a, resource};
use super::request::ClientRequest;
use super::{CallError, Client, path_segment, to_json};
use crate::runtime::Instant;

/// The most reads of a map whose item keeps being created anew.
const MAP_READS_MAX: usize = 3;
/// The digits of base64url. Each has the states of three units.
const MAP_DIGITS: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// Up to 4,096 named units in rows. A section that was read can be sent back.
///
/// ```
/// use holdfast_client::{Section, SectionRow};
///
/// let rows = [SectionRow::numbered("A", 1, 12), SectionRow::numbered("B", 1, 14)];
/// let mut stalls = Section::new("stalls", rows);
/// stalls.category = Some("gold".into());
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Section {
    /// The name, without a dot.
    pub section: String,
    /// The revision that a change passes as `if_match`. A request ignores it.
    #[serde(default)]
    pub revision: u64,
    /// The number of units. A request ignores it.
    #[serde(default)]
    pub units: u64,
    /// The category of the rows that name none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub category: Option<String>,
    /// Whether a returned unit goes back on sale, which is the default. Otherwise it is blocked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resale: Option<bool>,
    /// Whether only placements that ask for these units get them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_request: Option<bool>,
    /// The units that are off sale, as `row.place`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked: Option<Vec<String>>,
    /// The rows. Their units and their order cannot change later.
    pub rows: Vec<SectionRow>,
}

/// Units side by side, with either `numbers` or `names`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SectionRow {
    /// The name, without a dot. Optional in a section of one row. Repeat it after an aisle.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub row: Option<String>,
    /// The first and the last number, in either direction.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub numbers: Option<[u32; 2]>,
    /// The difference between neighbouring numbers; 1 when absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<u32>,
    /// The names of the places, in order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub names: Option<Vec<String>>,
    /// The best place; the middle when absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub focus: Option<RowPlace>,
    /// Lower is better; the row's position in its section, from 1, when absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rank: Option<u16>,
    /// Replaces the section's category.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub category: Option<String>,
    /// The caller's own text, at most 128 bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Whether only placements that ask for these units get them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_request: Option<bool>,
}

/// A place in a row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
#[non_exhaustive]
pub enum RowPlace {
    /// A place in a row with `numbers`.
    Number(u32),
    /// A place in a row with `names`.
    Name(String),
}

/// The state of a named unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum UnitState {
    /// A placement can take the unit.
    Free,
    /// The unit is held.
    Held,
    /// The unit is sold.
    Sold,
    /// The unit is off sale.
    Blocked,
}

impl Section {
    /// Defines a section.
    pub fn new(name: impl Into<String>, rows: impl IntoIterator<Item = SectionRow>) -> Section {
        Section {
            section: name.into(),
            revision: 0,
            units: 0,
            category: None,
            resale: None,
            on_request: None,
            blocked: None,
            rows: rows.into_iter().collect(),
        }
    }

    /// Returns the ids of the units, such as `stalls.A.5`, in the order of the rows.
    pub fn unit_ids(&self) -> impl Iterator<Item = String> {
        self.rows.iter().flat_map(|row| {
            let name = row.row.as_ref().map(|name| format!("{name}.")).unwrap_or_default();
            let section = &self.section;
            row.places().map(move |place| format!("{section}.{name}{place}"))
        })
    }
}

impl SectionRow {
    /// Defines a row of the places `first` to `last`.
    pub fn numbered(row: impl Into<String>, first: u32, last: u32) -> SectionRow {
        SectionRow { row: Some(row.into()), numbers: Some([first, last]), ..SectionRow::default() }
    }

    /// Defines a row of named places.
    pub fn named(
        row: impl Into<String>,
        places: impl IntoIterator<Item = impl Into<String>>,
    ) -> SectionRow {
        let names = Some(places.into_iter().map(Into::into).collect());
        SectionRow { row: Some(row.into()), names, ..SectionRow::default() }
    }

    /// Returns the names of the places, in order.
    pub fn places(&self) -> impl Iterator<Item = String> {
        let step = self.step.unwrap_or(1).max(1) as usize;
        let numbers = self.numbers.into_iter().flat_map(move |[first, last]| {
            let offsets = (0..=first.abs_diff(last)).step_by(step);
            offsets.map(move |by| if first <= last { first + by } else { first - by })
        });
        numbers.map(|number| number.to_string()).chain(self.names.iter().flatten().cloned())
    }
}

#[derive(Deserialize)]
struct SectionPlans {
    sections: Vec<Section>,
}

/// The states of each section's units, by the section's name.
#[derive(Deserialize)]
struct EncodedStates {
    sections: BTreeMap<String, String>,
}

impl EncodedStates {
    /// Names the units. Returns `None` if the map is not of these sections.
    fn join(&self, sections: &[Section]) -> Option<BTreeMap<String, UnitState>> {
        const STATES: [UnitState; 4] =
            [UnitState::Free, UnitState::Held, UnitState::Sold, UnitState::Blocked];
        let mut units = BTreeMap::new();
        let mut found = 0;
        for section in sections {
            // A section that was added after the map was read is left out.
            let Some(digits) = self.sections.get(&section.section) else { continue };
            found += 1;
            for (at, id) in section.unit_ids().enumerate() {
                let digit = MAP_DIGITS.find(char::from(*digits.as_bytes().get(at / 3)?))?;
                units.insert(id, STATES[(digit >> (4 - 2 * (at % 3))) & 3]);
            }
        }
        (found == self.sections.len()).then_some(units)
    }
}

impl Client {
    /// Adds a section to an item. To change one, pass its revision as `if_match`.
    ///
    /// # Errors
    ///
    /// As [`Client::send`]. The call is safe to repeat.
    pub async fn put_section(
        &self,
        item: &str,
        section: &Section,
        if_match: Option<u64>,
        deadline: Instant,
    ) -> Result<Section, CallError> {
        if section.section.is_empty() {
            return Err(CallError::Invalid("the name of a section must not be empty".into()));
        }
        let name = path_segment(&section.section);
        let path = format!("{}/sections/{name}", resource("items", item)?);
        let request = ClientRequest::new(Method::PUT, &path, None, to_json(section)?);
        let answer = self.execute(ClientRequest { if_match, ..request }, deadline).await?;
        serde_json::from_value(answer.body).map_err(|e| not_a("a section", e))
    }

    /// Reads an item's sections, oldest first.
    ///
    /// # Errors
    ///
    /// As [`Client::get`].
    pub async fn sections(&self, item: &str) -> Result<Vec<Section>, CallError> {
        let path = format!("{}/sections?consistency=leader", resource("items", item)?);
        let list = serde_json::from_value::<SectionPlans>(self.get(&path).await?.body);
        Ok(list.map_err(|e| not_a("a list of sections", e))?.sections)
    }

    /// Reads the state of each named unit, by its id. [`Section::unit_ids`] has their order. The
    /// states can change at once; only a placement decides.
    ///
    /// # Errors
    ///
    /// As [`Client::get`].
    pub async fn units(&self, item: &str) -> Result<BTreeMap<String, UnitState>, CallError> {
        let path = format!("{}/units?consistency=leader", resource("items", item)?);
        for _ in 0..MAP_READS_MAX {
            let map = serde_json::from_value::<EncodedStates>(self.get(&path).await?.body);
            let map = map.map_err(|e| not_a("a map of units", e))?;
            if let Some(units) = map.join(&self.sections(item).await?) {
                return Ok(units);
            }
        }
        Err(not_a("a map of units", "it does not match the item's sections"))
    }
}

#[cfg(test)]
mod tests {
    use super::UnitState::{Blocked, Free, Held, Sold};
    use super::*;

    #[test]
    fn map_is_read_in_the_order_of_the_rows_and_only_with_its_own_sections() {
        let odd = SectionRow { step: Some(2), ..SectionRow::numbered("A", 5, 1) };
        let unnamed = SectionRow { row: None, ..SectionRow::named("", ["l", "r"]) };
        let plan = [Section::new("s", [odd, unnamed]), Section::new("later", [])];
        let map = |digits: &str| EncodedStates { sections: [("s".into(), digits.into())].into() };
        // The bytes 0b00_01_10_11 and 0b01_000000.
        let units = map("G0A").join(&plan).unwrap();
        let ids: Vec<_> = plan[0].unit_ids().collect();
        assert_eq!(ids, ["s.A.5", "s.A.3", "s.A.1", "s.l", "s.r"]);
        let states: Vec<_> = ids.iter().map(|id| units[id]).collect();
        assert_eq!(states, [Free, Held, Sold, Blocked, Held]);
        assert_eq!(map("G").join(&plan), None);
        assert_eq!(map("G0A").join(&plan[1..]), None);
    }
}
