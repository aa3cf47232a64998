//! A sale or return as a row of CSV. A cell that the event does not determine stays empty.

use holdfast_client::api::Timestamp;
use holdfast_client::{Event, Reservation};
use holdfast_ledger::events::EventPosition;
use serde::Deserialize;
use serde::de::Error;

use crate::item::sheet::cells::{Delimiter, quoted};
use crate::item::sheet::guard::UserCell;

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
#[derive(Debug)]
pub(super) struct SaleEvent {
    /// Shard, log index and step, as in `1-81250-3`.
    id: String,
    kind: SaleEventKind,
    time: Timestamp,
    /// The hold after the event. Once no seat is sold, it lists all that it was placed with.
    pub(super) data: Reservation,
}

#[derive(Debug, Clone, Copy)]
enum SaleEventKind {
    Sale,
    /// The units are absent if an older build recorded or serves the return.
    Return(Option<u64>),
}

/// Returns the first line. Without its byte order mark, Excel assumes the system's code page.
pub(super) fn header(delimiter: Delimiter) -> String {
    format!("\u{feff}{}\n", COLUMNS.join(delimiter.as_str()))
}

impl SaleEvent {
    pub(super) fn of(Event { id, kind, time, data, .. }: Event) -> serde_json::Result<SaleEvent> {
        let kind = match kind.as_str() {
            "hold.confirmed" => SaleEventKind::Sale,
            "hold.returned" => SaleEventKind::Return(Option::deserialize(&data["returned"])?),
            other => return Err(Error::custom(format!("{other:?} is no sale or return"))),
        };
        Ok(SaleEvent { id, kind, time, data: serde_json::from_value(data)? })
    }

    /// Returns the change of the item's `sold`, if the event states it.
    pub(super) fn units(&self) -> Option<i128> {
        match self.kind {
            SaleEventKind::Sale => Some(self.data.sold.into()),
            SaleEventKind::Return(units) => units.map(|units| -i128::from(units)),
        }
    }

    /// Returns the event's shard, and the position just before the event.
    pub(super) fn position(&self) -> Option<(usize, EventPosition)> {
        let (shard, rest) = self.id.split_once('-')?;
        let (index, step) = rest.split_once('-')?;
        Some((shard.parse().ok()?, EventPosition::before(index.parse().ok()?, step.parse().ok()?)))
    }

    pub(super) fn write_row(&self, cluster: u32, delimiter: Delimiter, out: &mut String) {
        let hold = &self.data;
        let seats = self.data.units.join(", ");
        let is_whole = |units| hold.sold == 0 && units == Some(hold.units.len() as u64);
        let (kind, changed_seats) = match self.kind {
            SaleEventKind::Sale => ("sale", seats.as_str()),
            SaleEventKind::Return(units) => ("return", if is_whole(units) { &*seats } else { "" }),
        };
        let cart = hold.cart.as_ref().or((hold.line_count > 0).then_some(&hold.id));
        let optional = |text: Option<&String>| {
            text.map_or_else(String::new, |it| UserCell::Text(it).guarded())
        };
        let cells: [String; COLUMNS.len()] = [
            quoted(&self.time.to_string()),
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
