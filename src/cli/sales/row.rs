//! A sale or return as a row of CSV. A cell that the event does not determine stays empty.

use serde::Deserialize;

use crate::cli::item::sheet::cells::{Delimiter, quoted};
use crate::cli::item::sheet::guard::UserCell;
use crate::server::ledger::events::EventPosition;

/// New columns go last, because spreadsheets refer to columns by position.
pub(super) const COLUMNS: [&str; 16] = [
    "time",
    "event",
    "type",
    "item",
    "region",
    "units",
    "hold",
    "cart",
    "buyer",
    "reference",
    "confirm_reference",
    "seats",
    "units_kept",
    "seats_kept",
    "replaces",
    "included",
];

/// The members of an event that a row needs.
#[derive(Debug, Deserialize)]
pub(super) struct SaleEvent {
    /// Shard, log index and step, as in `1-81250-3`.
    id: String,
    #[serde(rename = "type")]
    kind: SaleEventKind,
    time: String,
    pub(super) data: SaleEventHold,
}

#[derive(Debug, Clone, Copy, Deserialize)]
enum SaleEventKind {
    #[serde(rename = "hold.confirmed")]
    Sale,
    #[serde(rename = "hold.returned")]
    Return,
}

/// The hold after the event.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct SaleEventHold {
    pub(super) id: String,
    #[serde(default)]
    pub(super) order: bool,
    item: String,
    region: String,
    pub(super) sold: u64,
    /// Absent if an older build recorded or serves a return.
    returned: Option<u64>,
    buyer: Option<String>,
    reference: Option<String>,
    confirm_reference: Option<String>,
    pub(super) cart: Option<String>,
    pub(super) line_count: Option<u64>,
    replaces: Option<String>,
    #[serde(default)]
    included: bool,
    /// The seats that are still sold. Once none is, all that the hold was placed with.
    #[serde(default)]
    units: Vec<String>,
}

impl SaleEventHold {
    /// Fills a line's empty members from its order.
    pub(super) fn inherit(&mut self, order: &SaleEventHold) {
        for (own, shared) in [
            (&mut self.reference, &order.reference),
            (&mut self.confirm_reference, &order.confirm_reference),
            (&mut self.replaces, &order.replaces),
        ] {
            *own = own.take().or_else(|| shared.clone());
        }
    }
}

/// Returns the first line. Without its byte order mark, Excel assumes the system's code page.
pub(super) fn header(delimiter: Delimiter) -> String {
    format!("\u{feff}{}\n", COLUMNS.join(delimiter.as_str()))
}

impl SaleEvent {
    /// Returns the change of the item's `sold`, if the event states it.
    pub(super) fn units(&self) -> Option<i128> {
        match self.kind {
            SaleEventKind::Sale => Some(self.data.sold.into()),
            SaleEventKind::Return => self.data.returned.map(|units| -i128::from(units)),
        }
    }

    /// Returns the event's shard, and the position just before the event.
    pub(super) fn position(&self) -> Option<(usize, EventPosition)> {
        let (shard, rest) = self.id.split_once('-')?;
        let (index, step) = rest.split_once('-')?;
        Some((shard.parse().ok()?, EventPosition::before(index.parse().ok()?, step.parse().ok()?)))
    }

    pub(super) fn write_row(&self, cluster: u32, delimiter: Delimiter, out: &mut String) {
        let (hold, seats) = (&self.data, self.data.units.join(", "));
        let is_whole = hold.sold == 0 && hold.returned == Some(hold.units.len() as u64);
        let (kind, changed_seats) = match self.kind {
            SaleEventKind::Sale => ("sale", seats.as_str()),
            SaleEventKind::Return => ("return", if is_whole { seats.as_str() } else { "" }),
        };
        let cart = hold.cart.as_ref().or(hold.line_count.map(|_| &hold.id));
        let optional = |text: Option<&String>| {
            text.map_or_else(String::new, |it| UserCell::Text(it).guarded())
        };
        let cells: [String; COLUMNS.len()] = [
            quoted(&self.time),
            // Ids repeat after a restore, and a spreadsheet would read `1-12-3` as a date.
            UserCell::Text(&format!("evt_{cluster:08x}_{}", self.id)).guarded(),
            quoted(kind),
            UserCell::Text(&hold.item).guarded(),
            UserCell::Text(&hold.region).guarded(),
            self.units().map_or_else(String::new, |units| units.to_string()),
            UserCell::Text(&hold.id).guarded(),
            optional(cart),
            optional(hold.buyer.as_ref()),
            optional(hold.reference.as_ref()),
            optional(hold.confirm_reference.as_ref()),
            UserCell::Text(changed_seats).guarded(),
            hold.sold.to_string(),
            UserCell::Text(if hold.sold == 0 { "" } else { &seats }).guarded(),
            optional(hold.replaces.as_ref()),
            UserCell::Text(if hold.included { "yes" } else { "" }).guarded(),
        ];
        out.push_str(&cells.join(delimiter.as_str()));
        out.push('\n');
    }
}
