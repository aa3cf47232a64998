//! Logs the progress of a start: the node's identity, then its readiness.

use std::sync::Weak;
use std::time::Duration;

use crate::http;
use crate::node::controller::NodeController;
use crate::node::handle::NodeHandle;
use crate::runtime;
use crate::service::NodeApi;

/// Time between status checks.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Logs the node's identity whenever it changes, until the node is first ready.
pub(crate) async fn log_startup(controller: Weak<NodeController>) {
    let mut logged = None;
    let read = |node: NodeHandle| (node.status(), node.progress());
    while let Some((status, progress)) = controller.upgrade().map(NodeHandle).map(read) {
        let line = match (&status.cluster_id, &status.stopped) {
            (Some(cluster), None) => Some(format!("node {} of cluster {cluster}", status.node)),
            (None, None) => {
                let message = "empty: waiting for `holdfast node add` or `holdfast node replace`, \
                               or in a new cluster for `holdfast cluster init --nodes \
                               URL,URL,URL`";
                Some(message.to_owned())
            }
            // The node is starting, or the reason it stopped has already been logged.
            (_, Some(_)) => None,
        };
        if let Some(message) = &line
            && logged != line
        {
            crate::info!("{message}");
            logged = line;
        }
        if http::unready(&status, &progress).is_empty() {
            crate::info!("ready");
            return;
        }
        runtime::sleep(POLL_INTERVAL).await;
    }
}
