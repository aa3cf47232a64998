//! Deletion: one client creates an item, sells from it, deletes it and creates it again.
//!
//! Every incarnation gets the same placing key, so any state that survives a deletion shows up.

use super::{new_placement, on_hold_request, on_item, read_request};
use crate::group::ClientGroup;
use crate::history::{Action, Kind, Value};
use crate::worker::Worker;

/// How often one name is created.
const INCARNATIONS: u32 = 3;

/// Returns `None` if a step failed and the name was abandoned. The contract allows creating a name
/// again only after its deletion was acknowledged.
pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, item: &Value) -> Option<()> {
    let placement = new_placement(worker, item, 1);
    for _ in 0..INCARNATIONS {
        let mut revision = Some(worker.call(Action::Create, item.clone()).await.value.revision?);
        worker.idle(group.pace.idle).await;
        worker.call(Action::Stock, read_request(item, "linearizable")).await;
        let hold = worker.finish(Action::Place, placement.clone()).await.value.row?;
        if worker.rng.percent(50) {
            // This deletion must be refused. It may change the revision nevertheless.
            worker.call(Action::Delete, on_item(item)).await;
            revision = None;
        }
        worker.idle(group.pace.idle).await;
        let end = if worker.rng.percent(50) { Action::Confirm } else { Action::Release };
        worker.finish(end, on_hold_request(item, &hold.id, "end")).await;
        let deleted = worker.finish(Action::Delete, Value { revision, ..on_item(item) }).await;
        if deleted.kind != Kind::Ok {
            return None;
        }
        worker.call(Action::Stock, read_request(item, "linearizable")).await;
        let late = new_placement(worker, item, 1);
        worker.call(Action::Place, late).await;
    }
    Some(())
}
