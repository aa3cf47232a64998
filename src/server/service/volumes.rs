//! The operator's view of the volumes of history, and the check before one is given up.

use holdfast_ledger::shop::history::HistoryFigures;
use holdfast_ledger::{Ledger, ShardId};

use super::gateway::{FailedReply, Gateway};
use crate::routing::{LocalHistory, PossibleCopy};
use crate::runtime::{self, Instant};
use crate::shard::{Outcome, Reply};

#[derive(Debug, Clone, Copy)]
pub(crate) enum VolumeFate {
    Unlisted,
    Kept(PossibleCopy),
    /// Every member lacks it.
    Lost {
        rows: u64,
    },
}

impl Gateway {
    pub(crate) fn has_volumes(&self) -> bool {
        let has = |shard| self.read_local(shard, |it| !it.history().is_empty()) == Some(true);
        self.node.shards().into_iter().any(has)
    }

    pub(crate) fn history_figures(&self, shard: ShardId) -> HistoryFigures {
        self.read_local(shard, |ledger| ledger.history().figures()).unwrap_or_default()
    }

    pub(crate) fn local_history(&self, shard: ShardId) -> LocalHistory {
        self.node.history().and_then(|it| it.0.local_history(shard)).unwrap_or_else(|| {
            LocalHistory { listed: self.history_figures(shard), ..LocalHistory::default() }
        })
    }

    /// Asks every member for a volume of this node's list, within half the time that is left.
    pub(crate) async fn fate_of_volume(
        &self,
        shard: ShardId,
        number: u32,
        deadline: Instant,
    ) -> Result<VolumeFate, FailedReply> {
        let failure = |outcome| FailedReply(Box::new(Reply::bare(outcome)));
        let read =
            |it: &Ledger| Some((it.history().volume(number)?, it.history().figures_of([number])));
        let listed = self.read_local(shard, read).ok_or_else(|| failure(Outcome::Late))?;
        let Some((name, HistoryFigures { rows, .. })) = listed else {
            return Ok(VolumeFate::Unlisted);
        };
        let reader = self.node.history().ok_or_else(|| failure(Outcome::Unsupported))?;
        let now = runtime::now();
        let until = now + (deadline.max(now) - now) / 2;
        let copy = Box::pin(reader.0.possible_copy(shard, name, until)).await;
        Ok(copy.map_or(VolumeFate::Lost { rows }, VolumeFate::Kept))
    }
}
