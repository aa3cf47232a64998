//! `holdfast bench`: measures a cluster with a load, then audits it.
//!
//! Figures are reported only if every law holds and every acknowledged hold is found. A run is
//! marked as disturbed if other processes used more than a tenth of a core.

mod connection;
mod events;
mod goods;
mod items;
mod load;
mod machine;
mod memory;
mod metrics;
mod overload;
mod readout;
mod report;
mod request;
mod resize;
mod rolling;
mod routes;
mod run;
mod seats;
mod security;
mod shop;
mod tally;
mod testbed;
mod timeline;
mod turns;
mod verdict;
mod waiting;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use tokio::sync::oneshot::Receiver;

use super::parse::{pair, quantity};
use super::serve::stop_signal;
use super::{CliError, GlobalArgs};

/// The largest `--total` that `tail` accepts.
const TAIL_UNITS_MAX: u64 = 100_000_000;

/// The workload to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(super) enum Workload {
    /// One placement per request.
    #[default]
    Unary,
    /// Many placements per request (`--batch`).
    Batch,
    /// One placement per request, on a sold-out item.
    SoldOut,
    /// One placement per request, from buyers that a draw turns away.
    NotAdmitted,
    /// Place and extend holds, then confirm two in three and release the rest.
    LifeCycle,
    /// As `unary` with a reader of events: their delay, then the rate of catching up.
    Events,
    /// Sell all `--total` units, one per request, and time the last 1%.
    Tail,
    /// Call an empty handler in this process, to measure the cost of HTTP alone.
    Empty,
    /// Place `--holds` holds and report the memory per hold (needs --cluster).
    Preload,
    /// Let `--holds` holds wait, add units for half of them, and time other requests meanwhile.
    Waiting,
    /// Restart each node in turn under `--rate` placements per second (needs --cluster).
    Rolling,
    /// Preload, then add a node and remove the leader of all shards under load (needs --cluster).
    Resize,
    /// Preload, kill all nodes, and time their restart (needs --cluster).
    Restart,
    /// Named and best seats beside counted units, the map, memory, and a race (see --only).
    Seats,
    /// Carts of three items beside single holds, and a race of crossing carts (see --only).
    Carts,
    /// An ordinary shop: the highest rate of orders whose p99 stays under 50 ms. On a shop that
    /// --cluster founds, it sells through /v1/orders, otherwise as single holds and carts.
    Shop,
    /// Each of `--buyers` orders one of `--total` units, and the winners pay (needs
    /// --cluster). If it sells out, reports when, and waits up to a minute to measure the
    /// memory that is left behind.
    Rush,
    /// Find the capacity, then let buyers arrive at multiples of it (`--loads`). They order, pay,
    /// confirm, and retry. Reports the sales of each phase.
    Overload,
}

#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  holdfast bench shop --cluster 3
  holdfast bench shop --cluster 3 --client-batching --duration 3 \\
      --against 'shop --cluster 3 --client-unbatched'
  holdfast bench rush --cluster 3
  holdfast bench overload --cluster 3 --starve 8
  holdfast bench overload --cluster 3 --starve 8 --loads 2,0.5 --tls --kill-leader
  holdfast bench --cluster 3 --connections 64
  holdfast bench batch --batch 1000 --connections 8 --cluster 3 --data /mnt/disk/bench
  holdfast bench --items 100 --cluster 3 --against unary
  holdfast bench --cluster 3 --against 'unary --set events.bytes_max=0'
  holdfast bench --dashboards 100 --cluster 3 --against unary
  holdfast bench batch --items 100000 --connections 1 --cluster 3
  holdfast bench --client-batching --connections 256 --cluster 3
  holdfast bench sold-out --compare-empty --cluster 3
  holdfast bench not-admitted --compare-empty --cluster 3
  holdfast bench unary --tls --token --cluster 3
  holdfast bench unary --kill-leader --cluster 3
  holdfast bench events --cluster 3
  holdfast bench restart --holds 1000000 --cluster 3
  holdfast bench waiting --holds 200000 --cluster 3
  holdfast bench rolling --rate 5000 --cluster 3
  holdfast bench resize --holds 1000000 --connections 32 --cluster 3
  holdfast bench unary --buckets 4 --set node.shard_threads=4 --cluster 3
  holdfast bench batch --batch 1000 --buckets 4 --skew 50 --cluster 3
  holdfast bench unary --buckets 8 --kill-leader --cluster 3
  holdfast bench unary --buckets 4 --total 2000000 --skew 50 --cluster 3
  holdfast bench tail --buckets 4 --total 10000 --cluster 3
  holdfast bench seats --cluster 3
  holdfast bench carts --only single,race --cluster 3
  holdfast bench --url http://n1:7101,http://n2:7101,http://n3:7101 --json

