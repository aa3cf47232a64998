//! One seed: the life of a basket, step by step.

use futures_util::future::BoxFuture;
use holdfast_client::{Payment, Purchase, Selection};
use holdfast_ledger::{
    Found, HoldState, Homes, Ledger, NameRef, OrderBook, Query, Receipt, home_shard,
};
use serde_json::{Value, json};

use super::cluster::ModelCluster;
use super::shop::CheckoutProtocol::{self, Released, Today};
use super::shop::{CheckoutCall, KeyRecord};
use super::wire::ModelWire;
use super::{BUYER, BrokenLaw, TENANT};

const MINUTE: u64 = 60_000;
const DAY: u64 = 24 * 60 * MINUTE;
/// The default life of an order, and that of one which still gathers its lines.
pub(super) const TTL: u64 = 10 * MINUTE;
const GATHERING_TTL: u64 = MINUTE / 2;
/// The shop repeats a key for this long after its first use or its verdict.
const REPEATS_FOR: u64 = 88 * DAY;
/// They end just beyond an order's life, its longest life, its receipt and the times to pay.
const PAUSES: [u64; 10] = [
    MINUTE,
    11 * MINUTE,
    11 * MINUTE,
    11 * MINUTE,
    DAY / 8,
    2 * DAY,
    2 * DAY,
    13 * DAY,
    30 * DAY,
    57 * DAY,
];
/// The first stock and each delivery. All versions of a basket together need less.
const DELIVERY: u64 = 20;
const VERSIONS_MAX: usize = 3;
const EVENTS: usize = 60;
/// A task that needs more steps without any disturbance is stuck.
const STEPS_MAX: usize = 200;

/// A checkout, an edit, a late request or a leader's duty.
struct ModelTask {
    work: BoxFuture<'static, ()>,
    /// The checkout that it is, or that has sent it.
    call: Option<CheckoutCall>,
    is_late: bool,
    /// The number of times that its order may have expired under it.
    expiries: u32,
}

pub(super) struct ModelRun {
    pub(super) wire: ModelWire,
    cluster: ModelCluster,
    /// On several shards, the first item lies with the book, and the second does not.
    items: [String; 2],
    /// Whether an order gathers its lines like a cart, and cannot be edited.
    has_steps: bool,
    /// Whether old keys are filed. The model has no index, so it files only after its last call.
    has_history: bool,
    protocols: Vec<CheckoutProtocol>,
    tasks: Vec<ModelTask>,
    /// The ms since the start.
    now: u64,
    /// Whether a rival has bought the free units of the second item, and all that rivals have.
    is_sold_out: bool,
    rivals_units: u64,
    /// The ledgers, with the two fields above.
    backup: Option<(Vec<Ledger>, bool, u64)>,
    is_paused: bool,
    /// The verdicts that the restore did not get, and that the shop records before it reopens.
    unrecorded: Vec<KeyRecord>,
}

impl ModelRun {
    pub(super) fn new(homes @ Homes { shards, .. }: Homes, seed: u64) -> ModelRun {
        let cluster = ModelCluster::new(homes);
        let allows_history = homes.keeps_tenants_whole();
        let has_history = allows_history && seed % 2 == 1;
        cluster.set_history(if has_history { 3_660 * DAY } else { 0 });
        let wire = ModelWire::new(cluster.clone(), seed);
        let book = home_shard(OrderBook::of(TENANT), shards).0;
        let items = [("shirt", book), ("cap", (book + 1) % shards)].map(|(stem, shard)| {
            let fits =
                |item: &String| home_shard(NameRef { tenant: TENANT, item }, shards).0 == shard;
            (0..).map(|n| format!("{stem}{n}")).find(fits).expect("some name")
        });
        let within = [0, 30 * MINUTE, 14 * DAY, 14 * DAY][wire.state().below(4)];
        let timed = Today(Some(within));
        let protocols = match seed % 5 {
            0 => vec![Released],
            1 => vec![Today(None)],
            2 => vec![Released, Today(None), timed],
            _ => vec![timed],
        };
        ModelRun {
            wire,
            cluster,
            items,
            has_steps: !homes.keeps_tenants_whole(),
            has_history,
            protocols,
            tasks: Vec::new(),
            now: 0,
            is_sold_out: false,
            rivals_units: 0,
            backup: None,
            is_paused: false,
            unrecorded: Vec::new(),
        }
    }

