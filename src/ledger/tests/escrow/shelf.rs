//! Interns the real ledgers that a search reaches through [`Ledger::apply`].
//!
//! A ledger is stored as its pages, keyed by digest. It is loaded for each new command, so every
//! step also tests a restart. Results are cached by ledger and step. Traps forge steps and never
//! change the ledger's rules.

// These tests expect one variant and treat all others alike, including future ones.
#![allow(clippy::wildcard_enum_match_arm)]

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use holdfast_ledger::*;

use crate::kit;

#[path = "reading.rs"]
mod reading;
#[path = "step.rs"]
mod step;

pub(crate) use reading::{Key, Reading};
use step::reply_of;
pub(crate) use step::{Reply, Step};

/// The most buckets, each on a shard of its own.
pub(crate) const BUCKETS: usize = 3;
/// Lifetime of the holds.
const TTL_MS: u64 = 1_000;

/// The definition of the modelled item.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) buckets: usize,
    /// The region of each bucket: all 0, or each its own.
    pub(crate) regions: bool,
    pub(crate) total: u8,
    /// Each region's floor.
    pub(crate) floors: [u8; BUCKETS],
    /// Keys: the bucket that owns each, and how many units it asks for.
    pub(crate) keys: Vec<(u8, u8)>,
    /// Whether expired holds stay unswept until a command needs their units.
    pub(crate) unswept: bool,
    /// The most units in transit out of a bucket.
    pub(crate) bound: u8,
    /// The possible region settings, beginning with the initial one. `lands` maps buckets to
    /// regions. Empty if the regions never change.
    pub(crate) layouts: Vec<Layout>,
    /// The region of each bucket where there are layouts.
    pub(crate) lands: [u8; BUCKETS],
}

/// Each region's quota and floor. Unlisted regions are not opened.
pub(crate) type Layout = Vec<(u8, u8)>;

impl Plan {
    /// One bucket with one unit, which two keys ask for.
    pub(crate) fn one_unit_for_two() -> Plan {
        Plan {
            buckets: 1,
            regions: false,
            total: 1,
            floors: [0; BUCKETS],
            keys: vec![(0, 1), (0, 1)],
            unswept: false,
            bound: 1,
            layouts: Vec::new(),
            lands: [0; BUCKETS],
        }
    }
}

struct Kept {
    shard: usize,
    pages: Vec<(PageKey, Vec<u8>)>,
    readings: [Rc<Reading>; 2],
}

/// The ledgers.
pub(crate) struct Shelf {
    pub(crate) plan: Plan,
    settings: Settings,
    name: ItemName,
    home: u16,
    regions: BTreeMap<String, RegionPlan>,
    infos: Vec<RegionInfo>,
    layout: Vec<BucketPlacement>,
    images: Vec<Configure>,
    keys: Vec<String>,
    kept: Vec<Kept>,
    known: HashMap<(usize, u128), u32>,
    done: HashMap<(u32, Step), (u32, Reply)>,
}

impl Shelf {
    pub(crate) fn new(plan: Plan) -> Shelf {
        let shards = plan.buckets as u16;
        let sweep_max = if plan.unswept { 0 } else { 512 };
        let settings = Settings { slots: 1, sweep_max, ..kit::settings(shards) };
        let name = ItemName { tenant: "t".into(), item: "x".into() };
        let home = home_shard(name.borrowed(), shards).0;
        let (mut regions, mut infos, mut layout) = (BTreeMap::new(), Vec::new(), Vec::new());
        let count = if plan.regions { plan.buckets } else { 1 };
        let first = plan.layouts.first().cloned().unwrap_or_default();
        for (region, plan) in plans_of(&first, &plan).into_iter().enumerate() {
            infos.push(region_info(region, plan.floor));
            regions.insert(format!("r{region}"), plan);
        }
        for region in 0..if first.is_empty() { count } else { 0 } {
            let buckets = if plan.regions { 1 } else { shards };
            let quota = if region == 0 { u64::from(plan.total) } else { 0 };
            let floor = u64::from(plan.floors[region]);
            let called = format!("r{region}");
            infos.push(region_info(region, floor));
            regions.insert(called, RegionPlan { quota: quota.max(floor), floor, buckets });
        }
        // Only the sum of the quotas matters here.
        let others: u64 = regions.values().skip(1).map(|plan| plan.quota).sum();
        regions.get_mut("r0").expect("there is one").quota = u64::from(plan.total) - others;
        for bucket in 0..shards {
            let region = RegionOrdinal(plan.region(bucket.into()) as u16);
            if usize::from(region.0) >= infos.len() {
                continue;
            }
            let shard = ShardId((home + bucket) % shards);
            layout.push(BucketPlacement { bucket: BucketId(bucket), shard, region });
        }
        let (kept, known, done) = (Vec::new(), HashMap::new(), HashMap::new());
        let (keys, images) = (Vec::new(), Vec::new());
        let mut shelf = Shelf {
            plan,
            settings,
            name,
            home,
            regions,
            infos,
            layout,
            images,
            keys,
            kept,
            known,
            done,
        };
        shelf.find_keys();
        shelf
    }

