//! The ledger's answers to commands. A refusal is an answer, not an error.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::shop::link::ItemLinks;
use crate::{
    AccessReply, AdjustedFigures, Command, CopyState, DrawReply, HoldId, HoldState, HoldView,
    ItemNumber, ItemView, PlaceRef, Refusal, SectionReply, UnixMs, WebhookReply,
};

/// The answer to one command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub enum Answer {
    /// The command placed a hold. [`Placed::expand`] combines command and answer into a full view.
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
    Access(AccessReply),
    Webhook(WebhookReply),
    Section(Box<SectionReply>),
    Draw(DrawReply),
    /// One of the last four, as another node sends it. It does not name its type, so the sender of
    /// the command decodes it with `Command::reply_decoder`.
    Undecoded(String),
    /// The item's links after a `SetLink`.
    Links(Box<ItemLinks>),
    /// The items of an `AdjustMany`, in the order of the request.
    Adjusted {
        items: Vec<AdjustedFigures>,
        replayed: bool,
    },
}

/// The details of a new hold that are not already in the command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placed {
    /// The id.
    pub id: HoldId,
    /// The terms, shared with other holds of the same entry.
    pub terms: Arc<HoldTerms>,
}

/// The terms shared by holds that one entry placed with the same lifetime.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldTerms {
    /// The region's name.
    pub region: Arc<str>,
    /// Ledger time of the placement, and of this answer.
    pub placed_at: UnixMs,
    /// The deadline.
    pub expires_at: UnixMs,
    /// The number of extensions allowed.
    pub extends_left: u32,
    /// The log index of the placement.
    pub revision: u64,
}

impl Placed {
    /// Builds the full view of the hold from the placement that created it.
    pub fn expand(&self, place: PlaceRef<'_>) -> HoldView {
        let terms = &*self.terms;
        HoldView {
            id: self.id,
            name: place.name.owned(),
            region: (*terms.region).to_owned(),
            buyer: place.buyer.map(str::to_owned),
            state: HoldState::Held,
            quantity: place.quantity,
            sold: 0,
            placed_at: terms.placed_at,
            expires_at: terms.expires_at,
            now: terms.placed_at,
            extends_left: terms.extends_left,
            revision: terms.revision,
            reference: place.reference.map(str::to_owned),
            note: None,
            facts: None,
        }
    }
}

impl Answer {
    /// Returns whether the command must be repeated with the facts of other shards.
    pub(super) fn lacks_facts(&self) -> bool {
        matches!(self, Answer::Refused(Refusal::LinesUnread { .. } | Refusal::Unreferred { .. }))
    }

    /// Restates the answer to one line as the refusal of its whole command.
    pub(super) fn of_line(self, line: usize, item: &str) -> Box<Answer> {
        Box::new(Answer::Refused(if let Answer::Refused(why) = self {
            Refusal::Line { line, item: item.to_owned(), why: Box::new(why) }
        } else {
            Refusal::NotLocal
        }))
    }

    /// Expands [`Answer::Placed`] into [`Answer::Hold`]. Leaves other answers unchanged.
    pub fn expanded_for(self, command: &Command) -> Answer {
        match command.placing() {
            Some(place) => self.expanded(place),
            None => self,
        }
    }

    /// Expands [`Answer::Placed`] into [`Answer::Hold`]. Leaves other answers unchanged.
    pub fn expanded(self, place: PlaceRef<'_>) -> Answer {
        if let Answer::Placed(placed) = self {
            return Answer::Hold { hold: Box::new(placed.expand(place)), replayed: false };
        }
        self
    }
}
