//! Builds a new cluster from the surviving directories of one that lost its quorum, for `holdfast
//! recover`, or from a backup, for `holdfast restore`.
//!
//! A minority cannot know which writes were acknowledged without it, so recovery is never
//! automatic. For each shard it takes the most advanced surviving log and treats all of it as
//! committed, which preserves every acknowledged write that survives. It pauses every item for an
//! operator's review. The new cluster has a new id, so old nodes cannot connect to it.
//!
//! Shards may end at different moments: one may have accepted stock that another has not sent, or
//! know an item that another does not. `reconciliation.rs` brings them into agreement and reports
//! the cases that an operator must decide.
//!
//! The only change to the old directories is a marker that keeps nodes from starting in them. The
//! new directory becomes usable in one step, after all old ones are marked.

mod access;
mod addresses;
mod destination;
mod directory;
mod links;
mod majority;
mod pause;
mod plan;
mod reconciliation;
mod regroup;
mod retirement;
mod roster;
mod sales;
mod shelves;
mod source;
#[cfg(test)]
mod tests;
mod transfers;
mod window;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf, absolute};

use futures_util::future::BoxFuture;
use holdfast_client::collect::CollectTree;
use holdfast_ledger::cluster::access::AccessMark;
use holdfast_ledger::shop::cart::BrokenCart;
use holdfast_ledger::{ItemName, Ledger, NodeId, ShardId, UnixMs};

pub use self::addresses::members_in;
pub use self::destination::BOOKS_FILE;
use self::destination::NewDirectory;
pub use self::destination::{OperatorFile, RESUME_FILE, require_empty};
use self::directory::write_new;
pub use self::majority::Voters;
pub use self::plan::{
    ItemWarning, RecoverOverrides, RecoveredCluster, RecoveredShard, RecoveryPlan,
};
pub use self::reconciliation::RecoveryOptions;
use self::reconciliation::{Reconciliation, reconcile_shards, set_lost_ids_aside};
pub use self::regroup::{ClusterRegroup, RegroupPlan};
pub use self::retirement::{RetiredDirectory, refuse_second_recovery};
pub use self::sales::{
    PaidSale, PredecessorName, SalePredecessor, SalesReport, UnfitSale, WarnedRows,
};
pub(super) use self::source::last_volumes;
use self::source::{SourceDirectory, recover_shard};
pub use self::window::SalesWindow;
use crate::backup::MissingVolumes;
use crate::clock::WallClock;
use crate::node::files;
use crate::offline::backup::BackupState;
use crate::offline::volumes::OfflineVolumes;
pub use crate::offline::volumes::VolumeProgress;
use crate::raft::StoredVote;
use crate::routing::{MemberSpec, uuid_bytes, uuid_hex};
use crate::storage::{DataDirError, Identity, RealDisk};

/// The reason a recovery failed.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// A directory cannot be read, or a node is running in it.
    #[error(transparent)]
    Dir(#[from] DataDirError),
    /// A description of the problem and its remedy.
    #[error("{0}")]
    Words(String),
}

fn refusal(what: impl Into<String>) -> RecoverError {
    RecoverError::Words(what.into())
}

/// Explains a failure to write the new directory, before any old one is retired.
fn unwritten(to: &Path, error: &io::Error) -> RecoverError {
    refusal(format!(
        "{}: {error}. No new cluster was made, and the old data is as it was. Make room or name \
         another directory, and repeat the command",
        to.display()
    ))
}

/// The state of every shard, with every item paused, ready to be written.
pub struct ClusterRecovery {
    left: RecoveryPlan,
    found: Reconciliation,
    old: OldCluster,
    node: NodeId,
    window: SalesWindow,
    tracked_items: usize,
    missing: MissingVolumes,
    ledgers: Vec<Ledger>,
}

/// The facts about a lost cluster that its ledgers lack.
struct OldCluster {
    /// The node of the first directory, or the node that sent the backup.
    identity: Identity,
    /// A node that has moved may appear with each of its addresses.
    members: Vec<MemberSpec>,
    /// The newest known access mode.
    access: AccessMark,
    /// The highest known term.
    term: u64,
    /// The time until which a backup has every acknowledged change.
    complete_until: Option<UnixMs>,
    /// Empty for a backup.
    sources: Vec<SourceDirectory>,
    volumes: OfflineVolumes,
}

