//! Decides who should lead, so that a healthy majority sells.
//!
//! Raft keeps any leader that its followers still hear, however badly it serves. Each node
//! therefore measures its links and its own stalls, and exchanges these `fitness` figures with the
//! members. One pure function, the `verdict`, compares this node with the other voters. A leader
//! that should give way hands over if it can, and otherwise falls silent (`shard/handover.rs`). A
//! follower with the same verdict leaves the next election to the others.
//!
//! Nothing here is needed for safety. A wrong verdict costs a handover or an election, and the
//! fence decides as ever whether a leader may answer.

mod cause;
mod fitness;
mod link_history;
mod probation;
mod reach;
mod survey;
mod verdict;

pub(crate) use cause::HandoverCause;
pub(crate) use fitness::{Fitness, LinkSample, PeerReport};
pub(crate) use survey::{FitnessSurvey, SurveyedLink};
pub(crate) use verdict::{
    LeadVerdict, Situation, Stall, StallKind, WayOut, is_outdone, successors, verdict,
};
