//! Writes the data directory of a new cluster's only node.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{RecoverError, refusal};
use crate::server::config::NodeConfig;
use crate::server::ledger::{LeaderId, Ledger, LogIndex, ShardId};
use crate::server::node::running::member_of;
use crate::server::node::{files, limits};
use crate::server::raft::bootstrap_recovered;
use crate::server::routing::MemberSpec;
use crate::server::storage::pages::SledPages;
use crate::server::storage::{
    Checkpoints, Disk, Identity, LogPosition, NodeLog, PageWorker, RealDisk,
};

/// Refuses a path that cannot become the new data directory.
pub(crate) fn require_empty(to: &Path) -> Result<(), RecoverError> {
    let failed = |error: io::Error| refusal(format!("{}: {error}", to.display()));
    let first = to.exists().then(|| std::fs::read_dir(to)?.next().transpose());
    let Some(entry) = first.transpose().map_err(failed)?.flatten() else { return Ok(()) };
    // The new directory is renamed into place, which a mount point does not allow.
    let (name, to) = (entry.file_name(), to.display());
    Err(refusal(format!(
        "{to} already exists and is not empty: it has {name:?}. Name a new directory, also on a \
         fresh disk, such as {to}/data"
    )))
}

/// Returns the path at which the directory is written before it gets its name.
pub(super) fn staging_dir(to: &Path) -> PathBuf {
    let mut name = to.file_name().unwrap_or_default().to_os_string();
    name.push(".unfinished");
    to.with_file_name(name)
}

/// Writes the directory of a node that alone has these ledgers.
pub(super) async fn write_new(
    dir: &Path,
    identity: &Identity,
    spec: &MemberSpec,
    ledgers: Vec<Ledger>,
    term: u64,
) -> io::Result<()> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    std::fs::create_dir_all(dir)?;
    let options = limits::log_options(&NodeConfig::default());
    let log = NodeLog::create(Arc::clone(&disk), &dir.join("log"), identity.log_uuid, options)
        .map_err(io::Error::other)?;
    let page_worker = PageWorker::start()?;
    let member = member_of(spec).ok_or_else(|| io::Error::other("a member without a log"))?;
    let leader = LeaderId { term, node: identity.node };
    for (shard, ledger) in (0..identity.settings.shards).map(ShardId).zip(ledgers) {
        let store = SledPages::new(dir.join(format!("shard-{shard}"))).map_err(io::Error::other)?;
        let origin = identity.origin(shard);
        let checkpoints = Checkpoints::open(Arc::new(store), origin, page_worker.clone()).await?;
        // The new membership entry follows all recovered entries.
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