    /// Creates the items. If the first `is_spread`, the buyer's bucket is not on the book's shard.
    pub(super) async fn stocked(mut self, is_spread: bool) -> ModelRun {
        for item in &self.items {
            self.demand(&format!("PUT /v1/items/{item}"), json!({"total": DELIVERY})).await;
        }
        for item in (0..).map(|n| format!("ticket{n}")).take_while(|_| is_spread) {
            let rules = json!({"total": DELIVERY, "buckets": 2});
            self.demand(&format!("PUT /v1/items/{item}"), rules).await;
            let buyer = self.version(0).scope(NameRef { tenant: TENANT, item: &item }.owned());
            if self.cluster.move_away(&buyer, DELIVERY) {
                (self.items[0], self.has_steps) = (item, true);
                break;
            }
        }
        self
    }

    pub(super) async fn play(&mut self) -> Result<(), BrokenLaw> {
        let first = self.version(0);
        self.wire.state().keys.push(first.clone());
        let [has_rivals, has_fires] = [(); 2].map(|()| self.below(2) == 0);
        if has_fires {
            self.back_up();
        }
        if self.below(3) > 0 {
            self.wire.call("POST /v1/orders", &first.key, &json!(first.purchase)).await;
        }
        for _ in 0..EVENTS {
            self.judge()?;
            match self.below(50) {
                0..8 => self.begin_checkout(),
                8..11 => self.begin_edit(),
                11..14 => self.receive_payment(),
                14..19 => Box::pin(self.pass(PAUSES[self.below(PAUSES.len())])).await?,
                19 | 20 if has_rivals && !self.is_paused => Box::pin(self.toggle_stock()).await,
                21 if has_fires => self.back_up(),
                22 if has_fires && self.now < REPEATS_FOR => self.burn_down()?,
                23..26 if self.is_paused => self.reopen().await?,
                26 => self.cluster.restart(),
                27 if !self.tasks.is_empty() => {
                    drop(self.tasks.remove(self.below(self.tasks.len())));
                    self.wire.state().note("crash");
                }
                _ if self.tasks.is_empty() => {}
                _ => drop(self.run_task(self.below(self.tasks.len()), 1 + self.below(9)).await?),
            }
        }
        Box::pin(self.close()).await
    }

    pub(super) fn version(&self, number: usize) -> KeyRecord {
        let (units, mut purchase) = (1 << number, Purchase::order(BUYER).with_reference("1001"));
        for item in &self.items {
            purchase = purchase.with_line(item, Selection::any(units));
        }
        // An edit that was lost leaves its key to no other.
        let key = format!("v{number}-{}", self.wire.state().trace.len());
        KeyRecord { key, purchase, units, placed_at: self.now, ..KeyRecord::default() }
    }

    /// Starts one of the two callers, mostly for the newest version.
    fn begin_checkout(&mut self) {
        let keys = self.keys();
        let version = self.below(keys.len() + 3).min(keys.len() - 1);
        let callers = self.tasks.iter().filter(|it| it.call.is_some() && !it.is_late).count();
        if callers < 2 && !keys[version].is_retired {
            // The job may have asked the provider just before the payment.
            let is_paid = keys[version].is_paid() && self.below(8) > 0;
            self.spawn_checkout(version, is_paid);
            self.wire.state().note(if callers == 0 { "checkout" } else { "second caller" });
        }
    }

    fn spawn_checkout(&mut self, version: usize, is_paid: bool) {
        let protocol = self.protocols[self.below(self.protocols.len())];
        let (call, mut wire) = (CheckoutCall { version, protocol, is_paid }, self.wire.clone());
        let number = wire.state().trace.len();
        wire.sender = format!("#{number} v{version} {protocol:?} paid={is_paid}");
        if let Today(Some(_)) = protocol {
            wire.state().keys[version].pay_from.get_or_insert(self.now);
        }
        let work = async move {
            let is_sold = wire.check_out(call).await;
            wire.state().keys[version].is_pending = is_sold.is_none();
        };
        self.spawn(Box::pin(work), Some(call));
    }

