//! The demo's sale. Buyers confirm, release or abandon their holds, some retry, and the leader is
//! killed half-way.
//!
//! The sale keeps its own tally of the responses, to compare with the audit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use holdfast_client::{CallError, Purchase, Reservation, Selection};
use holdfast_server::runtime::{Instant, now, sleep};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{BuyerStep, Shop, step_of};
use crate::latency::Latencies;
use crate::local_cluster::LocalCluster;
use crate::output::format::millis;
use crate::output::progress::{bar, spinner};
use crate::request::{availability_path, create_trial_item};
use crate::{CliError, audit};

const CONCURRENCY: usize = 64;
/// The lifetime of a hold: short, so that abandoned holds expire during the demo.
const TTL_MS: u64 = 2_000;
/// How long one operation may take; longer than a failover.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(20);
/// How long selling the leftover units may take.
const TAIL_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval between polls while abandoned holds expire.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct DemoSale<'a> {
    shop: &'a Shop<'a>,
    item: String,
    tally: Mutex<SaleTally>,
}

/// The responses that the buyers received.
#[derive(Debug, Default)]
pub(super) struct SaleTally {
    pub(super) placed: u64,
    pub(super) confirmed: BTreeSet<String>,
    pub(super) released: u64,
    pub(super) walked_away: u64,
    pub(super) retried: u64,
    pub(super) refused: BTreeMap<String, u64>,
    pub(super) gave_up: u64,
    pub(super) unknown: u64,
    pub(super) faults: Vec<String>,
    pub(super) placing: Latencies,
    killed_at: Option<Instant>,
    /// Time from the kill to the next grant.
    pub(super) failover: Option<Duration>,
}

pub(super) struct SaleReport {
    pub(super) item: String,
    pub(super) buyers: u32,
    /// Buyers beyond `--buyers`, sent in afterwards to buy the units that were left.
    pub(super) extra_buyers: u32,
    pub(super) units: u32,
    pub(super) tally: SaleTally,
    pub(super) took: Duration,
    pub(super) killed: Option<usize>,
}

impl<'a> DemoSale<'a> {
    pub(super) fn new(shop: &'a Shop<'a>) -> DemoSale<'a> {
        let item = format!("last-tickets-{:04x}", rand::random::<u16>());
        DemoSale { shop, item, tally: Mutex::default() }
    }

    /// Runs the sale; with `kill`, the leader of the item's shard is killed half-way.
    pub(super) async fn run(self, cluster: &mut LocalCluster) -> Result<SaleReport, CliError> {
        let Shop { client, global, buyers, units, kill } = *self.shop;
        let begun = now();
        let rules = json!({"total": units, "limit_per_buyer": 1, "buyer_required": true});
        let leader = create_trial_item(client, &self.item, rules, TTL_MS).await?.leader;
        let half = (units / 2).min(buyers);
        self.run_buyers(0..half, false).await;
        let killed = leader.filter(|_| kill).map(|id| id.min(*cluster.ids().end()));
        if let Some(id) = killed {
            self.tally.lock().killed_at = Some(now());
            cluster.kill(id)?;
        }
        self.run_buyers(half..buyers, false).await;
        let extra_buyers = self.sell_remaining().await? - buyers;
        if let Some(id) = killed {
            cluster.restart(id, global).await?;
        }
        let tally = self.tally.into_inner();
        let took = now() - begun;
        Ok(SaleReport { item: self.item, buyers, extra_buyers, units, tally, took, killed })
    }

    /// Runs these buyers, [`CONCURRENCY`] at a time.
    async fn run_buyers(&self, buyers: std::ops::Range<u32>, all_pay: bool) {
        let message = if all_pay { "the last units" } else { "buyers" };
        let progress = &bar(u64::from(buyers.end - buyers.start), message);
        let visit = |buyer| async move {
            self.buy(buyer, if all_pay { Some(BuyerStep::Pay) } else { step_of(buyer) }).await;
            progress.inc(1);
        };
        stream::iter(buyers).for_each_concurrent(CONCURRENCY, visit).await;
    }

    async fn buy(&self, buyer: u32, step: Option<BuyerStep>) {
        let client = self.shop.client;
        let new = Purchase::of(&self.item, Selection::any(1), format!("buyer-{buyer}"));
        let key = client.fresh_key();
        let begun = now();
        let placing = client.reserve(&new, &key, begun + OPERATION_TIMEOUT).await;
        let Some(hold) = self.tally.lock().record(placing, now() - begun) else { return };
        if buyer.is_multiple_of(4) {
            self.retry(&new, &key, &hold.id).await;
        }
        match step {
            Some(step) => self.act(step, &hold.id).await,
            None => self.tally.lock().walked_away += 1,
        }
    }

    /// Repeats a placement with the same key, like a client that lost the response.
    async fn retry(&self, new: &Purchase, key: &str, id: &str) {
        let again = self.shop.client.reserve(new, key, now() + OPERATION_TIMEOUT).await;
        let mut tally = self.tally.lock();
        tally.retried += 1;
        match again {
            Ok(hold) if hold.id == id => {}
            Ok(hold) => {
                tally.faults.push(format!("one key made two holds: {id} and {}", hold.id));
            }
            // The hold may have ended in the meantime, or the retry timed out.
            Err(CallError::Refused(_) | CallError::Unavailable(_) | CallError::Unknown { .. }) => {}
            Err(CallError::Invalid(message)) => tally.faults.push(message),
        }
    }

    async fn act(&self, step: BuyerStep, id: &str) {
        let changed = step.take(self.shop.client, id, now() + OPERATION_TIMEOUT).await;
        let mut tally = self.tally.lock();
        match changed {
            Ok(_) if step == BuyerStep::Pay => {
                tally.confirmed.insert(id.to_owned());
            }
            Ok(_) => tally.released += 1,
            Err(CallError::Refused(problem)) => {
                *tally.refused.entry(problem.slug).or_default() += 1
            }
            Err(CallError::Unavailable(_)) => tally.gave_up += 1,
            Err(CallError::Unknown { .. }) => tally.unknown += 1,
            Err(CallError::Invalid(message)) => tally.faults.push(message),
        }
    }

    /// Sends in extra buyers until every unit is sold. Returns the total number of buyers.
    async fn sell_remaining(&self) -> Result<u32, CliError> {
        let _spinner = spinner("selling the leftover units");
        let until = now() + TAIL_TIMEOUT;
        let mut newcomer = self.shop.buyers;
        while now() < until {
            let audit = audit::read(self.shop.client, &self.item).await?;
            let left = u64::from(self.shop.units).saturating_sub(audit::sum(&audit, "sold"));
            if left == 0 {
                break;
            }
            let stock = self.shop.client.get(&availability_path(&self.item)).await?.body;
            let available = audit::sum(&stock, "available").min(left);
            if available == 0 {
                sleep(POLL_INTERVAL).await;
                continue;
            }
            let come = u32::try_from(available).unwrap_or(self.shop.units);
            let next = newcomer.saturating_add(come);
            self.run_buyers(newcomer..next, true).await;
            newcomer = next;
        }
        Ok(newcomer)
    }
}

