//! What a node says about itself while it comes up: one line when it knows what it is, one when it
//! serves.

use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::http;
use crate::node::controller::NodeController;
use crate::node::handle::NodeHandle;
use crate::runtime;
use crate::service::NodeApi;

/// How often it is looked whether there is something new to say.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Says what the node is, now and when that changes, and ends when it serves for the first time.
pub(crate) async fn log_startup(controller: Weak<NodeController>) {
    let mut logged = None;
    loop {
        let Some(controller) = controller.upgrade() else { return };
        let status = NodeHandle(Arc::clone(&controller)).status();
        drop(controller);
        let line = match (&status.cluster_id, &status.stopped) {
            (Some(cluster), None) => Some(format!("node {} of cluster {cluster}", status.node)),
            (None, None) => {
                let message = "empty: waiting to be let in (`--join`), or for `holdfast cluster init \
                             --nodes URL,URL,URL`";
                Some(message.to_owned())
            }
            // It starts, or whoever ended its part has said why.
            (_, Some(_)) => None,
        };
        if let Some(message) = &line
            && logged != line
        {
            tracing::info!("{message}");
            logged = line;
        }
        if http::unready(&status).is_empty() {
            tracing::info!("ready");
            return;
        }
        runtime::sleep(POLL_INTERVAL).await;
    }
}