    /// Edits the newest version, even while it is being paid. The shop keeps a granted edit.
    fn begin_edit(&mut self) {
        let (keys, wire) = (self.keys(), self.wire.clone());
        let (old, mut new) = (&keys[keys.len() - 1], self.version(keys.len()));
        let may_edit = !self.has_steps && keys.len() < VERSIONS_MAX && !old.is_retired;
        let is_wanted = may_edit && (old.payment.is_none() || self.below(4) == 0);
        let Some(id) = old.id.filter(|_| is_wanted) else { return };
        new.purchase.replaces = Some(id.to_string());
        wire.state().keys[keys.len() - 1].may_end = true;
        wire.state().note("attempt to edit");
        let work = async move {
            if wire.call("POST /v1/orders", &new.key, &json!(new.purchase)).await.0 < 300 {
                wire.state().keys.push(new);
                wire.state().note("edit");
            }
        };
        self.spawn(Box::pin(work), None);
    }

    fn receive_payment(&self) {
        let mut state = self.wire.state();
        let is_open = |it: &&mut KeyRecord| it.payment == Some(Payment::Open) && !it.is_retired;
        if let Some(record) = state.keys.iter_mut().rfind(is_open) {
            record.payment = Some(Payment::Paid);
            state.note("payment");
        }
    }

    /// Lets a rival buy every free unit of the second item, or delivers new ones.
    async fn toggle_stock(&mut self) {
        let path = format!("/v1/items/{}", self.items[1]);
        let stock = self.demand(&format!("GET {path}/availability"), Value::Null).await;
        let free = stock["available"].as_u64().expect("a number");
        self.is_sold_out = free > 0;
        if self.is_sold_out {
            let body = json!({"buyer": "rival", "quantity": free});
            let hold = self.demand(&format!("POST {path}/holds"), body).await;
            self.wire.change(hold["id"].as_str().expect("an id"), "confirm", json!({})).await;
            self.rivals_units += free;
        } else {
            let body = json!({"delta": DELIVERY, "reason": "delivery"});
            self.demand(&format!("POST {path}/adjustments"), body).await;
        }
    }

    /// Lets time pass. The shop first ends the keys that the book may forget meanwhile.
    async fn pass(&mut self, ms: u64) -> Result<(), BrokenLaw> {
        let then = self.now + ms;
        let is_due = |it: &KeyRecord| {
            !it.is_retired && it.decided_at.unwrap_or(it.placed_at) + REPEATS_FOR < then
        };
        if self.keys().iter().any(is_due) {
            self.settle().await?;
            self.wire.state().keys.iter_mut().for_each(|it| it.is_retired |= is_due(it));
        }
        self.wire.state().trace.push(format!("day {}, minute {}", then / DAY, then % DAY / MINUTE));
        self.tasks.iter_mut().for_each(|task| task.expiries += 1);
        if ms >= DAY {
            self.cluster.advance_to(self.now + DAY / 2);
            self.cluster.end_lines().await;
        }
        self.now = then;
        self.cluster.advance_to(then);
        let archive = if self.has_history { Box::pin(async {}) } else { self.cluster.archive() };
        for duty in [self.cluster.end_lines(), archive] {
            if self.below(4) == 0 { self.spawn(duty, None) } else { duty.await }
        }
        // Rivals take the units of an order that has expired.
        if self.is_sold_out && !self.is_paused {
            self.toggle_stock().await;
        }
        Ok(())
    }

    fn back_up(&mut self) {
        self.backup = Some((self.cluster.checkpoint(), self.is_sold_out, self.rivals_units));
        self.wire.state().note("backup");
    }

    /// Restores by the manual: no checkout runs while the shop exports its paid sales.
    fn burn_down(&mut self) -> Result<(), BrokenLaw> {
        let Some((ledgers, is_sold_out, rivals_units)) = self.backup.take() else { return Ok(()) };
        (self.is_sold_out, self.rivals_units, self.is_paused) = (is_sold_out, rivals_units, true);
        self.tasks.clear();
        let mut file = Vec::new();
        self.unrecorded = self.keys();
        self.unrecorded.retain(|it| it.is_sold || it.is_refunded);
        if self.below(2) == 0 {
            self.unrecorded.drain(..).for_each(|record| record.export(&mut file));
        }
        let now = self.cluster.ledgers()[0].now();
        let report = self.cluster.restore(ledgers, file, now);
        self.now += MINUTE;
        self.cluster.advance_to(self.now);
        let mut state = self.wire.state();
        state.trace.push(format!("{report:?}"));
        state.note(if report.placed + report.confirmed > 0 { "lost sale" } else { "restore" });
        for record in &mut state.keys {
            record.decided_at = record.decided_at.map(|_| record.placed_at);
        }
        BrokenLaw::ListedRow.unless(report.unfit.is_empty())
    }

