//! Notes the risk of an old schema version. The note leaves the exit code alone, because a rolling
//! upgrade waits for `status` before the version can be raised.

use super::alert::{StatusAlert, as_note, warning};
use super::view::NodeView;

/// The first schema version in which a return's key lives as long as its sale.
const KEEPS_RETURN_KEYS: u64 = 7;

pub(super) fn note(cluster: &NodeView) -> Option<StatusAlert> {
    let active = cluster.schema.active?;
    let what = format!("under schema version {active}, a repeated return can act twice");
    let why = "a return's key is forgotten about a day after the sale was placed, even if the \
               return is new. A retry then puts more units on sale";
    let act = format!(
        "upgrade every node, then run `holdfast cluster upgrade` to reach version \
         {KEEPS_RETURN_KEYS}. Until then, read the hold's `sold` before you repeat a partial return"
    );
    (active < KEEPS_RETURN_KEYS).then(|| as_note(warning(&what, why, &act)))
}
