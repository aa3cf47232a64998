//! The commands that a model sends to a ledger, and the answers that it reads.

use holdfast_ledger::{Answer, CopyState, Refusal};

/// One command to one shard's ledger, as small as possible.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Step {
    Define,
    /// The image of this revision; whether it is "go".
    Configure {
        life: u8,
        revision: u8,
        open: bool,
    },
    Answered {
        life: u8,
        shard: u8,
        revision: u8,
        held: u8,
    },
    Erase {
        life: u8,
    },
    Erased {
        life: u8,
        shard: u8,
    },
    Place {
        key: u8,
    },
    Void {
        key: u8,
    },
    Release {
        key: u8,
    },
    Confirm {
        key: u8,
    },
    /// Time passes the deadlines of all holds that are live now.
    Expire,
    Send {
        to: u8,
        units: u8,
        if_sent: u8,
        acked: u8,
    },
    Accept {
        life: u8,
        from: u8,
        sent: u8,
        floor: u8,
    },
    Settle {
        life: u8,
        to: u8,
        accepted: u8,
    },
    Raise {
        op: u8,
    },
    LowerBegin {
        units: u8,
    },
    LowerCommit,
    LowerAbort,
    SetMode {
        open: bool,
    },
    DeleteBegin {
        life: u8,
    },
    DeleteAbort {
        life: u8,
    },
    DeleteCommit {
        life: u8,
    },
    /// The regions become those of this layout of the plan.
    SetLayout {
        layout: u8,
    },
    /// An image that home has made ([`Shelf::image_of`]), under this revision.
    Image {
        image: u8,
        revision: u8,
    },
}

/// The parts of an answer that the models use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reply {
    Done,
    Sent {
        sent: u8,
        floor: u8,
    },
    Accepted(u8),
    Copy {
        revision: u8,
        held: u8,
    },
    Erased,
    Refused,
    /// Refused because nothing, or too little, is left.
    Dry,
}

pub(super) fn reply_of(answer: &Answer) -> Reply {
    let small = |units: u64| u8::try_from(units).expect("a small model");
    match answer {
        Answer::Sent { sent, floor_sent } => {
            Reply::Sent { sent: small(*sent), floor: small(*floor_sent) }
        }
        Answer::Accepted { accepted } => Reply::Accepted(small(*accepted)),
        Answer::Copy(CopyState::Applied { revision, held, .. }) => {
            Reply::Copy { revision: small(*revision), held: small(*held) }
        }
        Answer::Copy(CopyState::Erased) => Reply::Erased,
        Answer::Refused(Refusal::SoldOut { .. } | Refusal::InsufficientStock { .. }) => Reply::Dry,
        Answer::Refused(_) => Reply::Refused,
        _ => Reply::Done,
    }
}
