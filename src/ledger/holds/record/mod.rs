//! A record: a hold, which is also its placement's receipt, or a voided key.
//!
//! Records are stored encoded (`holds/record/encoding.rs`) in chunks (`holds/slot/chunk.rs`).
//! [`HoldRecord`] is the decoded form, which borrows its strings.

pub(crate) mod cart_parts;
pub(crate) mod encoding;
pub(crate) mod order_parts;
pub(crate) mod parts;
pub(crate) mod summary;
pub(crate) mod unit_ids;

use serde::{Deserialize, Serialize};

use self::encoding::OperationReceipts;
use self::parts::RecordParts;
use crate::{BucketRef, HoldRules, HoldState, ReturnOptions};

/// The place of a hold's record.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(from = "StoredAddress", into = "StoredAddress")]
pub struct RecordAddress {
    pub bucket: BucketRef,
    /// The part of the bucket that the buyer, or else the key, selects.
    pub slot: u16,
    /// The record's number in its slot.
    pub sequence: u64,
}

/// A [`RecordAddress`] in the log, which has no names for these fields.
type StoredAddress = (BucketRef, u16, u64);

impl From<StoredAddress> for RecordAddress {
    fn from((bucket, slot, sequence): StoredAddress) -> RecordAddress {
        RecordAddress { bucket, slot, sequence }
    }
}

impl From<RecordAddress> for StoredAddress {
    fn from(at: RecordAddress) -> StoredAddress {
        (at.bucket, at.slot, at.sequence)
    }
}

/// The maximum number of operation receipts per hold.
pub(crate) const OPERATIONS_MAX: usize = 40;
/// Extensions stop at this many receipts, which leaves room for other operations.
pub(crate) const EXTENSIONS_MAX: usize = 32;
/// No-ops store no receipt from this many on, for the same reason.
pub(crate) const NO_OP_RECEIPTS_MAX: usize = 36;
/// The size of the largest receipt, in bytes.
const RECEIPT_BYTES_MAX: usize = 37;

/// The stored status of a record, regardless of the current time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordStatus {
    /// Units are set aside; past its deadline it counts as expired, swept or not.
    Held,
    Sold,
    /// Released before or after its deadline. Final.
    Released,
    /// Swept.
    Expired,
    /// All sold units came back.
    Returned,
    /// No hold: the key is void.
    Voided,
    /// In the waiting list, without units, until the deadline (schema version 5).
    Waiting,
}

/// The rules in force at a hold's placement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RuleSet {
    /// Lifetimes and extensions.
    pub(crate) hold: HoldRules,
    /// The buyer's limit.
    pub(crate) limit: Option<u64>,
}

/// The receipt of an operation on a hold. Texts are kept as keyed hashes: they are only compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OperationReceipt {
    /// Keyed hash of the idempotency key.
    pub(crate) key: u128,
    pub(crate) arguments: HoldOperation,
    /// A hash of the units that the operation named; zero if it named none.
    pub(crate) units: u32,
}

/// The arguments of an operation on a hold. Zero means omitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HoldOperation {
    Extend {
        /// Lifetime in ms.
        ttl_ms: u64,
    },
    Confirm {
        /// The number of units.
        quantity: u64,
        /// Whether an expired hold may take stock again.
        reacquire: bool,
        /// Keyed hash of the reference.
        reference: u64,
    },
    Release {
        /// Keyed hash of the reason.
        reason: u64,
    },
    Return {
        /// The number of units.
        quantity: u64,
        options: ReturnOptions,
    },
    /// The change of an order. Its receipt is kept like that of a return.
    Change {
        /// A hash of the returns and the lines.
        request: u64,
        /// Whether the key has a final refusal instead of an effect.
        is_refused: bool,
    },
}

/// A hold or a voided key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HoldRecord<'a> {
    pub(crate) key: &'a str,
    pub(crate) buyer: Option<&'a str>,
    pub(crate) reference: Option<&'a str>,
    /// The reference of the confirm that sold it, or the reason of the release that ended it.
    pub(crate) note: Option<&'a str>,
    pub(crate) rules: RuleSet,
    /// Receipts of operations.
    pub(crate) operations: OperationReceipts<'a>,
    pub(crate) parts: RecordParts<'a>,
    /// Units requested at placement; zero for a void.
    pub(crate) quantity: u64,
    /// Units that are sold now.
    pub(crate) sold: u64,
    /// Units that were confirmed.
    pub(crate) confirmed: u64,
    /// Ledger time of the placement or void.
    pub(crate) placed_at: u64,
    pub(crate) expires_at: u64,
    /// Ledger time of the sale, if it is known (`shop/sales.rs`).
    pub(crate) sold_at: Option<u64>,
    /// The lifetime that the caller asked for, in ms; zero when none.
    pub(crate) ttl_requested: u64,
    /// Log index of the last change by a command.
    pub(crate) revision: u64,
    pub(crate) extends_used: u16,
    pub(crate) status: RecordStatus,
    /// Whether its receipts are forgotten, and only the sale and its returns are kept.
    pub(crate) compacted: bool,
}