impl OldCluster {
    /// Opens the directories, and reconstructs each shard from the most advanced one.
    fn read(
        dirs: &[PathBuf],
        scratch: &Path,
        damaged_logs: bool,
    ) -> Result<(OldCluster, Vec<RecoveredShard>, Vec<Ledger>), RecoverError> {
        let sources = dirs.iter().map(|dir| SourceDirectory::open(dir, damaged_logs));
        let sources = sources.collect::<Result<Vec<_>, _>>()?;
        let first = sources.first().ok_or_else(|| refusal("name a data directory"))?;
        let cluster = first.identity.cluster_id;
        let settings = &first.identity.settings;
        for other in &sources[1..] {
            if other.identity.cluster_id != cluster || other.identity.settings != *settings {
                let dir = other.visit.path().display();
                return Err(refusal(format!(
                    "{dir} belongs to a different cluster than the first directory"
                )));
            }
            if sources.iter().filter(|one| one.identity.node == other.identity.node).count() > 1 {
                return Err(refusal("two of the directories belong to the same node"));
            }
        }
        let mut volumes = OfflineVolumes::of_nodes(dirs, scratch);
        let shards = (0..settings.shards)
            .map(|at| recover_shard(&sources, ShardId(at), scratch, &mut volumes));
        let (shards, ledgers) = shards.collect::<Result<_, _>>()?;
        let votes = sources.iter().flat_map(|source| source.log.shards().into_values());
        let votes = votes.filter_map(|log| StoredVote::read(&log.vote?).ok());
        let old = OldCluster {
            identity: first.identity.clone(),
            members: sources.iter().flat_map(|source| source.members.clone()).collect(),
            access: access::newest_mark(sources.iter().map(|source| source.visit.path())),
            term: votes.map(|vote| vote.leader.term).max().unwrap_or(0),
            complete_until: None,
            sources,
            volumes,
        };
        Ok((old, shards, ledgers))
    }
}

impl std::fmt::Debug for ClusterRecovery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterRecovery").field("left", &self.left).finish_non_exhaustive()
    }
}

impl ClusterRecovery {
    /// Returns the note about data that is upgraded, so that it can sell.
    pub fn upgrade_note(&self) -> Option<&str> {
        self.found.upgrade.as_deref()
    }

    /// Reads the directories and reconstructs every shard, writing only temporary copies in
    /// `scratch`. With `damaged_logs`, a damaged log is read up to the damage.
    ///
    /// # Errors
    ///
    /// [`RecoverError`]; the directories are unchanged.
    pub fn read(
        dirs: &[PathBuf],
        scratch: &Path,
        damaged_logs: bool,
    ) -> Result<ClusterRecovery, RecoverError> {
        ClusterRecovery::read_with(dirs, scratch, damaged_logs, &RecoveryOptions::default())
    }

    /// As [`ClusterRecovery::read`], with options.
    pub fn read_with(
        dirs: &[PathBuf],
        scratch: &Path,
        damaged_logs: bool,
        options: &RecoveryOptions,
    ) -> Result<ClusterRecovery, RecoverError> {
        let (old, shards, ledgers) = OldCluster::read(dirs, scratch, damaged_logs)?;
        ClusterRecovery::reconcile(old, shards, ledgers, options)
    }

    /// Starts from a backup instead of directories.
    ///
    /// # Errors
    ///
    /// [`RecoverError`] if an item cannot be paused, which is a bug.
    pub fn from_backup(
        state: BackupState,
        options: &RecoveryOptions,
    ) -> Result<ClusterRecovery, RecoverError> {
        let BackupState { head, mark, ledgers, base, access, volumes, .. } = state;
        let ends = (0..).map(ShardId).zip(ledgers.iter().zip(&mark.shards));
        let shards =
            ends.map(|(at, (ledger, end))| RecoveredShard::of(ledger, at, &base, end.position));
        let shards = shards.collect();
        let sender = head.members.iter().find(|member| member.node == head.node);
        let identity = Identity {
            cluster_id: head.cluster_id,
            node: head.node,
            log_uuid: sender.and_then(|it| uuid_bytes(&it.log_uuid)).unwrap_or_default(),
            settings: head.settings,
            region: sender.map(|member| member.region.clone()).unwrap_or_default(),
            created_at: mark.to,
            rule: head.rule,
        };
        let old = OldCluster {
            identity,
            members: head.members,
            access,
            term: 0,
            complete_until: mark.from,
            sources: Vec::new(),
            volumes,
        };
        ClusterRecovery::reconcile(old, shards, ledgers, options)
    }

