//! The commands of one log entry.

use serde::{Deserialize, Serialize};

use super::{CommandOf, Place};
use crate::UnixMs;

/// One log entry: the leader's timestamp and the commands, in order. `P` is the representation of a
/// placement ([`super::Placement`]).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchOf<P> {
    /// The proposed ledger time. Ignored if it is earlier than the current ledger time.
    pub stamp: UnixMs,
    /// The commands. Each gets one answer.
    pub commands: Vec<CommandOf<P>>,
}

/// A batch that owns its strings.
pub type Batch = BatchOf<Place>;
