//! Inspects the data directory of a stopped node, for `holdfast doctor`.
//!
//! The inspection never changes the directory and keeps nodes from starting in it meanwhile. Its
//! verdict on the log and the pages is the one a start would reach. Every finding comes with its
//! consequence and its remedy.

mod databases;
mod findings;

use std::io;
use std::path::{Path, PathBuf};

use holdfast_ledger::{LeaderId, NodeId, SchemaVersion, ShardId};
use serde::Serialize;

use crate::node::files;
use crate::offline::history_repair::HistoryRepair;
use crate::offline::volumes::{ShardVolume, VolumeProgress};
use crate::raft::StoredVote;
use crate::routing::{MemberSpec, uuid_hex};
use crate::storage::history::HISTORY_DIR;
use crate::storage::identity::{IDENTITY_FILE, UNFINISHED_FILE};
use crate::storage::{
    DataDirError, Disk, Identity, IdentityError, LogError, ReadOnlyDir, ReadOnlyLog, ShardLogState,
};
pub use databases::{DatabaseFacts, DatabaseState};
pub use findings::{Finding, Severity};

/// Options for [`inspect`].
#[derive(Debug, Clone)]
pub struct InspectOptions {
    /// The directory into which page databases are copied, one at a time, to recompute their
    /// digests.
    pub scratch: PathBuf,
    /// Whether every byte of the page databases is read and their digests are recomputed.
    pub reads_pages: bool,
}

/// The kind of an inspected directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum DirectoryKind {
    /// The directory of an initialised node, or the remains of one.
    Node,
    /// An empty directory, or that of a node without a cluster.
    Empty,
    /// Not a Holdfast data directory.
    NotOurs,
}

/// The report on a data directory.
#[derive(Debug, Clone, Serialize)]
pub struct Inspection {
    /// The directory.
    pub dir: String,
    /// The kind of directory.
    pub kind: DirectoryKind,
    /// The highest severity among the findings, if any.
    pub worst: Option<Severity>,
    /// The findings, most severe first.
    pub findings: Vec<Finding>,
    /// The node's identity, if readable.
    pub identity: Option<IdentityFacts>,
    /// The members listed in the `members` file.
    pub members: Vec<MemberFacts>,
    /// The write-ahead log.
    pub log: Option<LogFacts>,
    /// The cluster's schema version as last recorded by the node.
    pub schema_version: u16,
    /// The shards, in order.
    pub shards: Vec<ShardFacts>,
    /// The disk.
    pub disk: DiskFacts,
}

/// The identity stored in a data directory.
#[derive(Debug, Clone, Serialize)]
pub struct IdentityFacts {
    /// The cluster id, in hex.
    pub cluster_id: String,
    /// The node.
    pub node: NodeId,
    /// The uuid of the node's log, in hex.
    pub log_uuid: String,
    /// The cluster's shard count.
    pub shards: u16,
    /// The node's region.
    pub region: String,
    /// The format of the directory.
    pub format: u16,
}

/// An entry of the `members` file.
#[derive(Debug, Clone, Serialize)]
pub struct MemberFacts {
    /// The node id.
    pub node: NodeId,
    /// The uuid of the member's log, in hex.
    pub log_uuid: String,
    /// The HTTP address.
    pub http_addr: String,
    /// The peer address.
    pub peer_addr: String,
    /// The member's region.
    pub region: String,
}

/// The condition of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum LogVerdict {
    /// The log is intact.
    #[default]
    Whole,
    /// The unacknowledged tail is torn; the next start truncates it.
    Torn,
    /// Synced data is missing or corrupt.
    Damaged,
    /// The log is missing.
    Lost,
    /// The log belongs to another node.
    Foreign,
    /// Reading the log failed.
    Unreadable,
}

/// The write-ahead log.
#[derive(Debug, Clone, Default, Serialize)]
pub struct LogFacts {
    /// The condition.
    pub verdict: LogVerdict,
    /// A description of the problem, if any.
    pub why: Option<String>,
    /// Segments in use.
    pub segments: usize,
    /// Segments ready for use.
    pub spares: usize,
    /// Bytes of the directory `log`.
    pub bytes: u64,
    /// The size of a segment, in bytes.
    pub segment_bytes: u64,
    /// Frames written since the log was created.
    pub frames: u64,
    /// The last synced frame according to the side file.
    pub synced: u64,
    /// Bytes of a torn tail.
    pub torn_bytes: u64,
}

/// One shard.
#[derive(Debug, Clone, Serialize)]
pub struct ShardFacts {
    /// The shard number.
    pub shard: ShardId,
    /// The stored vote.
    pub vote: Option<VoteFacts>,
    /// The index up to which its log was purged.
    pub purged: Option<u64>,
    /// The last index in its log.
    pub last: Option<u64>,
    /// The leadership that wrote that entry.
    pub last_leader: Option<LeaderId>,
    /// The two page databases.
    pub databases: Vec<DatabaseFacts>,
    /// The database that a start would load, if any.
    pub starts_from: Option<&'static str>,
}