    /// Finds key strings that hash to the planned buckets in every incarnation of the item.
    fn find_keys(&mut self) {
        let mut home = Ledger::new(self.shard_id(0), self.settings.clone());
        let define = vec![Command::DefineSpread(self.define())];
        let batch = Batch { stamp: UnixMs(0), commands: define };
        let view = match home.apply_entry(LogIndex(1), &batch).remove(0) {
            Answer::Item { item, .. } => *item,
            other => panic!("not created: {other:?}"),
        };
        let later = ItemView { number: ItemNumber(2), ..view.clone() };
        for at in 0..self.plan.keys.len() {
            let bucket = BucketId(self.plan.keys[at].0.into());
            let region = self.region_of(self.plan.keys[at].0);
            let owned = |view: &ItemView, key: &str| {
                view.owner(Some(&region), None, key).is_some_and(|owner| owner.bucket == bucket)
            };
            let opened = self.layout.iter().any(|place| place.bucket == bucket);
            let text = (0..)
                .map(|n| format!("k{at}-{n}"))
                // The only bucket of a region that is opened later owns every key.
                .find(|key| !opened || (owned(&view, key) && owned(&later, key)))
                .expect("hashes reach every bucket");
            self.keys.push(text);
        }
    }

    fn define(&self) -> DefineSpread {
        let mut shards: BTreeMap<String, Vec<ShardId>> = BTreeMap::new();
        for bucket in &self.layout {
            shards.entry(format!("r{}", bucket.region)).or_default().push(bucket.shard);
        }
        let define = Define {
            name: self.name.clone(),
            total: Some(self.plan.total.into()),
            regions: self.regions.clone(),
            definition: definition(),
            if_revision: None,
            ..Define::default()
        };
        DefineSpread { define, shards }
    }

    fn image(&self, life: u8, revision: u8, open: bool) -> Configure {
        Configure {
            item: self.item(life),
            name: self.name.clone(),
            revision: revision.into(),
            mode: if open { Mode::Open } else { Mode::Paused },
            definition: definition(),
            regions: self.infos.clone(),
            layout: self.layout.clone(),
        }
    }

    fn scope(&self, key: u8) -> KeyScope {
        KeyScope {
            name: self.name.clone(),
            region: Some(self.region_of(self.plan.keys[usize::from(key)].0)),
            buyer: None,
            key: self.keys[usize::from(key)].clone(),
        }
    }

    fn region_of(&self, bucket: u8) -> String {
        format!("r{}", self.plan.region(bucket.into()))
    }

    /// Returns the image and revision that the home shard would send to this bucket's shard, or
    /// `None` if that shard has no copy.
    pub(crate) fn image_of(&mut self, home: u32, bucket: usize) -> Option<(u8, u8)> {
        let query = Query::Copy { item: self.item(1), shard: self.shard_id(bucket) };
        let Found::Copy(image) = self.load(home).run_query(&query) else { return None };
        let revision = image.revision as u8;
        let known = self.images.iter().position(|known| *known == *image);
        let at = known.unwrap_or(self.images.len());
        if known.is_none() {
            self.images.push(*image);
        }
        Some((at as u8, revision))
    }

    /// Whether an image has a bucket, and whether it closes that one's region.
    pub(crate) fn image_has(&self, image: u8, bucket: usize) -> Option<bool> {
        let image = &self.images[usize::from(image)];
        let place = image.layout.iter().find(|place| place.bucket == BucketId(bucket as u16))?;
        let region = image.regions.iter().find(|info| info.ordinal == place.region)?;
        Some(region.closed)
    }

    fn item(&self, life: u8) -> ItemRef {
        ItemRef { home: ShardId(self.home), item: ItemNumber(life.into()) }
    }

    fn bucket(&self, life: u8, bucket: usize) -> BucketRef {
        let ItemRef { home, item } = self.item(life);
        BucketRef { home, item, bucket: BucketId(bucket as u16) }
    }

    /// An empty ledger of the shard of that bucket.
    pub(crate) fn empty(&mut self, shard: usize) -> u32 {
        let ledger = Ledger::new(self.shard_id(shard), self.settings.clone());
        self.keep(shard, ledger)
    }

    fn shard_id(&self, shard: usize) -> ShardId {
        ShardId((self.home + shard as u16) % self.settings.shards)
    }

