//! Compares the waiting list with a naive model of its rule, under seeded random commands.
//!
//! A second replica discards its answers and is reloaded from its pages. It must keep the digest.

use super::waiting::{adjust, define_list, set_mode, state_of, waiting};
use super::*;

const LIST_MAX: usize = 9;
const BUYER_LIMIT: u64 = 4;
const TTL_MS: u64 = 500;

#[derive(Debug)]
struct ModelHold {
    buyer: u64,
    quantity: u64,
    sold: u64,
    state: &'static str,
    until: u64,
}

/// All holds in the order of their placement. Every operation walks them.
#[derive(Default)]
struct NaiveList {
    now: u64,
    total: u64,
    paused: bool,
    holds: Vec<ModelHold>,
}

impl NaiveList {
    fn free(&self) -> u64 {
        let taken = |it: &ModelHold| if it.state == "held" { it.quantity } else { it.sold };
        self.total - self.holds.iter().map(taken).sum::<u64>()
    }

    fn allows(&self, buyer: u64, quantity: u64) -> bool {
        let own = self.holds.iter().filter(|it| it.buyer == buyer).map(|it| match it.state {
            "held" | "waiting" => it.quantity,
            _ => it.sold,
        });
        !self.paused && own.sum::<u64>() + quantity <= BUYER_LIMIT
    }

    fn waiting_before(&self, at: usize) -> usize {
        self.holds[..at].iter().filter(|it| it.state == "waiting").count()
    }

    fn apply_rule(&mut self) {
        for hold in &mut self.holds {
            if matches!(hold.state, "held" | "waiting") && hold.until <= self.now {
                hold.state = "expired";
            }
        }
        let mut free = if self.paused { 0 } else { self.free() };
        for hold in self.holds.iter_mut().filter(|it| it.state == "waiting") {
            if hold.quantity <= free {
                free -= hold.quantity;
                (hold.state, hold.until) = ("held", self.now + TTL_MS);
            }
        }
    }

    /// Applies a random command to the model and returns it.
    fn step(&mut self, random: &mut Random, ids: &[HoldId]) -> Command {
        let (key, units) = (random.below(u64::MAX).to_string(), 1 + random.below(3));
        let command = match random.below(24) {
            0 => {
                self.paused = random.below(3) == 0;
                set_mode(if self.paused { Mode::Paused } else { Mode::Open })
            }
            1 => {
                self.total += units;
                adjust(&key, Change::Raise(units))
            }
            2 if self.total > 5 => {
                self.total -= if units <= self.free() { units } else { 0 };
                adjust(&key, Change::Lower(units))
            }
            3..=12 if !ids.is_empty() => {
                let at = ids.len() - 1 - random.below(ids.len().min(16) as u64) as usize;
                self.change(random, (at, ids[at]), key)
            }
            _ => self.place(random, &key, units),
        };
        self.apply_rule();
        command
    }

    fn place(&mut self, random: &mut Random, key: &str, quantity: u64) -> Command {
        let buyer = random.below(14);
        let wait_ms = (random.below(4) > 0).then(|| 50 + 50 * random.below(30));
        let has_room = self.waiting_before(self.holds.len()) < LIST_MAX;
        let outcome = match wait_ms {
            _ if !self.allows(buyer, quantity) => None,
            _ if quantity <= self.free() => Some(("held", TTL_MS)),
            Some(wait_ms) if has_room => Some(("waiting", wait_ms)),
            _ => None,
        };
        if let Some((state, lasts)) = outcome {
            self.holds.push(ModelHold { buyer, quantity, sold: 0, state, until: self.now + lasts });
        }
        wait_ms.into_iter().fold(place(&format!("b{buyer}"), key, quantity), waiting)
    }

    fn change(&mut self, random: &mut Random, (at, id): (usize, HoldId), key: String) -> Command {
        let units = 1 + random.below(self.holds[at].quantity);
        let can_reacquire = units <= self.free() && self.allows(self.holds[at].buyer, units);
        let hold = &mut self.holds[at];
        if hold.state == "sold" {
            (hold.state, hold.sold) = ("returned", 0);
            Command::Return(Return {
                hold: id,
                tenant: "t".into(),
                key,
                quantity: None,
                ..Return::default()
            })
        } else if random.below(2) == 0 {
            if hold.state == "held" || (hold.state == "expired" && can_reacquire) {
                (hold.state, hold.sold) = ("sold", units);
            }
            confirm(id, &key, Some(units), true)
        } else {
            if hold.state != "returned" {
                hold.state = "released";
            }
            release(id, &key)
        }
    }
}

