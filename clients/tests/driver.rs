//! Makes the calls of a job (JSON on stdin) at once with the Rust client; prints the results.
//!
//! With the argument `older`, it uses the calls that precede `Purchase` and `Reservation`.
//! `driver.py` describes waves and the conductor.

mod catalogue;
mod purchases;

use std::error::Error;
use std::time::Duration;

use futures_util::future::join_all;
use holdfast::client::{
    CallError, Changed, Client, ClientConfig, Credentials, Hold, HoldDetails, HoldOrder, HoldState,
    Joining, ListedHold, NewHold, Placing, Problem, ReturnOrder, Selection, SoldUnits, Step,
    StockReport, StockRow,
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
    confirm: bool,
    restock: Option<bool>,
    after_shipment: bool,
    only_free: bool,
    protect: bool,
    shipped: Option<u64>,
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
}

#[derive(Deserialize)]
struct Line {
    item: String,
    quantity: Option<u64>,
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

    /// Returns the order, if the call has a quantity, is about seats or gives units back.
    fn order(&self) -> Option<HoldOrder> {
        let returns = self.sold_units();
        let quantity = self.quantity.or(returns.as_ref().and_then(|sold| sold.quantity));
        let any = Selection::any(quantity.unwrap_or(1));
        let mut selection = match &self.units {
            Some(units) => Selection::named(units),
            None if quantity.is_some() && self.category.is_none() => any,
            None if self.replaces.is_some() || returns.is_some() => any,
            None => any.in_category(self.category.as_ref()?),
        };
        selection.adjacent = self.adjacent;
        let order = HoldOrder::new(selection, &self.buyer);
        let order = self.replaces.iter().fold(order, HoldOrder::replacing);
        let order = returns.into_iter().fold(order, HoldOrder::returning);
        let order = if self.confirm { order.confirmed() } else { order };
        let lines = Vec::<Line>::deserialize(&self.lines).unwrap_or_default();
        Some(lines.iter().fold(order, |order, line| {
            order.with_line(&line.item, Selection::any(line.quantity.unwrap_or(1)))
        }))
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

fn is_older() -> bool {
    std::env::args().any(|argument| argument == "older")
}

async fn run(client: &Client, call: &Call) -> Value {
    if !is_older()
        && let Some(result) = Box::pin(purchases::run(client, call)).await
    {
        return result;
    }
    match call.call.as_str() {
        "place" | "place_or_wait" => place(client, call).await,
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
        "holds_of" => {
            let state = Option::<HoldState>::deserialize(&call.options.state).expect("a state");
            let holds = client.holds_of(call.name(), state).await;
            holds.map_or_else(failed, |holds| holds.iter().map(listed).collect())
        }
        "count" => count(client, call, StockReport::on_hand(call.units)).await,
        "set_allowance" => count(client, call, StockReport::allowance(call.units)).await,
        "record_sale" => {
            let (order, key) = (call.options.order().expect("a quantity"), &call.options.key);
            changed(client.record_sale(call.name(), &order, key, client.deadline()).await)
        }
        "ship" if call.options.lines == true => changed(
            client.ship_with_lines(call.name(), call.options.shipped, client.deadline()).await,
        ),
        "ship" => changed(client.ship(call.name(), call.options.shipped, client.deadline()).await),
        "return" if call.options.restock.is_some() || call.options.lines.is_boolean() => {
            return_units(client, call).await
        }
        "return" if call.options.after_shipment => return_units(client, call).await,
        "extend" => change(client, call, Step::Extend { ttl_ms: None }).await,
        "release" => change(client, call, Step::Release { reason: None }).await,
        "return" => change(client, call, Step::Return { quantity: None }).await,
        "confirm" => {
            let reacquire = call.options.reacquire;
            let step = Step::Confirm { quantity: None, reacquire, reference: None };
            change(client, call, step).await
        }
        other => Box::pin(catalogue::run(client, call)).await.unwrap_or_else(
            || json!({"outcome": "invalid", "detail": format!("unknown call `{other}`")}),
        ),
    }
}

fn members(hold: &Hold, details: &HoldDetails) -> Value {
    let HoldDetails { units, lines, line_count, shipped, replaces, .. } = details;
    let HoldDetails { returning, stayed_sold, came_back, replaced_by, lines_not_shipped, .. } =
        details;
    json!({"id": hold.id, "state": hold.state, "buyer": hold.buyer, "units": units,
        "lines": lines, "line_count": line_count, "shipped": shipped, "replaces": replaces,
        "returning": returning, "stayed_sold": stayed_sold, "came_back": came_back,
        "replaced_by": replaced_by, "lines_not_shipped": lines_not_shipped})
}

fn listed(hold: &ListedHold) -> Value {
    match hold {
        ListedHold::Placed { hold, details } => members(hold, details),
        ListedHold::Waiting(hold) => json!(hold),
        other => json!(format!("{other:?}")),
    }
}

fn succeeded(outcome: &str, hold: &Hold, details: &HoldDetails, replayed: bool) -> Value {
    json!({"outcome": outcome, "replayed": replayed, "hold": members(hold, details)})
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

async fn place(client: &Client, call: &Call) -> Value {
    let (target, options) = (call.name(), &call.options);
    let wanted = NewHold::new(1, &options.buyer);
    let mut details = HoldDetails::default();
    let placing = if let Some(wait) = options.wait_ms.map(Duration::from_millis) {
        match client.place_or_wait(target, &wanted, wait, &options.key, client.deadline()).await {
            Joining::Waiting { replayed, .. } => {
                return json!({"outcome": "waiting", "replayed": replayed});
            }
            Joining::Other(placing) => placing,
            other => return json!({"outcome": "invalid", "detail": format!("{other:?}")}),
        }
    } else if let Some(order) = options.order() {
        let result = client.place_order(target, &order, &options.key, client.deadline()).await;
        details = result.1;
        result.0
    } else if options.again {
        client.place_again(target, &wanted, &options.key, client.deadline()).await
    } else {
        client.place(target, &wanted, &options.key, client.deadline()).await
    };
    match placing {
        Placing::Placed { hold, replayed } => succeeded("held", &hold, &details, replayed),
        Placing::Refused(problem) => refused(&problem),
        Placing::GaveUp { .. } => json!({"outcome": "refused", "reason": "unavailable"}),
        Placing::Unresolved { key, .. } => json!({"outcome": "unknown", "key": key}),
        Placing::Invalid(detail) => json!({"outcome": "invalid", "detail": detail}),
    }
}

async fn change(client: &Client, call: &Call, step: Step) -> Value {
    let (hold, key, until) = (call.name(), &call.options.key, client.deadline());
    let units = call.options.units.as_deref();
    changed(if units.is_some() || call.call == "confirm" {
        client.change_units(hold, &step, units, key, until).await
    } else {
        (client.change(hold, &step, key, until).await, HoldDetails::default())
    })
}

async fn return_units(client: &Client, call: &Call) -> Value {
    let order = call.options.returned();
    changed(client.return_units(call.name(), &order, &call.options.key, client.deadline()).await)
}

fn changed((changed, details): (Changed, HoldDetails)) -> Value {
    match changed {
        Changed::Done { hold, replayed } => succeeded("done", &hold, &details, replayed),
        Changed::Refused(problem) => refused(&problem),
        Changed::Unavailable(_) => json!({"outcome": "refused", "reason": "unavailable"}),
        Changed::Unresolved { key, .. } => json!({"outcome": "unknown", "key": key}),
        Changed::Invalid(detail) => json!({"outcome": "invalid", "detail": detail}),
    }
}
