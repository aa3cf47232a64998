//! Cursors: how far a consumer has read the events of each shard.
//!
//! The text is `c1.CLUSTER` and one part for each shard. `81250` is the end of that entry, and
//! `81250-4` lies before its step 4.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::QUANTITY_MAX;

/// The longest text that is parsed. A cursor of 64 shards is shorter.
const TEXT_BYTES_MAX: usize = 2_048;

/// A point between two events of one shard.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EventPosition {
    /// The index of the last entry that was read completely.
    pub index: u64,
    /// The number of steps that were read of the entry after it.
    pub steps: u32,
}

impl EventPosition {
    pub fn end_of(index: u64) -> EventPosition {
        EventPosition { index, steps: 0 }
    }

    /// Returns the point just before a step of the entry at `index`.
    pub fn before(index: u64, step: u32) -> EventPosition {
        EventPosition { index: index.saturating_sub(1), steps: step }
    }

    fn parse(text: &str) -> Option<EventPosition> {
        let position = match text.split_once('-') {
            Some((index, step)) => EventPosition::before(index.parse().ok()?, step.parse().ok()?),
            None => EventPosition::end_of(text.parse().ok()?),
        };
        (position.index <= QUANTITY_MAX).then_some(position)
    }
}

/// A position in every shard of one cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventCursor {
    /// The first four bytes of the cluster's id.
    pub cluster: u32,
    pub shards: Vec<EventPosition>,
}

impl EventCursor {
    /// Returns whether both cursors belong to one cluster.
    pub fn matches(&self, other: &EventCursor) -> bool {
        self.cluster == other.cluster && self.shards.len() == other.shards.len()
    }

    /// Returns whether this cursor belongs to the same cluster and is behind on no shard.
    pub fn covers(&self, other: &EventCursor) -> bool {
        self.matches(other) && self.shards.iter().zip(&other.shards).all(|(own, its)| own >= its)
    }

    /// Returns the number of log entries from `earlier` to this cursor, over all shards.
    pub fn entries_since(&self, earlier: &EventCursor) -> u64 {
        let pairs = self.shards.iter().zip(&earlier.shards);
        pairs.map(|(own, its)| own.index.saturating_sub(its.index)).fold(0, u64::saturating_add)
    }
}

impl fmt::Display for EventCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "c1.{:08x}", self.cluster)?;
        self.shards.iter().try_for_each(|at| match at.steps {
            0 => write!(f, ".{}", at.index),
            steps => write!(f, ".{}-{steps}", at.index.saturating_add(1)),
        })
    }
}

impl FromStr for EventCursor {
    type Err = ();

    /// Accepts only the text that `Display` writes.
    fn from_str(text: &str) -> Result<EventCursor, ()> {
        let rest = text.strip_prefix("c1.").filter(|_| text.len() <= TEXT_BYTES_MAX);
        let (cluster, shards) = rest.and_then(|rest| rest.split_once('.')).ok_or(())?;
        let cursor = EventCursor {
            cluster: u32::from_str_radix(cluster, 16).map_err(drop)?,
            shards: shards.split('.').map(EventPosition::parse).collect::<Option<_>>().ok_or(())?,
        };
        if cursor.to_string() == text { Ok(cursor) } else { Err(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_has_one_text() {
        let cursor: EventCursor = "c1.00009f2c.0.81250-4".parse().expect("valid");
        assert_eq!(cursor.shards, [EventPosition::end_of(0), EventPosition::before(81_250, 4)]);
        let later: EventCursor = "c1.00009f2c.2.81250".parse().expect("valid");
        assert!(later.covers(&cursor) && !cursor.covers(&later));
        assert_eq!(later.entries_since(&cursor), 3);
        for bad in ["", ".", ".+1", ".01", ".1-0", ".0-1", ".1.", ".18446744073709551615"] {
            assert_eq!(format!("c1.00009f2c{bad}").parse::<EventCursor>(), Err(()), "{bad}");
        }
    }
}