/// A vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct VoteFacts {
    /// The term.
    pub term: u64,
    /// The candidate.
    pub node: NodeId,
    /// Whether a quorum granted it.
    pub committed: bool,
}

/// The disk that the directory is on.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct DiskFacts {
    /// Free space, in bytes.
    pub free_bytes: Option<u64>,
    /// The directory's total size, in bytes.
    pub used_bytes: u64,
    /// The size of the ballast file; zero when there is none.
    pub ballast_bytes: u64,
}

/// The files that a node creates in its directory.
const KNOWN_FILES: [&str; 21] = [
    crate::backup::DUE_FILE,
    crate::backup::STORED_FILE,
    crate::storage::events::EVENTS_DIR,
    "schema",
    "schema.tmp",
    "joining",
    "joining.tmp",
    "removed",
    "removed.tmp",
    crate::storage::read_only::RETIRED_FILE,
    IDENTITY_FILE,
    "identity.tmp",
    "members",
    "members.tmp",
    "roster",
    "roster.tmp",
    "lock",
    "ballast",
    "ballast.tmp",
    "log",
    "adopting",
];

/// Inspects the data directory of a stopped node.
///
/// # Errors
///
/// [`DataDirError::InUse`] if a node is running in it; [`DataDirError::Io`] if it cannot be read.
pub fn inspect(dir: &Path, options: &InspectOptions) -> Result<Inspection, DataDirError> {
    inspect_with(dir, options, &VolumeProgress::default())
}

/// As [`inspect`], with a display of its progress.
pub fn inspect_with(
    dir: &Path,
    options: &InspectOptions,
    progress: &VolumeProgress,
) -> Result<Inspection, DataDirError> {
    let visit = ReadOnlyDir::begin(dir)?;
    let failed = |error| DataDirError::Io { dir: dir.to_path_buf(), error };
    let disk = visit.disk();
    let names = disk.list(dir).map_err(failed)?;
    let ballast = disk.open(&dir.join("ballast"));
    let mut scan = DirectoryScan {
        dir,
        kind: kind_of(&names),
        disk: DiskFacts {
            free_bytes: disk.free_bytes(dir).ok(),
            used_bytes: visit.bytes().map_err(failed)?,
            ballast_bytes: ballast.and_then(|file| file.length()).unwrap_or(0),
        },
        removed: files::REMOVAL
            .read(disk.as_ref(), dir)
            .unwrap_or_else(|error| Some(format!("the recorded reason cannot be read: {error}"))),
        schema: files::read_schema(disk.as_ref(), dir),
        is_retired: names.iter().any(|name| name == crate::storage::read_only::RETIRED_FILE),
        identity: None,
        members: Ok(None),
        uuid_found: None,
        log: None,
        shards: Vec::new(),
        missing_volumes: Vec::new(),
    };
    // The name alone is too common to show that a node was here.
    if disk.list(&dir.join(HISTORY_DIR)).is_ok_and(|names| kind_of(&names) == DirectoryKind::Node) {
        scan.kind = DirectoryKind::Node;
    }
    if scan.kind == DirectoryKind::Node {
        inspect_node(&mut scan, disk.as_ref(), options);
        // This reads the log again as `history restore` does, so that both name the same volumes.
        // If the list cannot be read, a finding about the log or the pages has the cause.
        if options.reads_pages
            && let Ok(history) = HistoryRepair::open(dir, &options.scratch)
        {
            scan.missing_volumes.extend(history.missing(progress));
        }
    }
    Ok(scan.into_report())
}

/// The raw observations from which findings are derived.
#[derive(Debug)]
struct DirectoryScan<'a> {
    dir: &'a Path,
    kind: DirectoryKind,
    disk: DiskFacts,
    identity: Option<Result<Identity, IdentityError>>,
    members: Result<Option<Vec<MemberSpec>>, io::Error>,
    /// The uuid in the log's own files.
    uuid_found: Option<[u8; 16]>,
    log: Option<LogFacts>,
    shards: Vec<ShardFacts>,
    missing_volumes: Vec<ShardVolume>,
    /// Whether a recovery moved the state to a new cluster.
    is_retired: bool,
    /// The reason the node was removed from its cluster, if it was.
    removed: Option<String>,
    schema: Result<SchemaVersion, io::Error>,
}

