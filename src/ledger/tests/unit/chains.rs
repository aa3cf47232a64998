//! Chains of replacements under random commands, on an item with a waiting list and on a hall.

use std::collections::BTreeSet;

use super::waiting::{define_list, set_mode, waiting};
use super::*;
use crate::events::{EntryEvents, EventData, EventFilter, EventKind, EventKinds};
use crate::shop::seats::plan::{RowPlaces, RowPlan, SectionRecord};
use crate::shop::seats::{UnitChoice, UnitIds};

/// The histories of one run, unless `LAWS_CASES` is set.
const SEEDS: u64 = 4;
const STEPS: u64 = 400;
const UNITS: u32 = 8;

/// Leaves due holds unswept, so that replacements meet them.
fn unswept() -> Settings {
    Settings { sweep_max: 0, ..settings() }
}

/// A hold's place in its chain.
#[derive(Clone, Copy)]
struct ChainLink {
    /// The first hold of the chain. Returned units start a new one.
    first: HoldId,
    /// The hold whose lifetime this one continues.
    life_of: HoldId,
}

struct ChainShop {
    shard: Shard,
    /// Applies an empty entry in place of each refused one, and restarts now and then.
    witness: Shard,
    random: Random,
    now: u64,
    is_hall: bool,
    links: BTreeMap<HoldId, ChainLink>,
    recent: Vec<HoldId>,
    /// The cases that occurred.
    met: BTreeSet<&'static str>,
}

impl ChainShop {
    fn new(seed: u64) -> ChainShop {
        let is_hall = seed.is_multiple_of(2);
        let [mut shard, witness] = [(); 2].map(|()| {
            let mut shard = Shard::new(unswept());
            shard.apply(1, if is_hall { hall() } else { vec![define_list(UNITS.into(), 3)] });
            shard
        });
        shard.ledger.record_events();
        let random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let (links, recent, met) = (BTreeMap::new(), Vec::new(), BTreeSet::new());
        ChainShop { shard, witness, random, now: 1, is_hall, links, recent, met }
    }

    fn view(&self, id: HoldId) -> HoldView {
        *self.shard.ledger.hold_view(&id, "t").expect("remembered")
    }

    /// Returns a placement. On a hall it often names some of the seats `own`.
    fn wish(&mut self, key: String, own: &[String]) -> Place {
        let (buyer, quantity) = (format!("b{}", self.random.below(5)), 1 + self.random.below(3));
        let mut place =
            Place { name: name(), buyer: Some(buyer), key, quantity, ..Place::default() };
        if self.is_hall {
            let mut seats: BTreeSet<_> = own.iter().take(quantity as usize).cloned().collect();
            if seats.is_empty() || self.random.below(2) == 0 {
                seats.insert(format!("S.{}", 1 + self.random.below(UNITS.into())));
            }
            place.quantity = seats.len() as u64;
            let ids = UnitIds(Vec::from_iter(seats).join("\n"));
            place.options.choice = Some(UnitChoice::Named(ids));
        }
        place
    }

    fn successor(&mut self, key: String, old: HoldView) -> Command {
        let own = old.facts.and_then(|facts| facts.units).unwrap_or_default();
        let mut place = self.wish(key, &own);
        if self.random.below(3) > 0 {
            place.buyer = old.buyer;
        }
        // One request in eight uses the wrong field.
        if (old.state == HoldState::Sold) == (self.random.below(8) > 0) {
            let units = own.first().cloned().map(UnitIds);
            place.options.returns = Some(Box::new(ReturnedUnits {
                hold: old.id,
                quantity: 1,
                units,
                ..ReturnedUnits::default()
            }));
        } else {
            place.options.replaces = Some(old.id);
        }
        Command::Place(place)
    }

    fn command(&mut self, step: u64) -> Command {
        let (key, tenant) = (format!("k{step}"), "t".to_owned());
        let (roll, back) = (self.random.below(20), self.random.below(5) as usize);
        let Some(hold) = self.recent.iter().rev().nth(back).copied().filter(|_| roll >= 4) else {
            let place = Command::Place(self.wish(key, &[]));
            return if !self.is_hall && roll < 2 { waiting(place, 900) } else { place };
        };
        match roll {
            4..12 => self.successor(key, self.view(hold)),
            12 | 13 => Command::Extend(Extend { hold, tenant, key, ttl_ms: Some(2_000) }),
            14 | 15 => confirm(hold, &key, None, true),
            16 => release(hold, &key),
            17 | 18 => {
                let mut ids = self.links.keys().copied();
                let sold = ids.find(|id| self.view(*id).state == HoldState::Sold);
                Command::Return(Return {
                    hold: sold.unwrap_or(hold),
                    tenant,
                    key,
                    quantity: None,
                    ..Return::default()
                })
            }
            _ => set_mode(if self.random.below(8) == 0 { Mode::Paused } else { Mode::Open }),
        }
    }

