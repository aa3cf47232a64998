//! Three clusters and two links. Calls are lost, repeated and late, reads lag, links die, and items
//! are recreated and restored.
//!
//! After every step, the totals plus the units in transit equal the stock plus the debts, and the
//! debts do not exceed the sends that restores have forgotten. A deleted item counts with its last
//! figures. After healing, nothing is in transit, and no debtor has a free unit.

use super::links::links_of;
use super::*;
use crate::shop::link::ItemLinks;
use crate::shop::link::round::{Levelling, LinkCall, LinkRound};

const SEEDS: u64 = 60;
const STEPS: usize = 500;
const LEVELLING: Levelling = Levelling { low: 12, keep: 2 };

struct ModelCluster {
    shard: Shard,
    settings: Settings,
    /// A backup of the present item.
    backup: Option<Database>,
    /// The figures that a lagging read shows.
    earlier: ItemLinks,
}

struct LinkedWorld {
    random: Random,
    now: u64,
    clusters: Vec<ModelCluster>,
    rounds: [Option<LinkRound>; 2],
    /// Calls that may still arrive, also a second time.
    late: Vec<LinkCall>,
    deleted: Vec<ItemLinks>,
    /// The quotas of all items that were ever created.
    stock: u64,
    forgotten_sends: u64,
}

fn sent_in_all(links: &ItemLinks) -> u64 {
    links.links.iter().map(|link| link.sent).sum()
}

fn between(items: &[ItemLinks], units: fn(&ItemLinks, &ItemLinks) -> u64) -> u64 {
    items.iter().flat_map(|own| items.iter().map(move |peer| units(own, peer))).sum()
}

impl LinkedWorld {
    fn new(seed: u64) -> LinkedWorld {
        let cluster = |(key, quota)| {
            let settings = Settings { tag_key: [key; 16], ..settings() };
            let mut shard = Shard::new(settings.clone());
            shard.one(0, define(quota));
            ModelCluster { earlier: links_of(&shard.ledger), shard, settings, backup: None }
        };
        LinkedWorld {
            random: Random(seed.wrapping_mul(0x2545_f491_4f6c_dd1d)),
            now: 0,
            clusters: [(1, 100), (2, 15), (3, 0)].map(cluster).into(),
            rounds: [None, None],
            late: Vec::new(),
            deleted: Vec::new(),
            stock: 115,
            forgotten_sends: 0,
        }
    }

    fn items(&self) -> Vec<ItemLinks> {
        self.clusters.iter().map(|cluster| links_of(&cluster.shard.ledger)).collect()
    }

    fn apply(&mut self, call: LinkCall) -> Option<ItemLinks> {
        let LinkCall { region, stock_id, peer_id: peer, counter, .. } = call;
        let set = Command::SetLink(SetLink { name: name(), stock_id, peer, counter });
        match self.clusters[region].shard.one(self.now, set) {
            Answer::Links(links) => Some(*links),
            _ => None,
        }
    }

    fn step(&mut self, has_restores: bool) {
        self.now += self.random.below(40);
        let at = self.random.below(3) as usize;
        match self.random.below(100) {
            0..45 => self.run_link(at % 2),
            45..80 => self.sell(at),
            80..88 if !self.late.is_empty() => {
                let call = self.late[self.random.below(self.late.len() as u64) as usize];
                self.apply(call);
            }
            88..93 => self.clusters[at].earlier = links_of(&self.clusters[at].shard.ledger),
            93 => self.rounds[at % 2] = None,
            94 => self.recreate(at),
            95..98 => self.clusters[at].backup = Some(whole(&mut self.clusters[at].shard.ledger)),
            98.. if has_restores => self.restore(at),
            _ => {}
        }
    }

    /// Lets a link read the regions or make one call.
    fn run_link(&mut self, link: usize) {
        let next = self.rounds[link].take().and_then(|round| Some((round.next_call()?, round)));
        let Some((call, mut round)) = next else {
            let read = |cluster: &ModelCluster| match self.random.below(8) {
                0 => None,
                1 => Some(cluster.earlier.clone()),
                _ => Some(links_of(&cluster.shard.ledger)),
            };
            let regions = self.clusters.iter().map(read).collect();
            self.rounds[link] = Some(LinkRound::new(regions, Some(LEVELLING)));
            return;
        };
        let fate = self.random.below(8);
        let answer = if fate < 2 { None } else { self.apply(call) };
        if fate % 2 == 1 {
            self.late.push(call);
        }
        round.answered(call, answer.filter(|_| fate > 2));
        self.rounds[link] = Some(round);
    }

