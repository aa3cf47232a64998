//! A new cluster from what is left of one that lost its quorum: the work of `holdfast recover`.
//!
//! A minority cannot know what was acknowledged without it. So this never happens by itself; it
//! takes for each shard the longest log that is left, counts everything in it as done (whatever was
//! acknowledged *and is here* is in it), and pauses every item, so that a human looks before
//! anything is sold again. The new cluster has another id: what is left of the old one and the new
//! one never speak to each other.
//!
//! Each shard ends where its own log does, so two shards may tell different ends of one story: a
//! unit that one has accepted and the other has not sent, an item that only one of them knows.
//! `pairs.rs` and `pausing.rs` bring them together again, and name what only a human can decide.
//!
//! Promises: the directories that it reads are not changed, but for the mark that keeps a node from
//! starting in them again; the new directory is there whole or not at all, and only once all the
//! old ones are marked.

mod addresses;
mod majority;
mod pause;
mod retirement;
mod roster;
mod source;
#[cfg(test)]
mod tests;
mod transfers;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf, absolute};
use std::sync::Arc;

use serde::Serialize;

pub(crate) use self::addresses::members_in;
pub use self::majority::Voters;
pub use self::retirement::RetiredDirectory;
use self::source::{SourceDirectory, recover_shard};
use crate::clock::WallClock;
use crate::collect::CollectTree;
use crate::config::Config;
use crate::ledger::{ItemName, LeaderId, Ledger, LogIndex, NodeId, Settings, ShardId};
use crate::node::files;
use crate::node::limits;
use crate::node::running::member_of;
use crate::raft::{StoredVote, bootstrap_recovered};
use crate::routing::{MemberSpec, uuid_hex};
use crate::storage::pages::SledPages;
use crate::storage::{
    Checkpoints, DataDirError, Disk, Identity, LogPosition, NodeLog, PageWorker, RealDisk,
};

/// Why nothing was salvaged.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// A directory cannot be looked at, or a node runs in it.
    #[error(transparent)]
    Dir(#[from] DataDirError),
    /// What is wrong, and what would help.
    #[error("{0}")]
    Words(String),
}

fn refusal(what: impl Into<String>) -> RecoverError {
    RecoverError::Words(what.into())
}

/// What is left of one shard.
#[derive(Debug, Clone, Serialize)]
pub struct RecoveredShard {
    /// The shard.
    pub shard: ShardId,
    /// The directory in which it goes furthest.
    pub from: String,
    /// The checkpoint that it begins with.
    pub checkpoint: Option<u64>,
    /// The last index in that log. What other nodes had behind it is lost.
    pub last: u64,
    /// The leadership that wrote it.
    pub leader: LeaderId,
    /// Ledger time there, ms since 1970: what was acknowledged later may be missing.
    pub ledger_now_ms: u64,
    /// Items whose home the shard is.
    pub items: usize,
    /// Units held.
    pub held: u64,
    /// Units sold.
    pub sold: u64,
}

impl RecoveredShard {
    /// Where its log ends.
    fn end(&self) -> LogPosition {
        LogPosition { leader: self.leader, index: LogIndex(self.last) }
    }
}

/// An item that a human has to decide about before it is resumed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ItemWarning {
    /// Whose it is.
    pub tenant: String,
    /// What it is called.
    pub item: String,
    /// Units that are held and sold beyond its total.
    pub units_over: u64,
    /// What is wrong, and what to do.
    pub why: String,
}

impl ItemWarning {
    fn new(name: &ItemName, units_over: u64, why: String) -> ItemWarning {
        ItemWarning { tenant: name.tenant.clone(), item: name.item.clone(), units_over, why }
    }
}

/// What is left of a cluster.
#[derive(Debug, Clone, Serialize)]
pub struct RecoveryPlan {
    /// The cluster, in hex.
    pub cluster_id: String,
    /// Its members, as the directories have them.
    pub members: Vec<u64>,
    /// The nodes whose directories were given.
    pub given: Vec<u64>,
    /// The shards, in order.
    pub shards: Vec<RecoveredShard>,
    /// Items that are paused by the recovery.
    pub paused: usize,
    /// Those that need more than a look.
    pub doubts: Vec<ItemWarning>,
    /// Directories that were given up for a new cluster before.
    pub given_up: Vec<RetiredDirectory>,
    /// Who votes, and whether a majority is here after all.
    pub voters: Voters,
}