    fn load(&self, id: u32) -> Ledger {
        let kept = &self.kept[id as usize];
        let pages = kept.pages.iter().cloned();
        Ledger::load(self.shard_id(kept.shard), self.settings.clone(), pages)
            .expect("the pages of a whole cut make a ledger")
    }

    fn keep(&mut self, shard: usize, mut ledger: Ledger) -> u32 {
        let digest = ledger.digest();
        if let Some(known) = self.known.get(&(shard, digest)) {
            return *known;
        }
        let pages = kit::pages(&mut ledger);
        let readings = [1, 2].map(|life| Rc::new(self.read_ledger(shard, &ledger, life)));
        let id = self.kept.len() as u32;
        self.kept.push(Kept { shard, pages, readings });
        self.known.insert((shard, digest), id);
        id
    }

    /// Returns the numbers of distinct ledgers and of applied commands.
    pub(crate) fn counts(&self) -> (usize, usize) {
        (self.kept.len(), self.done.len())
    }

    /// Reads one incarnation of the item from a ledger.
    pub(crate) fn read(&self, id: u32, life: u8) -> Rc<Reading> {
        Rc::clone(&self.kept[id as usize].readings[usize::from(life) - 1])
    }

    /// Applies a step to a ledger. An impossible step, such as ending a missing hold, is refused.
    pub(crate) fn ask(&mut self, id: u32, step: Step) -> (u32, Reply) {
        if let Some(known) = self.done.get(&(id, step)) {
            return *known;
        }
        let shard = self.kept[id as usize].shard;
        let mut ledger = self.load(id);
        let stamp = match step {
            Step::Expire => UnixMs(ledger.now().0 + TTL_MS),
            _ => UnixMs(0),
        };
        let result = match self.command(shard, &ledger, step) {
            None => (id, Reply::Refused),
            Some(command) => {
                let batch = Batch { stamp, commands: vec![command] };
                let mut follower = self.load(id);
                let answers = ledger.apply_entry(LogIndex(1), &batch);
                follower.apply_without_answers(LogIndex(1), &batch);
                assert_eq!(follower.digest(), ledger.digest(), "a follower differs: {step:?}");
                (self.keep(shard, ledger), reply_of(&answers[0]))
            }
        };
        self.done.insert((id, step), result);
        result
    }

    fn command(&self, shard: usize, ledger: &Ledger, step: Step) -> Option<Command> {
        let (name, tenant) = (self.name.clone(), self.name.tenant.clone());
        Some(match step {
            Step::Place { key } => {
                let KeyScope { name, region, buyer, key: text } = self.scope(key);
                let quantity = self.plan.keys[usize::from(key)].1.into();
                let (ttl_ms, reference) = (None, None);
                Command::Place(Place {
                    name,
                    region,
                    buyer,
                    key: text,
                    quantity,
                    ttl_ms,
                    reference,
                    ..Place::default()
                })
            }
            Step::Void { key } => Command::Void(Void { scope: self.scope(key) }),
            Step::Release { key } => {
                let (hold, reason) = (self.hold(ledger, key)?, None);
                Command::Release(Release { hold, tenant, key: "release".into(), reason })
            }
            Step::Confirm { key } => Command::Confirm(Confirm {
                hold: self.hold(ledger, key)?,
                tenant,
                key: "confirm".into(),
                quantity: None,
                reacquire: false,
                reference: None,
                units: None,
            }),
            Step::Expire => Command::Advance,
            Step::Send { to, units, if_sent, acked } => Command::SendStock(SendStock {
                from: self.bucket(1, shard),
                to: BucketId(to.into()),
                quantity: units.into(),
                acked: acked.into(),
                if_sent: if_sent.into(),
                same_region: self.plan.region(shard) == self.plan.region(to.into()),
                bound: self.plan.bound.into(),
            }),
            Step::Accept { life, from, sent, floor } => Command::AcceptStock(AcceptStock {
                to: self.bucket(life, shard),
                from: BucketId(from.into()),
                sent: sent.into(),
                floor_sent: floor.into(),
            }),
            Step::Settle { life, to, accepted } => Command::SettleStock(SettleStock {
                from: self.bucket(life, shard),
                to: BucketId(to.into()),
                accepted: accepted.into(),
            }),
            Step::Raise { op } => {
                let (key, reason) = (format!("raise-{op}"), String::new());
                Command::Adjust(Adjust {
                    name,
                    key,
                    change: Change::Raise(1),
                    reason,
                    only_free: false,
                    protect: None,
                })
            }
            Step::Define
            | Step::Configure { .. }
            | Step::Answered { .. }
            | Step::Erase { .. }
            | Step::Erased { .. }
            | Step::LowerBegin { .. }
            | Step::LowerCommit
            | Step::LowerAbort
            | Step::SetMode { .. }
            | Step::DeleteBegin { .. }
            | Step::DeleteAbort { .. }
            | Step::DeleteCommit { .. }
            | Step::Image { .. } => self.command_of_item(step),
            Step::SetLayout { layout } => self.set_layout(ledger, layout)?,
        })
    }

