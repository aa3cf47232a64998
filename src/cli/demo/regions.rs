//! `holdfast demo --regions`: two linked clusters, a cut between them, and the last units crossing.
//!
//! The link is the only connection between the clusters, so the demo cuts it by stopping the link.

use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::{CallError, Client, Purchase, Selection};
use holdfast_ledger::shop::link::round::Levelling;
use holdfast_server::runtime::{now, sleep};
use serde_json::{Value, json};

use super::{BuyerStep, Demo};
use crate::json::JsonFields;
use crate::link::regions::LinkedRegions;
use crate::link::schedule;
use crate::link::survey::{self, LinkSurvey};
use crate::local_cluster::{HTTP_PORT_FIRST, LocalCluster, LocalSpec};
use crate::output::progress::spinner;
use crate::request::create_trial_item;
use crate::{CliError, GlobalArgs, audit, serve};

const REGIONS: [&str; 2] = ["eu", "us"];
/// The second cluster's ports are this far above the first one's.
const PORT_OFFSET: u16 = 10;
/// Number of concurrent buyers in one region.
const CONCURRENCY: usize = 8;
/// How long one operation may take, and how long the last units may take to cross.
const TIMEOUT: Duration = Duration::from_secs(60);
const TTL_MS: u64 = 120_000;
/// The donor's last unit stays, because a transfer is half of a difference.
const LEVELLING: Levelling = Levelling { low: 20, keep: 1 };

struct LinkedSale<'a> {
    global: &'a GlobalArgs,
    regions: LinkedRegions,
    item: String,
    /// Each step's name and figures.
    steps: Vec<Value>,
}

pub(super) async fn run(demo: Demo, global: &GlobalArgs) -> Result<(), CliError> {
    let console = global.console();
    let quota = u64::from(demo.units / 2);
    let mut clusters = Vec::new();
    let mut regions = Vec::new();
    let mut victim = None;
    let item = format!("ticket-{:04x}", rand::random::<u16>());
    for (name, offset) in REGIONS.into_iter().zip([0, PORT_OFFSET]) {
        let wanted = LocalSpec {
            nodes: demo.nodes,
            shards: demo.shards,
            rule: demo.homes.chosen(),
            data: demo.data.as_ref().map(|data| data.join(name)),
            http_port: demo.http_port.map(|port| port + offset),
            set: Vec::new(),
            binary: None,
            has_probe_ports: false,
        };
        let cluster = LocalCluster::start(wanted, HTTP_PORT_FIRST + offset, global).await?;
        console.message(&format!("cluster {name} at {}", cluster.urls().join("  ")));
        let client = global.client_for(&cluster.urls())?;
        victim = create_trial_item(&client, &item, json!({"total": quota}), TTL_MS).await?.leader;
        regions.push((name.to_owned(), client));
        clusters.push(cluster);
    }
    let mut sale =
        LinkedSale { global, regions: LinkedRegions::new(regions), item, steps: Vec::new() };
    sale.show("Each region has its own cluster, and half of the stock.").await;

    let victim = victim.filter(|_| !demo.no_kill && demo.nodes >= 3);
    if let Some(id) = victim {
        console.message(&format!("\nkill -9 of node {id}, the item's leader in us"));
        clusters[1].kill(id)?;
    }
    let (in_eu, in_us) = tokio::try_join!(sale.crowd(0, quota / 5), sale.crowd(1, quota * 2))?;
    let refused = quota * 2 - in_us;
    sale.show(&format!(
        "The regions are cut apart. eu sells {in_eu}. us sells {in_us}, and tells {refused} \
         buyers to try again."
    ))
    .await;
    if let Some(id) = victim {
        clusters[1].restart(id, global).await?;
    }

    let crossed = sale.heal((quota - in_eu).saturating_sub(LEVELLING.keep)).await?;
    sale.show(&format!("The cut has healed. {crossed} units cross to us and sell; eu keeps one."))
        .await;
    sale.report(in_eu + in_us + crossed, quota * 2).await?;
    if !demo.once {
        console.message(&hints(&clusters, &sale.item)?);
        console.message(&format!("{}: stopping", serve::stop_signal().await?));
    }
    for cluster in clusters {
        cluster.stop().await?;
    }
    Ok(())
}