Exits 1, and reports no figures, when the units do not add up afterwards or an acknowledged hold is
missing. Use a release build.")]
#[command(group(clap::ArgGroup::new("founding").args(["homes", "shop"]).requires("cluster")))]
pub(super) struct Bench {
    /// The workload to run.
    #[arg(value_enum, default_value_t = Workload::Unary)]
    mode: Workload,
    /// Number of connections, each with one request in flight. Default for `shop`: 256. In
    /// `overload`, the most callers; default: 12,000.
    #[arg(long, default_value_t = 64, default_value_if("mode", "shop", "256"),
        default_value_if("mode", "overload", "12000"),
        value_parser = clap::value_parser!(u32).range(1..=100_000))]
    connections: u32,
    /// Length of the measurement. Default for `shop`: 35, which includes timed checkpoints.
    /// `rush` ends with its last buyer, by default within 600. In `overload`, the length of a
    /// phase; the last lasts twice as long.
    #[arg(long, default_value = "10", default_value_if("mode", "shop", "35"),
        default_value_if("mode", "rush", "600"), value_name = "SECONDS", value_parser = seconds)]
    duration: Duration,
    /// Length of the warm-up before the measurement. `rush` waits instead, by default for 15, so
    /// that new nodes have released their unused memory.
    #[arg(long, default_value = "2", default_value_if("mode", "rush", "15"),
        value_name = "SECONDS", value_parser = seconds)]
    warm_up: Duration,
    /// The item to sell. Default: a new item.
    #[arg(long)]
    item: Option<String>,
    /// Number of items, sold in turn: ITEM, ITEM-1, ITEM-2, … Single placements go directly to each
    /// item's leader, and batches to all nodes. Default for `shop`: 1,000.
    #[arg(long, default_value_t = 1, default_value_if("mode", "shop", "1000"),
        conflicts_with_all = ["buckets", "regions"],
        value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    items: u64,
    /// Place through the Rust client, which batches concurrent calls. `--connections` is then the
    /// number of callers, who share one client on each thread, or the `--clients` of `overload`.
    #[arg(long)]
    client_batching: bool,
    /// As --client-batching, but the client sends each call in a request of its own.
    #[arg(long, conflicts_with = "client_batching")]
    client_unbatched: bool,
    /// In `unary` and `sold-out`, place orders of one line instead of single holds.
    #[arg(long, requires = "cluster", conflicts_with_all = ["client_batching", "client_unbatched"])]
    orders: bool,
    /// Total units of each new item; for `seats`, at most 4,096,000. Default for `rush`: 10,000.
    #[arg(long, value_parser = quantity, default_value = "1000000000000",
        default_value_if("mode", "rush", "10000"))]
    total: u64,
    /// Number of shards to spread the new item over; --cluster gets at least as many. Single
    /// placements then go directly to the leader of the buyer's bucket, and batches to all nodes.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    buckets: u16,
    /// Number of regions of the new item (r0, r1, …), each with `--buckets` buckets. Buyers are
    /// assigned round-robin.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=16))]
    regions: u16,
    /// Keep those regions on the item's home shard.
    #[arg(long, requires = "regions", conflicts_with = "buckets")]
    local_regions: bool,
    /// With several buckets or items, send placements to all nodes instead of to the leaders.
    #[arg(long)]
    any_node: bool,
    /// Percentage of placements that come from a single buyer, and so hit a single bucket.
    #[arg(long, default_value_t = 0, value_name = "PERCENT",
        value_parser = clap::value_parser!(u8).range(0..=100))]
    skew: u8,
    /// Number of distinct buyers.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    buyers: u64,
    /// Operations per request in `batch`, `preload`, `resize` and `restart`. Default for `seats`:
    /// 100.
    #[arg(long, default_value_t = 1_000, default_value_if("mode", "seats", "100"),
        value_parser = clap::value_parser!(u64).range(1..=1_000))]
    batch: u64,
    /// Placements per second in `rolling`, regardless of response times. In `shop`, the highest
    /// rate of orders to try; default: 100,000.
    #[arg(long, default_value_t = 5_000, default_value_if("mode", "shop", "100000"),
        value_parser = clap::value_parser!(u64).range(1..=100_000))]
    rate: u64,
    /// Number of load generator threads, each with its own event loop.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=256))]
    threads: u16,
    /// Number of holds that `preload`, `resize`, `restart` and `waiting` place.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    holds: u64,
    /// The rates of the phases of `overload`, as multiples of the capacity.
    #[arg(long, default_value = "0.5,1,2,4,0.5", value_name = "TIMES", value_delimiter = ',',
        value_parser = multiple)]
    loads: Vec<f64>,
    /// In `overload`, put the local cluster on one core beside this many busy loops, and the load
    /// on the others. A machine cannot overload nodes that run at its full speed.
    #[arg(long, value_name = "LOOPS", requires = "cluster",
        value_parser = clap::value_parser!(u16).range(..=256))]
    starve: Option<u16>,
    /// In `overload` with the Rust client, the number of clients that the callers share.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    clients: u16,
    /// In `overload`, send the buyers through a balancer that takes plain HTTP at this address. A
    /// local cluster of three listens on 127.0.0.1:7101 to 7103, and needs the balancer's `Host` in
    /// `--set http.hosts=NAME`.
    #[arg(long, value_name = "IP:PORT")]
    via: Option<SocketAddr>,
    /// Run the local cluster's nodes with this `holdfast` binary, such as another release's.
    #[arg(long, value_name = "FILE", requires = "cluster")]
    node_binary: Option<PathBuf>,
    /// Start a local cluster with this many nodes, and stop it afterwards.
    #[arg(long, value_name = "NODES", value_parser = clap::value_parser!(u16).range(1..=7))]
    cluster: Option<u16>,
    #[command(flatten)]
    homes: crate::cluster::HomesArgs,
    /// Number of shards of the local cluster.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=64))]
    shards: u16,
    /// Data directory of the local cluster. The fdatasync time is measured there.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Set a configuration key on the local cluster's nodes (repeatable).
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    set: Vec<(String, String)>,
    /// Measure an empty handler first, with the same client, and report the ratio.
    #[arg(long)]
    compare_empty: bool,
    /// Compare with a second workload, given with its flags as one argument. Each gets its own
    /// --cluster and the whole --duration, in turns of a quarter of a second. Reports the ratio.
    /// The waiting cluster keeps running, which lowers both rates. `shop` runs unpaced here, and
    /// each order counts as two decisions.
    #[arg(long, value_name = "WORKLOAD", allow_hyphen_values = true)]
    against: Option<String>,
    /// Number of open dashboards whose requests the leader serves beside the load.
    #[arg(long, default_value_t = 0, conflicts_with_all = ["token", "kill_leader"],
        value_parser = clap::value_parser!(u16).range(..=10_000))]
    dashboards: u16,
    /// Kill the leader (kill -9) half-way. Report the time to the next grant and the share of
    /// throughput kept in the following second (needs --cluster). `overload` kills it half-way
    /// through the phase before the last.
    #[arg(long, requires = "cluster")]
    kill_leader: bool,
    /// Use TLS on both ports of the local cluster. For a remote one, use an https --url and --ca.
    #[arg(long)]
    tls: bool,
    /// Make the local cluster require tokens, and sell with a `sell` token. For a remote one, use
    /// --token-file with the scopes `configure` and `sell`.
    #[arg(long)]
    token: bool,
    /// Run only these parts of `seats` or `carts`.
    #[arg(long, value_name = "PARTS", value_delimiter = ',')]
    only: Vec<seats::BenchPart>,
    /// Number of halls whose memory `seats` measures.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    halls: u64,
    #[arg(skip)]
    goods: goods::Goods,
}

