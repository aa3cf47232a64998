//! Tests transfers on one node that leads two shards. No background task runs unless a test starts
//! it, and a shard whose fence is barred stands for one that a partition has cut off.
//!
//! The item has 100 units, all in bucket 0 at first, and a bucket may have 5 in transit.
//!
//! | bucket | region | shard | share |
//! |---|---|---|---|
//! | [`FIRST`] | `eu` | [`HOME`] | 30 |
//! | [`SECOND`] | `eu` | [`AWAY`] | 30 |
//! | [`ABROAD`] | `us` | [`AWAY`] | 40 |

mod delivery;
mod donor;
mod dry_bucket;
mod kept_verdicts;
mod rounds;
mod sold_out;
mod spreading;

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_ledger::{
    AcceptStock, Answer, BucketId, BucketRef, Change, Command, CopyAnswered, DefineSpread, Duty,
    DutyCursor, HoldId, Homes, ItemName, ItemView, Level, LowerBegin, NodeId, OrderBook,
    PauseReason, Place, RegionPlan, Release, SchemaVersion, SendStock, Settings, SettleStock,
    ShardId, UnixMs,
};

use super::evidence::Evidence;
use super::levels::pair_of;
use super::waiters::{Wait, WaitStart};
use super::{SalesRatePolicy, StockExchange, StockPolicy, TransferLimits};
use crate::kit;
use crate::raft::fixtures::{
    CLUSTER, PATIENCE, Site, define, member, network, options, run, settings, until,
};
use crate::raft::{PeerDirectory, StartOptions, start_group};
use crate::routing::{Pull, SpreadLayout, TransferRequest};
use crate::runtime::{self, Instant};
use crate::service::Service;
use crate::shard::{FenceCause, ShardHandle, ShardLimits, open_shard};
use crate::storage::pages::SimPages;
use crate::storage::{CheckpointOrigin, Checkpoints, NodeLog, SimDisk};

const OWN: NodeId = NodeId(1);
const HOME: ShardId = ShardId(0);
const AWAY: ShardId = ShardId(1);
const FIRST: BucketId = BucketId(0);
const SECOND: BucketId = BucketId(1);
const ABROAD: BucketId = BucketId(2);
const TOTAL: u64 = 100;

/// The choices of a test.
struct Plan {
    eu_floor: u64,
    us_floor: u64,
    limits: TransferLimits,
    policy: Arc<dyn StockPolicy>,
}

impl Default for Plan {
    /// Returns a plan without floors, in which no wait ends and no verdict ages during a test.
    fn default() -> Plan {
        let limits = TransferLimits {
            wait_max: PATIENCE,
            sold_out_age_max: 10 * PATIENCE,
            collect_every: std::time::Duration::ZERO,
            ..TransferLimits::for_tests()
        };
        Plan { eu_floor: 0, us_floor: 0, limits, policy: Arc::new(SalesRatePolicy) }
    }
}

struct Node {
    service: Arc<Service>,
    exchange: Arc<StockExchange>,
    layout: Arc<SpreadLayout>,
    _log: NodeLog,
}

impl Node {
    async fn start() -> Node {
        Node::with(Plan::default()).await
    }

    async fn with(plan: Plan) -> Node {
        let (shards, log) = Box::pin(open_shards()).await;
        let policy = Arc::clone(&plan.policy);
        let service = Service::open(OWN, &shards, Vec::new(), network(OWN), plan.limits, policy);
        let exchange = Arc::clone(&service.exchange);
        let view = create_item(&exchange, &plan).await;
        exchange.router.directory.learn(&view);
        let layout = exchange.router.directory.named(view.name.borrowed()).expect("it is spread");
        let node = Node { service, exchange, layout, _log: log };
        node.update_copy().await;
        node
    }

    fn shard(&self, shard: ShardId) -> &ShardHandle {
        self.exchange.router.shard(shard).expect("one of the two shards")
    }

    fn shard_of(&self, bucket: BucketId) -> ShardId {
        self.layout.place_of(bucket).expect("one of the three buckets").shard
    }

    fn bucket(&self, bucket: BucketId) -> BucketRef {
        self.layout.bucket(bucket)
    }

    fn cut_off(&self, shard: ShardId) {
        self.shard(shard).bar(FenceCause::Node, Some(PauseReason::QuorumLost));
    }

    fn heal(&self, shard: ShardId) {
        self.shard(shard).bar(FenceCause::Node, None);
    }

