//! Old orders are filed during the faults, while clients read, pay, return and change them.
//!
//! The checker relies on the few calls that an order gets. Four keys each take back one of its
//! three mugs, and two of them add a cap. A fifth key returns the whole order.

mod stock;

use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

pub(crate) use self::stock::AGE_MS;
use self::stock::{CAP, COHORTS, MUGS, OldOrder, line, plain};
use super::read_request;
use crate::group::ClientGroup;
use crate::history::{Action, Value, millis};
use crate::rng::Rng;
use crate::worker::{Worker, scope_of};

/// One client is the operator, and the others are customers.
pub(super) const CLIENTS: u64 = 3;
/// The mean pause after a turn. Even the shortest fault sees several turns of the operator.
const PAUSE: Duration = Duration::from_millis(120);

/// The old orders of a run. The default has none.
#[derive(Debug, Default)]
pub(crate) struct OldOrders {
    cohorts: Vec<Vec<OldOrder>>,
    faults_for: Duration,
    first_turn: OnceLock<Instant>,
}

impl OldOrders {
    /// Sells the orders. The nodes' clocks must be [`AGE_MS`] behind.
    ///
    /// # Errors
    ///
    /// Fails if an order cannot be sold.
    pub(crate) async fn sell(worker: &mut Worker, faults_for: Duration) -> Result<Self, String> {
        let cohorts = stock::sell(worker, faults_for).await?;
        Ok(OldOrders { cohorts, faults_for, first_turn: OnceLock::new() })
    }

    /// Returns the last cohort that should be filed by now.
    fn due_cohort(&self) -> u64 {
        let elapsed = millis(self.first_turn.get_or_init(Instant::now).elapsed());
        (elapsed * COHORTS / millis(self.faults_for).max(1)).min(COHORTS - 1)
    }

    /// Draws a cohort: mostly the one that is being filed, and sometimes the next.
    fn draw_cohort(&self, rng: &mut Rng) -> &[OldOrder] {
        let due = self.due_cohort();
        let cohort = match rng.below(100) {
            0..50 => due,
            50..60 => (due + 1) % COHORTS,
            _ => rng.between(0, due),
        };
        &self.cohorts[usize::try_from(cohort).expect("a few cohorts")]
    }

    /// Returns the final reads: every order by its id, and every item's audit.
    pub(crate) fn final_reads(&self) -> Vec<(Action, Value)> {
        let orders = self.cohorts.iter().flatten().map(|order| read(order, Action::Hold));
        let items = stock::items().into_iter().filter(|_| !self.cohorts.is_empty());
        orders.chain(items.map(|item| audit(&item))).collect()
    }

    /// Returns the list of each buyer's holds, as one replica has them.
    pub(crate) fn local_lists(&self) -> Vec<Value> {
        let buyers: BTreeSet<_> = self.cohorts.iter().flatten().map(|it| &it.terms.buyer).collect();
        let local = read_request(&plain(), "local");
        buyers.into_iter().map(|buyer| Value { buyer: buyer.clone(), ..local.clone() }).collect()
    }
}

pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, client: u64) {
    let orders = &group.old_orders;
    let cohort = orders.draw_cohort(&mut worker.rng);
    if client == 0 {
        Box::pin(lower_retention(worker, stock::retention_ms(orders.due_cohort()))).await;
    } else if worker.rng.percent(70) {
        let order = &cohort[worker.rng.index(cohort.len())];
        let (action, input) = draw_read(order, &mut worker.rng);
        worker.call(action, input).await;
    } else {
        // A recalled order stays in memory for a day, so a third of the orders is only read.
        let order = &cohort[worker.rng.index(cohort.len() * 2 / 3)];
        let calls = Box::new([(); 2].map(|()| draw_write(order, &mut worker.rng)));
        if worker.rng.percent(25) && calls.iter().all(|call| call.0 != Action::Void) {
            Box::pin(worker.batch(&*calls)).await;
        } else {
            Box::pin(worker.race(&calls)).await;
        }
    }
    worker.idle(PAUSE).await;
}

/// Reads how many rows are filed, and lowers the retention if some shard has a longer one.
async fn lower_retention(worker: &mut Worker, ms: u64) {
    let longest = worker.call(Action::Limits, plain()).await.value.retention_ms;
    if longest > Some(ms) {
        worker.call(Action::SetRetention, Value { retention_ms: Some(ms), ..plain() }).await;
    }
}

fn draw_read(order: &OldOrder, rng: &mut Rng) -> (Action, Value) {
    match rng.below(100) {
        0..35 => read(order, Action::Hold),
        35..65 => read(order, Action::Find),
        65..85 => read(order, Action::Holds),
        _ => audit(rng.pick(&stock::items()).expect("there are items")),
    }
}

fn read(order: &OldOrder, action: Action) -> (Action, Value) {
    let hold = (action == Action::Hold).then(|| order.row.id.clone());
    let consistency = Some("linearizable".to_owned());
    // Without `order`, a list keeps the buyer's lines.
    (action, Value { hold, consistency, order: None, ..order.request() })
}

fn audit(item: &Value) -> (Action, Value) {
    (Action::Audit, read_request(item, "linearizable"))
}

/// Draws a call of a repeated callback, a return or a change. Each of them recalls a filed order.
fn draw_write(order: &OldOrder, rng: &mut Rng) -> (Action, Value) {
    let (hold, after_shipment) = (order.row.facts.lines[0].id.clone(), Some(true));
    let one_mug = |call| Value { hold, quantity: Some(1), after_shipment, ..call };
    let number = rng.between(0, MUGS);
    let call = order.call(&format!("mug-{number}"));
    match rng.below(100) {
        0..25 => {
            let reacquire = rng.percent(50).then_some(true);
            (Action::Place, Value { reacquire, ..order.terms.clone() })
        }
        25..33 => (Action::Confirm, order.call(&Action::Confirm.name())),
        33..40 => {
            (Action::Void, Value { basket: order.terms.key.clone(), ..scope_of(&order.terms) })
        }
        40..47 => (Action::Return, Value { after_shipment, ..order.call("all") }),
        _ if number.is_multiple_of(2) => (Action::Return, one_mug(call)),
        _ => {
            let taken_back = Some(vec![one_mug(Value::default())]);
            (Action::Change, Value { taken_back, lines: Some(vec![line(CAP, 1)]), ..call })
        }
    }
}
