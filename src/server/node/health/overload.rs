//! Tells the verdict on leadership whether this node is overloaded, which is no reason to give way.

use std::sync::Weak;
use std::time::Duration;

use crate::http::Connections;
use crate::node::controller::NodeController;
use crate::runtime;

/// An overload lasts at least two seconds.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Passes the state of the doors on, until the node is dropped.
pub(crate) async fn watch_overload(controller: Weak<NodeController>, connections: Connections) {
    while let Some(running) = controller.upgrade().map(|controller| controller.running()) {
        if let Some(running) = running {
            running.fitness.note_overload(connections.doors().report().overload.is_some());
        }
        runtime::tick(POLL_INTERVAL).await;
    }
}
