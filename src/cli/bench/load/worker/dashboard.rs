//! `--dashboards`: a worker that makes the requests of an open dashboard.

use std::time::Duration;

use holdfast_server::runtime::{now, sleep_until};
use tokio::sync::watch;

use super::Worker;
use crate::bench::tally::LoadTally;

/// The page's polls, in `http/dashboard/main.js`: the catalogue every second, and in turn the
/// history and the cluster.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const CATALOG: &str = "/v1/catalog?filter=all&order=rate&low=5&limit=20&offset=0";
const HISTORY: &str = "/v1/sales-history";
const CLUSTER: &str = "/admin/v1/cluster";

impl Worker {
    /// Polls until `ended` closes. `phase`, from 0 to 1, spreads the pages over two polls.
    pub(in crate::bench::load) async fn watch_sale(
        mut self,
        phase: f64,
        mut ended: watch::Receiver<()>,
    ) -> LoadTally {
        let offset = 2.0 * phase;
        let mut due = now() + POLL_INTERVAL.mul_f64(offset.fract());
        let polls = [[CATALOG, CLUSTER], [CATALOG, HISTORY]];
        for paths in polls.into_iter().cycle().skip(offset as usize) {
            tokio::select! {
                biased;
                _ = ended.changed() => break,
                () = sleep_until(due) => due += POLL_INTERVAL,
            }
            // A poll that is postponed to the load's next turn would double the rate there.
            if self.shared.plan.gate.as_ref().is_some_and(|gate| gate.try_read().is_err()) {
                continue;
            }
            for path in paths {
                self.request = self.shared.plan.requests.get(path);
                self.send_read().await;
            }
        }
        self.tally
    }
}