    fn step(&mut self, step: u64) {
        self.now += self.random.below(160);
        let command = self.command(step);
        let named = command.placing().and_then(|place| place.options.predecessor());
        let old = named.map(|id| self.view(id));
        let answer = self.shard.one(self.now, command.clone());
        if let Answer::Refused(refusal) = &answer {
            self.witness.one(self.now, Command::Advance);
            if let Refusal::NotReplaceable { obstacle, .. } = refusal {
                self.met.insert(obstacle.word());
            }
        } else {
            assert_eq!(self.witness.one(self.now, command.clone()), answer);
        }
        assert_eq!(self.shard.ledger.digest(), self.witness.ledger.digest(), "{command:?}");
        let events = self.hold_events();
        if let (true, Answer::Hold { hold, .. }) = (command.is_place(), &answer) {
            let mut link = ChainLink { first: hold.id, life_of: hold.id };
            if let Some(old) = old {
                link = self.check_successor(&old, hold, &events);
                let again = Answer::Hold { hold: hold.clone(), replayed: true };
                assert_eq!(self.shard.ledger.precheck(&command), Precheck::Answer(again));
            }
            self.links.insert(hold.id, link);
            self.recent.push(hold.id);
        }
        if self.random.below(10) == 0 {
            let pages = whole(&mut self.witness.ledger);
            self.witness.ledger = loaded(&pages, unswept()).expect("its own pages");
        }
        self.check_laws();
    }

    /// Returns the events of holds in the last entry.
    fn hold_events(&mut self) -> Vec<(EventKind, HoldId)> {
        let mut notes = Vec::new();
        self.shard.ledger.take_events(&mut notes);
        let filter = EventFilter { tenant: "t".into(), item: None, kinds: EventKinds::ALL };
        let key = settings().tag_key;
        let entry = EntryEvents::parse(self.shard.ledger.applied().0, &notes, &filter, &key);
        let events = entry.iter().flat_map(|entry| entry.events(0)).flatten();
        let of_holds = events.filter_map(|event| match event.data {
            EventData::Hold { view, .. } => Some((event.kind, view.id)),
            _ => None,
        });
        of_holds.collect()
    }

    /// Checks a new successor against the view of its predecessor before the entry.
    fn check_successor(
        &mut self,
        old: &HoldView,
        new: &HoldView,
        events: &[(EventKind, HoldId)],
    ) -> ChainLink {
        let (link, after) = (self.links[&old.id], self.view(old.id));
        let is_sold = old.state == HoldState::Sold;
        let ending = if is_sold { EventKind::Returned } else { EventKind::Released };
        let position = |event| events.iter().position(|it| *it == event).expect("an event");
        assert!(position((ending, old.id)) < position((EventKind::Placed, new.id)), "{events:?}");
        assert_eq!(new.facts.as_ref().and_then(|facts| facts.replaces), Some(old.id));
        if new.id < old.id {
            self.met.insert("a successor in an earlier slot");
        }
        if is_sold {
            assert_eq!(after.sold, old.sold - 1);
            self.met.insert("a sold predecessor");
            return ChainLink { first: new.id, life_of: new.id };
        }
        assert_eq!(after.state, HoldState::Released);
        if after.expires_at.0 <= self.now {
            assert_eq!((new.expires_at.0, new.extends_left), (self.now + 500, 2));
            self.met.insert("an expired predecessor");
            return ChainLink { life_of: new.id, ..link };
        }
        assert_eq!((new.expires_at, new.extends_left), (after.expires_at, after.extends_left));
        self.met.insert(if new.extends_left < 2 { "an extended chain" } else { "a live chain" });
        link
    }

    fn check_laws(&self) {
        assert!(self.shard.audit().buckets[0].holds);
        assert_eq!(self.shard.ledger.figures().invariant_broken, 0);
        let (mut open, mut seats) = (BTreeSet::new(), BTreeSet::new());
        let mut units = BTreeMap::<_, u64>::new();
        for (id, link) in &self.links {
            let hold = self.view(*id);
            let has = match hold.state {
                HoldState::Held => hold.quantity,
                HoldState::Sold => hold.sold,
                _ => continue,
            };
            assert!(open.insert(link.first), "two holds of one chain have units: {hold:?}");
            let start = self.view(link.life_of);
            let offered_at = start.facts.and_then(|facts| facts.wait?.offered_at);
            let latest =
                offered_at.unwrap_or(start.placed_at.0) + definition().rules.lifetime_ms_max;
            assert!(hold.expires_at.0 <= latest, "{hold:?}");
            *units.entry(hold.buyer).or_default() += has;
            let named = hold.facts.and_then(|facts| facts.units).unwrap_or_default();
            assert!(named.into_iter().all(|seat| seats.insert(seat)), "a seat has two holds");
        }
        assert!(units.values().all(|units| Some(*units) <= definition().limit_per_buyer));
        assert!(units.values().sum::<u64>() <= UNITS.into());
    }
}

fn hall() -> Vec<Command> {
    let mut record = SectionRecord { name: "S".into(), resale: true, ..SectionRecord::default() };
    let places = RowPlaces::Numbers { first: 1, last: UNITS, step: 1 };
    RowPlan { places, ..RowPlan::default() }.append_to(&mut record.rows);
    let set = SetSection { name: name(), record, ..SetSection::default() };
    vec![define(0), set.into()]
}

#[test]
fn chain_has_one_live_hold_and_a_refused_replacement_changes_nothing() {
    let seeds = kit::cases(SEEDS);
    let mut met = BTreeSet::new();
    for seed in 1..=seeds {
        println!("seed {seed}");
        let mut shop = ChainShop::new(seed);
        (0..STEPS).for_each(|step| shop.step(step));
        met.append(&mut shop.met);
    }
    assert_eq!(met.len(), 9, "{met:?}");
}
