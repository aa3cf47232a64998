//! The stock figures in the summary of a bucket.

use crate::ShelfFigures;
use crate::format::page::tagged;
use crate::format::page::varint::{VarintReader, put_bytes, put_u64};

// The first byte.
const UNCHANGED: u8 = 0;
const COUNTERS: u8 = 1;
/// The tagged shelf follows the counters.
const WITH_SHELF: u8 = 2;
/// The units that an untracked item lacks follow the counters. Schema version 7.
const WITH_DEFICIT: u8 = 3;

/// A bucket's figures. A hold counts as held until its `hold.expired`, even past its deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StockFigures {
    pub available: u64,
    pub held: u64,
    pub sold: u64,
    /// Present if the item is tracked. Each bucket of a pool shows the whole shelf.
    pub shelf: Option<ShelfFigures>,
    /// The promised units that an untracked item lacks, while it has a deficit.
    pub short: Option<u64>,
}

impl StockFigures {
    /// Appends the figures, or the mark that they have not changed.
    pub(super) fn write(changed: Option<StockFigures>, out: &mut Vec<u8>) {
        let Some(StockFigures { available, held, sold, shelf, short }) = changed else {
            return out.push(UNCHANGED);
        };
        out.push(match (shelf, short) {
            (Some(_), _) => WITH_SHELF,
            (None, Some(_)) => WITH_DEFICIT,
            (None, None) => COUNTERS,
        });
        [available, held, sold].into_iter().for_each(|units| put_u64(out, units));
        if let Some(shelf) = shelf {
            let mut bytes = Vec::new();
            tagged::encode(&shelf, &mut bytes);
            put_bytes(out, &bytes);
        } else if let Some(short) = short {
            put_u64(out, short);
        }
    }

    /// Reads the bytes of [`StockFigures::write`]. The outer `None` means that they are malformed.
    pub(super) fn read(notes: &mut VarintReader<'_>) -> Option<Option<StockFigures>> {
        let first = notes.u8()?;
        if first == UNCHANGED {
            return Some(None);
        }
        let available = notes.u64()?;
        let held = notes.u64()?;
        let sold = notes.u64()?;
        let shelf = if first == WITH_SHELF { Some(tagged::decode(notes.bytes()?)?) } else { None };
        let short = if first == WITH_DEFICIT { Some(notes.u64()?) } else { None };
        Some(Some(StockFigures { available, held, sold, shelf, short }))
    }
}