    fn reconcile(
        mut old: OldCluster,
        shards: Vec<RecoveredShard>,
        mut ledgers: Vec<Ledger>,
        options: &RecoveryOptions,
    ) -> Result<ClusterRecovery, RecoverError> {
        old.term = shards.iter().map(|shard| shard.leader.term).fold(old.term, u64::max);
        let window = SalesWindow::of(&ledgers, &shards, old.complete_until);
        // An upgrade raises the revision, also of a roster that has never listed the founders.
        let roster = ledgers.first().map(|ledger| ledger.roster().clone()).unwrap_or_default();
        let found = reconcile_shards(&mut ledgers, options, &old.volumes).map_err(refusal)?;
        let members: BTreeSet<NodeId> = old.members.iter().map(|member| member.node).collect_tree();
        let given: Vec<NodeId> = old.sources.iter().map(|source| source.identity.node).collect();
        // Node ids are not reused even across clusters, to avoid confusion.
        let last = members.iter().chain(&given).map(|node| node.0 + 1).max();
        let node = NodeId(last.unwrap_or(1).max(roster.next_node));
        let dirs = old.sources.iter().map(|source| source.visit.path());
        let left = RecoveryPlan {
            cluster_id: uuid_hex(&old.identity.cluster_id),
            members: members.iter().map(|node| node.0).collect(),
            given: given.iter().map(|node| node.0).collect(),
            shards,
            paused: found.paused.len(),
            doubts: found.doubts.clone(),
            given_up: dirs.filter_map(RetiredDirectory::read).collect(),
            voters: Voters::count(old.sources.iter().filter(|it| it.can_start()), members, &roster),
        };
        let tracked_items = ledgers.iter().map(Ledger::tracked_items).sum();
        let missing = old.volumes.missing(&ledgers, &options.progress);
        Ok(ClusterRecovery { left, found, old, node, window, tracked_items, missing, ledgers })
    }

    /// Returns the state that the recovery would preserve.
    pub fn left(&self) -> &RecoveryPlan {
        &self.left
    }

    /// Returns the carts that are sold only in part. [`RecoveryPlan::doubts`] describes them.
    pub fn broken_carts(&self) -> &[BrokenCart] {
        &self.found.broken_carts
    }

    /// Returns the result of [`RecoveryOptions::sales`].
    pub fn sales(&self) -> &SalesReport {
        &self.found.sales
    }

    /// Returns the items that were on sale and are not in doubt, by tenant and name.
    pub fn resumable(&self) -> Vec<ItemName> {
        let doubts = self.left.doubts.iter().map(|doubt| (&doubt.tenant, &doubt.item));
        let doubts: BTreeSet<_> = doubts.collect_tree();
        let is_sure = |name: &&ItemName| !doubts.contains(&(&name.tenant, &name.item));
        self.found.paused.iter().filter(is_sure).cloned().collect()
    }

    /// Returns the payments whose verdicts may be lost.
    pub fn sales_window(&self) -> SalesWindow {
        self.window
    }

    /// Returns the number of items that have had a count or an allowance.
    pub fn tracked_items(&self) -> usize {
        self.tracked_items
    }

    /// Returns the volumes of history that the new cluster will list and lack.
    pub fn missing_volumes(&self) -> &MissingVolumes {
        &self.missing
    }

    pub fn ledgers(&self) -> &[Ledger] {
        &self.ledgers
    }

