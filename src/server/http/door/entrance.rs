//! Lets a handler find the door of its thread, through the task of its connection.

use std::cell::Cell;
use std::sync::Arc;

use super::{Door, Pass};

tokio::task_local! {
    /// The entrance of the connection that this task serves.
    static ENTRANCE: Entrance;
}

/// The way by which a connection's requests reach the door.
pub(in crate::http) struct Entrance {
    pub(super) door: Arc<Door>,
    /// The pass of the first request, if that has waited as a bare socket.
    pub(super) first_pass: Cell<Option<Pass>>,
}

impl Entrance {
    pub(in crate::http) fn new(door: Arc<Door>, first_pass: Option<Pass>) -> Entrance {
        Entrance { door, first_pass: Cell::new(first_pass) }
    }

    /// Runs a connection, whose handlers then find this entrance.
    pub(in crate::http) fn serve<F: Future>(
        self,
        connection: F,
    ) -> impl Future<Output = F::Output> {
        ENTRANCE.scope(self, connection)
    }

    /// Drops a pass that its request has not taken, because it was refused before the door. The
    /// connection would otherwise keep a place in the window for as long as it is idle.
    pub(in crate::http) fn end_request() {
        Entrance::with(|entrance| entrance.first_pass.take());
    }

    /// Reads the entrance of the running handler. A router without our server has none.
    pub(super) fn with<T>(read: impl FnOnce(&Entrance) -> Option<T>) -> Option<T> {
        ENTRANCE.try_with(read).ok()?
    }
}