/// Parses whole or fractional seconds, up to one day.
fn seconds(text: &str) -> Result<Duration, String> {
    let seconds = text.trim_end_matches('s').parse::<f64>().ok();
    match seconds.filter(|seconds| (0.0..=86_400.0).contains(seconds)) {
        Some(seconds) => Ok(Duration::from_secs_f64(seconds)),
        None => Err("must be seconds from 0 to 86400, like 10 or 0.5".to_owned()),
    }
}

/// Parses a multiple of the capacity.
fn multiple(text: &str) -> Result<f64, String> {
    let times = text.trim().parse::<f64>().ok().filter(|times| (0.01..=100.0).contains(times));
    times.ok_or_else(|| "must be numbers from 0.01 to 100, like 2,0.5".to_owned())
}

impl Bench {
    /// Returns whether the item has several buckets.
    pub(super) fn is_spread(&self) -> bool {
        self.buckets > 1 || self.regions > 1
    }

    /// Returns whether the load calls several shards. All orders go to the shop's shard.
    fn spans_shards(&self) -> bool {
        (self.is_spread() || self.items > 1)
            && (self.goods != goods::Goods::OneLine || self.any_node)
    }

    /// Returns whether the load calls the Rust client.
    fn uses_client(&self) -> bool {
        self.client_batching || self.client_unbatched
    }

    /// Returns these options with a new directory below `--data`, for one of several clusters.
    fn with_own_data(&self) -> Bench {
        let data = self.data.as_ref().map(|dir| dir.join(format!("{:08x}", rand::random::<u32>())));
        Bench { data, ..self.clone() }
    }

