//! The demo's sale: more buyers than units; some pay, some give back, some walk away, some retry,
//! and the leader is killed half-way.
//!
//! It keeps books of its own from what it was answered, so that the audit has something to be
//! compared with.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use hdrhistogram::Histogram;
use http::Method;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::cli::bench::record;
use crate::cli::local_cluster::LocalCluster;
use crate::cli::output::progress::{bar, spinner};
use crate::cli::{Failure, GlobalArgs, audit};
use crate::client::{Changed, Client, NewHold, Placing, Step, path_segment};
use crate::runtime::{Instant, now, sleep, spawn};

/// Buyers who ask at the same time.
const CONCURRENCY: usize = 64;
/// Lifetime of a hold, in ms: short, so that what was walked away from comes back in the demo.
const TTL_MS: u64 = 2_000;
/// How long one operation may take; longer than a failover.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the last units may take to come back and be sold.
const TAIL_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause before a look at stock that is coming back.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// One sale.
pub(super) struct DemoSale {
    client: Client,
    buyers: u32,
    units: u32,
    item: String,
    tally: Mutex<SaleTally>,
}

/// What the buyers were answered.
#[derive(Debug)]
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
    /// Time of a placement, in µs.
    pub(super) placing_us: Histogram<u64>,
    first_grant_after: Option<(Instant, Option<Instant>)>,
}

impl SaleTally {
    fn new() -> SaleTally {
        SaleTally {
            placed: 0,
            confirmed: BTreeSet::new(),
            released: 0,
            walked_away: 0,
            retried: 0,
            refused: BTreeMap::new(),
            gave_up: 0,
            unknown: 0,
            faults: Vec::new(),
            placing_us: Histogram::new(3).expect("3 significant figures are allowed"),
            first_grant_after: None,
        }
    }
}

/// What came of it.
pub(super) struct SaleReport {
    pub(super) item: String,
    pub(super) buyers: u32,
    pub(super) units: u32,
    pub(super) tally: SaleTally,
    pub(super) took: Duration,
    pub(super) killed: Option<u64>,
    pub(super) gap: Option<Duration>,
}

/// What a buyer does with a hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Behaviour {
    Pays,
    GivesBack,
    WalksAway,
}

/// Seven of ten pay, two give back, one walks away.
fn behaviour_of(buyer: u32) -> Behaviour {
    match buyer % 10 {
        0..=6 => Behaviour::Pays,
        7 | 8 => Behaviour::GivesBack,
        _ => Behaviour::WalksAway,
    }
}

impl DemoSale {
    pub(super) fn new(client: Client, buyers: u32, units: u32) -> DemoSale {
        let item = format!("last-tickets-{:04x}", rand::random::<u16>());
        DemoSale { client, buyers, units, item, tally: Mutex::new(SaleTally::new()) }
    }

    /// Runs the sale; with `kill`, the leader of the item's shard is killed half-way.
    pub(super) async fn run(
        self,
        cluster: &mut LocalCluster,
        global: &GlobalArgs,
        kill: bool,
    ) -> Result<SaleReport, Failure> {
        let begun = now();
        let leader = self.open().await?;
        let sale = Arc::new(self);
        let half = (sale.units / 2).min(sale.buyers);
        sale.clone().run_buyers(0..half, false).await;
        let mut killed = None;
        if let (true, Some(leader)) = (kill, leader) {
            sale.tally.lock().first_grant_after = Some((now(), None));
            cluster
                .kill(usize::try_from(leader).unwrap_or(usize::MAX).min(*cluster.ids().end()))?;
            killed = Some(leader);
        }
        sale.clone().run_buyers(half..sale.buyers, false).await;
        let buyers = sale.clone().sell_remaining().await?;
        if let Some(leader) = killed {
            let id = usize::try_from(leader).unwrap_or(usize::MAX).min(*cluster.ids().end());
            cluster.start_node(id)?;
            cluster.wait_until_up(id, global).await?;
        }
        let took = now() - begun;
        let tally = std::mem::replace(&mut *sale.tally.lock(), SaleTally::new());
        let gap = tally.first_grant_after.and_then(|(killed, next)| Some(next? - killed));
        let (item, units) = (sale.item.clone(), sale.units);
        Ok(SaleReport { item, buyers, units, tally, took, killed, gap })
    }

