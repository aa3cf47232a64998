//! `holdfast demo`: starts a local cluster and runs a small sale with a failover.

mod crowd;
mod live;
mod regions;
mod report;
mod sale;
mod seats;

use std::path::PathBuf;

use clap::Args;
use holdfast_client::{CallError, Client, ConfirmOptions, Reservation};
use holdfast_server::runtime::Instant;
use serde_json::json;

use super::local_cluster::{HTTP_PORT_FIRST, LocalCluster, LocalSpec};
use super::{CliError, GlobalArgs, audit, serve};
use sale::DemoSale;
use seats::HallSale;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  holdfast demo                    # runs until Ctrl-C, so that you can try it with curl
  holdfast demo --live             # keeps selling, for the dashboard in your browser
  holdfast demo --crowd            # 100,000 buyers, a draw and a waiting list
  holdfast demo --http-port 8101   # on ports 8101 to 8103
  holdfast demo --seats            # sells a hall, and draws it while it fills
  holdfast demo --regions          # two linked clusters, a cut, and the last units crossing
  holdfast demo --once --json      # for scripts: sells, audits, exits 0
The leader is killed (kill -9) in the middle of the sale unless --no-kill is given.")]
pub(super) struct Demo {
    /// Number of nodes.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=7))]
    nodes: u16,
    /// Exit after the sale and its audit.
    #[arg(long)]
    once: bool,
    /// After the audit, keep a paced sale going for the dashboard, and kill a leader now and then.
    #[arg(long, conflicts_with = "once")]
    live: bool,
    /// Sell to a crowd, by a draw and with a waiting list. Takes a minute or two. The defaults
    /// become 100,000 buyers and 1,000 units.
    #[arg(long)]
    crowd: bool,
    /// Keep the data in this directory. Default: a temporary directory, removed on exit.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// HTTP port of the first node, at most 65000. Further nodes count up, and peer ports are 100
    /// higher. Default: 7101, with free ports replacing any that are in use.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..=65_000))]
    http_port: Option<u16>,
    #[command(flatten)]
    homes: super::cluster::HomesArgs,
    /// Number of shards.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=64))]
    shards: u16,
    /// Number of buyers. If they leave units unsold, extra buyers follow and buy those.
    #[arg(long, default_value_t = 1_000, value_parser = count_from(10),
        default_value_if("crowd", "true", "100000"))]
    buyers: u32,
    /// Number of units on sale.
    #[arg(long, default_value_t = 100, value_parser = count_from(2),
        default_value_if("crowd", "true", "1000"))]
    units: u32,
    /// Sell a hall of 508 seats, some in carts with parking, and draw it while it fills.
    #[arg(long, conflicts_with_all = ["units", "crowd"])]
    seats: bool,
    /// Start a cluster for each of two regions. Each sells its half while they are cut apart, and
    /// the last units cross afterwards.
    #[arg(long, conflicts_with_all = ["buyers", "crowd", "live", "seats"])]
    regions: bool,
    /// Do not kill the leader.
    #[arg(long)]
    no_kill: bool,
}

/// The client and the flags that every kind of sale needs.
struct Shop<'a> {
    client: &'a Client,
    global: &'a GlobalArgs,
    buyers: u32,
    units: u32,
    /// Whether a leader is killed during the sale.
    kill: bool,
}

impl Shop<'_> {
    fn say(&self, text: &str) {
        self.global.console().message(text);
    }
}

/// A buyer's step after a grant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BuyerStep {
    Pay,
    GiveBack,
}

impl BuyerStep {
    async fn take(
        self,
        client: &Client,
        id: &str,
        deadline: Instant,
    ) -> Result<Reservation, CallError> {
        let key = client.fresh_key();
        match self {
            BuyerStep::Pay => client.confirm(id, &ConfirmOptions::default(), &key, deadline).await,
            BuyerStep::GiveBack => client.release(id, None, &key, deadline).await,
        }
    }
}

