//! `holdfast sales record`: records paid sales on a running cluster.
//!
//! Nothing is sent unless the whole file is valid. Each sale has its placement's key, so a second
//! run completes an interrupted one.

mod lookalikes;
mod orders;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use futures_util::{StreamExt, stream};
use http::Method;
use serde::Serialize;
use serde_json::{Value, json};

use self::lookalikes::KnownHolds;
use super::feed::tenant_of;
use crate::api::UNITS_MAX;
use crate::cli::hold::outline::{HoldOutline, HoldStanding, ReceiptOutline};
use crate::cli::item::concurrency_of;
use crate::cli::item::outline::StockOutline;
use crate::cli::json::without_nulls;
use crate::cli::output::format::counted;
use crate::cli::output::{Console, advice, escape_controls, progress};
use crate::cli::recover::sales::{read_sales, unknown_predecessors};
use crate::cli::request::{fetch_as, find_as, invalid_field, item_path, repeatable};
use crate::cli::response::decode;
use crate::cli::{CliError, GlobalArgs};
use crate::client::{Answered, CallError, Client, Problem, path_segment};
use crate::server::ledger::{HoldId, ItemName, KeyScope, OrderBook, paid_line_key};
use crate::server::offline::recover::{
    PaidSale, PredecessorName, SalePredecessor, UnfitSale, repetitions,
};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  holdfast sales record mug --key order-7 --buyer ann --quantity 2
  holdfast sales record --from paid.csv

Pause the items first. A sale that the cluster knows changes nothing, so the command is safe to
repeat. It needs the scope `configure`, and `sell` for the column `shipped`.
Exits 1 if a sale is refused, and 3 if the cluster does not answer.")]
pub(in crate::cli) struct RecordArgs {
    /// The item of one sale.
    #[arg(required_unless_present = "from", requires_all = ["key", "amount"])]
    item: Option<String>,
    /// The idempotency key of the placement.
    #[arg(long)]
    key: Option<String>,
    /// The buyer of the placement, if it had one.
    #[arg(long)]
    buyer: Option<String>,
    /// The region of the placement, if it had one.
    #[arg(long)]
    region: Option<String>,
    /// The units that were paid for.
    #[arg(long, group = "amount", value_parser = clap::value_parser!(u64).range(1..=UNITS_MAX))]
    quantity: Option<u64>,
    /// The named units that were paid for, separated by commas.
    #[arg(long, group = "amount", value_delimiter = ',', value_name = "IDS")]
    units: Vec<String>,
    /// Record the sale even if it looks like a known hold, or like a line or part of one.
    #[arg(long, conflicts_with = "from")]
    further: bool,
    /// A CSV file as for `holdfast restore --sales`, with all rows of each order: at most 128 MiB
    /// and 1,000,000 rows.
    #[arg(
        long,
        value_name = "FILE",
        conflicts_with_all = ["item", "key", "buyer", "region", "amount"]
    )]
    from: Option<PathBuf>,
}

/// The numbers of rows with each result, and the output with `--json`.
#[derive(Default, Serialize)]
struct RecordReport {
    recorded: usize,
    known: usize,
    /// Rows without a result, because the command stopped early.
    remaining: usize,
    refused: Vec<UnfitSale>,
    /// The rows whose `returns` took nothing back.
    unknown_predecessors: Vec<usize>,
    /// The items of the new sales of the tenant that is being recorded.
    #[serde(skip)]
    items: BTreeSet<String>,
}

/// The rows of one call: a hold, a cart and then its lines, or the lines of an order.
type SaleRows<'a> = Vec<&'a PaidSale>;

/// The result for the rows of one call, unless the cluster refuses them or fails.
enum RecordOutcome {
    Sold {
        answer: Answered,
        has_predecessor: bool,
    },
    /// The rows were not sent, for this reason.
    Doubtful(String),
}

