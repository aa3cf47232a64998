//! Partial region updates in `PUT …/layout`. Omitted fields keep their values.

use std::collections::BTreeMap;

use holdfast_client::api::{RegionChange, UNITS_MAX};
use holdfast_ledger::RegionPlan;

use crate::http::problem::Violations;
use crate::http::request::fields::Fields;

pub(crate) fn read(region: &mut Fields<'_>) -> RegionChange {
    RegionChange {
        quota: region.integer("quota", 0, UNITS_MAX),
        floor: region.integer("floor", 0, UNITS_MAX),
        buckets: region.integer("buckets", 1, u16::MAX),
    }
}

/// Fills omitted fields from the existing regions, capping an inherited floor at the new quota. A
/// new region needs a quota, and defaults to no floor and one bucket.
pub(crate) fn complete(
    changes: BTreeMap<String, RegionChange>,
    existing: &BTreeMap<String, RegionPlan>,
    violations: &mut Violations,
) -> BTreeMap<String, RegionPlan> {
    let mut regions = BTreeMap::new();
    for (name, change) in changes {
        let new = change.quota.map(|quota| RegionPlan { quota, floor: 0, buckets: 1 });
        let Some(base) = existing.get(&name).copied().or(new) else {
            violations.add(format!("regions.{name}.quota"), "is required for a new region");
            continue;
        };
        let quota = change.quota.unwrap_or(base.quota);
        let floor = change.floor.unwrap_or(base.floor.min(quota));
        let buckets = change.buckets.unwrap_or(base.buckets);
        regions.insert(name, RegionPlan { quota, floor, buckets });
    }
    regions
}

/// Returns whether any region omits a field.
pub(crate) fn is_partial(changes: &BTreeMap<String, RegionChange>) -> bool {
    let whole = |change: &RegionChange| {
        change.quota.is_some() && change.floor.is_some() && change.buckets.is_some()
    };
    !changes.values().all(whole)
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXISTING: RegionPlan = RegionPlan { quota: 60, floor: 10, buckets: 2 };

    fn completed(change: RegionChange, name: &str) -> (Option<RegionPlan>, Vec<String>) {
        let existing = BTreeMap::from([("eu".to_owned(), EXISTING)]);
        let mut violations = Violations::default();
        let plans =
            complete(BTreeMap::from([(name.to_owned(), change)]), &existing, &mut violations);
        (plans.get(name).copied(), violations.0.into_iter().map(|(field, _)| field).collect())
    }

    #[test]
    fn omitted_fields_keep_their_values() {
        let nothing = RegionChange::default();
        for (change, plan) in [
            (nothing.clone(), EXISTING),
            (RegionChange { quota: Some(70), ..nothing }, RegionPlan { quota: 70, ..EXISTING }),
            (RegionChange { floor: Some(0), ..nothing }, RegionPlan { floor: 0, ..EXISTING }),
            (RegionChange { buckets: Some(3), ..nothing }, RegionPlan { buckets: 3, ..EXISTING }),
            // An inherited floor is capped at the quota.
            (
                RegionChange { quota: Some(0), ..nothing },
                RegionPlan { quota: 0, floor: 0, ..EXISTING },
            ),
            (
                RegionChange { quota: Some(4), ..nothing },
                RegionPlan { quota: 4, floor: 4, ..EXISTING },
            ),
            // An explicit floor is not capped.
            (
                RegionChange { quota: Some(4), floor: Some(5), ..nothing },
                RegionPlan { quota: 4, floor: 5, ..EXISTING },
            ),
        ] {
            assert_eq!(completed(change.clone(), "eu"), (Some(plan), vec![]), "{change:?}");
        }
    }

    #[test]
    fn new_region_needs_a_quota_and_has_no_floor_and_one_bucket_unless_told() {
        let quota = RegionChange { quota: Some(7), ..RegionChange::default() };
        let plan = RegionPlan { quota: 7, floor: 0, buckets: 1 };
        assert_eq!(completed(quota, "us"), (Some(plan), vec![]));
        let missing = completed(RegionChange::default(), "us");
        assert_eq!(missing, (None, vec!["regions.us.quota".to_owned()]));
    }
}
