//! A node's injected dependencies. The simulator supplies its own disk, network and clock and runs
//! everything else unchanged.

use std::path::PathBuf;
use std::sync::Arc;

use holdfast_ledger::ShardId;

use crate::clock::WallClock;
use crate::peer::{LocalIdentity, Network, Spawner};
use crate::storage::pages::{PageStore, SledPages};
use crate::storage::{Disk, PageWorker};

/// Returns the spawner for a shard's tasks.
pub type PlaceOf = Arc<dyn Fn(ShardId) -> std::io::Result<Spawner> + Send + Sync>;
/// Opens the page store of a shard in this directory.
pub type PagesOf =
    Arc<dyn Fn(ShardId, PathBuf) -> std::io::Result<Arc<dyn PageStore>> + Send + Sync>;
/// Creates the network for an identity.
pub type NetworkOf = Arc<dyn Fn(LocalIdentity) -> Network + Send + Sync>;
/// Generates sixteen random bytes.
pub type Random = Arc<dyn Fn() -> [u8; 16] + Send + Sync>;

/// The replaceable parts of a node.
#[derive(Clone)]
pub struct Parts {
    /// The disk that holds the identity and the log.
    pub disk: Arc<dyn Disk>,
    /// The page stores.
    pub pages: PagesOf,
    /// The thread that works on pages.
    pub desk: PageWorker,
    /// The network.
    pub network: NetworkOf,
    /// The wall clock.
    pub clock: WallClock,
    /// The shards' runtimes.
    pub place: PlaceOf,
    /// Randomness for uuids.
    pub random: Random,
}

impl std::fmt::Debug for Parts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Parts").field("disk", &self.disk).finish_non_exhaustive()
    }
}

/// Opens the sled databases of a shard.
///
/// # Errors
///
/// Fails if the directory cannot be created.
pub fn sled_pages(_shard: ShardId, dir: PathBuf) -> std::io::Result<Arc<dyn PageStore>> {
    let store = SledPages::new(dir).map_err(std::io::Error::other)?;
    Ok(Arc::new(store))
}
