//! Admits the streams of a node, and remembers the last backup that a reader has stored.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::{LogIndex, ShardId, UnixMs};
use tokio::sync::Semaphore;

use super::marks::MarkMaker;
use super::reported::{DUE_FILE, ReportedTime, STORED_FILE};
use super::{BackupHead, BackupStream};
use crate::access::AccessControl;
use crate::routing::Router;
use crate::shard::ShardHandle;
use crate::storage::{Disk, Identity, PageWorker};

/// The most streams of one node. Each reads every entry of the log.
const STREAMS_MAX: usize = 4;
/// The shortest and the longest time between two files of a following job.
pub const EVERY_MS_MIN: u64 = 1_000;
pub const EVERY_MS_MAX: u64 = 3_600_000;
/// A following job that is silent for a week counts as retired.
const OVERDUE_MAX: Duration = Duration::from_secs(7 * 86_400);

pub(crate) struct BackupParts {
    pub(crate) router: Arc<Router>,
    pub(crate) access: Arc<AccessControl>,
    pub(crate) identity: Identity,
    /// The median of the members' clocks, so that one wrong clock does not misdate a backup.
    pub(crate) clock: Box<dyn Fn() -> UnixMs + Send + Sync>,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    /// The space that the copy of a checkpoint must leave free, in bytes.
    pub(crate) free_bytes_min: u64,
}

#[derive(Debug, Default)]
pub(crate) struct BackupRequest {
    /// The cluster of the files that the reader has.
    pub(crate) cluster_id: Option<[u8; 16]>,
    /// The last index that the reader has of each shard. Without it the stream begins with a base.
    pub(crate) after: Option<Vec<LogIndex>>,
    pub(crate) follows: bool,
    /// Whether to refuse unless a leader confirms every shard now.
    pub(crate) needs_leaders: bool,
}

/// The reason why a node refuses or ends a stream.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupError {
    #[error("This node belongs to another cluster than the files that the request continues.")]
    OtherCluster,
    #[error("This node's log of shard {0} no longer reaches back that far.")]
    TooOld(ShardId),
    #[error("This node is already sending a base, or {STREAMS_MAX} streams.")]
    Busy,
    #[error("This node cannot reach a leader of shard {0}, or lags behind it.")]
    Unconfirmed(ShardId),
    #[error("This node's replica of shard {0} is empty, or behind the backup.")]
    Behind(ShardId),
    #[error("This node is rebuilding its replica of shard {0}.")]
    Suspect(ShardId),
    #[error("This node needs {0} more free bytes on its disk to copy a checkpoint.")]
    NoRoom(u64),
    #[error("The reader is slower than the cluster writes its log.")]
    SlowReader,
    #[error("This node cannot read its data: {0}.")]
    Io(#[from] io::Error),
}

/// A node's source of backups. Use `GET /admin/v1/backup`.
pub struct BackupSource {
    pub(super) parts: BackupParts,
    /// Reads the log. The page worker would make a follower wait for whole checkpoints.
    pub(super) worker: PageWorker,
    streams: Arc<Semaphore>,
    /// Allows one base at a time, because each needs the space of a database.
    bases: Arc<Semaphore>,
    stored: ReportedTime,
    due: ReportedTime,
}

impl BackupSource {
    /// Starts the source. An unreadable time of the last backup counts as none, which alerts.
    pub(crate) fn start(parts: BackupParts) -> io::Result<Arc<BackupSource>> {
        let [stored, due] = [STORED_FILE, DUE_FILE].map(|file| ReportedTime::read(&parts, file));
        Ok(Arc::new(BackupSource {
            parts,
            worker: PageWorker::named("backup")?,
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
            bases: Arc::new(Semaphore::new(1)),
            stored,
            due,
        }))
    }

