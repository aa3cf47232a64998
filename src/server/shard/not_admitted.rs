//! The refusal of a buyer whose number is not below the mark.
//!
//! `Refusal` cannot gain variants. This one is as frequent as `sold-out`, so it travels without
//! allocation, in the four integers of a `Refusal::StockCommitted`.

use serde::Serialize;

use crate::server::ledger::Refusal;
use crate::server::ledger::draw::NUMBER_RANGE;

/// Set in the carrier's `needed`. Quantities stay far below this bit.
const FLAG: u64 = 1 << 62;

/// The members of the problem `not-admitted`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(crate) struct NotAdmitted {
    /// Absent until the value is drawn.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub number: Option<u64>,
    pub mark: u64,
    pub available: u64,
    pub retry_after_ms: u64,
}

impl NotAdmitted {
    /// Returns the refusal that `carrier` carries, if any.
    #[inline]
    pub(crate) fn within(carrier: &Refusal) -> Option<NotAdmitted> {
        let Refusal::StockCommitted { needed, available, held, sold } = *carrier else {
            return None;
        };
        let number = Some(needed ^ FLAG).filter(|number| *number <= NUMBER_RANGE)?;
        let number = (number < NUMBER_RANGE).then_some(number);
        Some(NotAdmitted { number, mark: held, available, retry_after_ms: sold })
    }
}

impl From<NotAdmitted> for Refusal {
    fn from(NotAdmitted { number, mark, available, retry_after_ms }: NotAdmitted) -> Refusal {
        let needed = FLAG | number.unwrap_or(NUMBER_RANGE);
        Refusal::StockCommitted { needed, available, held: mark, sold: retry_after_ms }
    }
}