    /// Refuses flags that the workload cannot honour.
    fn check_flags(&self) -> Result<(), CliError> {
        use Workload::{
            Carts, Empty, Overload, Preload, Resize, Restart, Rolling, Rush, Seats, SoldOut, Tail,
        };
        let mode = self.mode;
        let is_remote = self.cluster.is_none();
        let takes_client =
            matches!(mode, Workload::Unary | SoldOut | Tail | Carts | Workload::Shop | Overload);
        let rule = if self.items > 1
            && matches!(mode, Tail | Empty | Rolling | Resize | Rush | Overload)
        {
            "this measurement uses one item: omit --items"
        } else if self.uses_client() && !takes_client {
            "--client-batching works with `unary`, `sold-out`, `tail`, `carts`, `shop` and \
             `overload`, as does --client-unbatched"
        } else if self.dashboards > 0
            && matches!(mode, Empty | Rolling | Overload | Workload::Waiting)
        {
            "this measurement takes no --dashboards"
        } else if !self.only.is_empty() && !matches!(mode, Seats | Carts) {
            "--only works with `seats` and `carts`"
        } else if is_remote && matches!(mode, Preload | Restart | Rolling | Resize | Rush) {
            "this measurement needs --cluster N"
        } else if self.orders && !matches!(mode, Workload::Unary | SoldOut) {
            "--orders works with `unary` and `sold-out`"
        } else if mode == Rush && (self.kill_leader || self.compare_empty) {
            "`rush` takes neither --kill-leader nor --compare-empty"
        } else if mode == Overload && (self.against.is_some() || self.compare_empty) {
            "`overload` takes neither --against nor --compare-empty"
        } else if mode == Overload && self.kill_leader && self.cluster < Some(3) {
            "--kill-leader needs at least --cluster 3"
        } else if mode != Overload && (self.starve.is_some() || self.via.is_some()) {
            "--starve and --via work with `overload`"
        } else if mode == Tail && self.total > TAIL_UNITS_MAX {
            &format!("`tail` sells every unit: set --total to at most {TAIL_UNITS_MAX}")
        } else {
            return Ok(());
        };
        Err(CliError::Usage(rule.to_owned()))
    }

    pub(super) async fn run(mut self, mut global: GlobalArgs) -> Result<(), CliError> {
        self.check_flags()?;
        shop::prepare(&mut self)?;
        let _secrets = security::prepare(&mut self, &mut global)?;
        // Ctrl-C drops the run, which kills a local cluster.
        tokio::select! {
            done = self.measure(&global) => done.map(|figures| figures.print(&global)),
            stopped = stop_signal() => {
                Err(CliError::Unavailable(format!("{}: the run was aborted", stopped?)))
            }
        }
    }

    async fn measure(&self, global: &GlobalArgs) -> Result<readout::Readout, CliError> {
        if let Some(arguments) = &self.against {
            return Box::pin(turns::compare(self, arguments, global)).await;
        }
        match self.mode {
            Workload::Preload | Workload::Restart => memory::run(self, global).await,
            Workload::Waiting => Box::pin(waiting::run(self, global)).await,
            Workload::Rolling => rolling::run(self, global).await,
            Workload::Events => Box::pin(events::run(self, global)).await,
            Workload::Resize => resize::run(self, global).await,
            Workload::Seats | Workload::Carts => Box::pin(seats::run(self, global)).await,
            Workload::Shop => Box::pin(shop::run(self, global)).await,
            Workload::Overload => Box::pin(overload::run(self, global)).await,
            Workload::Empty => Ok(run::empty_report(self).await?.figures()),
            Workload::Unary
            | Workload::Batch
            | Workload::SoldOut
            | Workload::NotAdmitted
            | Workload::LifeCycle
            | Workload::Rush
            | Workload::Tail => Box::pin(run::measure(self, global)).await,
        }
    }
}

/// Runs a task on a new thread with its own event loop. The receiver fails if the task panics.
fn on_thread<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> Result<Receiver<T>, CliError> {
    let runtime = super::event_loop()?;
    let (sender, receiver) = tokio::sync::oneshot::channel();
    // The receiver is gone if the run was interrupted.
    let thread = std::thread::Builder::new().name("load".into());
    thread.spawn(move || drop(sender.send(runtime.block_on(task))))?;
    Ok(receiver)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_may_have_fractions_and_nothing_else() {
        assert_eq!(seconds("0.5"), Ok(Duration::from_millis(500)));
        assert_eq!(seconds("10s"), Ok(Duration::from_secs(10)));
        for bad in ["-1", "NaN", "inf", "1e9", "ten", ""] {
            assert!(seconds(bad).is_err(), "{bad}");
        }
    }
}
