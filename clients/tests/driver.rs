//! Makes the calls of a job (JSON on stdin) at once with the Rust client; prints the results.
//!
//! `driver.py` describes waves and the conductor.

mod catalogue;
mod purchases;

use std::error::Error;
use std::time::Duration;

use futures_util::future::join_all;
use holdfast::api::Timestamp;
use holdfast::client::{
    CallError, Client, ClientConfig, Credentials, Problem, ReturnOrder, SoldUnits, StockReport,
    StockRow,
};
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
struct Job {
    nodes: Vec<String>,
    tenant: String,
    token: Option<String>,
    timeout_ms: u64,
    calls: Vec<Call>,
    conductor: Option<String>,
}

#[derive(Deserialize)]
struct Call {
    call: String,
    /// A name, an id or a path; a list of names for `stock`; a row for a count or an allowance.
    #[serde(default)]
    target: Value,
    /// The second argument of a call of the catalogue.
    #[serde(default)]
    value: Value,
    /// The units on hand, or the allowance.
    #[serde(default)]
    units: i64,
    options: Options,
    #[serde(default)]
    wave: u32,
}

impl Call {
    fn name(&self) -> &str {
        self.target.as_str().unwrap_or_default()
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Options {
    key: String,
    buyer: String,
    again: bool,
    reacquire: bool,
    wait_ms: Option<u64>,
    quantity: Option<u64>,
    units: Option<Vec<String>>,
    category: Option<String>,
    adjacent: bool,
    /// The lines of a placement, or the flag of a return or a shipment.
    lines: Value,
    replaces: Option<String>,
    /// The sold units of an exchange, or the list of a change.
    returns: Value,
    hold: String,
    confirm: Option<bool>,
    restock: Option<bool>,
    after_shipment: bool,
    have_left: bool,
    erase_sales: bool,
    only_free: bool,
    protect: bool,
    /// The units of a shipment, or the flag of a bulk return.
    shipped: Value,
    allowance: Option<i64>,
    reason: Option<String>,
    state: Value,
    if_match: Option<u64>,
    revision: u64,
    region: Option<String>,
    prefix: Option<String>,
    after: Option<String>,
    item: Option<String>,
    types: Vec<String>,
    follow: Option<bool>,
    /// The number of events after which the driver stops.
    take: Option<usize>,
    reference: Option<String>,
    ttl_ms: Option<u64>,
    from: Vec<String>,
    paid: bool,
    first_try: bool,
    pay_within_ms: Option<u64>,
    /// Whether the buyer of a checkout pays; `None` while that is open.
    charge: Option<bool>,
    /// The callback of a checkout that fails: `charge` or `refund`.
    fails: String,
    sold_from: Option<Timestamp>,
    sold_until: Option<Timestamp>,
    last_day: Option<String>,
}

impl Options {
    fn sold_units(&self) -> Option<SoldUnits> {
        let given = Option::<Options>::deserialize(&self.returns).expect("sold units")?;
        let sold = match given.units {
            Some(units) => SoldUnits::named(given.hold, units),
            None => SoldUnits::any(given.hold, given.quantity.expect("a quantity")),
        };
        let sold = if given.after_shipment { sold.after_shipment() } else { sold };
        Some(if given.restock == Some(false) { sold.without_restock() } else { sold })
    }

    fn returned(&self) -> ReturnOrder {
        let mut order = self.quantity.map_or_else(ReturnOrder::all, ReturnOrder::any);
        if self.restock == Some(false) {
            order = order.without_restock();
        }
        if self.lines == true {
            order = order.with_lines();
        }
        if self.after_shipment {
            order = order.after_shipment();
        }
        order.units.clone_from(&self.units);
        order
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let job: Job = serde_json::from_reader(std::io::stdin())?;
    let mut config = ClientConfig::new(job.nodes);
    config.tenant = Some(job.tenant);
    config.operation_within = Duration::from_millis(job.timeout_ms);
    config.attempt_within = config.operation_within / 3;
    let credentials = job.token.map(|token| Credentials::default().token(&token)).transpose()?;
    let client = Client::with_credentials(config, credentials.unwrap_or_default())?;
    let conductor = job.conductor.map(conductor_at).transpose()?;
    let waves = job.calls.chunk_by(|one, next| one.wave == next.wave);
    let results = join_all(waves.map(|wave| run_wave(&client, conductor.as_ref(), wave))).await;
    println!("{}", json!(results.concat()));
    Ok(())
}

fn conductor_at(url: String) -> Result<Client, CallError> {
    let mut config = ClientConfig::new([url]);
    config.operation_within = Duration::from_secs(300);
    config.attempt_within = config.operation_within;
    Client::new(config)
}

async fn run_wave(client: &Client, conductor: Option<&Client>, wave: &[Call]) -> Vec<Value> {
    let signal = async |event: &str| {
        if let Some(conductor) = conductor {
            let path = format!("/{event}/{}", wave[0].wave);
            conductor.get(&path).await.expect("the conductor answers");
        }
    };
    signal("begin").await;
    let results = join_all(wave.iter().map(|call| run(client, call))).await;
    signal("end").await;
    results
}

async fn run(client: &Client, call: &Call) -> Value {
    if let Some(result) = Box::pin(purchases::run(client, call)).await {
        return result;
    }
    match call.call.as_str() {
        "get" => match client.get(call.name()).await {
            Ok(answer) => answer.body,
            Err(error) => failed(error),
        },
        "stock" => {
            let items = Vec::<String>::deserialize(&call.target).expect("the target lists items");
            let rows = match &call.options.region {
                Some(region) => client.stock_in_region(items, region).await,
                None => client.stock(items).await,
            };
            rows.map_or_else(failed, |rows| json!(rows))
        }
        "count" => count(client, call, StockReport::on_hand(call.units)).await,
        "set_allowance" => count(client, call, StockReport::allowance(call.units)).await,
        other => Box::pin(catalogue::run(client, call)).await.unwrap_or_else(
            || json!({"outcome": "invalid", "detail": format!("unknown call `{other}`")}),
        ),
    }
}

fn failed(error: CallError) -> Value {
    match error {
        CallError::Refused(problem) => refused(&problem),
        CallError::Unavailable(_) => json!({"outcome": "refused", "reason": "unavailable"}),
        CallError::Unknown { key, .. } => json!({"outcome": "unknown", "key": key}),
        CallError::Invalid(detail) => json!({"outcome": "invalid", "detail": detail}),
    }
}

fn refused(problem: &Problem) -> Value {
    json!({"outcome": "refused", "reason": problem.slug, "problem": problem.members,
        "retry_after_s": problem.retry_after_s})
}

async fn count(client: &Client, Call { target, options, .. }: &Call, report: StockReport) -> Value {
    let row = StockRow::deserialize(target).expect("the target is a row");
    let report = options.allowance.into_iter().fold(report, StockReport::with_allowance);
    let report = options.reason.iter().fold(report, StockReport::with_reason);
    let counted = client.count(&row, &report, &options.key, client.deadline()).await;
    counted.map_or_else(failed, |counted| {
        let mut result = json!(counted);
        result["outcome"] = json!("counted");
        result
    })
}