impl DirectoryScan<'_> {
    fn into_report(self) -> Inspection {
        let findings = self.diagnose();
        let members = self.members.ok().flatten().unwrap_or_default();
        let member = |spec| {
            let MemberSpec { node, log_uuid, http_addr, peer_addr, region } = spec;
            MemberFacts { node, log_uuid, http_addr, peer_addr, region }
        };
        Inspection {
            dir: self.dir.display().to_string(),
            kind: self.kind,
            worst: findings.iter().map(|finding| finding.severity).max(),
            members: members.into_iter().map(member).collect(),
            identity: self.identity.and_then(Result::ok).map(|identity| IdentityFacts {
                cluster_id: uuid_hex(&identity.cluster_id),
                node: identity.node,
                log_uuid: uuid_hex(&identity.log_uuid),
                shards: identity.settings.shards,
                format: identity.format(),
                region: identity.region,
            }),
            findings,
            schema_version: self.schema.unwrap_or_default().0,
            log: self.log,
            shards: self.shards,
            disk: self.disk,
        }
    }
}

fn kind_of(names: &[String]) -> DirectoryKind {
    let is_shard = |name: &String| name.starts_with("shard-");
    let is_ours = |name: &String| KNOWN_FILES.contains(&name.as_str()) || is_shard(name);
    let is_data = |name: &String| {
        is_shard(name) || [IDENTITY_FILE, UNFINISHED_FILE, "log"].contains(&name.as_str())
    };
    if names.iter().any(is_data) {
        DirectoryKind::Node
    } else if names.iter().all(|name| is_ours(name) || name == "lost+found") {
        DirectoryKind::Empty
    } else if names.iter().any(is_ours) {
        DirectoryKind::Node
    } else {
        DirectoryKind::NotOurs
    }
}

fn inspect_node(scan: &mut DirectoryScan<'_>, disk: &dyn Disk, options: &InspectOptions) {
    let dir = scan.dir;
    let log_dir = scan.dir.join("log");
    let identity = Identity::read(disk, dir);
    scan.members = files::MEMBERS.read(disk, dir);
    scan.uuid_found = ReadOnlyLog::uuid_in(disk, &log_dir);
    let uuid = identity.as_ref().ok().map(|identity| identity.log_uuid).or(scan.uuid_found);
    let read = uuid.map(|uuid| ReadOnlyLog::open(disk, &log_dir, uuid));
    scan.log = read.as_ref().map(|read| log_facts(read.as_ref(), &log_dir));
    if let Ok(identity) = &identity {
        let shards = read.as_ref().and_then(|read| read.as_ref().ok()).map(ReadOnlyLog::shards);
        for shard in (0..identity.settings.shards).map(ShardId) {
            let log = shards.as_ref().and_then(|shards| shards.get(&shard).cloned());
            let databases = databases::inspect(dir, shard, identity, options);
            scan.shards.push(shard_facts(shard, log.unwrap_or_default(), databases));
        }
    }
    scan.identity = Some(identity);
}

fn shard_facts(shard: ShardId, log: ShardLogState, databases: Vec<DatabaseFacts>) -> ShardFacts {
    let vote = log.vote.and_then(|bytes| StoredVote::read(&bytes).ok());
    let purged = log.purged.map(|at| at.index.0);
    let usable = |one: &&DatabaseFacts| one.state == DatabaseState::Good && one.index >= purged;
    let newest = databases.iter().filter(usable).max_by_key(|one| one.sequence);
    ShardFacts {
        shard,
        vote: vote.map(|stored| VoteFacts {
            term: stored.leader.term,
            node: stored.leader.node,
            committed: stored.committed,
        }),
        purged,
        last: log.last.map(|at| at.index.0),
        last_leader: log.last.map(|at| at.leader),
        starts_from: newest.map(|one| one.name),
        databases,
    }
}

fn log_facts(read: Result<&ReadOnlyLog, &LogError>, dir: &Path) -> LogFacts {
    let bytes = crate::storage::read_only::bytes_below(dir).unwrap_or(0);
    match read {
        Ok(log) => LogFacts {
            verdict: if log.torn_bytes() > 0 { LogVerdict::Torn } else { LogVerdict::Whole },
            why: None,
            segments: log.segments(),
            spares: log.spares(),
            bytes,
            segment_bytes: log.segment_bytes(),
            frames: log.frames(),
            synced: log.synced(),
            torn_bytes: log.torn_bytes(),
        },
        Err(error) => {
            let verdict = match error {
                LogError::Lost { .. } => LogVerdict::Lost,
                LogError::Foreign { .. } => LogVerdict::Foreign,
                LogError::Damaged { .. } => LogVerdict::Damaged,
                LogError::Exists { .. } | LogError::Options(_) | LogError::Io { .. } => {
                    LogVerdict::Unreadable
                }
            };
            LogFacts { verdict, why: Some(error.to_string()), bytes, ..LogFacts::default() }
        }
    }
}