/// Returns a buyer's step after a grant. Of ten buyers, seven pay, two release the hold and one
/// abandons it.
fn step_of(buyer: u32) -> Option<BuyerStep> {
    match buyer % 10 {
        0..=6 => Some(BuyerStep::Pay),
        7 | 8 => Some(BuyerStep::GiveBack),
        _ => None,
    }
}

/// Parses a count from `least` to one million.
fn count_from(least: i64) -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(least..=1_000_000)
}

impl Demo {
    pub(super) async fn run(self, mut global: GlobalArgs) -> Result<(), CliError> {
        // Credentials in the environment belong to another cluster.
        global.credentials = Default::default();
        let console = global.console();
        // Ctrl-C drops the demo, which kills its cluster.
        tokio::select! {
            done = self.show(&global) => done,
            stopped = serve::stop_signal() => stopped.map(|why| console.message(why)),
        }
    }

    async fn show(self, global: &GlobalArgs) -> Result<(), CliError> {
        if self.regions {
            return Box::pin(regions::run(self, global)).await;
        }
        let console = global.console();
        let wanted = LocalSpec {
            nodes: self.nodes,
            shards: self.shards,
            rule: self.homes.chosen(),
            data: self.data,
            http_port: self.http_port,
            set: if self.crowd { crowd::node_settings() } else { Vec::new() },
            binary: None,
            has_probe_ports: false,
        };
        let mut cluster = LocalCluster::start(wanted, HTTP_PORT_FIRST, global).await?;
        console.message(&format!(
            "{} nodes at {}\ndata in {}",
            self.nodes,
            cluster.urls().join("  "),
            cluster.data().display()
        ));
        let client = global.client_for(&cluster.urls())?;
        client.learn_nodes().await?;
        let kill = !self.no_kill && self.nodes >= 3;
        let shop = &Shop { client: &client, global, buyers: self.buyers, units: self.units, kill };
        let item = if self.crowd {
            crowd::run(shop, &mut cluster).await?
        } else if self.seats {
            Box::pin(HallSale::new(shop).run(&mut cluster)).await?
        } else {
            let outcome = DemoSale::new(shop).run(&mut cluster).await?;
            let audited = audit::read(&client, &outcome.item).await?;
            let faults = outcome.faults(&audited);
            let data = json!({ "sale": outcome.to_json(), "audit": audited, "faults": faults });
            console.data(&data, || report::table_of(&outcome, &audited));
            if !faults.is_empty() {
                return Err(CliError::Broken(faults.join("\n")));
            }
            outcome.item
        };
        console.message("every unit is accounted for, and nothing was sold twice");
        if self.once {
            return cluster.stop().await;
        }
        console.message(&hints(&cluster.urls()[0], &item));
        let hint = if self.live { "a sale is running" } else { "--live keeps a sale running" };
        console.message(&format!("\nDashboard: {} ({hint})", cluster.urls()[0]));
        let why = tokio::select! {
            why = serve::stop_signal() => why?,
            failed = live::run(shop, &mut cluster), if self.live => return failed,
        };
        console.message(&format!("{why}: stopping"));
        cluster.stop().await
    }
}

fn hints(url: &str, item: &str) -> String {
    let json = "-H 'content-type: application/json'";
    format!(
        "\nThe cluster runs until Ctrl-C. Create an item, and place an order:\n  \
         curl -X PUT {url}/v1/items/mug {json} -d '{{\"total\": 5}}'\n  \
         curl {url}/v1/orders {json} -H 'idempotency-key: o1' \\\n    \
         -d '{{\"buyer\": \"ann\", \"lines\": [{{\"item\": \"mug\", \"quantity\": 2}}]}}'\n\
         {url}/docs goes on with checkout, ship, change and return.\n\
         To check the sale and the cluster:\n  \
         curl {url}/v1/items/{item}/audit\n  \
         holdfast --url {url} status"
    )
}