    /// The steps that are about the item as a whole.
    fn command_of_item(&self, step: Step) -> Command {
        let name = || self.name.clone();
        let delete = |life: u8| Delete { name: name(), item: self.item(life).item };
        let end = || LowerEnd { name: name(), item: self.item(1).item, key: "lower".into() };
        match step {
            Step::Configure { life, revision, open } => {
                Command::Configure(Box::new(self.image(life, revision, open)))
            }
            Step::Answered { life, shard, revision, held } => {
                let (revision, held) = (revision.into(), held.into());
                let state = CopyState::Applied { revision, mode: Mode::Open, held, broken: false };
                let shard = self.shard_id(shard.into());
                Command::CopyAnswered(CopyAnswered { item: self.item(life), shard, state })
            }
            Step::Erase { life } => Command::EraseCopy(EraseCopy { item: self.item(life) }),
            Step::Erased { life, shard } => {
                let (shard, state) = (self.shard_id(shard.into()), CopyState::Erased);
                Command::CopyAnswered(CopyAnswered { item: self.item(life), shard, state })
            }
            Step::LowerBegin { units } => Command::LowerBegin(LowerBegin {
                name: name(),
                item: self.item(1).item,
                key: "lower".into(),
                change: Change::Lower(units.into()),
                reason: String::new(),
                until: UnixMs(0),
            }),
            Step::LowerCommit => Command::LowerCommit(end()),
            Step::LowerAbort => Command::LowerAbort(end()),
            Step::SetMode { open } => {
                let mode = if open { Mode::Open } else { Mode::Paused };
                Command::SetMode(SetMode { name: name(), mode })
            }
            Step::DeleteBegin { life } => Command::DeleteBegin(delete(life)),
            Step::DeleteAbort { life } => Command::DeleteAbort(delete(life)),
            Step::DeleteCommit { life } => Command::DeleteCommit(delete(life)),
            Step::Image { image, revision } => {
                let image = self.images[usize::from(image)].clone();
                Command::Configure(Box::new(Configure { revision: revision.into(), ..image }))
            }
            _ => Command::DefineSpread(self.define()),
        }
    }

    fn set_layout(&self, ledger: &Ledger, layout: u8) -> Option<Command> {
        let Found::Item(item) = ledger.run_query(&Query::Item(self.name.clone())) else {
            return None;
        };
        let mut regions = BTreeMap::new();
        let mut shards = BTreeMap::new();
        let layout = &self.plan.layouts[usize::from(layout)];
        for (region, plan) in plans_of(layout, &self.plan).into_iter().enumerate() {
            let called = format!("r{region}");
            if !item.regions.contains_key(&called) {
                let mine = (0..self.plan.buckets).filter(|at| self.plan.region(*at) == region);
                shards.insert(called.clone(), mine.map(|at| self.shard_id(at)).collect());
            }
            regions.insert(called, plan);
        }
        let (name, if_revision) = (self.name.clone(), item.revision);
        let item = item.number;
        Some(Command::SetLayout(SetLayout { name, item, if_revision, regions, shards }))
    }

    fn hold(&self, ledger: &Ledger, key: u8) -> Option<HoldId> {
        match ledger.run_query(&Query::Receipt(self.scope(key))) {
            Found::Receipt(Receipt::Committed(hold)) => Some(hold.id),
            _ => None,
        }
    }
}

impl Plan {
    /// A bucket's region.
    pub(crate) fn region(&self, bucket: usize) -> usize {
        match (self.layouts.is_empty(), self.regions) {
            (false, _) => self.lands[bucket].into(),
            (true, true) => bucket,
            (true, false) => 0,
        }
    }
}

/// Converts a layout to the region plans of a command.
fn plans_of(layout: &Layout, plan: &Plan) -> Vec<RegionPlan> {
    let regions = layout.iter().enumerate().map(|(region, (quota, floor))| {
        let mine = (0..plan.buckets).filter(|at| plan.region(*at) == region);
        RegionPlan { quota: (*quota).into(), floor: (*floor).into(), buckets: mine.count() as u16 }
    });
    regions.collect()
}

fn region_info(region: usize, floor: u64) -> RegionInfo {
    RegionInfo {
        ordinal: RegionOrdinal(region as u16),
        name: format!("r{region}"),
        default: region == 0,
        closed: false,
        floor,
    }
}

fn definition() -> Definition {
    Definition {
        rules: HoldRules { ttl_ms: TTL_MS, ..HoldRules::default() },
        ..Definition::default()
    }
}
