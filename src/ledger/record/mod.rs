//! One record of a slot: a hold, which is its own receipt, or a voided key.
//!
//! A record is kept as its bytes (`record/encoding.rs`), in the chunk that is its page
//! (`slot/chunk.rs`): what is here is those bytes read, a view that borrows the texts, or what a
//! placement is about to write. Never decides anything.

pub(super) mod encoding;
pub(super) mod summary;

use self::encoding::OperationReceipts;
use super::{HoldRules, HoldState};

/// The most receipts of operations that one hold keeps.
pub(super) const OPERATIONS_MAX: usize = 40;
/// The most of them that extensions may use, so that the other operations find room.
pub(super) const EXTENSIONS_MAX: usize = 32;
/// From so many on, an operation that finds its work done leaves none, for the same reason.
pub(super) const NO_OP_RECEIPTS_MAX: usize = 36;

/// Where a record stands, apart from time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecordStatus {
    /// Units are set aside; past its deadline it counts as expired, swept or not.
    Held,
    /// Units are sold.
    Sold,
    /// Given back, or released after it had expired: final.
    Released,
    /// Swept.
    Expired,
    /// All sold units came back.
    Returned,
    /// No hold: the key is void.
    Voided,
}

/// What a hold got at its placement and keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RuleSet {
    /// Lifetimes and extensions.
    pub(super) hold: HoldRules,
    /// The buyer's limit.
    pub(super) limit: Option<u64>,
}

/// The receipt of an operation on a hold. Texts are kept as keyed hashes: they are only compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct OperationReceipt {
    /// Keyed hash of the idempotency key.
    pub(super) key: u128,
    /// What was asked.
    pub(super) asked: HoldOperation,
}

/// What a keyed operation on a hold asked for; zero stands for what the caller left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HoldOperation {
    /// A later deadline.
    Extend {
        /// Lifetime in ms.
        ttl_ms: u64,
    },
    /// A sale.
    Confirm {
        /// Units.
        quantity: u64,
        /// Whether an expired hold may take stock again.
        reacquire: bool,
        /// Keyed hash of the reference.
        reference: u64,
    },
    /// An end.
    Release {
        /// Keyed hash of the reason.
        reason: u64,
    },
    /// Sold units back to stock.
    Return {
        /// Units.
        quantity: u64,
    },
}

/// A hold or a voided key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct HoldRecord<'a> {
    pub(super) key: &'a str,
    pub(super) buyer: Option<&'a str>,
    pub(super) reference: Option<&'a str>,
    /// The reference of the confirm that sold it, or the reason of the release that ended it.
    pub(super) note: Option<&'a str>,
    /// The rules it got.
    pub(super) rules: RuleSet,
    /// Receipts of operations.
    pub(super) operations: OperationReceipts<'a>,
    /// Units it was placed for; zero for a void.
    pub(super) quantity: u64,
    /// Units that are sold now.
    pub(super) sold: u64,
    /// Units that were confirmed.
    pub(super) confirmed: u64,
    /// Ledger time of the placement or void.
    pub(super) placed_at: u64,
    /// The deadline.
    pub(super) expires_at: u64,
    /// The lifetime that the caller asked for, in ms; zero when none.
    pub(super) ttl_asked: u64,
    /// Log index of the last change by a command.
    pub(super) revision: u64,
    /// Extensions used.
    pub(super) extends_used: u16,
    /// Where it stands.
    pub(super) status: RecordStatus,
    /// Whether its receipts are forgotten and only the sale is kept.
    pub(super) compacted: bool,
}

impl<'a> HoldRecord<'a> {
    /// A record of these texts that says nothing else.
    pub(super) fn of(
        key: &'a str,
        buyer: Option<&'a str>,
        reference: Option<&'a str>,
        rules: RuleSet,
        status: RecordStatus,
    ) -> HoldRecord<'a> {
        HoldRecord {
            key: truncate(key),
            buyer: buyer.map(truncate).filter(|buyer| !buyer.is_empty()),
            reference: reference.map(truncate),
            note: None,
            rules,
            operations: OperationReceipts::NONE,
            quantity: 0,
            sold: 0,
            confirmed: 0,
            placed_at: 0,
            expires_at: 0,
            ttl_asked: 0,
            revision: 0,
            extends_used: 0,
            status,
            compacted: false,
        }
    }

    /// Whether it is the receipt of that buyer and key.
    pub(super) fn answers(&self, buyer: Option<&str>, key: &str) -> bool {
        self.key == key && self.buyer == buyer
    }

    /// Remembers an operation if there is room. One at a time: what was remembered before must
    /// have been written.
    pub(super) fn remember(&mut self, operation: OperationReceipt) {
        if self.operations.len() < OPERATIONS_MAX {
            self.operations = self.operations.and(operation);
        }
    }

    /// Forgets receipts, keeps the sale.
    pub(super) fn compact(&mut self) {
        self.operations = OperationReceipts::NONE;
        self.compacted = true;
    }

    /// Units that are set aside, due or not.
    pub(super) fn open(&self) -> u64 {
        if self.status == RecordStatus::Held { self.quantity } else { 0 }
    }

    /// Whether it is held and its deadline has come.
    pub(super) fn is_due(&self, now: u64) -> bool {
        self.status == RecordStatus::Held && now >= self.expires_at
    }

    /// Where it stands at `now`: a due hold is an expired one.
    pub(super) fn status_at(&self, now: u64) -> RecordStatus {
        if self.is_due(now) { RecordStatus::Expired } else { self.status }
    }
}

/// As much of a text as its one byte of length can tell.
fn truncate(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

/// The most bytes of a text, whatever its own bound is.
const TEXT_BYTES_MAX: usize = 255;

impl RecordStatus {
    /// Returns the state that callers see. A voided key has none.
    pub(super) fn hold_state(self) -> Option<HoldState> {
        match self {
            RecordStatus::Held => Some(HoldState::Held),
            RecordStatus::Sold => Some(HoldState::Sold),
            RecordStatus::Released => Some(HoldState::Released),
            RecordStatus::Expired => Some(HoldState::Expired),
            RecordStatus::Returned => Some(HoldState::Returned),
            RecordStatus::Voided => None,
        }
    }
}