    fn level(&self, bucket: BucketId) -> Level {
        let level = self.exchange.local_level(self.shard_of(bucket), self.bucket(bucket));
        level.expect("its shard answers")
    }

    fn free(&self) -> [u64; 3] {
        [FIRST, SECOND, ABROAD].map(|bucket| self.level(bucket).free)
    }

    /// Returns the item as its home shard has it now.
    fn view(&self) -> Option<ItemView> {
        let item = self.layout.item();
        self.shard(HOME).replica().read().ledger.item_by_number(item.home, item.item)
    }

    fn duties(&self, shard: ShardId) -> Vec<Duty> {
        let state = self.shard(shard).replica().read();
        let (duties, _) = state.ledger.next_duties(DutyCursor::default(), 100);
        duties
    }

    /// Executes a command that the ledger must accept.
    async fn apply(&self, shard: ShardId, command: Command) -> Answer {
        let reply = self.exchange.router.command_on(shard, command, deadline()).await;
        let answer = reply.into_answer().expect("the shard answers");
        assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
        answer
    }

    /// Brings the item's copy on [`AWAY`] up to date.
    async fn update_copy(&self) {
        for duty in self.duties(HOME) {
            let Duty::Configure { shard, configure } = duty else { continue };
            let item = configure.item;
            let answer = self.apply(shard, Command::Configure(configure)).await;
            let Answer::Copy(state) = answer else { panic!("{answer:?}") };
            self.apply(HOME, Command::CopyAnswered(CopyAnswered { item, shard, state })).await;
        }
    }

    /// Debits a donor beyond any bound. Returns the message that the receiver has not got yet.
    async fn send(&self, from: BucketId, to: BucketId, quantity: u64) -> AcceptStock {
        let pair = pair_of(&self.level(from), to);
        let send = SendStock {
            from: self.bucket(from),
            to,
            quantity,
            acked: pair.acked,
            if_sent: pair.sent,
            same_region: self.layout.region_of(from) == self.layout.region_of(to),
            bound: TOTAL,
        };
        let answer = self.apply(self.shard_of(from), Command::SendStock(send)).await;
        let Answer::Sent { sent, floor_sent } = answer else { panic!("{answer:?}") };
        AcceptStock { to: self.bucket(to), from, sent, floor_sent }
    }

    /// Sends, accepts and settles.
    async fn transfer(&self, from: BucketId, to: BucketId, quantity: u64) {
        let accept = self.send(from, to, quantity).await;
        self.apply(self.shard_of(to), Command::AcceptStock(accept)).await;
        let settle = SettleStock { from: self.bucket(from), to, accepted: accept.sent };
        self.apply(self.shard_of(from), Command::SettleStock(settle)).await;
    }

    /// Returns a bucket's first pull from a donor, for buyers who wait for the whole total.
    fn pull(&self, from: BucketId, to: BucketId) -> Pull {
        Pull {
            from: self.bucket(from),
            to,
            accepted: 0,
            same_region: self.layout.region_of(from) == self.layout.region_of(to),
            total: TOTAL,
            largest: 1,
            request: TransferRequest { wanted: TOTAL, waiting: TOTAL, free: 0, rank: None },
        }
    }

    /// Queues a buyer at a bucket, and starts no pull for that buyer.
    fn wait(&self, bucket: BucketId, quantity: u64) -> Wait {
        let waiters = &self.exchange.waiters;
        waiters.wait(self.bucket(bucket), quantity, UnixMs(1), unpaid()).expect("room")
    }

    /// Returns a placement that belongs to a bucket. Its key begins with `prefix`.
    fn placement(&self, bucket: BucketId, prefix: &str, quantity: u64) -> Command {
        let (view, region) = (self.layout.view(), if bucket == ABROAD { "us" } else { "eu" });
        let owner = |key: &str| view.owner(Some(region), None, key).map(|place| place.bucket);
        let mut keys = (0..1_000).map(|number| format!("{prefix}{number}"));
        let key = keys.find(|key| owner(key) == Some(bucket)).expect("a key of the bucket");
        let place = kit::place(view.name.clone(), None, &key, quantity);
        Command::Place(Place { region: Some(region.to_owned()), ..place })
    }

    /// Holds units that a bucket has.
    async fn hold(&self, bucket: BucketId, prefix: &str, quantity: u64) -> HoldId {
        let placement = self.placement(bucket, prefix, quantity);
        let answer = self.apply(self.shard_of(bucket), placement).await;
        hold_in(&answer).expect("a hold")
    }

