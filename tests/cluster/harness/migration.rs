//! Clusters whose data is older than this build serves.

use serde_json::json;

use super::{Fleet, SOON, wait_for};

impl Fleet {
    /// Lets every node start on older data.
    pub(crate) fn allow_migration(&mut self) {
        self.ids().for_each(|id| self.set_on(id, "node.migrate", "on"));
    }

    /// Upgrades a running cluster through node 1, and waits until it sells.
    pub(crate) async fn upgrade(&mut self) {
        self.wait_up(1).await;
        wait_for("the upgrade is done", SOON, async || {
            let answer = self.order("POST", "/admin/v1/cluster/upgrade", &json!({})).await;
            if answer.status == 200 { Ok(()) } else { Err(answer.text) }
        })
        .await;
        self.wait_ready().await;
    }
}
