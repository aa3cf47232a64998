//! Notes the risks of an old schema version. A note leaves the exit code alone, because a rolling
//! upgrade waits for `status` before the version can be raised.

use super::alert::{StatusAlert, as_note, warning};
use super::view::NodeView;

/// A way to lose stock or money that a schema version ends.
struct SchemaRisk {
    ended_by: u16,
    what: &'static str,
    why: &'static str,
    meanwhile: &'static str,
}

const RISKS: [SchemaRisk; 2] = [
    SchemaRisk {
        ended_by: 7,
        what: "a repeated return can act twice",
        why: "a return's key is forgotten about a day after the sale was placed, even if the \
              return is new. A retry then puts more units on sale",
        meanwhile: "read the hold's `sold` before you repeat a partial return",
    },
    SchemaRisk {
        ended_by: 8,
        what: "a repeated callback can sell a refunded order",
        why: "the key of a checkout that has ended unsold is forgotten after about a day. A later \
              callback with that key then counts as a new order",
        meanwhile: "store each checkout's result, and do not repeat one that has ended",
    },
];

pub(super) fn notes(cluster: &NodeView) -> impl Iterator<Item = StatusAlert> {
    RISKS.into_iter().filter_map(|SchemaRisk { ended_by, what, why, meanwhile }| {
        let active = cluster.schema.filter(|schema| schema.active < ended_by)?.active;
        let act = format!(
            "upgrade every node, then run `holdfast cluster upgrade` to reach version \
             {ended_by}. Until then, {meanwhile}"
        );
        Some(as_note(warning(&format!("under schema version {active}, {what}"), why, &act)))
    })
}
