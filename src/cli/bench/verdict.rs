//! Verifies a run: the laws hold, and every acknowledged hold exists.
//!
//! Unknown outcomes are looked up by key, so the audit must match exactly: held + sold =
//! acknowledged placements + unknown placements that committed.

use std::time::Duration;

use holdfast_client::api::ReceiptState;
use holdfast_client::{CallError, Client, path_segment};
use holdfast_server::runtime::sleep;
use serde_json::Value;

use super::Workload;
use super::request::RequestWriter;
use super::tally::LoadTally;
use super::testbed::Testbed;
use crate::json::JsonFields;
use crate::output::progress::bar;
use crate::request::for_each_listed;
use crate::{CliError, audit};

/// The most holds that are looked up one by one.
const LOOKUPS_MAX: usize = 2_000;
/// The most unknown keys that are looked up. Any further keys widen the accepted range.
const UNKNOWN_LOOKUPS_MAX: u64 = 20_000;
/// Up to this many holds, verification lists them all instead of sampling.
const LIST_MAX: u64 = 200_000;
/// The most lookups of a key that is still in flight.
const IN_FLIGHT_TRIES: u32 = 100;
/// The pause between those lookups.
const IN_FLIGHT_PAUSE: Duration = Duration::from_millis(50);

/// The result of the verification.
#[derive(Debug, Default)]
pub(super) struct BenchVerdict {
    pub(super) audit: Value,
    /// Units held or sold that the tally does not count: earlier holds, and further lines.
    pub(super) before: u64,
    /// Unknown keys that created a hold.
    pub(super) unknown_made: u64,
    /// Unknown keys that were not looked up.
    pub(super) unknown_left: u64,
    /// Holds looked up one by one or in the list.
    pub(super) looked_up: u64,
    /// The violations found.
    pub(super) faults: Vec<String>,
}

impl BenchVerdict {
    pub(super) async fn look_up_unknown(
        &mut self,
        testbed: &Testbed<'_>,
        requests: &RequestWriter,
        tally: &LoadTally,
    ) -> Result<(), CliError> {
        let unknown = tally.unknown_keys();
        let indicator = bar(unknown.min(UNKNOWN_LOOKUPS_MAX), "looking up unknown outcomes");
        self.unknown_left = unknown.saturating_sub(UNKNOWN_LOOKUPS_MAX);
        let numbers = tally.unknown.iter().cloned().flatten();
        for number in numbers.take(UNKNOWN_LOOKUPS_MAX as usize) {
            indicator.inc(1);
            if made_a_hold(&testbed.client, requests, number).await? {
                self.unknown_made += 1;
                self.before += requests.goods.line_count(number);
            }
        }
        Ok(())
    }

    /// Checks that acknowledged holds exist: all of them if the item's list is short enough,
    /// otherwise an evenly spaced sample.
    pub(super) async fn look_up_acknowledged(
        &mut self,
        testbed: &Testbed<'_>,
        tally: &LoadTally,
    ) -> Result<(), CliError> {
        // An item lists the lines of orders, which have other ids.
        let is_listed = testbed.homes.len() == 1 && !testbed.bench.goods.uses_orders();
        if is_listed && tally.placed + self.before <= LIST_MAX {
            return self.look_in_list(testbed, tally).await;
        }
        let stride = tally.ids.len().div_ceil(LOOKUPS_MAX).max(1);
        let sample: Vec<_> = tally.ids.iter().step_by(stride).collect();
        let indicator = bar(sample.len() as u64, "looking up acknowledged holds");
        // These workloads keep only the ids of confirmed orders.
        let may_be_held =
            !matches!(testbed.bench.mode, Workload::Shop | Workload::Rush | Workload::Overload);
        for id in sample {
            self.looked_up += 1;
            indicator.inc(1);
            match testbed.client.get(&format!("/v1/holds/{}", path_segment(id))).await {
                Ok(answer) => {
                    let state = answer.body["state"].as_str().unwrap_or("?");
                    let is_intact = state == "sold" || (may_be_held && state == "held");
                    if !is_intact {
                        self.faults.push(format!("the acknowledged hold {id} is {state}"));
                    }
                }
                Err(CallError::Refused(problem)) => {
                    self.faults.push(format!("MISSING: the acknowledged hold {id}: {problem}"));
                }
                Err(e) => return Err(e.into()),
            }
        }
        Ok(())
    }

    async fn look_in_list(
        &mut self,
        testbed: &Testbed<'_>,
        tally: &LoadTally,
    ) -> Result<(), CliError> {
        let indicator = bar(tally.placed, "looking for acknowledged holds");
        let mut found = std::collections::BTreeSet::new();
        let path = format!("/v1/holds?item={}&limit=1000", path_segment(&testbed.item));
        let note = async |hold: &Value| {
            if matches!(hold.text("state"), "held" | "sold") {
                found.insert(hold.text("id").to_owned());
                indicator.inc(1);
            }
            Ok(())
        };
        for_each_listed(&testbed.client, &path, note).await?;
        self.looked_up += tally.ids.len() as u64;
        let missing: Vec<_> = tally.ids.iter().filter(|id| !found.contains(*id)).collect();
        if let Some(first) = missing.first() {
            self.faults.push(format!(
                "MISSING: {} acknowledged holds are not listed, including {first}",
                missing.len()
            ));
        }
        Ok(())
    }

