//! Runs openraft's storage test suite against the real log and sled, or against their models in a
//! simulated build.

use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::NodeId;
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};

use super::entry::TypeConfig;
use super::fixtures::{self, Site};
use super::group::candidacy::Candidacy;
use super::log::store::LogStore;
use super::replica::state_machine::StateMachine;
use crate::storage::NodeLog;

struct Builder;

/// Keeps the files and the node's log alive as long as the store.
struct Guard {
    _log: NodeLog,
    _site: Site,
}

impl StoreBuilder<TypeConfig, LogStore, StateMachine, Guard> for Builder {
    async fn build(&self) -> Result<(Guard, LogStore, StateMachine), StorageError<TypeConfig>> {
        let site = Site::shipped();
        let opened = site.open().await.expect("a new site opens");
        let machine = opened.machine(opened.empty_replica());
        let candidacy = Candidacy::new(opened.empty_replica(), Duration::ZERO);
        let store =
            LogStore::new(opened.shard_log(), 1 << 20, NodeId(1), Arc::default(), candidacy);
        Ok((Guard { _log: opened.log, _site: site }, store, machine))
    }
}

#[test]
fn openrafts_suite_for_stores_passes() {
    fixtures::run(async { Suite::test_all(Builder).await.expect("the suite passes") });
}