    /// Creates the item and returns the node that leads its shard.
    async fn open(&self) -> Result<Option<u64>, Failure> {
        let path = format!("/v1/items/{}", path_segment(&self.item));
        let body = json!({
            "total": self.units,
            "limit_per_buyer": 1,
            "buyer_required": true,
            "hold": {
                "ttl_ms": TTL_MS,
                "max_ttl_ms": TTL_MS,
                "max_extends": 1,
                "max_lifetime_ms": 2 * TTL_MS,
            },
        });
        let key = self.client.fresh_key();
        let deadline = self.client.deadline();
        let made = self.client.send(Method::PUT, &path, Some(&body), Some(&key), deadline).await?;
        Ok(made.commit.as_deref().and_then(leader_of_commit))
    }

    /// Lets these buyers come, so many at once.
    async fn run_buyers(self: Arc<Self>, buyers: std::ops::Range<u32>, all_pay: bool) {
        let message = if all_pay { "the last units" } else { "buyers" };
        let shown = bar(u64::from(buyers.end - buyers.start), message);
        let (first, count) = (buyers.start, (buyers.end - buyers.start) as usize);
        let next = Arc::new(AtomicUsize::new(0));
        let mut tasks = Vec::new();
        for _ in 0..CONCURRENCY.min(count) {
            let (sale, next, shown) = (self.clone(), next.clone(), shown.clone());
            tasks.push(spawn(async move {
                loop {
                    let turn = next.fetch_add(1, Ordering::Relaxed);
                    if turn >= count {
                        break;
                    }
                    let buyer = first + u32::try_from(turn).expect("fewer than the buyers, a u32");
                    let behaviour = if all_pay { Behaviour::Pays } else { behaviour_of(buyer) };
                    sale.buy(buyer, behaviour).await;
                    shown.inc(1);
                }
            }));
        }
        for task in tasks {
            if task.await.is_err() {
                self.tally.lock().faults.push("a buyer's task panicked".into());
            }
        }
        shown.finish_and_clear();
    }

    async fn buy(&self, buyer: u32, behaviour: Behaviour) {
        let new = NewHold::new(1, format!("buyer-{buyer}"));
        let key = self.client.fresh_key();
        let begun = now();
        let placing = self.client.place(&self.item, &new, &key, begun + OPERATION_TIMEOUT).await;
        let hold = match placing {
            Placing::Placed { hold, .. } => hold,
            Placing::Refused(problem) => {
                let mut tally = self.tally.lock();
                note_time(&mut tally, begun);
                *tally.refused.entry(problem.slug).or_default() += 1;
                return;
            }
            Placing::GaveUp { .. } => {
                self.tally.lock().gave_up += 1;
                return;
            }
            Placing::Unresolved { .. } => {
                self.tally.lock().unknown += 1;
                return;
            }
            Placing::Invalid(message) => {
                self.tally.lock().faults.push(message);
                return;
            }
        };
        {
            let mut tally = self.tally.lock();
            note_time(&mut tally, begun);
            tally.placed += 1;
            if let Some((killed, next @ None)) = &mut tally.first_grant_after {
                *next = Some(now().max(*killed));
            }
        }
        if buyer.is_multiple_of(4) {
            self.retry(&new, &key, &hold.id).await;
        }
        self.act(behaviour, &hold.id).await;
    }

    /// Sends the same key once more, as a client does whose answer was lost.
    async fn retry(&self, new: &NewHold, key: &str, id: &str) {
        let again = self.client.place(&self.item, new, key, now() + OPERATION_TIMEOUT).await;
        let mut tally = self.tally.lock();
        tally.retried += 1;
        match again {
            Placing::Placed { hold, .. } if hold.id == id => {}
            Placing::Placed { hold, .. } => {
                tally.faults.push(format!("one key made two holds: {id} and {}", hold.id));
            }
            // The hold may have ended while the retry was on its way, or time ran out.
            Placing::Refused(_) | Placing::GaveUp { .. } | Placing::Unresolved { .. } => {}
            Placing::Invalid(message) => tally.faults.push(message),
        }
    }

