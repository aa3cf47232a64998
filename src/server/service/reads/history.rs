//! Completes a search of this node's replica with the filed records.

use holdfast_ledger::shop::cart::LineRef;
use holdfast_ledger::shop::history::{FiledHit, HistoryPoint, HistoryView, IndexRange};
use holdfast_ledger::{HoldView, Ledger, ShardId};

use crate::routing::HistoryReader;
use crate::runtime::{self, Instant};
use crate::service::gateway::{FailedReply, Gateway};
use crate::shard::{Outcome, Reply};

pub(super) fn failure(outcome: Outcome) -> FailedReply {
    FailedReply(Box::new(Reply::bare(outcome)))
}

/// The filed records that one state of a replica lacks.
pub(super) struct HistoryLookup {
    pub(super) reader: HistoryReader,
    pub(super) point: HistoryPoint,
    pub(super) range: IndexRange,
    pub(super) limit: usize,
}

impl Gateway {
    /// Calls `read`, which names the candidates that complete its result and how many it needs, and
    /// `merge` with those. The result is that of one state of the replica, and never a part.
    pub(in crate::service) async fn read_with_history<T>(
        &self,
        (shard, deadline): (ShardId, Instant),
        read: impl Fn(&Ledger) -> (T, Option<(IndexRange, usize)>),
        merge: impl for<'a> Fn(HistoryView<'a>, T, &'a [FiledHit]) -> T,
    ) -> Result<T, FailedReply> {
        loop {
            let (found, lookup) = self.read_at_point(shard, &read)?;
            let Some(HistoryLookup { reader, point, range, limit }) = lookup else {
                return Ok(found);
            };
            let hits = Box::pin(reader.0.filed_records(point, range, limit, deadline)).await;
            if let Some(hits) = hits.map_err(|outcome| failure(*outcome))? {
                let mut found = Some(found);
                let mut merged = None;
                self.node.read_replica(shard, &mut |ledger, _| {
                    merged = found.take().map(|found| merge(ledger.history(), found, &hits));
                });
                return merged.ok_or_else(|| failure(Outcome::Late));
            } else if runtime::now() >= deadline {
                return Err(failure(Outcome::Late));
            }
        }
    }

    /// Calls `read`, and returns its result with the lookup that must complete it.
    pub(super) fn read_at_point<T>(
        &self,
        shard: ShardId,
        read: impl Fn(&Ledger) -> (T, Option<(IndexRange, usize)>),
    ) -> Result<(T, Option<HistoryLookup>), FailedReply> {
        let at_point = |ledger: &Ledger| {
            let (found, range) = read(ledger);
            let history = ledger.history();
            (found, range.filter(|_| !history.is_empty()), history.point())
        };
        let (found, range, point) =
            self.read_local(shard, at_point).ok_or_else(|| failure(Outcome::Late))?;
        let Some((range, limit)) = range else { return Ok((found, None)) };
        let lacking = if self.node.has_stopped() { Outcome::Late } else { Outcome::Unsupported };
        let reader = self.node.history().ok_or_else(|| failure(lacking))?;
        Ok((found, Some(HistoryLookup { reader, point, range, limit })))
    }

    /// Reads a line in this node's replica, or else in history.
    pub(in crate::service) async fn local_or_filed_line(
        &self,
        line: &LineRef,
        deadline: Instant,
    ) -> Result<Option<Box<HoldView>>, FailedReply> {
        self.read_with_history(
            (line.site.shard, deadline),
            |ledger| {
                (ledger.line_view(line), ledger.history().range_of_line(line).zip(Some(usize::MAX)))
            },
            |history, _, hits| hits.iter().find_map(|hit| history.line_in(hit, line)),
        )
        .await
    }
}