impl SaleTally {
    /// Counts a placement, and returns its hold if it was granted.
    fn record(
        &mut self,
        placing: Result<Reservation, CallError>,
        took: Duration,
    ) -> Option<Reservation> {
        match placing {
            Ok(hold) => {
                self.placing.record(took);
                self.placed += 1;
                self.failover = self.failover.or(self.killed_at.map(|killed| now() - killed));
                return Some(hold);
            }
            Err(CallError::Refused(problem)) => {
                self.placing.record(took);
                *self.refused.entry(problem.slug).or_default() += 1;
            }
            Err(CallError::Unavailable(_)) => self.gave_up += 1,
            Err(CallError::Unknown { .. }) => self.unknown += 1,
            Err(CallError::Invalid(message)) => self.faults.push(message),
        }
        None
    }
}

impl SaleReport {
    /// Returns the violations found by comparing the tally with the audit.
    pub(super) fn faults(&self, audited: &Value) -> Vec<String> {
        let mut faults = self.tally.faults.clone();
        faults.extend(audit::violations(audited, self.units.into()));
        let sold = audit::sum(audited, "sold");
        let acknowledged = self.tally.confirmed.len() as u64;
        let unknown = self.tally.unknown;
        if sold < acknowledged || sold > acknowledged + unknown {
            faults.push(format!(
                "{acknowledged} sales were acknowledged and {unknown} are unknown, but {sold} \
                 units are sold"
            ));
        }
        faults
    }

    /// Returns the report for `--json`, where `buyers` includes the extra buyers.
    pub(super) fn to_json(&self) -> Value {
        let tally = &self.tally;
        let ms = |quantile| millis(tally.placing.at(quantile));
        json!({
            "item": self.item,
            "buyers": self.buyers + self.extra_buyers,
            "units": self.units,
            "took_ms": u64::try_from(self.took.as_millis()).unwrap_or(u64::MAX),
            "placed": tally.placed,
            "confirmed": tally.confirmed.len(),
            "released": tally.released,
            "walked_away": tally.walked_away,
            "retried": tally.retried,
            "refused": tally.refused,
            "gave_up": tally.gave_up,
            "unknown": tally.unknown,
            "placing_ms": {"p50": ms(0.5), "p99": ms(0.99), "max": ms(1.0)},
            "killed_node": self.killed,
            "failover_ms": tally.failover.map(|gap| gap.as_millis()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(confirmed: u64, unknown: u64) -> SaleReport {
        let confirmed = (0..confirmed).map(|n| format!("hld_{n}")).collect();
        let tally = SaleTally { confirmed, unknown, ..SaleTally::default() };
        SaleReport {
            item: "x".into(),
            buyers: 10,
            units: 3,
            tally,
            took: Duration::ZERO,
            killed: None,
            extra_buyers: 0,
        }
    }

    #[test]
    fn extra_buyers_are_reported_apart_from_the_requested_ones() {
        let text = |sale| crate::demo::report::table_of(sale, &json!({})).to_string();
        let (plain, sale) = (outcome(3, 0), SaleReport { extra_buyers: 2, ..outcome(3, 0) });
        assert!(text(&sale).contains("10 buyers") && text(&sale).contains("2 (sent in"));
        assert!(!text(&plain).contains("extra buyers"));
        assert_eq!(sale.to_json()["buyers"], 12);
    }

    #[test]
    fn a_sale_that_was_acknowledged_and_is_not_sold_is_a_fault() {
        let audit = |sold: u64| json!({"conserved": true, "held": 0, "sold": sold});
        assert!(outcome(3, 0).faults(&audit(3)).is_empty());
        assert!(outcome(2, 1).faults(&audit(3)).is_empty());
        assert!(!outcome(3, 0).faults(&audit(2)).is_empty());
        assert!(!outcome(2, 0).faults(&audit(3)).is_empty());
    }

    #[test]
    fn one_unit_too_many_or_a_broken_sum_is_a_fault() {
        let oversold = json!({"conserved": true, "held": 1, "sold": 3});
        assert!(outcome(3, 0).faults(&oversold).iter().any(|fault| fault.starts_with("OVERSOLD")));
        let broken = json!({"conserved": false, "held": 0, "sold": 3});
        assert!(outcome(3, 0).faults(&broken).iter().any(|fault| fault.contains("ADD UP")));
    }
}