    async fn release(&self, hold: HoldId) {
        let tenant = self.layout.view().name.tenant.clone();
        let release = Release { hold, tenant, key: "release".into(), reason: None };
        self.apply(self.shard_of(hold.bucket), Command::Release(release)).await;
    }

    /// Begins to lower the total and the quota of `eu`. The home shard may give up at `until`.
    async fn begin_lowering(&self, units: u64, until: UnixMs) {
        let begin = LowerBegin {
            name: self.layout.view().name.clone(),
            item: self.layout.item().item,
            key: "lower".into(),
            change: Change::LowerIn { units, region: self.level(FIRST).region },
            reason: String::new(),
            until,
        };
        self.apply(HOME, Command::LowerBegin(begin)).await;
    }
}

/// Returns the arrival of a first placement.
fn unpaid() -> WaitStart {
    WaitStart { at: runtime::now(), needs: Evidence::Cached }
}

fn deadline() -> Instant {
    runtime::now() + 2 * PATIENCE
}

fn hold_in(answer: &Answer) -> Option<HoldId> {
    if let Answer::Placed(placed) = answer {
        return Some(placed.id);
    }
    let Answer::Hold { hold, .. } = answer else { return None };
    Some(hold.id)
}

/// Starts both shards on one simulated disk, and waits until they may answer.
async fn open_shards() -> (Vec<ShardHandle>, NodeLog) {
    let site = Site::simulated(OWN, &SimDisk::new(), &SimPages::new(1));
    let opened = site.open().await.expect("a new site opens");
    let settings = Settings { shards: 2, ..settings() };
    let voters = BTreeMap::from([(OWN, member(OWN, "127.0.0.1:1"))]);
    let mut shards = Vec::new();
    for shard in [HOME, AWAY] {
        let (pages, worker) = (Arc::new(SimPages::new(1)), opened.page_worker.clone());
        let origin = CheckpointOrigin::new(CLUSTER, &settings, shard);
        let checkpoints = Checkpoints::open(pages, origin, worker.clone()).await.expect("pages");
        let peers = PeerDirectory::new(voters.clone());
        let options = StartOptions { shard, settings: settings.clone(), ..options(OWN, peers) };
        let log = opened.log.shard(shard);
        let started = start_group(log, checkpoints, worker, network(OWN), options);
        let group = Box::pin(started).await.expect("it starts");
        group.found(voters.clone()).await.expect("it is founded");
        let limits = ShardLimits::for_tests();
        shards.push(open_shard(
            group,
            limits,
            Arc::new(|| Some(crate::shard::AgreedTime::fixed(UnixMs(1_000)))),
            Default::default(),
        ));
    }
    for shard in &shards {
        shard.write_as(SchemaVersion::NEWEST);
        let may_answer = || shard.fence.may_answer(shard.replica().read().applied).is_ok();
        until("a leader that grants", may_answer).await;
    }
    (shards, opened.log)
}

/// Returns a name that begins with `prefix`, and whose home is `shard`.
fn name_on(homes: Homes, shard: ShardId, tenant: &str, prefix: &str) -> ItemName {
    let numbered = |number| ItemName { tenant: tenant.into(), item: format!("{prefix}{number}") };
    (1..100).map(numbered).find(|name| homes.of(name.borrowed()) == shard).expect("such a name")
}

async fn create_item(exchange: &StockExchange, plan: &Plan) -> ItemView {
    let homes = exchange.router.homes;
    let mut tenants = (1..100).map(|number| format!("t{number}"));
    let tenant = tenants.find(|tenant| homes.of(OrderBook::of(tenant)) == HOME);
    let name = name_on(homes, HOME, &tenant.expect("a book of the home shard"), "spread");
    let Command::Define(mut define) = define(name, TOTAL) else { panic!("no definition") };
    define.regions = BTreeMap::from([
        ("eu".to_owned(), RegionPlan { quota: 60, floor: plan.eu_floor, buckets: 2 }),
        ("us".to_owned(), RegionPlan { quota: 40, floor: plan.us_floor, buckets: 1 }),
    ]);
    let shards = [("eu".to_owned(), vec![HOME, AWAY]), ("us".to_owned(), vec![AWAY])].into();
    let spread = Command::DefineSpread(DefineSpread { define, shards });
    let answer = exchange.router.command_on(HOME, spread, deadline()).await.into_answer();
    let Some(Answer::Item { item, .. }) = answer else { panic!("{answer:?}") };
    *item
}
