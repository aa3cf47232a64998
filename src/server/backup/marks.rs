//! Makes the marks of one stream.
//!
//! 1. Note the time `from`.
//! 2. Make a linearizable read on every shard. Its position follows every change that was
//!    acknowledged before `from`. A leader's applied index would not: a new leader may not have
//!    applied its predecessor's last entries, and a deposed one does not know its successor's.
//! 3. Wait until the local replica has applied that position.
//! 4. Read each replica's position and digest under its lock, then note the time `to`.

use std::time::Duration;

use futures_util::future::join_all;
use holdfast_ledger::{LogIndex, Query, SchemaVersion, UnixMs};

use super::{BackupError, BackupMark, BackupSource, ShardEnd};
use crate::runtime::{self, Instant};
use crate::shard::{Consistency, Outcome, ShardHandle, Statement};

/// The time for steps 2 and 3. It outlasts an election, and is below a client's timeout.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause before a shard without a leader is asked again.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// For each shard, the last time `from` at which steps 2 and 3 succeeded.
#[derive(Debug)]
pub(super) struct MarkMaker {
    confirmed: Vec<Option<UnixMs>>,
}

impl MarkMaker {
    pub(super) fn new(source: &BackupSource) -> MarkMaker {
        MarkMaker { confirmed: vec![None; source.shards().len()] }
    }

    /// Makes a mark that reaches `sent`, the last index of each shard that the reader has.
    pub(super) async fn make(
        &mut self,
        source: &BackupSource,
        sent: &[LogIndex],
    ) -> Result<BackupMark, BackupError> {
        let from = source.now();
        let deadline = runtime::now() + CONFIRM_TIMEOUT;
        let shards = source.shards();
        let results = join_all(shards.iter().map(|shard| confirm(source, shard, deadline))).await;
        let mut unconfirmed = Vec::new();
        for ((shard, time), is_confirmed) in shards.iter().zip(&mut self.confirmed).zip(results) {
            if is_confirmed {
                *time = Some(from);
            } else {
                unconfirmed.push(shard.shard());
            }
        }
        let mut ends = Vec::new();
        let mut schema = SchemaVersion::FIRST;
        for (shard, sent) in shards.iter().zip(sent) {
            let state = shard.replica().read();
            let id = shard.shard();
            if shard.replica().is_suspect() {
                return Err(BackupError::Suspect(id));
            }
            let position = state.applied.filter(|at| at.index >= *sent);
            let position = position.ok_or(BackupError::Behind(id))?;
            ends.push(ShardEnd { position, digest: state.ledger.digest() });
            schema = schema.max(state.ledger.schema());
        }
        Ok(BackupMark {
            from: self.confirmed.iter().copied().min().flatten(),
            to: source.now(),
            unconfirmed,
            schema,
            access: source.parts.access.mark(),
            shards: ends,
            missing: Default::default(),
        })
    }
}

/// Runs steps 2 and 3 for one shard. Returns whether they succeeded by the deadline.
async fn confirm(source: &BackupSource, shard: &ShardHandle, deadline: Instant) -> bool {
    let commit = loop {
        // Every shard of every release answers this query, and only its position matters.
        let read = Statement::query(Query::Roster, Some(shard.shard()));
        let router = &source.parts.router;
        let reply =
            router.send_with(shard.shard(), read, Consistency::Linearizable, deadline).await;
        if let (Outcome::Found(_), Some(commit)) = (reply.outcome, reply.commit) {
            break commit;
        }
        if runtime::now() + RETRY_INTERVAL >= deadline {
            return false;
        }
        runtime::sleep(RETRY_INTERVAL).await;
    };
    let applied = shard.replica().applied_index();
    if applied.has_reached(commit.index) {
        return true;
    }
    shard.replica().awaited.notify_one();
    runtime::timeout_at(deadline, applied.reach(commit.index)).await.is_ok()
}
