//! Names the volumes of history of which no good copy was found.

use std::fmt;

use holdfast_ledger::ShardId;
use holdfast_ledger::shop::history::VolumeName;
use serde::{Deserialize, Serialize};

/// The most volumes that are named. A mark must fit the label of an encrypted file.
const NAMED_MAX: usize = 10;

/// The volumes that a base or a directory lacks. Part of the format of backups.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingVolumes {
    pub count: u64,
    /// The shards and numbers of the first ones.
    first: Vec<(ShardId, u32)>,
}

impl MissingVolumes {
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }
}

impl FromIterator<(ShardId, VolumeName)> for MissingVolumes {
    fn from_iter<I: IntoIterator<Item = (ShardId, VolumeName)>>(volumes: I) -> MissingVolumes {
        let mut numbers = volumes.into_iter().map(|(shard, name)| (shard, name.number)).fuse();
        let first = Vec::from_iter(numbers.by_ref().take(NAMED_MAX));
        MissingVolumes { count: (first.len() + numbers.count()) as u64, first }
    }
}

impl fmt::Display for MissingVolumes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.first.iter().map(|(shard, it)| format!("volume {it} of shard {shard}"));
        f.write_str(&Vec::from_iter(names).join(", "))?;
        match self.count.saturating_sub(self.first.len() as u64) {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}