impl<'a> HoldRecord<'a> {
    /// Returns a record with all numbers zero.
    pub(crate) fn of(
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
            parts: RecordParts::default(),
            quantity: 0,
            sold: 0,
            confirmed: 0,
            placed_at: 0,
            expires_at: 0,
            sold_at: None,
            ttl_requested: 0,
            revision: 0,
            extends_used: 0,
            status,
            compacted: false,
        }
    }

    /// Returns the number of receipts, plus the number that would fit in the space of the parts.
    /// The limits on receipts apply to this sum, so parts do not raise a record's maximum size.
    pub(crate) fn receipts_used(&self) -> usize {
        self.operations.len().saturating_add(self.receipts_displaced())
    }

    /// Returns the number of receipts that would fit in the space of the parts.
    pub(crate) fn receipts_displaced(&self) -> usize {
        self.parts.bytes().len().div_ceil(RECEIPT_BYTES_MAX)
    }

    /// Lowers a new hold's budget of extensions to the receipts for which it has room.
    pub(crate) fn fit_extensions(&mut self) {
        let room = u32::try_from(EXTENSIONS_MAX.saturating_sub(self.receipts_used())).unwrap_or(0);
        let most = room.saturating_add(self.extends_used.into());
        self.rules.hold.extends_max = self.rules.hold.extends_max.min(most);
    }

    /// Adds a receipt if there is room. Encode the record before adding another.
    pub(crate) fn remember(&mut self, operation: OperationReceipt) {
        if self.receipts_used() < OPERATIONS_MAX {
            self.operations = self.operations.and(operation);
        }
    }

    /// Returns whether [`HoldRecord::make_room`] would keep all receipts after one more operation.
    pub(crate) fn has_spare_receipts(&self) -> bool {
        self.receipts_used() < NO_OP_RECEIPTS_MAX
    }

    /// Keeps a nearly full sale within its share of a page. A shipment or an exchange adds parts
    /// without asking for room, and the other operations of a sale are safe without a receipt.
    #[inline]
    pub(crate) fn make_room(&mut self) {
        if self.receipts_used() > NO_OP_RECEIPTS_MAX && self.parts.has_late_part() {
            self.operations = self.operations.of_returns();
        }
    }

    /// Forgets receipts and keeps the sale, with the receipts of its returns if `keeps_returns`.
    pub(crate) fn compact(&mut self, keeps_returns: bool) {
        self.operations =
            if keeps_returns { self.operations.of_returns() } else { OperationReceipts::NONE };
        self.compacted = true;
    }

    /// Returns the units that are set aside, due or not.
    pub(crate) fn open(&self) -> u64 {
        if self.status == RecordStatus::Held { self.quantity } else { 0 }
    }

    /// Returns the units that are set aside or waited for. They count against the buyer's limit.
    pub(crate) fn claimed(&self) -> u64 {
        if self.status.is_live() { self.quantity } else { 0 }
    }

    /// Returns whether the hold is past its deadline but not yet swept.
    pub(crate) fn is_due(&self, now: u64) -> bool {
        self.status.is_live() && now >= self.expires_at
    }

    /// Returns the status at `now`. A due hold counts as expired.
    pub(crate) fn status_at(&self, now: u64) -> RecordStatus {
        if self.is_due(now) { RecordStatus::Expired } else { self.status }
    }
}

fn truncate(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

/// The largest length that one byte can encode.
const TEXT_BYTES_MAX: usize = 255;

impl RecordStatus {
    /// Returns whether a record of this status expires at its deadline.
    pub(crate) fn is_live(self) -> bool {
        matches!(self, RecordStatus::Held | RecordStatus::Waiting)
    }

    /// Returns the state that callers see. A voided key has none.
    pub(crate) fn hold_state(self) -> Option<HoldState> {
        match self {
            RecordStatus::Held => Some(HoldState::Held),
            RecordStatus::Waiting => Some(HoldState::Waiting),
            RecordStatus::Sold => Some(HoldState::Sold),
            RecordStatus::Released => Some(HoldState::Released),
            RecordStatus::Expired => Some(HoldState::Expired),
            RecordStatus::Returned => Some(HoldState::Returned),
            RecordStatus::Voided => None,
        }
    }
}