struct ReplicaPair {
    leader: Shard,
    follower: Ledger,
    settings: Settings,
    random: Random,
    /// The holds of the modelled item, in the order of their placement.
    ids: Vec<HoldId>,
}

impl ReplicaPair {
    fn apply(&mut self, stamp: u64, commands: Vec<Command>) {
        let batch = Batch { stamp: UnixMs(stamp), commands: commands.clone() };
        for (answer, command) in self.leader.apply(stamp, commands).iter().zip(&batch.commands) {
            if let (Answer::Hold { hold, .. }, true) = (answer, command.is_place()) {
                self.ids.extend((hold.name == name()).then_some(hold.id));
            }
        }
        self.follower.apply_without_answers(self.leader.ledger.applied(), &batch);
        if self.random.below(12) == 0 {
            let pages = whole(&mut self.follower);
            self.follower = loaded(&pages, self.settings.clone()).expect("its own pages");
        }
        let summary = |it: &Ledger| (it.digest(), it.next_due(), it.waiting_figures().totals);
        assert_eq!(summary(&self.follower), summary(&self.leader.ledger));
    }

    /// Proposes entries as a leader does, until nothing is due.
    fn drain(&mut self, now: u64) {
        for _ in 0..200 {
            if self.leader.ledger.next_due().is_none_or(|due| due.0 > now) {
                return;
            }
            self.apply(now, vec![Command::Advance]);
        }
        panic!("the ledger asks for entries for ever");
    }

    fn compare(&self, model: &NaiveList) {
        assert_eq!((self.ids.len(), self.leader.stock().0), (model.holds.len(), model.free()));
        for (at, (id, hold)) in self.ids.iter().zip(&model.holds).enumerate() {
            let view = self.follower.hold_view(id, "t").expect("remembered");
            let ahead = view.facts.as_ref().and_then(|facts| facts.ahead);
            let expected = (hold.state == "waiting").then(|| model.waiting_before(at) as u64);
            assert_eq!(
                (state_of(&view), view.sold, view.expires_at.0, ahead),
                (hold.state, hold.sold, hold.until, expected),
                "hold {at} at {} ms",
                model.now
            );
        }
        assert!(self.leader.audit().buckets[0].holds);
    }
}

/// Runs one history and returns its figures. With a tight budget, a second item competes for it.
fn run(seed: u64, is_tight: bool) -> WaitingFigures {
    println!("seed {seed}");
    let settings = Settings { sweep_max: if is_tight { 1 } else { 512 }, ..settings() };
    let mut random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let mut pair = ReplicaPair {
        leader: Shard::new(settings.clone()),
        follower: Ledger::new(ShardId(0), settings.clone()),
        settings,
        random: Random(seed),
        ids: Vec::new(),
    };
    let mut model = NaiveList { total: 6, ..NaiveList::default() };
    pair.apply(0, vec![of_other(define_list(3, 9)), define_list(6, LIST_MAX as u32)]);
    for round in 0..if is_tight { 120 } else { 50 } {
        model.now += [0, 0, 0, 50, 50, 100, 450][random.below(7) as usize];
        model.apply_rule();
        if is_tight {
            let rival = of_other(waiting(place(&round.to_string(), "k", 1), 900));
            pair.apply(model.now, vec![rival]);
            pair.drain(model.now);
            pair.apply(model.now, vec![model.step(&mut random, &pair.ids)]);
            pair.drain(model.now);
        } else {
            let commands = (0..random.below(9)).map(|_| model.step(&mut random, &pair.ids));
            let commands = commands.collect();
            pair.apply(model.now, commands);
        }
        pair.compare(&model);
    }
    pair.leader.ledger.waiting_figures()
}

#[test]
fn every_entry_leaves_the_holds_that_the_naive_rule_gives() {
    let all: Vec<WaitingFigures> = (1..=16).map(|seed| run(seed, false)).collect();
    assert!(all.iter().map(|figures| figures.offers).sum::<u64>() > 100, "{all:?}");
    assert!(all.iter().map(|figures| figures.lapses).sum::<u64>() > 50, "{all:?}");
}

#[test]
fn tight_budget_delays_offers_and_never_changes_them() {
    for seed in 101..=108 {
        assert!(run(seed, true).offers > 0);
    }
}
