//! A random workload in which all features meet, for any cluster of three shards.
//!
//! It runs in rounds. In a round, several customers buy while one operator changes the items. All
//! requests are repeated until they are answered, so a round survives the loss of a node. After the
//! round, the cluster is judged against the record of its answers. The seed fixes each
//! participant's dice, but not the order in which the cluster serves them.
//!
//! | to add | open |
//! |---|---|
//! | an item, or a feature of one | `catalog.rs` |
//! | a request of a buyer | `customer.rs` |
//! | a verb of an operator | `operator.rs` |
//! | a law | `record.rs` for one hold, `laws.rs` for an item or a cart |
//! | a count, or a law of bundles or successors | `stock_keeping.rs` |
//! | a cart that is sent to `/v1/orders` | `order_book.rs` |
//! | anything that happens days after a sale | `year/` |

mod catalog;
mod customer;
mod laws;
pub(crate) mod link;
mod operator;
mod order_book;
mod record;
mod recovery;
mod stock_keeping;
pub(crate) mod year;

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;

use futures_util::future::join_all;

use self::catalog::Ware;
use self::customer::Customer;
use self::link::Link;
use self::operator::Operator;
use self::record::Record;
use crate::harness::{Dice, Plan, SOON, wait_for};

pub(crate) const SHARDS: u16 = 3;
const CUSTOMERS: usize = 6;
/// The seed unless `HOLDFAST_CLUSTER_SEED` gives another.
const SEED: u64 = 1;
/// The most rounds in which the workload may try to reach a set of features.
const ROUNDS_MAX: usize = 60;

pub(crate) fn seed() -> u64 {
    let given = std::env::var("HOLDFAST_CLUSTER_SEED").ok();
    given.map_or(SEED, |text| text.parse().expect("the seed is a number"))
}

pub(crate) fn plan() -> Plan {
    Plan::new(3, SHARDS).by_item().brisk()
}

/// The state that the customers and the operator share.
struct Market {
    /// The addresses to which requests go.
    nodes: RefCell<Vec<SocketAddr>>,
    /// The nodes to which the operator may hand leadership.
    leaders: RefCell<Vec<usize>>,
    wares: Vec<RefCell<Ware>>,
    record: RefCell<Record>,
    /// The item that the operator is changing. Customers prefer it.
    spotlight: Cell<usize>,
    /// The number of steps that all customers have finished.
    steps: Cell<u64>,
    /// Whether a round is running.
    is_open: Cell<bool>,
    /// Whether a recovery has paused every item.
    is_paused: Cell<bool>,
    /// Whether some carts are placed in the order book.
    has_book: bool,
    /// Seeds the choice of nodes.
    dice: RefCell<Dice>,
}

impl Market {
    fn note(&self, feature: &str) {
        self.record.borrow_mut().note(feature);
    }

    fn name(&self, ware: usize) -> String {
        self.wares[ware].borrow().name.clone()
    }

    fn link(&self) -> Link {
        Link::new(&self.nodes.borrow(), self.dice.borrow_mut().roll())
    }

    /// Waits until the customers have finished `more` steps.
    async fn wait_steps(&self, more: u64) {
        let wanted = self.steps.get() + more;
        wait_for("the customers go on", SOON * 2, async || {
            let steps = self.steps.get();
            if steps >= wanted { Ok(()) } else { Err(format!("{steps} of {wanted} steps")) }
        })
        .await;
    }
}

/// The customers, the operator and their record.
pub(crate) struct Workload {
    market: Market,
    customers: Vec<Customer>,
    operator: Operator,
}

impl Workload {
    /// Creates the items on the cluster at `nodes`.
    pub(crate) async fn start(nodes: Vec<SocketAddr>) -> Workload {
        Box::pin(Workload::start_with(nodes, catalog::wares())).await
    }

    async fn start_with(nodes: Vec<SocketAddr>, wares: Vec<Ware>) -> Workload {
        let seed = seed();
        println!("HOLDFAST_CLUSTER_SEED={seed}");
        let mut dice = Dice(seed);
        let customers = (0..CUSTOMERS).map(|number| Customer::new(number, dice.roll())).collect();
        let operator = Operator::new(dice.roll());
        let market = Market {
            nodes: RefCell::new(nodes),
            leaders: RefCell::default(),
            wares: wares.into_iter().map(RefCell::new).collect(),
            record: RefCell::default(),
            spotlight: Cell::new(0),
            steps: Cell::new(0),
            is_open: Cell::new(false),
            is_paused: Cell::new(false),
            has_book: false,
            dice: RefCell::new(dice),
        };
        for ware in 0..market.wares.len() {
            market.create(ware).await;
        }
        Workload { market, customers, operator }
    }

    /// Sends all further requests to these addresses.
    pub(crate) fn turn_to(&self, nodes: Vec<SocketAddr>) {
        self.market.nodes.replace(nodes);
    }

    /// Lets the operator hand leadership to these nodes. At the start there are none.
    pub(crate) fn allow_leaders(&self, nodes: &[usize]) {
        self.market.leaders.replace(nodes.to_vec());
    }

    /// Runs a round of `verbs` verbs and judges it. Then replaces the items that are used up.
    pub(crate) async fn round(&mut self, verbs: usize) {
        self.round_with(verbs, async {}).await;
        for ware in 0..self.market.wares.len() {
            self.market.maintain(ware).await;
        }
    }

    /// Runs a round in which `event` happens after a few steps, and judges it. Deletes no item.
    pub(crate) async fn round_with(&mut self, verbs: usize, event: impl Future<Output = ()>) {
        let Workload { market, customers, operator } = self;
        let market = &*market;
        market.is_open.set(true);
        let disturb = async {
            market.wait_steps(10).await;
            event.await;
            market.wait_steps(10).await;
        };
        let lead = async {
            tokio::join!(Box::pin(operator.work(market, verbs)), Box::pin(disturb));
            market.is_open.set(false);
        };
        tokio::join!(lead, join_all(customers.iter_mut().map(|it| Box::pin(it.shop(market)))));
        Box::pin(market.judge()).await;
    }

    /// Runs at least one round, and more until each of `features` has been reached again.
    pub(crate) async fn reach(&mut self, verbs: usize, features: &[&str]) {
        let before = self.market.record.borrow().reached.clone();
        let mut missing = features.to_vec();
        for _ in 0..ROUNDS_MAX {
            Box::pin(self.round(verbs)).await;
            let record = self.market.record.borrow();
            missing.retain(|feature| record.reached.get(*feature) == before.get(*feature));
            if missing.is_empty() {
                return;
            }
            println!("{} steps; not reached yet: {missing:?}", self.market.steps.get());
        }
        panic!("not reached in {ROUNDS_MAX} rounds: {missing:?}");
    }
}

impl Drop for Workload {
    fn drop(&mut self) {
        let Market { steps, record, .. } = &self.market;
        println!("{} steps reached {:?}", steps.get(), record.borrow().reached);
    }
}