    fn sell(&mut self, at: usize) {
        let buyer = self.random.below(u64::MAX).to_string();
        let shard = &mut self.clusters[at].shard;
        let placed = shard.one(self.now, place(&buyer, "k", 1 + self.random.below(3)));
        if let Answer::Hold { hold, .. } = placed
            && self.random.below(3) == 0
        {
            shard.one(self.now, confirm(hold.id, &buyer, None, false));
        }
    }

    fn recreate(&mut self, at: usize) {
        self.now += 600;
        let (cluster, quota) = (&mut self.clusters[at], self.random.below(30));
        self.deleted.push(links_of(&cluster.shard.ledger));
        let commands = vec![Command::Retire(Retire { name: name() }), define(quota)];
        let answers = cluster.shard.apply(self.now, commands);
        assert!(matches!(answers[1], Answer::Item { created: true, .. }), "{answers:?}");
        (cluster.backup, self.stock) = (None, self.stock + quota);
    }

    fn restore(&mut self, at: usize) {
        let cluster = &mut self.clusters[at];
        let Some(backup) = &cluster.backup else { return };
        let before = sent_in_all(&links_of(&cluster.shard.ledger));
        cluster.shard.ledger = loaded(backup, cluster.settings.clone()).expect("its own pages");
        cluster.shard.ledger.set_lost_ids_aside(UnixMs(self.now));
        self.forgotten_sends += before - sent_in_all(&links_of(&cluster.shard.ledger));
    }

    fn check(&self) -> Result<(), String> {
        let items = [self.items(), self.deleted.clone()].concat();
        let totals: u64 = items.iter().map(|item| item.total).sum();
        let in_transit = between(&items, ItemLinks::in_transit_to);
        let debts = between(&items, ItemLinks::owed_to);
        let LinkedWorld { stock, forgotten_sends, .. } = *self;
        let fits = items.iter().all(|item| item.held + item.sold <= item.total);
        if fits && totals + in_transit == stock + debts && debts <= forgotten_sends {
            return Ok(());
        }
        Err(format!("stock {stock}, forgotten sends {forgotten_sends}: {items:#?}"))
    }

    /// Runs faultless rounds until one makes no call.
    fn heal(&mut self) -> Result<(), String> {
        for _ in 0..200 {
            let regions = self.items().into_iter().map(Some).collect();
            let mut round = LinkRound::new(regions, Some(LEVELLING));
            if round.next_call().is_none() {
                let items = self.items();
                let is_unpaid = |own: &ItemLinks, peer: &ItemLinks| own.owed_to(peer).min(own.free);
                let open = between(&items, ItemLinks::in_transit_to) + between(&items, is_unpaid);
                return if open == 0 {
                    self.check()
                } else {
                    Err(format!("unsettled: {items:#?}"))
                };
            }
            while let Some(call) = round.next_call() {
                let answer = self.apply(call);
                round.answered(call, answer);
            }
        }
        Err(format!("the rounds never end: {:#?}", self.items()))
    }
}

/// Returns the units that were sent, and the debts that were seen.
fn run(seed: u64) -> Result<(u64, u64), String> {
    let (mut world, mut debts) = (LinkedWorld::new(seed), 0);
    for step in 0..STEPS {
        world.step(seed.is_multiple_of(2));
        world.check().map_err(|why| format!("step {step}: {why}"))?;
        debts = debts.max(between(&world.items(), ItemLinks::owed_to));
    }
    world.heal()?;
    Ok((world.items().iter().map(sent_in_all).sum(), debts))
}

#[test]
fn linked_clusters_keep_their_stock_through_every_fault() {
    let seeds = kit::cases(SEEDS);
    let runs = (1..=seeds).map(|seed| run(seed).unwrap_or_else(|why| panic!("seed {seed}: {why}")));
    let (sent, debts) = runs.fold((0, 0), |sum, run| (sum.0 + run.0, sum.1 + run.1));
    assert!(sent > seeds * 10 && debts > seeds, "too little happened: {sent} sent, {debts} owed");
}
