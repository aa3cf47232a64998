//! Deletion: one client creates an item, sells from it, deletes it and creates it again.
//!
//! Every incarnation gets the same placing key, so any state that survives a deletion shows up.

use super::{newcomer, on_item, reading, upon};
use crate::history::{Act, Kind, Value};
use crate::room::Room;
use crate::worker::Worker;

/// How often one name is created.
const INCARNATIONS: u32 = 3;

/// Returns `None` if a step failed and the name was abandoned. The contract allows creating a name
/// again only after its deletion was acknowledged.
pub(super) async fn turn(room: &Room, worker: &mut Worker, item: &Value) -> Option<()> {
    let placement = newcomer(worker, item, 1);
    for _ in 0..INCARNATIONS {
        let mut revision = Some(worker.call(Act::Create, item.clone()).await.value.revision?);
        worker.idle(room.pace.idle).await;
        worker.call(Act::Stock, reading(item, "linearizable")).await;
        let hold = worker.finish(Act::Place, placement.clone()).await.value.row?;
        if worker.dice.percent(50) {
            // This deletion must be refused. It may change the revision nevertheless.
            worker.call(Act::Delete, on_item(item)).await;
            revision = None;
        }
        worker.idle(room.pace.idle).await;
        let end = if worker.dice.percent(50) { Act::Confirm } else { Act::Release };
        worker.finish(end, upon(item, &hold.id, "end")).await;
        let deleted = worker.finish(Act::Delete, Value { revision, ..on_item(item) }).await;
        if deleted.kind != Kind::Ok {
            return None;
        }
        worker.call(Act::Stock, reading(item, "linearizable")).await;
        let late = newcomer(worker, item, 1);
        worker.call(Act::Place, late).await;
    }
    Some(())
}
