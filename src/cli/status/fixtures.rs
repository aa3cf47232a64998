//! Builds a node's view from the few members that a test spells out.

use holdfast_client::api::{Node, NodeClock, NodeDisk, Shard};
use serde_json::Value;

use super::view::NodeView;
use crate::response::fixtures::completed;

pub(super) fn parsed(mut body: Value) -> NodeView {
    let mut complete = |name: &str, whole: fn(&Value) -> Value| match body.get_mut(name) {
        Some(Value::Array(list)) => list.iter_mut().for_each(|entry| *entry = whole(entry)),
        Some(member) => *member = whole(member),
        None => {}
    };
    complete("nodes", completed::<Node>);
    complete("shards", completed::<Shard>);
    complete("disk", completed::<NodeDisk>);
    complete("clock", completed::<NodeClock>);
    NodeView::read(body).expect("a view")
}