/// What an operator has said of a new cluster that would otherwise be refused.
#[derive(Debug, Clone, Copy, Default)]
pub struct RecoverOverrides {
    /// The one that was made of the same directories before is gone for good.
    pub again: bool,
    /// It is wanted although a majority of the old one is here.
    pub despite_majority: bool,
}

/// What was made.
#[derive(Debug, Clone, Serialize)]
pub struct RecoveredCluster {
    /// The new cluster, in hex.
    pub cluster_id: String,
    /// Its one node.
    pub node: NodeId,
    /// Where its data is.
    pub dir: String,
}

/// The state of every shard, with every item paused, ready to be written.
pub struct ClusterRecovery {
    left: RecoveryPlan,
    settings: Settings,
    region: String,
    own: Option<MemberSpec>,
    node: NodeId,
    term: u64,
    ledgers: Vec<Ledger>,
    sources: Vec<SourceDirectory>,
}

impl std::fmt::Debug for ClusterRecovery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterRecovery").field("left", &self.left).finish_non_exhaustive()
    }
}

impl ClusterRecovery {
    /// Reads the directories and works out the state of every shard. Writes only copies, in
    /// `scratch`. With `damaged_logs` also logs that are damaged are read, up to the damage.
    ///
    /// # Errors
    ///
    /// [`RecoverError`]: nothing was changed.
    pub fn read(
        dirs: &[PathBuf],
        scratch: &Path,
        damaged_logs: bool,
    ) -> Result<ClusterRecovery, RecoverError> {
        let sources = dirs.iter().map(|dir| SourceDirectory::open(dir, damaged_logs));
        let sources = sources.collect::<Result<Vec<_>, _>>()?;
        let first = sources.first().ok_or_else(|| refusal("name a data directory"))?;
        let (cluster, settings) = (first.identity.cluster_id, first.identity.settings.clone());
        for other in &sources[1..] {
            if other.identity.cluster_id != cluster || other.identity.settings != settings {
                let dir = other.visit.path().display();
                return Err(refusal(format!(
                    "{dir} is of another cluster than the first directory"
                )));
            }
            if sources.iter().filter(|one| one.identity.node == other.identity.node).count() > 1 {
                return Err(refusal("two of the directories are the same node's"));
            }
        }
        let (mut shards, mut ledgers, mut term) = (Vec::new(), Vec::new(), 0);
        for shard in (0..settings.shards).map(ShardId) {
            let (left, ledger) = recover_shard(&sources, shard, scratch)?;
            term = term.max(left.leader.term);
            shards.push(left);
            ledgers.push(ledger);
        }
        let votes = sources.iter().flat_map(|source| source.log.shards().into_values());
        let votes = votes.filter_map(|log| StoredVote::read(&log.vote?).ok());
        let term = votes.map(|vote| vote.leader.term).fold(term, u64::max) + 1;
        let end = ledgers.iter().map(Ledger::now).max().unwrap_or_default();
        ledgers.iter_mut().for_each(|ledger| ledger.set_lost_ids_aside(end));
        let (paused, mut doubts) = pause::pause_all(&mut ledgers).map_err(refusal)?;
        doubts.extend(transfers::reconcile(&mut ledgers));
        let given_up =
            sources.iter().filter_map(|one| RetiredDirectory::read(one.visit.path())).collect();
        let roster = ledgers.first().map(|ledger| ledger.roster().clone()).unwrap_or_default();
        let members = sources.iter().flat_map(|source| &source.members);
        let members: BTreeMap<NodeId, MemberSpec> =
            members.map(|member| (member.node, member.clone())).collect_tree();
        let first = &sources[0];
        let given = sources.iter().map(|source| source.identity.node.0);
        // Ids are never used again, also not by another cluster: it is easier to tell apart.
        let last = members.keys().copied().chain(sources.iter().map(|one| one.identity.node));
        let node = NodeId(last.map(|node| node.0 + 1).max().unwrap_or(1).max(roster.next_node));
        Ok(ClusterRecovery {
            left: RecoveryPlan {
                cluster_id: uuid_hex(&cluster),
                members: members.keys().map(|node| node.0).collect(),
                given: given.collect(),
                shards,
                paused,
                doubts,
                given_up,
                voters: Voters::count(&sources, &roster),
            },
            own: members.get(&first.identity.node).cloned(),
            region: first.identity.region.clone(),
            settings,
            node,
            term,
            ledgers,
            sources,
        })
    }

    /// Returns what is left.
    pub fn left(&self) -> &RecoveryPlan {
        &self.left
    }