    async fn act(&self, behaviour: Behaviour, id: &str) {
        let step = match behaviour {
            Behaviour::Pays => Step::Confirm { quantity: None, reacquire: false, reference: None },
            Behaviour::GivesBack => Step::Release { reason: None },
            Behaviour::WalksAway => {
                self.tally.lock().walked_away += 1;
                return;
            }
        };
        let key = self.client.fresh_key();
        let changed = self.client.change(id, &step, &key, now() + OPERATION_TIMEOUT).await;
        let mut tally = self.tally.lock();
        match (changed, behaviour) {
            (Changed::Done { .. }, Behaviour::Pays) => {
                tally.confirmed.insert(id.to_owned());
            }
            (Changed::Done { .. }, Behaviour::GivesBack | Behaviour::WalksAway) => {
                tally.released += 1
            }
            (Changed::Refused(problem), _) => *tally.refused.entry(problem.slug).or_default() += 1,
            (Changed::Unavailable(_), _) => tally.gave_up += 1,
            (Changed::Unresolved { .. }, _) => tally.unknown += 1,
            (Changed::Invalid(message), _) => tally.faults.push(message),
        }
    }

    /// Sells what comes back, until nothing is left; returns how many buyers have come by then.
    async fn sell_remaining(self: Arc<Self>) -> Result<u32, Failure> {
        let shown = spinner("selling what was walked away from");
        let until = now() + TAIL_TIMEOUT;
        let mut newcomer = self.buyers;
        while now() < until {
            let audit = audit::read(&self.client, &self.item).await?;
            let left = u64::from(self.units).saturating_sub(audit::sum(&audit, "sold"));
            if left == 0 {
                break;
            }
            let path = format!(
                "/v1/items/{}/availability?consistency=linearizable",
                path_segment(&self.item)
            );
            let stock = self.client.get(&path).await?.body;
            let available = audit::sum(&stock, "available").min(left);
            if available == 0 {
                sleep(POLL_INTERVAL).await;
                continue;
            }
            let come = u32::try_from(available).unwrap_or(self.units);
            let next = newcomer.saturating_add(come);
            self.clone().run_buyers(newcomer..next, true).await;
            newcomer = next;
        }
        shown.finish_and_clear();
        Ok(newcomer)
    }
}

fn note_time(tally: &mut SaleTally, begun: Instant) {
    record(&mut tally.placing_us, now() - begun);
}

/// Reads the leading node of `shard:term.node:index`.
pub(in crate::cli) fn leader_of_commit(commit: &str) -> Option<u64> {
    let leadership = commit.split(':').nth(1)?;
    leadership.split_once('.')?.1.parse().ok()
}

impl SaleReport {
    /// Everything that is wrong, from the books and the audit.
    pub(super) fn faults(&self, audited: &Value) -> Vec<String> {
        let mut faults = self.tally.faults.clone();
        if !audit::is_conserved(audited) {
            faults.push("A LAW IS BROKEN: the sums of the audit do not hold".into());
        }
        let (held, sold) = (audit::sum(audited, "held"), audit::sum(audited, "sold"));
        if held + sold > u64::from(self.units) {
            faults.push(format!("OVERSOLD: {held} held and {sold} sold of {}", self.units));
        }
        let acknowledged = self.tally.confirmed.len() as u64;
        if sold < acknowledged || sold > acknowledged + self.tally.unknown {
            faults.push(format!(
                "{acknowledged} sales were acknowledged and {} are unknown, but {sold} units are \
                 sold",
                self.tally.unknown
            ));
        }
        faults
    }

    /// The sale for programs.
    pub(super) fn to_json(&self) -> Value {
        let tally = &self.tally;
        let ms = |quantile: f64| tally.placing_us.value_at_quantile(quantile) as f64 / 1_000.0;
        json!({
            "item": self.item,
            "buyers": self.buyers,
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
            "placing_ms": {
                "p50": ms(0.5),
                "p99": ms(0.99),
                "max": tally.placing_us.max() as f64 / 1_000.0,
            },
            "killed_node": self.killed,
            "failover_ms": self.gap.map(|gap| gap.as_millis()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(confirmed: u64, unknown: u64) -> SaleReport {
        let mut tally = SaleTally::new();
        tally.confirmed = (0..confirmed).map(|n| format!("hld_{n}")).collect();
        tally.unknown = unknown;
        SaleReport {
            item: "x".into(),
            buyers: 10,
            units: 3,
            tally,
            took: Duration::ZERO,
            killed: None,
            gap: None,
        }
    }

    #[test]
    fn the_leader_is_read_from_a_commit() {
        assert_eq!(leader_of_commit("3:7.2:81244"), Some(2));
        for bad in ["", "3", "3:7:1", "3:7.x:1"] {
            assert_eq!(leader_of_commit(bad), None, "{bad}");
        }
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
        assert!(outcome(3, 0).faults(&broken).iter().any(|fault| fault.contains("LAW")));
    }
}
