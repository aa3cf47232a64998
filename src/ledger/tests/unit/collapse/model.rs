//! Every sequence of one buyer's calls on two shards, while the collapse reaches the copy.
//!
//! A replica may lag by any number of entries, and a call may be late or repeated. Every referral
//! that the copy could ever have given therefore stays on its way. `COLLAPSE_KEYS` sets the number
//! of keys, which is one more than the limit.

use std::collections::BTreeSet;

use super::*;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Call {
    /// The use of a key, with the held and sold units of its referral.
    Key(usize, KeyCall, Option<(u64, u64)>),
    Confirm(HoldId),
    Release(HoldId),
    /// Lets a shard's holds expire, once.
    Wait,
    Configure,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum KeyCall {
    Place,
    Void,
    Replace(HoldId),
}

/// One state of a shard.
struct ShardState {
    ledger: Ledger,
    pages: Database,
    known_keys: BTreeSet<usize>,
    /// The buyer's held and sold units.
    units: u64,
    /// The held and expired holds.
    open: Vec<HoldId>,
    referrals: BTreeSet<(usize, (u64, u64))>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct World {
    /// The numbers of the states of the home shard and of the copy.
    shards: [usize; 2],
    referrals: BTreeSet<(usize, (u64, u64))>,
}

struct Search {
    places: Vec<Place>,
    dormant: BucketRef,
    configure: Command,
    states: Vec<ShardState>,
    numbers: BTreeMap<Database, usize>,
    /// The real ledger takes each step once.
    steps: BTreeMap<(usize, Call), usize>,
}

impl Search {
    fn number(&mut self, mut ledger: Ledger) -> usize {
        let pages = whole(&mut ledger);
        let number = *self.numbers.entry(pages.clone()).or_insert(self.states.len());
        if number < self.states.len() {
            return number;
        }
        let (mut known_keys, mut referrals) = (BTreeSet::new(), BTreeSet::new());
        let (mut units, mut open) = (0, Vec::new());
        for (key, place) in self.places.iter().enumerate() {
            let referral = ledger.referral_of(place.borrowed().key_scope());
            referrals.extend(referral.map(|it| (key, (it.held, it.sold))));
            let found = ledger.run_query(&Query::Receipt(scope_of(place)));
            let Found::Receipt(receipt) = found else { continue };
            known_keys.extend((receipt != Receipt::Unknown).then_some(key));
            let Receipt::Committed(hold) = receipt else { continue };
            units += u64::from(matches!(hold.state, Held | Sold));
            open.extend(matches!(hold.state, Held | Expired).then_some(hold.id));
        }
        self.states.push(ShardState { ledger, pages, known_keys, units, open, referrals });
        number
    }

    fn command(&self, call: Call) -> Command {
        match call {
            Call::Key(key, how, Some((held, sold))) => {
                let referral = Referral { bucket: self.dormant, held, sold };
                self.command(Call::Key(key, how, None)).referred(&[referral]).expect("a new fact")
            }
            Call::Key(key, KeyCall::Place, None) => placing(&self.places[key]),
            Call::Key(key, KeyCall::Void, None) => void(&self.places[key]),
            Call::Key(key, KeyCall::Replace(old), None) => replacing(&self.places[key], old),
            Call::Confirm(hold) => confirm(hold, "pay", None, true),
            Call::Release(hold) => release(hold, "r"),
            Call::Wait => Command::Advance,
            Call::Configure => self.configure.clone(),
        }
    }

    fn step(&mut self, from: usize, call: Call) -> usize {
        if let Some(to) = self.steps.get(&(from, call)) {
            return *to;
        }
        let (ShardState { ledger, pages, .. }, command) = (&self.states[from], self.command(call));
        let mut to = from;
        if call == Call::Wait || matches!(ledger.precheck(&command), Precheck::Admit(_)) {
            let next =
                Ledger::load(ledger.context.shard, kit::settings(2), pages.clone().into_iter());
            let mut next = next.expect("its own pages");
            let now = if call == Call::Wait { START + HOUR } else { START };
            // All entries have one index, so that equal states have equal pages.
            let entry = kit::RuledBatch::new(SchemaVersion::NEWEST, now, vec![command]);
            next.apply_entry(ledger.applied(), &entry);
            assert_eq!(next.figures().invariant_broken, 0);
            to = self.number(next);
        }
        self.steps.insert((from, call), to);
        to
    }

    fn calls(&self, world: &World, shard: usize) -> Vec<Call> {
        let open = &self.states[world.shards[shard]].open;
        let mut calls = vec![Call::Wait, Call::Configure];
        calls.extend(open.iter().flat_map(|id| [Call::Confirm(*id), Call::Release(*id)]));
        for how in
            open.iter().map(|id| KeyCall::Replace(*id)).chain([KeyCall::Place, KeyCall::Void])
        {
            calls.extend((0..self.places.len()).map(|key| Call::Key(key, how, None)));
            let referred = world.referrals.iter().filter(|_| shard == 0);
            calls.extend(referred.map(|(key, units)| Call::Key(*key, how, Some(*units))));
        }
        calls
    }

    fn check(&mut self, world: &World, limit: u64, path: &[(usize, Call)]) {
        let [home, copy] = world.shards.map(|number| &self.states[number]);
        assert!(home.known_keys.is_disjoint(&copy.known_keys), "a key is used twice: {path:?}");
        assert!(home.units + copy.units <= limit, "the limit is exceeded: {path:?}");
        let may_buy = |key| home.units + copy.units < limit && !home.known_keys.contains(&key);
        for (key, units) in
            Vec::from_iter(copy.referrals.iter().copied().filter(|it| may_buy(it.0)))
        {
            let next = self.step(world.shards[0], Call::Key(key, KeyCall::Place, Some(units)));
            assert_ne!(next, world.shards[0], "key {key} is refused: {path:?}");
        }
    }
}

#[test]
fn no_sequence_of_calls_around_a_collapse_uses_a_key_twice_or_exceeds_the_limit() {
    let limit = kit::number_from_environment("COLLAPSE_KEYS", 2) - 1;
    let mut shop = limited(limit);
    shop.begin_collapse();
    let dormant @ BucketRef { home, item, .. } = shop.bucket("shoe", 3);
    let query = Query::Copy { item: ItemRef { home, item }, shard: shop.other() };
    let Found::Copy(configure) = shop.at(home).run_query(&query) else { panic!("no copy") };
    let mut search = Search {
        places: (0..=limit).map(|key| shop.one("shoe", "us", "ann", &key.to_string())).collect(),
        dormant,
        configure: Command::Configure(configure),
        states: Vec::new(),
        numbers: BTreeMap::new(),
        steps: BTreeMap::new(),
    };
    let shards = [home.0.into(), 0].map(|at| search.number(shop.ledgers.remove(at)));
    let first = World { shards, referrals: search.states[shards[1]].referrals.clone() };
    let (mut seen, mut queue) = (BTreeSet::new(), std::collections::VecDeque::new());
    queue.push_back((first, Vec::new()));
    while let Some((world, path)) = queue.pop_front() {
        search.check(&world, limit, &path);
        for shard in 0..2 {
            for call in search.calls(&world, shard) {
                let (mut next, to) = (world.clone(), search.step(world.shards[shard], call));
                next.shards[shard] = to;
                next.referrals.extend(&search.states[to].referrals);
                if next != world && seen.insert(next.clone()) {
                    queue.push_back((next, [&path[..], &[(shard, call)]].concat()));
                }
            }
        }
    }
    println!("{} states, of {} states of shards", seen.len(), search.states.len());
    assert!(seen.len() > 500);
}