impl RecordArgs {
    pub(super) async fn run(self, global: &GlobalArgs) -> Result<(), CliError> {
        let (client, console) = (global.client()?, global.console());
        let Some(file) = &self.from else {
            let RecordArgs { item, key, buyer, region, quantity, units: seats, further, .. } = self;
            let name = ItemName { tenant: String::new(), item: item.unwrap_or_default() };
            let scope = KeyScope { name, region, buyer, key: key.unwrap_or_default() };
            let quantity = quantity.unwrap_or(seats.len() as u64);
            let sale = PaidSale::new(0, scope, quantity, seats);
            let sold = repeatable(Box::pin(record_one(&client, &sale, further))).await??.body;
            console.object(&sold);
            return warn_of_deficits(&client, items_of(&decode(&sold)?).collect(), console).await;
        };
        let own = tenant_of(&client).await?;
        let tenant = global.tenant.as_deref().or(own.as_deref());
        let sales = read_sales(file, tenant.unwrap_or("default"), console)?;
        let mut report = RecordReport { remaining: sales.len(), ..RecordReport::default() };
        let sent = repeatable(Box::pin(record_all(&sales, global, &mut report))).await;
        report.print(console);
        sent.flatten()?;
        match report.refused.len() {
            0 => Ok(()),
            rows => Err(CliError::Broken(format!(
                "{} could not be recorded: keep their items paused",
                counted(rows, "row")
            ))),
        }
    }
}

/// Records the sale of the command line.
async fn record_one(
    client: &Client,
    sale: &PaidSale,
    is_further: bool,
) -> Result<Answered, CliError> {
    let (rows, repeated) = ([sale], BTreeMap::new());
    if !is_further
        && let Some(why) =
            KnownHolds::read(client, &rows, &repeated).await?.doubt_about(client, &rows).await?
    {
        return Err(CliError::Broken(why));
    }
    Ok(record(client, &sale.scope, &rows, None).await?)
}

fn items_of(sold: &HoldOutline) -> impl Iterator<Item = String> {
    let own = Some(sold).filter(|hold| !hold.order);
    own.into_iter().chain(&sold.lines).map(|hold| hold.item.clone())
}

/// Names the items that have promised more units than their stock and allowance cover.
async fn warn_of_deficits(
    client: &Client,
    items: BTreeSet<String>,
    console: Console,
) -> Result<(), CliError> {
    for item in items {
        let stock = StockOutline::read(client, &item).await?;
        let lacking = stock.short.unwrap_or(0);
        if let short @ 1.. = lacking.saturating_sub_signed(stock.allowance.max(0)) {
            console.message(&format!(
                "warning: {item:?} is short of {short}, and has {} in unpaid holds. Before you \
                 resume it, add its stock or release those holds",
                stock.held
            ));
        }
    }
    Ok(())
}

/// Records all sales, and stops at a failure that the remaining ones would meet too.
async fn record_all(
    sales: &[PaidSale],
    global: &GlobalArgs,
    report: &mut RecordReport,
) -> Result<(), CliError> {
    let mut open: Vec<_> = sales.iter().collect();
    let repeated = repetitions(&[], open.clone(), &sales.iter().map(|sale| sale.row).collect());
    loop {
        let before = report.recorded;
        record_each(&open, &repeated, global, report).await?;
        // An exchange may have freed the units of a row that was refused before it.
        if report.recorded == before || open.iter().all(|sale| sale.predecessor.is_none()) {
            return Ok(());
        }
        let refused: BTreeSet<_> = report.refused.drain(..).map(|sale| sale.row).collect();
        open.retain(|sale| refused.contains(&sale.row));
        report.remaining = open.len();
    }
}