    async fn reopen(&mut self) -> Result<(), BrokenLaw> {
        for KeyRecord { key, purchase, is_sold, .. } in self.unrecorded.drain(..) {
            let (line, body) = match is_sold {
                true => ("POST /v1/sales".to_owned(), json!(purchase)),
                false => (
                    format!("POST /v1/receipts/{key}/refund"),
                    json!({"order": true, "buyer": BUYER}),
                ),
            };
            BrokenLaw::ListedRow.unless(self.wire.call(&line, &key, &body).await.0 < 300)?;
            self.wire.state().note("recorded verdict");
        }
        for item in &self.items {
            self.demand(&format!("POST /v1/items/{item}/resume"), json!({})).await;
        }
        self.is_paused = false;
        Ok(())
    }

    /// Lets every task end, and then makes one undisturbed call for each paid key.
    async fn settle(&mut self) -> Result<(), BrokenLaw> {
        if self.is_paused {
            self.reopen().await?;
        }
        while !self.tasks.is_empty() {
            self.cluster.end_lines().await;
            BrokenLaw::NoEnd.unless(self.run_task(0, STEPS_MAX).await?)?;
        }
        for (version, record) in self.keys().iter().enumerate() {
            self.cluster.end_lines().await;
            if record.is_paid() && !record.is_retired {
                self.wire.state().note("undisturbed call");
                self.spawn_checkout(version, true);
                self.excuse(0);
                let mut work = self.tasks.remove(0).work;
                let mut steps = 0..STEPS_MAX;
                while !self.cluster.step(&mut work).await {
                    steps.next().ok_or(BrokenLaw::NoEnd)?;
                }
                self.judge()?;
                let KeyRecord { is_pending, is_sold, is_refunded, .. } = self.keys()[version];
                BrokenLaw::NoEnd.unless(!is_pending && (is_sold || is_refunded))?;
            }
        }
        Ok(())
    }

    /// Repeats the callbacks until day 100, compares the stock, and waits for an empty book.
    async fn close(&mut self) -> Result<(), BrokenLaw> {
        self.receive_payment();
        self.settle().await?;
        for ms in [2 * DAY, (98 * DAY).saturating_sub(self.now)] {
            self.pass(ms).await?;
            self.settle().await?;
        }
        for _ in 0..VERSIONS_MAX {
            self.pass(200 * DAY).await?;
            self.settle().await?;
        }
        let keys = self.keys();
        let bought: u64 = keys.iter().filter(|it| it.is_sold).map(|it| it.units).sum();
        for (item, rivals) in self.items.iter().zip([0, self.rivals_units]) {
            let stock =
                self.demand(&format!("GET /v1/items/{item}/availability"), Value::Null).await;
            BrokenLaw::WrongStock.unless(stock["sold"] == bought + rivals && stock["held"] == 0)?;
        }
        for record in keys.iter().filter(|it| it.is_paid()) {
            self.wire.state().note(match (record.is_sold, record.may_end) {
                (false, _) => "refund",
                (true, false) if record.decided_at > Some(record.placed_at + DAY) => {
                    "timely sale after a day"
                }
                (true, _) => "sale",
            });
        }
        if self.has_history {
            self.cluster.archive().await;
            self.restore_filed()?;
        }
        BrokenLaw::NeverForgotten.unless(keys.iter().all(|it| self.receipt(it) == Receipt::Unknown))
    }

    /// Restores with every verdict of the run, which only the history still has.
    fn restore_filed(&self) -> Result<(), BrokenLaw> {
        let (ledgers, mut file) = (std::mem::take(&mut *self.cluster.ledgers()), Vec::new());
        for record in self.keys().iter().filter(|it| it.is_sold || it.is_refunded) {
            record.export(&mut file);
            self.wire.state().note("filed verdict");
        }
        let (rows, now) = (file.len(), ledgers[0].now());
        let report = self.cluster.restore(ledgers, file, now);
        self.wire.state().trace.push(format!("{report:?}"));
        BrokenLaw::UnknownWhenFiled.unless(report.known == rows)
    }

