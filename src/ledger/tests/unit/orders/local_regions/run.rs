//! The steps of a history: entries of one or several calls, time, filing and the upgrade.

use super::calls::{Call, CallDraw};
use super::laws::check_plans;
use super::model::{Purchase, RegionModel, Stage};
use super::shop::CameraShop;
use super::*;

#[derive(Debug)]
pub(super) struct Beginning {
    pub(super) version: SchemaVersion,
    /// A single plan makes a plain item, which gets its regions later.
    pub(super) plans: Vec<RegionPlan>,
    /// Whether an entry begins by sweeping the due holds. Otherwise only a buyer sweeps them.
    pub(super) sweeps: bool,
}

impl Beginning {
    /// Takes the quota and the floor of each region.
    pub(super) fn with_regions(plans: &[(u64, u64)]) -> Beginning {
        let plans = plans.iter().map(|&(quota, floor)| RegionPlan { quota, floor, buckets: 1 });
        Beginning { version: SchemaVersion::NEWEST, plans: plans.collect(), sweeps: true }
    }

    pub(super) fn draw(seed: u64, random: &mut Random) -> Beginning {
        let count = 3 + random.below(2);
        let quotas = Vec::from_iter((0..count).map(|_| 1 + random.below(10)));
        let plans = Vec::from_iter(quotas.iter().map(|it| (*it, random.below(it + 1))));
        let usual = Beginning::with_regions(if seed % 4 == 2 { &[(20, 0)] } else { &plans });
        let version = if seed % 4 == 3 { SchemaVersion(10) } else { usual.version };
        Beginning { version, sweeps: !seed.is_multiple_of(3), ..usual }
    }
}

pub(super) struct Run {
    model: RegionModel,
    regional: CameraShop,
    twin: CameraShop,
    sweeps: bool,
    /// Whether the leader has no work left from before the upgrade.
    is_settled: bool,
    /// The units that each floor had after the last entry, and must keep.
    secured: Vec<u64>,
    pub(super) trace: Vec<String>,
    /// The kinds of calls and states that the history has had.
    pub(super) seen: BTreeSet<String>,
}

impl Run {
    pub(super) fn new(beginning: &Beginning) -> Run {
        Run {
            model: RegionModel::new(&beginning.plans),
            regional: CameraShop::new(beginning, true),
            twin: CameraShop::new(beginning, false),
            sweeps: beginning.sweeps,
            is_settled: beginning.version == SchemaVersion::NEWEST,
            secured: Vec::new(),
            trace: Vec::new(),
            seen: BTreeSet::new(),
        }
    }

    fn is_upgraded(&self) -> bool {
        self.regional.shop.version == SchemaVersion::NEWEST
    }

    fn note(&mut self, kind: &str, has_happened: bool) {
        self.seen.extend(has_happened.then(|| kind.to_owned()));
    }

    pub(super) fn step(&mut self, random: &mut Random) -> Judged {
        self.regional.shop.restarts = random.chance(10);
        self.wait(1)?;
        let is_upgraded = self.is_upgraded();
        let is_plain = self.model.regions.len() == 1;
        let roll = random.below(100);
        let sells_out = random.chance(15);
        let mut draw = CallDraw { model: &self.model, random };
        let calls = match roll {
            0..8 if !is_upgraded => return self.upgrade(random),
            0..8 if !self.is_settled => return self.settle(),
            0..8 if is_plain => vec![Call::Layout(draw.plans())],
            8..20 if is_plain => vec![Call::Count(draw.report())],
            20..27 => return self.let_holds_expire(random),
            27 if self.is_settled => return self.file(),
            28..31 => vec![Call::Hold(draw.wish()); 4],
            31..41 => several_calls(&mut draw),
            41..63 => vec![draw.of_operator()],
            _ => vec![draw.of_buyer()],
        };
        // Version 10 collapses and removes in several entries.
        if !is_upgraded && matches!(calls[0], Call::Collapse | Call::Remove { .. }) {
            return Ok(());
        }
        self.enter(&calls)?;
        if sells_out && is_upgraded {
            self.regional.check_sell_out(&self.model)?;
        }
        Ok(())
    }

