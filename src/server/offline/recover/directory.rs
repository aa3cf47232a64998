//! Writes the data directory of a new cluster's only node.

use std::io;
use std::path::Path;
use std::sync::Arc;

use holdfast_ledger::{LeaderId, Ledger, LogIndex, ShardId};

use crate::config::NodeConfig;
use crate::node::running::member_of;
use crate::node::{files, limits};
use crate::raft::bootstrap_recovered;
use crate::routing::MemberSpec;
use crate::storage::data_dir::create_private_dir;
use crate::storage::pages::SledPages;
use crate::storage::{Checkpoints, Disk, Identity, LogPosition, NodeLog, PageWorker, RealDisk};

/// Writes everything but the identity for a node that alone has these ledgers.
pub(super) async fn write_new(
    dir: &Path,
    identity: &Identity,
    spec: &MemberSpec,
    ledgers: Vec<Ledger>,
    term: u64,
) -> io::Result<()> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    create_private_dir(&dir.join("log"))?;
    let options = limits::log_options(&NodeConfig::default());
    let log = NodeLog::create(Arc::clone(&disk), &dir.join("log"), identity.log_uuid, options)
        .map_err(io::Error::other)?;
    let page_worker = PageWorker::start()?;
    let member = member_of(spec).ok_or_else(|| io::Error::other("a member without a log"))?;
    let leader = LeaderId { term, node: identity.node };
    files::SCHEMA.write(disk.as_ref(), dir, &ledgers.first().map_or_default(Ledger::schema))?;
    for (shard, ledger) in (0..identity.settings.shards).map(ShardId).zip(ledgers) {
        let pages = dir.join(format!("shard-{shard}"));
        create_private_dir(&pages)?;
        let store = SledPages::new(pages).map_err(io::Error::other)?;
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
    files::MEMBERS.write(disk.as_ref(), dir, &vec![spec.clone()])
}