    /// Writes the data directory of a new single-node cluster. The old directories are retired
    /// before a node can start in it, so two clusters never sell the same stock. Ledger time
    /// advances to `wall`, which makes the new hold ids differ from those of any other recovery.
    ///
    /// # Errors
    ///
    /// [`RecoverError`] if writing fails, in which case the call can be repeated. Also if the
    /// directories are already retired or a majority survives, unless [`RecoverOverrides`] allows
    /// it.
    pub async fn write(
        self,
        to: &Path,
        wall: &WallClock,
        overrides: RecoverOverrides,
    ) -> Result<RecoveredCluster, RecoverError> {
        Ok(self.write_with(to, wall, overrides, &[], &VolumeProgress::default()).await?.0)
    }

    /// As [`ClusterRecovery::write`], with files for the operator. Also returns their paths.
    ///
    /// Boxed for the same reason as [`Node::start`](crate::node::Node::start).
    pub fn write_with<'a>(
        self,
        to: &'a Path,
        wall: &'a WallClock,
        overrides: RecoverOverrides,
        files: &'a [OperatorFile<'_>],
        progress: &'a VolumeProgress,
    ) -> BoxFuture<'a, Result<(RecoveredCluster, Vec<PathBuf>), RecoverError>> {
        Box::pin(self.write_cluster(to, wall, overrides, files, progress))
    }

    async fn write_cluster(
        mut self,
        to: &Path,
        wall: &WallClock,
        overrides: RecoverOverrides,
        files: &[OperatorFile<'_>],
        progress: &VolumeProgress,
    ) -> Result<(RecoveredCluster, Vec<PathBuf>), RecoverError> {
        // A bare file name has no parent to sync.
        let to = &absolute(to).map_err(|error| refusal(format!("{}: {error}", to.display())))?;
        if !overrides.again {
            refuse_second_recovery(&self.left.given_up, to)?;
        }
        if self.left.voters.is_majority && !overrides.despite_majority {
            return Err(refusal(
                "a majority of the nodes survives with intact logs, so no new cluster was made: \
                 start these nodes as they are, and nothing is lost. To create a new cluster \
                 anyway, with every item paused, repeat the command with --despite-majority",
            ));
        }
        let failed = |error: io::Error| refusal(format!("{}: {error}", to.display()));
        let identity = Identity {
            cluster_id: rand::random(),
            node: self.node,
            log_uuid: rand::random(),
            created_at: wall.now(),
            ..self.old.identity.clone()
        };
        let own = self.old.members.iter().rfind(|member| member.node == self.old.identity.node);
        let spec = MemberSpec {
            node: self.node,
            log_uuid: uuid_hex(&identity.log_uuid),
            ..own.cloned().unwrap_or_default()
        };
        if !self.found.has_own_ids {
            set_lost_ids_aside(&mut self.ledgers, identity.created_at);
            pause::pause_order_books(&mut self.ledgers, &self.found.tenants);
        }
        roster::reset(&mut self.ledgers, &spec).map_err(refusal)?;
        let mark = access::secure(&mut self.ledgers, self.old.access).map_err(refusal)?;
        let mut destination = NewDirectory::claim(to)?;
        let old = self.old;
        let written = async {
            let paths = files.iter().map(|file| destination.write_file(file, &self.ledgers));
            let paths = paths.collect::<io::Result<Vec<_>>>()?;
            old.volumes.write(destination.path(), &self.ledgers, &self.missing, progress)?;
            Box::pin(write_new(destination.path(), &identity, &spec, self.ledgers, old.term + 1))
                .await?;
            if mark != Default::default() {
                files::ACCESS.write(&RealDisk, destination.path(), &mark)?;
            }
            destination.settle(&identity).map(|()| paths)
        };
        let cluster_id = uuid_hex(&identity.cluster_id);
        let retire = |paths| retirement::retire(&old.sources, &cluster_id, to).map(|()| paths);
        let paths = match written.await.map_err(|it| unwritten(to, &it)).and_then(retire) {
            Ok(paths) => paths,
            Err(error) => {
                destination.abandon();
                return Err(error);
            }
        };
        destination.commit().map_err(failed)?;
        retirement::mark_complete(&old.sources, &cluster_id, to);
        let dir = to.display().to_string();
        Ok((RecoveredCluster { cluster_id, node: self.node, dir }, paths))
    }
}
