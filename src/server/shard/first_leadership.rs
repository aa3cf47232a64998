//! The hook of the planted bugs that end a duty for good when its first leadership ends.

use super::handle::ShardHandle;
use crate::server::planted::{Fault, planted};

/// Watches a duty's first leadership. It does nothing unless its bug is planted.
pub(crate) struct FirstLeadership {
    fault: Fault,
    has_begun: bool,
}

impl FirstLeadership {
    pub(crate) fn under(fault: Fault) -> FirstLeadership {
        FirstLeadership { fault, has_begun: false }
    }

    /// Returns whether the bug is planted, and this node has led the shard and no longer does.
    #[inline(always)]
    pub(crate) fn has_ended(&mut self, shard: &ShardHandle) -> bool {
        planted(self.fault)
            && std::mem::replace(&mut self.has_begun, shard.is_leader())
            && !self.has_begun
    }
}