    /// Checks a request and starts its stream.
    pub(crate) async fn open(
        self: &Arc<Self>,
        request: BackupRequest,
    ) -> Result<BackupStream, BackupError> {
        let Identity { cluster_id, node, settings, rule, .. } = self.parts.identity.clone();
        let BackupRequest { after, follows, needs_leaders, .. } = request;
        if request.cluster_id.is_some_and(|id| id != cluster_id)
            || after.as_ref().is_some_and(|after| after.len() != self.shards().len())
        {
            return Err(BackupError::OtherCluster);
        }
        let acquire = |permits: &Arc<Semaphore>| {
            Arc::clone(permits).try_acquire_owned().map_err(|_| BackupError::Busy)
        };
        let permit = acquire(&self.streams)?;
        let base_permit = after.is_none().then(|| acquire(&self.bases)).transpose()?;
        let sent = after.clone().unwrap_or_else(|| vec![LogIndex(0); self.shards().len()]);
        let mut pins = Vec::new();
        let mut page_bytes = 0;
        for (shard, sent) in self.shards().iter().zip(&sent) {
            if after.is_some() {
                pins.push(
                    shard.group().retain_log(*sent).ok_or(BackupError::TooOld(shard.shard()))?,
                );
            } else {
                self.require_room(shard).await?;
                let current = shard.group().checkpoints().current();
                page_bytes += current.map_or(0, |(_, header)| header.page_bytes);
                page_bytes += shard.replica().read().ledger.history().figures().bytes;
            }
        }
        let mut marks = MarkMaker::new(self);
        let first = marks.make(self, &sent).await?;
        if let Some(shard) = first.unconfirmed.first().filter(|_| needs_leaders) {
            return Err(BackupError::Unconfirmed(*shard));
        }
        let members = self.parts.router.members();
        let head = BackupHead { cluster_id, settings, node, members, after, page_bytes, rule };
        let permits = (permit, base_permit);
        Ok(BackupStream::new(Arc::clone(self), head, marks, pins, permits, follows))
    }

    /// Refuses unless the disk has room for a copy of the shard's checkpoint.
    pub(super) async fn require_room(&self, shard: &ShardHandle) -> Result<(), BackupError> {
        let checkpoints = Arc::clone(shard.group().checkpoints());
        let Some((turn, _)) = checkpoints.current() else { return Ok(()) };
        let disk = Arc::clone(&self.parts.disk);
        let dir = self.parts.dir.clone();
        let measure = move || -> io::Result<(u64, u64)> {
            Ok((checkpoints.bytes_on_disk()?[turn as usize], disk.free_bytes(&dir)?))
        };
        let (copy, free) = self.worker.run(measure).await??;
        match copy.saturating_add(self.parts.free_bytes_min).saturating_sub(free) {
            0 => Ok(()),
            missing => Err(BackupError::NoRoom(missing)),
        }
    }

    /// Records that a reader has stored a backup of all that was acknowledged before `from`. The
    /// node cannot know that itself: a stream may end in a socket's buffer or on a full disk.
    /// A following job also promises its next file after `every_ms`.
    pub(crate) async fn note_stored(&self, from: UnixMs, every_ms: Option<u64>) -> io::Result<()> {
        let from = from.min(self.now());
        let stored = self.stored.advance(self, from).await;
        let Some(every_ms) = every_ms else { return stored };
        stored.and(self.due.advance(self, UnixMs(from.0.saturating_add(every_ms))).await)
    }

    /// Returns the time since the moment that the last stored backup covers, if there is one.
    pub(crate) fn age(&self) -> Option<Duration> {
        let now = self.now();
        self.stored.age_at(now).filter(|_| !self.stored.is_impossible_at(now))
    }

    /// Returns how late the next file of a following job is. Another job's base does not hide that.
    pub(crate) fn overdue(&self) -> Option<Duration> {
        self.due.age_at(self.now()).filter(|overdue| *overdue <= OVERDUE_MAX)
    }

    pub(crate) fn cluster_id(&self) -> [u8; 16] {
        self.parts.identity.cluster_id
    }

    pub(crate) fn lineage(&self) -> [u8; 16] {
        self.parts.identity.lineage()
    }

    pub(super) fn shards(&self) -> &[ShardHandle] {
        self.parts.router.shards()
    }

    pub(super) fn now(&self) -> UnixMs {
        (self.parts.clock)()
    }
}