/// Sends each sale once.
async fn record_each(
    sales: &[&PaidSale],
    repeated: &BTreeMap<usize, usize>,
    global: &GlobalArgs,
    report: &mut RecordReport,
) -> Result<(), CliError> {
    // A successor may take units of a predecessor that is sold only by this run.
    let mut stages: BTreeMap<_, BTreeMap<_, SaleRows<'_>>> = BTreeMap::new();
    let successors = sales.iter().filter(|sale| sale.predecessor.is_some());
    let successors: BTreeSet<_> = successors.map(|sale| sale.purchase()).collect();
    for &sale in sales {
        let KeyScope { name, buyer, key, .. } = &sale.scope;
        let orders =
            stages.entry((&name.tenant, successors.contains(&sale.purchase()))).or_default();
        orders.entry((buyer, key)).or_default().push(sale);
    }
    let bar = progress::bar(sales.len() as u64, "sales");
    for ((tenant, _), orders) in stages {
        let client = GlobalArgs { tenant: Some(tenant.clone()), ..global.clone() }.client()?;
        let calls = concurrency_of(client.get("/v1/self").await.ok());
        let rows: Vec<_> = orders.values().flatten().copied().collect();
        let known = KnownHolds::read(&client, &rows, repeated).await?;
        let orders = orders.into_values().map(|rows| Box::pin(record_order(&client, &known, rows)));
        let mut results = stream::iter(orders).buffer_unordered(calls);
        while let Some(order) = results.next().await {
            for (rows, result) in order {
                report.add(&rows, result)?;
                bar.inc(rows.len() as u64);
            }
        }
        warn_of_deficits(&client, std::mem::take(&mut report.items), global.console()).await?;
    }
    Ok(())
}

/// Records the rows of one buyer and key. Unless they are an order or a known cart, each becomes a
/// sale of its own, as in a restore: the file does not say on which item a cart was placed.
async fn record_order<'a>(
    client: &Client,
    known: &KnownHolds<'_>,
    mut rows: SaleRows<'a>,
) -> Vec<(SaleRows<'a>, Result<RecordOutcome, CallError>)> {
    if let Some(doubt) = known.doubt_about(client, &rows).await.transpose() {
        return vec![(rows, doubt.map(RecordOutcome::Doubtful))];
    }
    let (all, mut per_call) = (rows.clone(), 1);
    let lines = match orders::take_lines(client, &mut rows).await {
        Ok(lines) => lines,
        Err(failure) => return vec![(all, Err(failure))],
    };
    match position_of_cart(client, &rows).await {
        Ok(Some(at)) => {
            rows[..=at].rotate_right(1);
            per_call = rows.len();
        }
        Ok(None) => {}
        Err(failure) => return vec![(all, Err(failure))],
    }
    let mut results = Vec::new();
    for call in rows.chunks(per_call) {
        results.push((call.to_vec(), record_successor(client, &call[0].scope, call).await));
    }
    if let Some(first) = lines.first() {
        let result = record_successor(client, &first.scope.in_book(), &lines).await;
        results.push((lines, result));
    }
    results
}

/// Finds the row whose key has a cart with requested lines.
async fn position_of_cart(client: &Client, rows: &[&PaidSale]) -> Result<Option<usize>, CallError> {
    for (at, sale) in rows.iter().enumerate().filter(|_| rows.len() > 1) {
        if let Some(hold) = hold_of_key(client, &sale.scope).await?
            && hold.line_count > 0
        {
            let cart: HoldOutline = fetch_as(client, &format!("/v1/holds/{}", hold.id)).await?;
            let parts = cart.lines.iter().filter(|line| line.included).count();
            if cart.line_count > parts {
                return Ok(Some(at));
            }
        }
    }
    Ok(None)
}

/// Finds the hold that the first row has replaced, if it names one, and records the rows.
async fn record_successor(
    client: &Client,
    scope: &KeyScope,
    rows: &[&PaidSale],
) -> Result<RecordOutcome, CallError> {
    let mut id = None;
    if let Some(named @ SalePredecessor { hold, returned, .. }) = &rows[0].predecessor {
        let old = orders::predecessor(client, named).await?;
        // An ended cart names its substitute.
        id = old.as_ref().and_then(|old| match *returned > 0 && !old.was_sold() {
            true => old.replaced_by.clone(),
            false => Some(old.id.clone()),
        });
        if id.is_none() && (old.is_some() || matches!(hold, PredecessorName::Key(_))) {
            return Ok(RecordOutcome::Doubtful(SalePredecessor::UNSOLD.to_owned()));
        }
    }
    let answer = record(client, scope, rows, id.as_deref()).await?;
    let sold: HoldOutline = decode(&answer.body)?;
    // An expired order has made its exchange already, so its substitute shows none.
    let has_predecessor = sold.replaces.is_some() || (id.is_some() && sold.order);
    Ok(RecordOutcome::Sold { answer, has_predecessor })
}

