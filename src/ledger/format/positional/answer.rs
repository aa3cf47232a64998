//! Answers to commands. `envelope.rs` describes those to the commands of schema version 5.

use serde::{Deserialize, Serialize};

use super::envelope::{pack_reply, packed_reply, reply_carrier};
use super::{Freeze, HoldView, ItemView, Refusal, unfreeze};
use crate::{self as engine, CopyState, ItemNumber, Placed};

/// The answer to one command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The command placed a hold.
    Placed(Placed),
    /// A hold was changed, or was already in the requested state.
    Hold {
        /// The hold as it is now.
        hold: Box<HoldView>,
        /// Whether the command was a retry or a no-op, and changed nothing.
        replayed: bool,
    },
    /// An item was created, configured, adjusted, or set to a mode.
    Item {
        /// The item as it is now.
        item: Box<ItemView>,
        /// Whether this command created the item.
        created: bool,
        /// Whether the command was a retry or a no-op, and changed nothing.
        replayed: bool,
    },
    /// The item was deleted.
    Retired {
        /// The item's number, which is never reused.
        item: ItemNumber,
    },
    /// The key is void: later placements with it are refused.
    Voided {
        /// Whether the key was already void.
        replayed: bool,
    },
    /// Time advanced; `swept` holds expired.
    Advanced {
        /// The number of holds swept, plus the waiting holds that were served.
        swept: u32,
    },
    /// A bucket is open.
    BucketOpen,
    /// The donor's cumulative counters after a send.
    Sent {
        /// Cumulative units sent.
        sent: u64,
        /// Cumulative floor sent.
        floor_sent: u64,
    },
    /// The receiver's counter after an accept.
    Accepted {
        /// Cumulative units accepted from the donor.
        accepted: u64,
    },
    /// The donor has recorded the acknowledgement.
    Settled,
    /// The command was refused and changed nothing.
    Refused(Refusal),
    /// The state of a copy after `Configure` or `EraseCopy`.
    Copy(CopyState),
    /// The ledger has recorded the command.
    Noted,
    /// A manual transfer was sent.
    Moved {
        /// Cumulative units sent to the receiver, up to and including this transfer.
        sent: u64,
        /// Cumulative units sent to the receiver by now.
        sent_in_all: u64,
        /// Cumulative floor sent to the receiver by now.
        floor_sent: u64,
        /// Whether the command was a retry or a no-op, and changed nothing.
        replayed: bool,
    },
}

super::convert_enum! {
    Answer;
    same {
        Placed(placed), Retired { item }, Voided { replayed }, Advanced { swept }, BucketOpen,
        Sent { sent, floor_sent }, Accepted { accepted }, Settled, Copy(state), Noted,
        Moved { sent, sent_in_all, floor_sent, replayed },
    }
    from_old {
        Answer::Hold { hold, replayed } => match packed_reply(&hold).filter(|_| !replayed) {
            Some(packed) => Self::Undecoded(packed),
            None => Self::Hold { hold: unfreeze(hold), replayed },
        },
        Answer::Item { item, created, replayed } => {
            Self::Item { item: unfreeze(item), created, replayed }
        }
        Answer::Refused(refusal) => Self::Refused(refusal.into()),
    }
    to_old(is_exact) {
        Self::Hold { hold, replayed } => Answer::Hold { hold: hold.freeze(is_exact), replayed },
        Self::Item { item, created, replayed } => {
            Answer::Item { item: item.freeze(is_exact), created, replayed }
        }
        Self::Refused(refusal) => Answer::Refused(refusal.freeze(is_exact)),
        Self::Access(reply) => pack_reply(&reply),
        Self::Webhook(reply) => pack_reply(&reply),
        Self::Section(reply) => pack_reply(&reply.freeze(is_exact)),
        Self::Draw(reply) => pack_reply(&reply),
        Self::Undecoded(packed) => {
            Answer::Hold { hold: Box::new(reply_carrier(Some(packed))), replayed: false }
        }
        _ => {
            *is_exact = false;
            Answer::Noted
        }
    }
}
