//! The plan file of `cluster init`. It is synced before any node adopts the cluster's identity, so
//! a repeated run resumes with the same identity.

use std::path::Path;

use holdfast_client::api::ClusterSettings;
use holdfast_ledger::HomeRule;
use holdfast_server::whole_file::write_whole;
use serde::{Deserialize, Serialize};

use crate::CliError;
use crate::json::read_file;

/// The identity and settings offered to the nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct InitPlan {
    pub(super) cluster_id: String,
    pub(super) nodes: Vec<String>,
    pub(super) settings: ClusterSettings,
    pub(super) homes: HomeRule,
}

/// Reads the plan of an earlier run, or creates and syncs a new one.
pub(super) fn load_or_create(
    file: &Path,
    nodes: &[String],
    settings: ClusterSettings,
    homes: HomeRule,
) -> Result<InitPlan, CliError> {
    if file.exists() {
        let plan: InitPlan = read_file(file)?;
        if plan.nodes != nodes || plan.settings.shards != settings.shards || plan.homes != homes {
            let message = format!(
                "an earlier run offered {} with {} shards and --homes {}; run that again, or \
                 remove the file if no node has adopted it",
                plan.nodes.join(","),
                plan.settings.shards,
                plan.homes.word()
            );
            return Err(CliError::file(file, message));
        }
        return Ok(plan);
    }
    let cluster_id = format!("{:032x}", rand::random::<u128>());
    let plan = InitPlan { cluster_id, nodes: nodes.to_vec(), settings, homes };
    let bytes = serde_json::to_vec_pretty(&plan).map_err(|e| CliError::file(file, e))?;
    write_whole(file, &bytes, 0o600).map_err(|e| CliError::file(file, e))?;
    Ok(plan)
}

#[cfg(test)]
mod tests {
    use holdfast_server::config::ClusterSection;

    use super::super::{existing_cluster, settings};
    use super::*;

    #[test]
    fn an_interrupted_init_goes_on_with_the_offer_that_it_made() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("plan.json");
        let nodes = ["http://a:1".to_owned()];
        let of = |shards| {
            let mut cluster = ClusterSection::default();
            cluster.shards = shards;
            settings(cluster)
        };
        let first = load_or_create(&file, &nodes, of(4), HomeRule::Item).expect("made");
        let again = load_or_create(&file, &nodes, of(4), HomeRule::Item).expect("read");
        assert_eq!(first, again);
        let known = [Some(first.cluster_id), None];
        assert_eq!(existing_cluster(&known, true).expect("goes on"), None);
        load_or_create(&file, &nodes, of(4), HomeRule::Tenant).expect_err("another rule");
        let other = load_or_create(&file, &nodes, of(8), HomeRule::Item)
            .expect_err("another number of shards");
        assert!(other.to_string().contains("earlier run"), "{other}");
    }
}
