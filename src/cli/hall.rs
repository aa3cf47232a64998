//! A distinct item as the command line sees it: its plan, joined with the state of every unit.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::ValueEnum;
use holdfast_client::{Client, Section, path_segment};
use serde::{Deserialize, Serialize};

use super::CliError;
use super::output::escape_controls;
use super::request::{fetch_as, item_path};

/// The state of a unit, in the order of the map's two-bit codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(super) enum SeatState {
    Free,
    Held,
    Sold,
    Blocked,
}

/// The symbol and the name of each state.
const LEGEND: [(char, &str); 4] = [('·', "free"), ('○', "held"), ('●', "sold"), ('×', "blocked")];

/// The rows of all sections, in the order of the plan.
pub(super) struct HallChart {
    item: String,
    revision: Option<String>,
    pub(super) rows: Vec<ChartRow>,
}

pub(super) struct ChartRow {
    pub(super) section: String,
    /// Empty for a section's only row, if that has no name.
    name: String,
    pub(super) category: Option<String>,
    pub(super) is_on_request: bool,
    pub(super) places: Vec<(String, SeatState)>,
}

/// The states of the units, in base64 by section.
#[derive(Deserialize)]
struct ChartUpdate {
    revision: String,
    sections: BTreeMap<String, String>,
}

pub(super) fn section_path(item: &str, section: &str) -> String {
    item_path(item, &format!("/sections/{}", path_segment(section)))
}

impl HallChart {
    /// Reads the plan and the map from the item's leader.
    pub(super) async fn read(client: &Client, item: &str) -> Result<HallChart, CliError> {
        let sections = client.sections(item).await?;
        let rows: Vec<_> = sections.iter().flat_map(ChartRow::all_of).collect();
        if rows.is_empty() {
            let message = "the item has no named units: see `holdfast item sections --help`";
            return Err(CliError::Usage(message.into()));
        }
        let mut chart = HallChart { item: item.to_owned(), revision: None, rows };
        chart.refresh(client).await?;
        Ok(chart)
    }

    /// Fetches the sections that changed since the last read.
    pub(super) async fn refresh(&mut self, client: &Client) -> Result<(), CliError> {
        let since = self.revision.as_deref().map(|at| format!("&since={}", path_segment(at)));
        let tail = format!("/units?consistency=leader{}", since.unwrap_or_default());
        let map = fetch_as(client, &item_path(&self.item, &tail)).await?;
        self.apply(&map).ok_or_else(|| {
            CliError::Unavailable("the map does not match the item's sections: try again".into())
        })
    }

    fn apply(&mut self, map: &ChartUpdate) -> Option<()> {
        for rows in self.rows.chunk_by_mut(|a, b| a.section == b.section) {
            let Some(text) = map.sections.get(&rows[0].section) else { continue };
            let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
            for (at, (_, state)) in rows.iter_mut().flat_map(|row| &mut row.places).enumerate() {
                let code = (bytes.get(at / 4)? >> (6 - 2 * (at % 4))) & 3;
                *state = SeatState::value_variants()[usize::from(code)];
            }
        }
        self.revision = Some(map.revision.clone());
        Some(())
    }

    pub(super) fn units_in(&self, wanted: SeatState) -> impl Iterator<Item = String> {
        let all = self.rows.iter().flat_map(ChartRow::units);
        all.filter(move |(_, state)| *state == wanted).map(|(id, _)| id)
    }

    /// Draws one centred line a row, with a gap at each aisle and a note if it is on request, and
    /// the sums below.
    pub(super) fn draw(&self) -> String {
        let same_row = |a: &ChartRow, b: &ChartRow| (&a.section, &a.name) == (&b.section, &b.name);
        let lines = self.rows.chunk_by(same_row).map(|parts| {
            let symbols: Vec<_> = parts.iter().map(ChartRow::symbols).collect();
            let note = match parts.iter().filter(|part| part.is_on_request).count() {
                0 => "",
                count if count == parts.len() => "on request",
                _ => "partly on request",
            };
            (format!("{} {}", parts[0].section, parts[0].name), symbols.join("  "), note)
        });
        let lines: Vec<_> = lines.collect();
        let names = lines.iter().map(|(name, ..)| name.chars().count()).max().unwrap_or(0);
        let width = lines.iter().map(|(_, row, _)| row.chars().count()).max().unwrap_or(0);
        let mut text = String::new();
        for (name, row, note) in lines {
            text.extend([format!("{name:names$}  {row:^width$}  {note}").trim_end(), "\n"]);
        }
        let sums = SeatState::value_variants().iter().zip(LEGEND).map(|(state, (symbol, name))| {
            format!("{symbol} {} {name}", self.units_in(*state).count())
        });
        escape_controls(&format!("{text}\n{}", sums.collect::<Vec<_>>().join("   ")))
    }
}

impl ChartRow {
    /// Expands a section's rows, with every unit free.
    pub(super) fn all_of(section: &Section) -> impl Iterator<Item = ChartRow> {
        section.rows.iter().map(|row| ChartRow {
            section: section.section.clone(),
            name: row.row.clone().unwrap_or_default(),
            category: row.category.as_ref().or(section.category.as_ref()).cloned(),
            is_on_request: row.on_request == Some(true) || section.on_request == Some(true),
            places: row.places().map(|place| (place, SeatState::Free)).collect(),
        })
    }

    pub(super) fn units(&self) -> impl Iterator<Item = (String, SeatState)> {
        let ChartRow { section, name, .. } = self;
        let dot = if self.name.is_empty() { "" } else { "." };
        self.places
            .iter()
            .map(move |(place, state)| (format!("{section}.{name}{dot}{place}"), *state))
    }

    fn symbols(&self) -> String {
        self.places.iter().map(|(_, state)| LEGEND[*state as usize].0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn map_is_read_in_plan_order_and_changes_keep_other_sections() {
        let sections = [
            json!({"section": "a", "rows": [{"row": "1", "numbers": [5, 1], "step": 2},
                {"row": "1", "names": ["L", "R"]}]}),
            json!({"section": "b", "rows": [{"numbers": [7, 9]}]}),
        ];
        let sections: [Section; 2] = sections.map(|it| from_value(it).unwrap());
        let map = |sections| ChartUpdate {
            revision: "1".into(),
            sections: from_value(sections).unwrap(),
        };
        let rows = sections.iter().flat_map(ChartRow::all_of).collect();
        let mut chart = HallChart { item: "x".into(), revision: None, rows };
        chart.apply(&map(json!({"a": "G4A", "b": "AA"}))).unwrap();
        chart.apply(&map(json!({"b": "IA"}))).unwrap();
        assert_eq!(Vec::from_iter(chart.units_in(SeatState::Sold)), ["a.1.1", "a.1.R", "b.8"]);
        let sums = "· 3 free   ○ 1 held   ● 3 sold   × 1 blocked";
        assert_eq!(chart.draw(), format!("a 1  ·○●  ×●\nb      ·●·\n\n{sums}"));
        assert_eq!(chart.apply(&map(json!({"a": "AA"}))), None);
    }
}
