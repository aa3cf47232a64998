//! Notes the harm that the end of the retention will do. A shop may intend it, so the exit code
//! stays.

use holdfast_client::CallError;

use super::alert::{StatusAlert, as_note, warning};
use super::shops::read;
use super::view::NodeView;
use crate::GlobalArgs;
use crate::cluster::limits::LimitsView;
use crate::output::escape_controls;
use crate::output::format::exact_span;

/// Reads the limits. A node that cannot answer gets other alerts.
pub(super) async fn notes(global: &GlobalArgs, cluster: &NodeView) -> Vec<StatusAlert> {
    let Ok(limits) = read::<LimitsView>(global, "/admin/v1/limits").await else {
        return Vec::new();
    };
    let forgetting = (limits.history_ms == 0 && !cluster.homes.is_implied()).then(|| {
        let retention = exact_span(limits.sold_retention_ms);
        warning(
            &format!("history is off, so the shop forgets its sales after {retention}"),
            "a forgotten order cannot be found or returned, and its key buys again",
            "holdfast cluster limits --history 3660d",
        )
    });
    let keeping = (limits.keeps_every_sale && cluster.retained_records.is_some()).then(|| {
        warning(
            "the cluster has no history, so it keeps every sale in memory",
            "its memory grows with each sale",
            "holdfast regroup, or with one shard: holdfast cluster limits --history 3660d",
        )
    });
    let unshipped = match read::<LimitsView>(global, "/admin/v1/limits?unshipped=true").await {
        Ok(limits) => limits.unshipped.map(|items| {
            let items = escape_controls(&items.text());
            warning(
                &format!("unshipped sales will soon count as shipped: {items}"),
                "no parcel was ever reported and these items were never counted, so a sale leaves \
                 the list to ship when its retention ends",
                "report a parcel with `holdfast order ship`, or keep the sales for longer: \
                 holdfast item set ITEM --tenant NAME --sold-retention TIME",
            )
        }),
        Err(CallError::Refused(problem)) if problem.status == 400 => None,
        Err(error) => Some(warning(
            "the search for old unshipped sales has failed",
            &error.to_string(),
            "holdfast hold list --unshipped",
        )),
    };
    forgetting.into_iter().chain(keeping).chain(unshipped).map(as_note).collect()
}