    /// Applies the calls in one entry, and gives the twin those that were granted.
    pub(super) fn enter(&mut self, calls: &[Call]) -> Judged {
        let levels = self.regional.levels();
        let recalls = self.regional.shop.recalls;
        self.trace.push(format!("{calls:?}"));
        let answers = self.regional.enter(calls);
        let mut granted = Vec::new();
        for (call, answer) in calls.iter().zip(&answers) {
            if self.judge(call, answer)? {
                granted.push(call.clone());
            }
        }
        // A refusal may sweep.
        if granted.is_empty() && self.sweeps {
            let after = self.regional.levels();
            ensure!(after == levels, "a refusal has changed {levels:?} to {after:?}");
        }
        for answer in self.twin.enter(&granted) {
            ensure!(!matches!(answer, Answer::Refused(_)), "the plain twin answers {answer:?}");
        }
        self.note("recall", self.regional.shop.recalls > recalls);
        self.check()?;
        if let [Call::Protect { units, region }] = granted[..]
            && self.is_settled
            && self.model.total as i64 == self.model.units
            && self.model.free() >= units
            && !self.model.regions[region].is_closed
        {
            let reach = self.regional.check_reach(&self.model)?.0[region];
            ensure!(reach >= units, "the region can buy only {reach} of its protected units");
        }
        Ok(())
    }

    /// Compares an answer with the model's verdict, and follows it. Returns whether it grants.
    fn judge(&mut self, call: &Call, answer: &Answer) -> Result<bool, String> {
        let refusal = if let Answer::Refused(why) = answer { Some(why) } else { None };
        self.trace.extend(refusal.map(|why| format!("  {call:?} is refused: {why:?}")));
        let verdict = self.model.verdict(call);
        let kind = call.kind(&self.model);
        if self.is_upgraded() {
            // An operator may have to wait for a transfer from before the upgrade.
            let is_buyer = call.purchase().is_some() || !call.wishes().is_empty();
            let is_right = verdict.allows(refusal.is_none()) || !(is_buyer || self.is_settled);
            ensure!(is_right, "the model's verdict on {call:?} is {verdict:?}");
            self.note(kind, refusal.is_none());
            self.note(&format!("refused {kind}"), refusal.is_some());
        }
        if refusal.is_some() {
            return Ok(false);
        }
        let is_first_layout = kind == "layout" && self.model.regions.len() == 1;
        self.note("regions after a count", is_first_layout && self.model.allowance.is_some());
        self.note("bundle", call.wishes().iter().any(|wish| wish.is_kit));
        let units = self.model.units;
        let was_short = self.model.balance() < 0;
        self.model.apply(call);
        // A loss may take the units of any floor.
        if was_short || self.model.units < units {
            self.secured.clear();
        }
        Ok(true)
    }

    pub(super) fn check(&mut self) -> Judged {
        let item = self.regional.item();
        if self.is_upgraded() {
            check_plans(&item, &self.model)?;
        }
        self.model.total = item.total;
        for (at, plan) in item.regions.values().enumerate() {
            self.note("lower floor", plan.floor < self.model.regions[at].floor);
            (self.model.regions[at].quota, self.model.regions[at].floor) = (plan.quota, plan.floor);
        }
        if !self.is_upgraded() {
            return Ok(());
        }
        let in_transit = self.regional.in_transit();
        ensure!(in_transit <= self.model.in_transit, "{in_transit} units are in transit");
        self.model.in_transit = in_transit;
        self.regional.check_audit(self.is_settled)?;

        let reach = self.regional.check_reach(&self.model)?;
        reach.check_kept(&self.model, &self.secured)?;
        self.secured = reach.secured(&self.model);
        self.note("unfilled floors", !self.model.can_fill_floors());
        self.note("shortage", self.model.balance() < 0);
        self.note("closed region", self.model.regions.iter().any(|region| region.is_closed));
        self.compare_with_twin()
    }

    fn compare_with_twin(&mut self) -> Judged {
        let with_transit = (self.model.balance() + self.model.in_transit as i64).max(0);
        let of_twin = self.twin.check_figures(&self.model, with_transit.unsigned_abs());
        of_twin.map_err(|why| format!("the plain twin: {why}"))?;
        self.regional.check_figures(&self.model, self.model.free())?;
        // A tracked item's total also has the units that a shortage keeps off sale.
        let total = self.model.total as i64;
        let is_exact = self.is_settled && self.model.allowance.is_none();
        ensure!(!is_exact || total == self.model.units, "the total is {total}");
        if self.model.allowance.is_some() {
            let [own, plain] = [&self.regional, &self.twin].map(CameraShop::uncovered);
            ensure!(own == plain, "the uncovered sales are {own:?}, not {plain:?}");
            self.note("uncovered sale", !own.is_empty());
        }
        Ok(())
    }