    /// Writes the data directory of the one node of a new cluster, and marks the old directories so
    /// that no node starts in them again. The marks come first: there are never two clusters of one
    /// stock.
    ///
    /// # Errors
    ///
    /// [`RecoverError`]: the new directory is not there then, and the same can be tried again. Also
    /// when the directories were given up before, or a majority is here, without that [`RecoverOverrides`].
    pub async fn write(
        mut self,
        to: &Path,
        wall: &WallClock,
        overrides: RecoverOverrides,
    ) -> Result<RecoveredCluster, RecoverError> {
        // A name without a folder has no parent that could be synced.
        let to = &absolute(to).map_err(|error| refusal(format!("{}: {error}", to.display())))?;
        if !overrides.again {
            retirement::refuse_second_recovery(&self.left.given_up, to)?;
        }
        if self.left.voters.is_majority && !overrides.despite_majority {
            return Err(refusal(
                "a majority of the nodes is here with whole logs, so no new cluster was made: \
                 start these nodes as they are, and nothing is lost. For a new one all the same, \
                 in which every item is paused: the same command with --despite-majority",
            ));
        }
        let failed = |error: io::Error| refusal(format!("{}: {error}", to.display()));
        if to.exists() && std::fs::read_dir(to).map_err(failed)?.next().is_some() {
            return Err(refusal(format!("{} is there already, and not empty", to.display())));
        }
        let staging_dir = staging_dir(to);
        let identity = Identity {
            cluster_id: rand::random(),
            node: self.node,
            log_uuid: rand::random(),
            settings: self.settings.clone(),
            region: self.region.clone(),
            created_at: wall.now(),
        };
        let spec = MemberSpec {
            node: self.node,
            log_uuid: uuid_hex(&identity.log_uuid),
            ..self.own.clone().unwrap_or_default()
        };
        roster::reset(&mut self.ledgers, &spec, identity.log_uuid).map_err(refusal)?;
        if staging_dir.exists() {
            std::fs::remove_dir_all(&staging_dir).map_err(failed)?;
        }
        let written = write_new(&staging_dir, &identity, &spec, self.ledgers, self.term).await;
        written.map_err(failed)?;
        let cluster_id = uuid_hex(&identity.cluster_id);
        if let Err(error) = retirement::retire(&self.sources, &cluster_id, to) {
            // A whole directory beside the one that was asked for could be taken for it.
            std::fs::remove_dir_all(&staging_dir).map_err(failed)?;
            return Err(error);
        }
        if to.exists() {
            std::fs::remove_dir(to).map_err(failed)?;
        }
        std::fs::rename(&staging_dir, to).map_err(failed)?;
        RealDisk.sync_dir(to.parent().unwrap_or(Path::new("."))).map_err(failed)?;
        retirement::mark_complete(&self.sources, &cluster_id, to);
        Ok(RecoveredCluster { cluster_id, node: self.node, dir: to.display().to_string() })
    }
}

fn staging_dir(to: &Path) -> PathBuf {
    let mut name = to.file_name().unwrap_or_default().to_os_string();
    name.push(".unfinished");
    to.with_file_name(name)
}

async fn write_new(
    dir: &Path,
    identity: &Identity,
    spec: &MemberSpec,
    ledgers: Vec<Ledger>,
    term: u64,
) -> io::Result<()> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    std::fs::create_dir_all(dir)?;
    let options = limits::log_options(&Config::default());
    let log = NodeLog::create(Arc::clone(&disk), &dir.join("log"), identity.log_uuid, options)
        .map_err(io::Error::other)?;
    let desk = PageWorker::start()?;
    let member = member_of(spec).ok_or_else(|| io::Error::other("a member without a log"))?;
    let leader = LeaderId { term, node: identity.node };
    for (shard, ledger) in (0..identity.settings.shards).map(ShardId).zip(ledgers) {
        let store = SledPages::new(dir.join(format!("shard-{shard}"))).map_err(io::Error::other)?;
        let origin = identity.origin(shard);
        let checkpoints = Checkpoints::open(Arc::new(store), origin, desk.clone()).await?;
        // The entry that names the only member stands behind everything else.
        let index = LogIndex(ledger.applied().0 + 1);
        let position = LogPosition { leader, index };
        let state = (shard, identity.settings.clone(), ledger);
        bootstrap_recovered(&log.shard(shard), &checkpoints, state, position, member.clone())
            .await?;
        checkpoints.settle().await?;
    }
    log.close().await?;
    files::MEMBERS.write(disk.as_ref(), dir, &vec![spec.clone()])?;
    identity.create(disk.as_ref(), dir).map_err(io::Error::other)
}