/// Records the hold, cart or order of a key, and repeats its shipments. `old` is the id of its
/// predecessor.
async fn record(
    client: &Client,
    scope: &KeyScope,
    rows: &[&PaidSale],
    old: Option<&str>,
) -> Result<Answered, CallError> {
    let (is_order, mut body) = (OrderBook::is_named(&scope.name.item), body_of(rows[0], old));
    let (mut path, key) = (item_path(&scope.name.item, "/sales"), Some(scope.key.as_str()));
    if is_order {
        path = "/v1/sales".to_owned();
        body = without_nulls(json!({
            "buyer": scope.buyer,
            "reference": rows.iter().find_map(|sale| sale.order_reference.as_ref()),
            "replaces": body["replaces"],
            "returns": body["returns"],
        }));
    }
    let line = |sale: PaidSale| {
        let mut line = body_of(&sale, None);
        line["item"] = json!(sale.scope.name.item);
        line
    };
    body["lines"] =
        rows.iter().skip(usize::from(!is_order)).flat_map(|it| it.lines()).map(line).collect();
    let sold = client.send(Method::POST, &path, Some(&body), key, client.deadline()).await?;
    for sale in rows.iter().filter(|sale| sale.shipped > 0) {
        let (KeyScope { name, region, .. }, mut left) = (&sale.scope, sale.shipped);
        let is_own = |hold: &&HoldOutline| {
            hold.item == name.item
                && region.as_ref().is_none_or(|region| hold.region == *region)
                && hold.state == HoldStanding::Sold
                && !hold.included
        };
        let whole: HoldOutline = decode(&sold.body)?;
        let mut holds: Vec<_> =
            std::iter::once(&whole).chain(&whole.lines).filter(is_own).cloned().collect();
        if holds.is_empty() && (is_order || rows.len() > 1) {
            holds = separate_sales(client, scope, &sale.scope).await?;
        }
        for hold in holds.iter().filter(is_own) {
            let units = left.min(hold.sold + hold.came_back);
            left -= units;
            let path = format!("/v1/holds/{}/ship", hold.id);
            let body = json!({"shipped": units, "lines": true});
            client.send(Method::POST, &path, Some(&body), key, client.deadline()).await?;
        }
    }
    Ok(sold)
}

/// Finds the sales that a restore has made of a cart's line.
async fn separate_sales(
    client: &Client,
    cart: &KeyScope,
    line: &KeyScope,
) -> Result<Vec<HoldOutline>, CallError> {
    let cart = hold_of_key(client, cart).await?;
    let id = cart.as_ref().and_then(|cart| cart.id.parse::<HoldId>().ok());
    let numbers = 0..cart.map_or(0, |cart| cart.line_count);
    let derived = numbers.filter_map(|number| Some(paid_line_key(id?, Some(number))));
    let mut sales = Vec::new();
    for key in derived.chain([line.key.clone()]) {
        sales.extend(hold_of_key(client, &KeyScope { key, ..line.clone() }).await?);
    }
    Ok(sales)
}

/// Returns the hold that a placing key has made.
async fn hold_of_key(client: &Client, scope: &KeyScope) -> Result<Option<HoldOutline>, CallError> {
    Ok(receipt_of(client, scope).await?.and_then(|receipt| receipt.hold))
}

