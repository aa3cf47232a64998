//! Tells the verdict on leadership whether this node is overloaded, which is no reason to give way,
//! and the doors whether it has stood still, which is no reason to shed.

use std::sync::Weak;
use std::time::Duration;

use crate::http::Connections;
use crate::node::controller::NodeController;
use crate::node::running::{RunningNode, visit_while_running};
use crate::runtime;

/// An overload lasts at least two seconds.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Passes the state of the doors on, until the node is dropped.
pub(crate) async fn watch_overload(controller: Weak<NodeController>, connections: Connections) {
    let pass_on = |running: &RunningNode| {
        connections.doors().note_running(runtime::now());
        running.fitness.note_overload(connections.doors().is_overloaded());
    };
    visit_while_running(controller, POLL_INTERVAL, pass_on).await;
}