impl LinkedSale<'_> {
    fn client(&self, region: usize) -> &Client {
        self.regions.client(region)
    }

    async fn show(&mut self, step: &str) {
        let mut figures = LinkSurvey::read(&self.regions, &self.item).await.to_json();
        if !self.global.json {
            self.global.console().line(&format!("\n{step}\n{}", survey::draw(&figures)));
        }
        figures["step"] = step.into();
        self.steps.push(figures);
    }

    /// Lets each buyer try once, and returns the units sold.
    async fn crowd(&self, region: usize, buyers: u64) -> Result<u64, CliError> {
        let visits = stream::iter(0..buyers).map(|_| self.buy(self.client(region)));
        visits.buffer_unordered(CONCURRENCY).try_fold(0, async |sum, sold| Ok(sum + sold)).await
    }

    async fn buy(&self, client: &Client) -> Result<u64, CliError> {
        let key = client.fresh_key();
        let deadline = now() + TIMEOUT;
        let purchase = Purchase::of(&self.item, Selection::any(1), &key);
        let hold = match client.reserve(&purchase, &key, deadline).await {
            Err(CallError::Refused(_)) => return Ok(0),
            result => result?,
        };
        Ok(BuyerStep::Pay.take(client, &hold.id, deadline).await?.sold)
    }

    /// Runs the link while buyers in the second region keep trying. Returns the units sold.
    async fn heal(&self, expected: u64) -> Result<u64, CliError> {
        let indicator = spinner("");
        let buying = async {
            let mut sold = 0;
            let mut until = now() + TIMEOUT;
            while sold < expected && now() < until {
                indicator.set_message(format!("{sold} units have crossed and are sold"));
                match self.crowd(1, CONCURRENCY as u64).await? {
                    0 => sleep(Duration::from_millis(20)).await,
                    more => {
                        sold += more;
                        until = now() + TIMEOUT;
                    }
                }
            }
            Ok(sold)
        };
        let items = std::slice::from_ref(&self.item);
        tokio::select! {
            sold = buying => sold,
            () = schedule::for_ever(&self.regions, items, LEVELLING, None) => Ok(0),
        }
    }

    /// Fails unless both audits balance, and agree with the stock and with the buyers' answers.
    async fn report(&self, sold: u64, stock: u64) -> Result<(), CliError> {
        let mut faults = Vec::new();
        let mut sums = (0, 0);
        for region in 0..REGIONS.len() {
            let audited = audit::read(self.client(region), &self.item).await?;
            faults.extend(audit::violations(&audited, audit::sum(&audited, "total")));
            sums = (sums.0 + audit::sum(&audited, "sold"), sums.1 + audit::sum(&audited, "total"));
        }
        let in_transit = self.steps.last().map_or(0, |last| last.count("in_transit"));
        if (sums.0, sums.1 + in_transit) != (sold, stock) {
            faults.push(format!("buyers got {sold} of {stock}, but the audits say {sums:?}"));
        }
        let data = json!({"stock": stock, "sold": sold, "steps": self.steps, "faults": faults});
        let text = || format!("\n{sold} of {stock} units are sold, and none of them twice.");
        if self.global.json || faults.is_empty() {
            self.global.console().report(&data, text);
        }
        if faults.is_empty() { Ok(()) } else { Err(CliError::Broken(faults.join("\n"))) }
    }
}

/// Writes the file of the regions, and says how to use it.
fn hints(clusters: &[LocalCluster], item: &str) -> Result<String, CliError> {
    let table = |(name, cluster): (&str, &LocalCluster)| {
        format!("[{name}]\nurl = \"{}\"\n", cluster.urls().join(","))
    };
    let file = clusters[0].data().join("regions.toml");
    let text: String = REGIONS.into_iter().zip(clusters).map(table).collect();
    std::fs::write(&file, text).map_err(|error| CliError::file(&file, error))?;
    let file = file.display();
    Ok(format!(
        "\nThe clusters run until Ctrl-C. Try:\n  \
         holdfast link move {file} {item} --from eu --to us --quantity 1\n  \
         holdfast link status {file} {item}"
    ))
}