    fn wait(&mut self, ms: u64) -> Judged {
        if self.model.balance() < 0 {
            self.secured.clear();
        }
        let taken = self.model.all_taken();
        self.model.wait(ms);
        for CameraShop { shop, .. } in [&mut self.regional, &mut self.twin] {
            shop.plain.now += ms;
            shop.enter(Command::Advance);
        }
        if self.model.all_taken() < taken { self.check() } else { Ok(()) }
    }

    /// Ends the held orders of a history without sweeps. Their lines would not expire without them.
    fn release_unswept_orders(&mut self) -> Judged {
        for at in 0..self.model.purchases.len() {
            let Purchase { is_order, stage, .. } = self.model.purchases[at];
            if !self.sweeps && is_order && matches!(stage, Stage::Held { .. }) {
                self.enter(&[Call::Release(at)])?;
            }
        }
        Ok(())
    }

    fn let_holds_expire(&mut self, random: &mut Random) -> Judged {
        self.release_unswept_orders()?;
        // The newest holds may outlast this wait.
        let ms = definition().rules.ttl_ms - random.below(8);
        self.trace.push(format!("{ms} ms pass"));
        self.wait(ms)
    }

    /// Lets the sales grow old, and files them. Only a tracked item keeps its unshipped ones.
    fn file(&mut self) -> Judged {
        for at in 0..self.model.purchases.len() {
            if self.model.allowance.is_none() && self.model.purchases[at].has_units_to_ship() {
                self.enter(&[Call::Ship(at)])?;
            }
        }
        self.release_unswept_orders()?;
        self.trace.push("92 days pass, and the sales are filed".into());
        self.wait(92 * DAY)?;
        self.model.forget_expired();
        for CameraShop { shop, .. } in [&mut self.regional, &mut self.twin] {
            shop.enter(Command::Advance);
            shop.enter(shop.archive());
        }
        self.check()
    }

    /// Begins a transfer under the old rules, if a bucket can lend, and then upgrades.
    fn upgrade(&mut self, random: &mut Random) -> Judged {
        let ItemView { home, number: item, .. } = self.regional.item();
        let levels = self.regional.levels();
        let donor = random.pick(&levels);
        let to = random.pick(&levels).bucket;
        let if_sent = donor.pairs.iter().find(|pair| pair.peer == to).map_or(0, |pair| pair.sent);
        let from = BucketRef { home, item, bucket: donor.bucket };
        let quantity = donor.lendable.min(3);
        let send = SendStock {
            from,
            to,
            quantity,
            acked: 0,
            if_sent,
            same_region: false,
            bound: quantity,
        };
        self.regional.shop.enter(Command::SendStock(send));
        self.model.in_transit = self.regional.in_transit();
        self.note("open transfer", self.model.in_transit > 0);
        let units = self.model.in_transit;
        let from = donor.bucket;
        self.trace
            .push(format!("{units} units leave bucket {from} for {to}, and the upgrade follows"));
        for CameraShop { shop, .. } in [&mut self.regional, &mut self.twin] {
            shop.plain.version = SchemaVersion::NEWEST;
            shop.enter(Command::Advance);
        }
        self.check()
    }

    /// Finishes the transfer and the reports of write-offs from before the upgrade.
    fn settle(&mut self) -> Judged {
        self.trace.push("the leader finishes its duties".into());
        let shop = &mut self.regional.shop;
        for duty in shop.ledger.next_duties(DutyCursor::default(), 99).0 {
            if let Some(last) = kit::carry_duty(ShardId(0), duty, |_, it| shop.enter(it)) {
                shop.enter(last);
            }
        }
        self.is_settled = true;
        self.check()
    }
}

/// Draws the calls of one entry. None needs an answer of another, or lowers a floor.
fn several_calls(draw: &mut CallDraw<'_>) -> Vec<Call> {
    let mut calls: Vec<Call> = Vec::new();
    for _ in 0..5 {
        let call = draw.of_buyer();
        let is_taken = |at| calls.iter().any(|it| it.purchase() == Some(at));
        if call.write_off().is_none() && !call.purchase().is_some_and(is_taken) {
            calls.push(call);
        }
    }
    let at = draw.random.below(calls.len() as u64 + 1) as usize;
    calls.insert(at, Call::Deliver { units: 1, region: None });
    calls
}