    pub(super) fn compare(&mut self, mode: Workload, tally: &LoadTally) {
        self.faults.extend(audit::violations(&self.audit, audit::sum(&self.audit, "total")));
        let held = audit::sum(&self.audit, "held");
        let sold = audit::sum(&self.audit, "sold");
        let made = tally.placed + self.unknown_made + self.before;
        if mode == Workload::SoldOut && tally.placed + self.unknown_made > 0 {
            self.faults.push(format!("{} units of a sold-out item were granted", tally.placed));
        } else if mode == Workload::LifeCycle {
            let unknown = tally.unknown_changes;
            self.within("sold", sold, tally.confirmed, tally.confirmed + unknown);
            // Holds that are not known to be confirmed or released.
            let open = made.saturating_sub(tally.confirmed + tally.released);
            let least = open.saturating_sub(unknown);
            self.within("held", held, least, open + self.unknown_left);
        } else {
            self.within("held or sold", held + sold, made, made + self.unknown_left);
            self.within("sold", sold, tally.confirmed, u64::MAX);
        }
    }

    fn within(&mut self, what: &str, found: u64, least: u64, most: u64) {
        if found < least {
            self.faults.push(format!("MISSING: {found} units {what}, {least} acknowledged"));
        }
        if found > most {
            self.faults.push(format!("{found} units {what}, but at most {most} were granted"));
        }
    }
}

/// Returns whether a key created a hold. Waits while the key is in flight.
async fn made_a_hold(
    client: &Client,
    requests: &RequestWriter,
    number: u64,
) -> Result<bool, CliError> {
    for _ in 0..IN_FLIGHT_TRIES {
        match client.receipt(&requests.purchase(number), &requests.key(number)).await?.state {
            ReceiptState::Committed => return Ok(true),
            ReceiptState::Voided | ReceiptState::NotFound => return Ok(false),
            ReceiptState::InFlight => sleep(IN_FLIGHT_PAUSE).await,
        }
    }
    Err(CliError::Unavailable("timed out waiting for a key that is in flight".into()))
}

/// Fails a run that has faults, so that its figures are not reported.
pub(super) fn require_no_faults(faults: &[String]) -> Result<(), CliError> {
    if faults.is_empty() {
        return Ok(());
    }
    Err(CliError::Broken(format!("the run does not count:\n{}", faults.join("\n"))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn compared(
        mode: Workload,
        tally: &LoadTally,
        held: u64,
        sold: u64,
        unknown_made: u64,
    ) -> BenchVerdict {
        let audit = json!({"conserved": true, "total": 1_000, "held": held, "sold": sold});
        let mut verdict = BenchVerdict { audit, unknown_made, ..BenchVerdict::default() };
        verdict.compare(mode, tally);
        verdict
    }

    #[test]
    fn one_acknowledged_hold_that_is_not_there_fails_the_run() {
        let mut tally = LoadTally::new(0);
        tally.placed = 500;
        assert!(compared(Workload::Batch, &tally, 500, 0, 0).faults.is_empty());
        assert!(compared(Workload::Batch, &tally, 503, 0, 3).faults.is_empty());
        assert!(!compared(Workload::Batch, &tally, 499, 0, 0).faults.is_empty());
        assert!(!compared(Workload::Batch, &tally, 501, 0, 0).faults.is_empty());
    }

    #[test]
    fn a_grant_of_a_sold_out_item_fails_the_run() {
        let mut tally = LoadTally::new(0);
        assert!(compared(Workload::SoldOut, &tally, 0, 0, 0).faults.is_empty());
        tally.placed = 1;
        assert!(!compared(Workload::SoldOut, &tally, 1, 0, 0).faults.is_empty());
    }

    #[test]
    fn a_life_cycle_is_judged_by_its_sales_and_what_is_still_open() {
        let mut tally = LoadTally::new(0);
        (tally.placed, tally.confirmed, tally.released) = (30, 19, 9);
        assert!(compared(Workload::LifeCycle, &tally, 2, 19, 0).faults.is_empty());
        assert!(!compared(Workload::LifeCycle, &tally, 2, 18, 0).faults.is_empty());
        assert!(!compared(Workload::LifeCycle, &tally, 1, 19, 0).faults.is_empty());
        tally.unknown_changes = 1;
        assert!(compared(Workload::LifeCycle, &tally, 1, 20, 0).faults.is_empty());
    }

    #[test]
    fn a_broken_sum_fails_the_run_whatever_the_counters_say() {
        let audit = json!({"conserved": false, "total": 10, "held": 0, "sold": 0});
        let mut verdict = BenchVerdict { audit, ..BenchVerdict::default() };
        verdict.compare(Workload::Unary, &LoadTally::new(0));
        assert!(!verdict.faults.is_empty());
    }
}
