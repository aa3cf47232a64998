//! The state file of `sales export`: the last file, and the cursor at its end.
//!
//! The file is one line of JSON. It has a checksum, because a changed digit in a cursor would skip
//! or repeat sales silently. Later builds must go on reading this format.

use holdfast_client::api::Timestamp;
use holdfast_ledger::events::EventCursor;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

const FORMAT: u32 = 1;

/// The progress of the export into one directory.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SalesState {
    pub(super) tenant: String,
    /// The end of the exported events in each cluster that was read; the current cluster is last.
    /// With the others, a return to an earlier cluster repeats no row.
    #[serde(with = "cursor_texts")]
    pub(super) cursors: Vec<EventCursor>,
    /// The start of the last run that reached its end.
    pub(super) complete_at: Option<Timestamp>,
    pub(super) last_file: Option<SalesFile>,
}

/// One file of the numbered series.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct SalesFile {
    pub(super) number: u64,
    pub(super) kind: SalesFileKind,
    pub(super) rows: u64,
    pub(super) rows_without_units: u64,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum SalesFileKind {
    Rows,
    /// A note about events that are gone.
    Gap,
}

#[derive(Serialize, Deserialize)]
struct SealedSalesState {
    format: u32,
    /// The CRC-32 of the text of `state`.
    checksum: u32,
    state: Box<RawValue>,
}

impl SalesState {
    pub(super) fn new(tenant: &str) -> SalesState {
        let tenant = tenant.to_owned();
        SalesState { tenant, cursors: Vec::new(), complete_at: None, last_file: None }
    }

    /// Reads a state file. The error is the cause.
    pub(super) fn decode(bytes: &[u8]) -> Result<SalesState, String> {
        let damaged = |error: serde_json::Error| format!("the file is damaged ({error})");
        let sealed: SealedSalesState = serde_json::from_slice(bytes).map_err(damaged)?;
        if sealed.format != FORMAT {
            return Err(format!(
                "the file has format {}, which needs a newer build",
                sealed.format
            ));
        }
        if crc32fast::hash(sealed.state.get().as_bytes()) != sealed.checksum {
            return Err("the file is damaged or was edited (its checksum is wrong)".to_owned());
        }
        serde_json::from_str(sealed.state.get()).map_err(damaged)
    }

    pub(super) fn encode(&self) -> String {
        let state = serde_json::value::to_raw_value(self).expect("our own types serialise");
        let checksum = crc32fast::hash(state.get().as_bytes());
        let sealed = SealedSalesState { format: FORMAT, checksum, state };
        serde_json::to_string(&sealed).expect("our own types serialise") + "\n"
    }

    /// Returns the stored cursor of the cluster that `other` belongs to.
    pub(super) fn cursor_in(&self, other: &EventCursor) -> Option<&EventCursor> {
        self.cursors.iter().find(|cursor| cursor.matches(other))
    }

    pub(super) fn advance(&mut self, end: &EventCursor) {
        self.cursors.retain(|cursor| !cursor.matches(end));
        self.cursors.push(end.clone());
    }

    pub(super) fn next_file(&self, kind: SalesFileKind) -> SalesFile {
        let number = self.last_file.map_or(0, |file| file.number) + 1;
        SalesFile { number, kind, rows: 0, rows_without_units: 0 }
    }
}

impl SalesFile {
    pub(super) fn name(&self) -> String {
        format!("sales-{:06}{}", self.number, self.kind.suffix())
    }

    /// Returns the number in a name of the series.
    pub(super) fn number_in(name: &str) -> Option<u64> {
        let rest = name.strip_prefix("sales-")?;
        let kinds = [SalesFileKind::Rows, SalesFileKind::Gap];
        let digits = kinds.into_iter().find_map(|kind| rest.strip_suffix(kind.suffix()))?;
        digits.parse().ok().filter(|number: &u64| format!("{number:06}") == digits)
    }
}

impl SalesFileKind {
    fn suffix(self) -> &'static str {
        match self {
            SalesFileKind::Rows => ".csv",
            SalesFileKind::Gap => "-gap.txt",
        }
    }
}

/// Stores cursors as the text that the API uses.
mod cursor_texts {
    use holdfast_ledger::events::EventCursor;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(all: &[EventCursor], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(all.iter().map(EventCursor::to_string))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Vec<EventCursor>, D::Error> {
        let parse = |text: &String| text.parse().map_err(|()| D::Error::custom("not a cursor"));
        Vec::<String>::deserialize(from)?.iter().map(parse).collect()
    }
}