    fn spawn(&mut self, work: BoxFuture<'static, ()>, call: Option<CheckoutCall>) {
        self.tasks.push(ModelTask { work, call, is_late: false, expiries: 0 });
    }

    /// Runs some steps of a task over a lossy network. Returns whether the task has ended.
    async fn run_task(&mut self, at: usize, steps: usize) -> Result<bool, BrokenLaw> {
        self.excuse(at);
        for _ in 0..steps {
            self.wire.state().is_lossy = true;
            let has_ended = self.cluster.step(&mut self.tasks[at].work).await;
            self.wire.state().is_lossy = false;
            let ModelTask { call, expiries, .. } = self.tasks[at];
            let late = |work| ModelTask { work, call, is_late: true, expiries };
            self.tasks.extend(self.wire.state().delayed.drain(..).map(late));
            self.judge()?;
            if has_ended {
                drop(self.tasks.remove(at));
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Notes whether the manual lets a task that runs now end its key without a sale.
    fn excuse(&self, at: usize) {
        let ModelTask { call: Some(call), expiries, .. } = self.tasks[at] else { return };
        let record = &mut self.wire.state().keys[call.version];
        let has_steps = self.has_steps;
        let may_have_expired =
            self.now >= record.placed_at + if has_steps { GATHERING_TTL } else { TTL };
        // A call that joins another's gathering order gives it no time to pay.
        let may_lack_time = has_steps && expiries > 0 && self.protocols.len() > 1;
        let is_overdue = match (call.protocol, call.is_paid) {
            // It never renews an order, and a late confirm works only for a day.
            (Released, true) if self.now >= record.placed_at + DAY => true,
            (Released, true) => may_have_expired && (has_steps || expiries > 0),
            // It places again only once.
            (Today(_), true) => expiries > 1,
            (Today(_), false) if may_lack_time => true,
            (Today(Some(ms @ 1..)), false) => record.pay_from.is_some_and(|it| self.now >= it + ms),
            (Released | Today(_), false) => may_have_expired,
        };
        record.may_end |= is_overdue || self.is_sold_out;
    }

    fn judge(&self) -> Result<(), BrokenLaw> {
        let mut state = self.wire.state();
        for version in 0..state.keys.len() {
            let record = &mut state.keys[version];
            let (id, found) = match self.receipt(record) {
                Receipt::Committed(order) => (Some(order.id), Some(order.state)),
                Receipt::Voided => (None, Some(HoldState::Released)),
                Receipt::Unknown => (None, None),
            };
            if matches!(found, Some(HoldState::Sold | HoldState::Released)) {
                record.decided_at.get_or_insert(self.now);
            }
            let is_sold = record.is_sold || found == Some(HoldState::Sold);
            BrokenLaw::SoldAndRefunded.unless(!(is_sold && record.is_refunded))?;
            BrokenLaw::SoldUnpaid.unless(!is_sold || record.is_paid())?;
            BrokenLaw::NeedlessRefund.unless(!record.is_cancelled || record.may_end)?;
            if std::mem::replace(&mut record.id, id).zip(id).is_some_and(|(old, new)| old != new) {
                state.note("renewal");
            }
        }
        Ok(())
    }

    fn receipt(&self, record: &KeyRecord) -> Receipt {
        let book = OrderBook::of(TENANT);
        let ledger = &self.cluster.ledgers()[usize::from(self.cluster.homes.of(book).0)];
        let found = ledger.run_query(&Query::Receipt(record.scope(book.owned())));
        if let Found::Receipt(receipt) = found { receipt } else { Receipt::Unknown }
    }

    /// Makes a call that nothing disturbs, and that must succeed.
    async fn demand(&self, line: &str, body: Value) -> Value {
        let key = format!("call-{}", self.wire.state().trace.len());
        let (status, answer) = self.wire.call(line, &key, &body).await;
        assert!(status < 300, "{}\n{answer}", self.wire.state().trace.join("\n"));
        answer
    }

    fn keys(&self) -> Vec<KeyRecord> {
        self.wire.state().keys.clone()
    }

    fn below(&self, bound: usize) -> usize {
        self.wire.state().below(bound)
    }
}