async fn receipt_of(
    client: &Client,
    scope: &KeyScope,
) -> Result<Option<ReceiptOutline>, CallError> {
    let KeyScope { name, region, buyer, key } = scope;
    let mut path = match OrderBook::is_named(&name.item) {
        true => format!("/v1/receipts/{}?order=true", path_segment(key)),
        false => format!("/v1/receipts/{}?item={}", path_segment(key), path_segment(&name.item)),
    };
    for (name, value) in [("buyer", buyer), ("region", region)] {
        path.extend(value.as_ref().map(|value| format!("&{name}={}", path_segment(value))));
    }
    find_as(client, &path).await
}

fn body_of(
    PaidSale { scope, quantity, seats, predecessor, .. }: &PaidSale,
    id: Option<&str>,
) -> Value {
    let units = |quantity: u64, seats: &[String]| match seats {
        [] => json!({"quantity": quantity}),
        seats => json!({"units": seats}),
    };
    let mut body = units(*quantity, seats);
    (body["buyer"], body["region"]) = (json!(scope.buyer), json!(scope.region));
    match id.and(predecessor.as_ref()) {
        Some(old) if old.returned == 0 => body["replaces"] = json!(id),
        Some(old) => {
            body["returns"] = units(old.returned, &old.seats);
            body["returns"]["hold"] = json!(id);
        }
        None => {}
    }
    without_nulls(body)
}

/// Explains a refusal in the terms of the file.
fn reason_of(problem: &Problem) -> String {
    if problem.slug == "idempotency-key-reused" {
        "its key bought other units. Correct the row, or give a further sale another key".to_owned()
    } else if invalid_field(problem) == Some("lines") {
        "its key has a cart or an order: give each of its items a row with all units. A cart has \
         up to 32 lines, and an order up to 100"
            .to_owned()
    } else {
        advice::describe(problem)
    }
}

impl RecordReport {
    fn add(
        &mut self,
        rows: &[&PaidSale],
        result: Result<RecordOutcome, CallError>,
    ) -> Result<(), CliError> {
        match result {
            Ok(RecordOutcome::Sold { answer, .. }) if answer.replayed => self.known += rows.len(),
            Ok(RecordOutcome::Sold { answer, has_predecessor }) => {
                self.recorded += rows.len();
                self.items.extend(items_of(&decode(&answer.body)?));
                if rows[0].predecessor.iter().any(|it| it.returned > 0) && !has_predecessor {
                    self.unknown_predecessors.push(rows[0].row);
                }
            }
            Ok(RecordOutcome::Doubtful(why)) => self.refuse(rows, &why),
            Err(CallError::Refused(problem))
                if problem.status != 401
                    && !matches!(problem.reason_code(), Some("scope" | "schema-version")) =>
            {
                self.refuse(rows, &reason_of(&problem));
            }
            Err(CallError::Unavailable(last) | CallError::Unknown { last, .. }) => {
                return Err(CliError::Unavailable(format!("{last}. Run the command again")));
            }
            Err(error @ (CallError::Refused(_) | CallError::Invalid(_))) => {
                return Err(error.into());
            }
        }
        self.remaining -= rows.len();
        Ok(())
    }

    fn refuse(&mut self, rows: &[&PaidSale], why: &str) {
        self.refused.extend(rows.iter().map(|sale| UnfitSale::new(sale, why.to_owned())));
    }

    fn print(&mut self, console: Console) {
        self.refused.sort_by_key(|sale| sale.row);
        unknown_predecessors(&self.unknown_predecessors).inspect(|it| console.message(it));
        console.report(&json!(self), || {
            let RecordReport { recorded, known, remaining, refused, .. } = self;
            let line = |UnfitSale { row, item, key, why, .. }: &UnfitSale| {
                escape_controls(&format!("row {row}: key {key:?} on {item:?}: {why}")) + "\n"
            };
            let (rows, refused) = (refused.iter().map(line).collect::<String>(), refused.len());
            format!(
                "{rows}{recorded} recorded, {known} known, {refused} refused, {remaining} remaining"
            )
        });
    }
}
