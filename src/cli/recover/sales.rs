//! Reads the file of `--sales`: the sales that a shop knows to be paid.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::{Path, PathBuf};

use clap::Args;
use holdfast_client::api::UNITS_MAX;
use holdfast_ledger::shop::order::ORDER_LINES_MAX;
use holdfast_ledger::shop::paid::RowKind;
use holdfast_ledger::shop::seats::HOLD_UNITS_MAX;
use holdfast_ledger::{ItemName, KeyScope, REFERENCE_BYTES_MAX, unquoted};
use holdfast_server::clock::WallClock;
use holdfast_server::http::NameRule;
use holdfast_server::offline::recover::{PaidSale, PredecessorName, SalePredecessor};

use super::outcome::NewCluster;
use super::paid_at::PaymentTimes;
use super::warnings::notes_on_file;
use crate::item::sheet::SheetError;
use crate::item::sheet::cells;
use crate::item::sheet::table::{TableFormat, TableRow, read_table};
use crate::output::Console;
use crate::{CliError, GlobalArgs};

const FORMAT: TableFormat = TableFormat {
    required: &["item", "buyer", "key"],
    optional: &[
        "tenant",
        "region",
        "quantity",
        "seats",
        "shipped",
        "replaces",
        "returns",
        "as_order",
        "order_reference",
        "returns_item",
        "returns_restock",
        "checkout_paid_at",
        "checkout_refunded",
        "line_included",
        "line_change",
    ],
    effect_of_errors: "nothing was written",
};

#[derive(Debug, Args)]
pub(crate) struct SalesArg {
    /// A CSV file of paid sales, which are recorded so that their units do not sell again. Columns:
    /// item, buyer and key as in the placement, quantity or seats, and optionally tenant,
    /// region, shipped, replaces, returns, as_order, order_reference, returns_item,
    /// returns_restock, checkout_paid_at, checkout_refunded, line_included and line_change.
    /// At most 128 MiB and 1,000,000 rows.
    #[arg(long, value_name = "FILE")]
    sales: Option<PathBuf>,
    /// State that no paid sale is lost, or that `holdfast sales record` will add the lost ones
    /// before the items are resumed.
    #[arg(long, conflicts_with = "sales")]
    no_sales: bool,
}

impl SalesArg {
    pub(crate) fn is_given(&self) -> bool {
        self.sales.is_some()
    }

    pub(crate) fn new_cluster(&self) -> NewCluster {
        NewCluster::Restored { has_sales: self.is_given() }
    }

    /// Returns the advice that ends a run without `--to`, if nothing objects to a new cluster.
    pub(crate) fn next_step(&self) -> String {
        let repeat = "repeat the command with --to NEW_DIR --accept-loss";
        if self.is_given() || self.no_sales {
            return format!("To proceed, {repeat}");
        }
        format!("To proceed, export your payments, and {repeat} --sales FILE")
    }

    /// Refuses to write a cluster that may sell the units of lost sales again, unasked.
    pub(crate) fn require_choice(&self) -> Result<(), CliError> {
        if self.is_given() || self.no_sales {
            return Ok(());
        }
        let cause = "nothing was written. The last paid orders may be lost, and their units would \
                     sell again. Export your payments and pass --sales FILE, or pass --no-sales if \
                     there are none";
        Err(CliError::Usage(cause.to_owned()))
    }

    /// Adds to a usage error that no sale was recorded, in case an earlier run lacked `--sales`.
    pub(crate) fn unrecorded(&self, mut refusal: CliError) -> CliError {
        if let CliError::Usage(text) = &mut refusal
            && self.is_given()
        {
            *text = format!(
                "{}.\nThis run has recorded no paid sale. If an earlier run wrote the new cluster \
                 without these sales, their units would sell again. Start its node, and while the \
                 items are paused, run `holdfast sales record --from FILE`",
                text.trim_end_matches('.')
            );
        }
        refusal
    }

    /// Reads the file, if there is one, and returns its sales with the clock that dates them.
    pub(crate) fn read(
        &self,
        global: &GlobalArgs,
    ) -> Result<Option<(Vec<PaidSale>, WallClock)>, CliError> {
        let Some(file) = &self.sales else { return Ok(None) };
        let sales =
            read_sales(file, global.tenant.as_deref().unwrap_or("default"), global.console())?;
        Ok(Some((sales, WallClock::system())))
    }
}

/// Reads a file of paid sales. `tenant` is that of the rows which name none.
pub(crate) fn read_sales(
    file: &Path,
    tenant: &str,
    console: Console,
) -> Result<Vec<PaidSale>, CliError> {
    let mut sales = Vec::<PaidSale>::new();
    let mut positions = HashMap::new();
    let mut orders = HashMap::new();
    let mut verdicts = HashMap::new();
    let mut times = PaymentTimes::new(WallClock::system().now());
    read_table(file, &FORMAT, console, |row| {
        let mut sale = sale_of(row, tenant)?;
        if let Some(text) = row.text("checkout_paid_at") {
            sale.paid_at =
                times.read(sale.row, text).map_err(|it| row.error("checkout_paid_at", it))?;
        }
        sale.is_refunded = flag_of(row, "checkout_refunded")?.unwrap_or(false);
        if row.text("checkout_refunded").is_some()
            && *verdicts.entry(sale.purchase()).or_insert(sale.is_refunded) != sale.is_refunded
        {
            let rule = "differs from an earlier row of its buyer and key. A checkout refunds all \
                        or nothing; for a later return, write no and repeat that return";
            return Err(row.error("checkout_refunded", rule));
        }
        if sale.as_order {
            let (reference, predecessor) = orders.entry(sale.purchase()).or_default();
            let rule = "differs from an earlier row of its order: give it only once";
            if !agrees(reference, sale.order_reference.as_ref()) {
                return Err(row.error("order_reference", rule));
            } else if !agrees(predecessor, sale.predecessor.as_ref()) {
                return Err(row.error("replaces", rule));
            }
        }
        let KeyScope { name, region, buyer, key } = sale.scope.clone();
        match positions.entry((name.tenant, name.item, region, buyer, key, sale.kind)) {
            Entry::Occupied(at) => return merge(&mut sales[*at.get()], sale, row),
            Entry::Vacant(free) => drop(free.insert(sales.len())),
        }
        sales.push(sale);
        Ok(())
    })?;
    times.resolve(&mut sales).map_err(CliError::Usage)?;
    notes_on_file(&sales).for_each(|note| console.message(&note));
    if sales.iter().any(|sale| sale.predecessor.is_some()) {
        resolve_keys(&mut sales)?;
        warn_of_parcels(&sales, console);
    }
    Ok(sales)
}

/// Remembers the first value that is given, and returns whether a later one equals it.
fn agrees<T: Clone + PartialEq>(known: &mut Option<T>, given: Option<&T>) -> bool {
    given.is_none_or(|given| known.get_or_insert_with(|| given.clone()) == given)
}

/// Gives each `key:KEY` the buyer and region of the row with that key and item. Of several such
/// rows, it means that of its own buyer.
fn resolve_keys(sales: &mut [PaidSale]) -> Result<(), CliError> {
    let mut scopes: BTreeMap<_, Vec<KeyScope>> = BTreeMap::new();
    for PaidSale { scope, .. } in sales.iter().filter(|it| it.kind == RowKind::Paid) {
        scopes.entry((scope.name.clone(), scope.key.clone())).or_default().push(scope.clone());
    }
    for PaidSale { row, predecessor, .. } in sales {
        let Some(SalePredecessor { hold: PredecessorName::Key(named), .. }) = predecessor else {
            continue;
        };
        match scopes.get(&(named.name.clone(), named.key.clone())).map_or(&[][..], Vec::as_slice) {
            [only] => **named = only.clone(),
            several if several.contains(named) => {}
            others => {
                return Err(CliError::Usage(format!(
                    "row {row}: `replaces` must name one row of its item, but {} have the key \
                     {:?}. Give that sale a row too, or name its id. If another item came back, \
                     name it in `returns_item`; nothing was written",
                    others.len(),
                    named.key
                )));
            }
        }
    }
    Ok(())
}

/// Names the first exchange for which the file cannot say whether its units had shipped.
fn warn_of_parcels(sales: &[PaidSale], console: Console) {
    let in_part = sales.iter().filter(|sale| (1..sale.quantity).contains(&sale.shipped));
    let items: BTreeSet<_> = in_part.map(|sale| &sale.scope.name).collect();
    let takes_from_parcel = |sale: &&PaidSale| match sale.exchange().map(|it| &it.hold) {
        Some(PredecessorName::Key(old)) => items.contains(&old.name),
        Some(PredecessorName::Id(_)) => items.contains(&sale.scope.name),
        None => false,
    };
    if let Some(PaidSale { row, .. }) = sales.iter().find(takes_from_parcel) {
        console.message(&format!(
            "note: row {row} may exchange units of an order that has shipped in part. `returns` \
             takes unshipped units first. If a parcel came back instead, check what is left to ship"
        ));
    }
}

fn flag_of(row: &TableRow<'_>, column: &'static str) -> Result<Option<bool>, SheetError> {
    let read = |text| match text {
        // PostgreSQL exports these.
        "t" | "f" => Ok(text == "t"),
        _ => cells::flag(text).map_err(|rule| row.error(column, rule)),
    };
    filled(row, column).map(read).transpose()
}

fn sale_of(row: &TableRow<'_>, default_tenant: &str) -> Result<PaidSale, SheetError> {
    let read_name = |column| row.name(column, NameRule::of(column));
    let name = |column| filled(row, column).map(|_| read_name(column)).transpose();
    let tenant = name("tenant")?.unwrap_or_else(|| default_tenant.to_owned());
    let key = name("key")?.ok_or_else(|| row.error("key", "is empty: give the placement's key"))?;
    let key = unquoted(&key).unwrap_or(&key).to_owned();
    let seats = seats_of(row, "seats")?;
    let quantity = match filled(row, "quantity") {
        Some(text) => cells::number(text, 1, UNITS_MAX).map_err(|it| row.error("quantity", &it))?,
        None if seats.is_empty() => return Err(row.error("quantity", "is needed without `seats`")),
        None => seats.len() as u64,
    };
    if !seats.is_empty() && quantity != seats.len() as u64 {
        return Err(row.error("quantity", &format!("must be the number of seats, {}", seats.len())));
    }
    let region = name("region")?;
    let buyer = name("buyer")?;
    let scope = KeyScope { name: ItemName { tenant, item: row.item()? }, region, buyer, key };
    let mut sale = PaidSale::new(row.number(), scope, quantity, seats);
    if let Some(text) = filled(row, "shipped") {
        let rule = format!("must be the number of units that have left, from 0 to {quantity}");
        sale.shipped = cells::number(text, 0, quantity).map_err(|_| row.error("shipped", &rule))?;
    }
    sale.predecessor = predecessor_of(row, &sale.scope)?;
    sale.as_order = flag_of(row, "as_order")?.unwrap_or(false);
    let change = filled(row, "line_change").map(|text| cells::number(text, 0, 255)).transpose();
    let change = change.map_err(|rule| row.error("line_change", &rule))?;
    sale.kind = RowKind::of(flag_of(row, "line_included")?.unwrap_or(false), change);
    sale.shows_parts = row.text("line_included").is_some();
    if !sale.as_order {
        // An older file may use the column `order_reference` for something else.
        return Ok(sale);
    } else if sale.scope.buyer.is_none() {
        return Err(row.error("buyer", "is empty: an order has a buyer"));
    } else if filled(row, "order_reference").is_some_and(|text| text.len() > REFERENCE_BYTES_MAX) {
        let rule = format!("must have at most {REFERENCE_BYTES_MAX} bytes");
        return Err(row.error("order_reference", &rule));
    }
    sale.order_reference = filled(row, "order_reference").map(str::to_owned);
    Ok(sale)
}

/// Returns a cell, unless it is empty or the file lacks its column.
fn filled<'a>(row: &'a TableRow<'_>, column: &str) -> Option<&'a str> {
    row.text(column).filter(|it| !it.is_empty())
}

fn predecessor_of(
    row: &TableRow<'_>,
    own: &KeyScope,
) -> Result<Option<SalePredecessor>, SheetError> {
    let mut returned = 0;
    let mut seats = Vec::new();
    if let Some(text) = filled(row, "returns") {
        if let Ok(units) = cells::number(text, 0, UNITS_MAX) {
            returned = units;
        } else {
            seats = seats_of(row, "returns")?;
            returned = seats.len() as u64;
            if seats.len() > HOLD_UNITS_MAX || seats.iter().any(|seat| !seat.contains('.')) {
                let rule = format!("must be a number of units, or up to {HOLD_UNITS_MAX} seats");
                return Err(row.error("returns", &rule));
            }
        }
    }
    let mut own = own.clone();
    if filled(row, "returns_item").is_some() {
        own.name.item = row.name("returns_item", NameRule::of("item"))?;
    }
    let name = |text: &str| match text.strip_prefix("key:").map(str::trim) {
        Some(key) => Ok(PredecessorName::Key(Box::new(KeyScope { key: key.into(), ..own }))),
        None => text.parse().map(PredecessorName::Id),
    };
    let restock = flag_of(row, "returns_restock")?.filter(|_| returned > 0);
    match filled(row, "replaces").map(name) {
        Some(Ok(hold)) => Ok(Some(SalePredecessor { hold, returned, seats, restock })),
        Some(Err(_)) => {
            Err(row.error("replaces", "must be the id of a hold, as in `hld_3f…`, or `key:KEY`"))
        }
        None if returned == 0 => Ok(None),
        None => Err(row.error("returns", "needs the id of the hold that gave back, in `replaces`")),
    }
}

fn seats_of(row: &TableRow<'_>, column: &'static str) -> Result<Vec<String>, SheetError> {
    let seats = seats_in(row.text(column).unwrap_or_default());
    let seats = seats.into_iter().map(|seat| NameRule::Unicode.read(seat.into()).map(String::from));
    seats.collect::<Result<_, _>>().map_err(|rule| row.error(column, rule))
}

/// Splits a list of seats. A space separates only whole ids, because a section's name may have one.
fn seats_in(text: &str) -> Vec<&str> {
    let parts = text.trim_matches(['[', ']', '{', '}']).split([',', ';', '|', '\n']);
    let parts = parts.map(|part| part.trim().trim_matches('"')).filter(|part| !part.is_empty());
    let split = |part| {
        let words: Vec<&str> = str::split_whitespace(part).collect();
        if words.iter().all(|word| word.contains('.')) { words } else { vec![part] }
    };
    parts.flat_map(split).collect()
}

/// Adds a further row of the same item and key: a line of an order, or more seats of one hold.
fn merge(first: &mut PaidSale, other: PaidSale, row: &TableRow<'_>) -> Result<(), SheetError> {
    first.as_order |= other.as_order;
    let is_counted = other.seats.is_empty();
    if is_counted != first.seats.is_empty() || (is_counted && !first.as_order) {
        let rule = format!(
            "has the same item and buyer in row {}: give each hold one row with all its units",
            first.row
        );
        return Err(row.error("key", &rule));
    }
    let new: Vec<_> = other.seats.into_iter().filter(|seat| !first.seats.contains(seat)).collect();
    first.paid_at = first.paid_at.or(other.paid_at);
    first.order_reference = first.order_reference.take().or(other.order_reference);
    let lines = if first.as_order { ORDER_LINES_MAX } else { 1 };
    if first.seats.len() + new.len() > HOLD_UNITS_MAX * lines {
        let rule =
            format!("has more than the {HOLD_UNITS_MAX} seats of one hold, from row {}", first.row);
        return Err(row.error("key", &rule));
    }
    if other.predecessor.is_some() && first.predecessor != other.predecessor {
        let rule = format!("must be empty or as in row {}, and so must `returns`", first.row);
        return Err(row.error("replaces", &rule));
    }
    let units = if is_counted { other.quantity } else { new.len() as u64 };
    // Many exports have a row for each seat. A file with `line_change` has a row for each line.
    let is_line = is_counted || units > 1 || row.text("line_change").is_some();
    if first.as_order && units > 0 && (is_line || !first.line_units.is_empty()) {
        first.line_units.extend(first.line_units.is_empty().then_some(first.quantity));
        first.line_units.push(units);
    }
    first.shipped += other.shipped.min(units);
    first.quantity += units;
    first.seats.extend(new);
    if first.line_units.len() > ORDER_LINES_MAX || first.quantity > UNITS_MAX {
        return Err(row.error("key", "has more lines or units than an order can have"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seats_are_split_as_people_and_databases_list_them() {
        for text in ["A.1 A.2", "A.1,A.2", " A.1; A.2 ;", r#"["A.1", "A.2"]"#, "{A.1,A.2}"] {
            assert_eq!(seats_in(text), ["A.1", "A.2"], "{text}");
        }
        assert_eq!(
            seats_in("Grand Tier.B.4, Grand Tier.B.5"),
            ["Grand Tier.B.4", "Grand Tier.B.5"]
        );
        assert!(seats_in("").is_empty());
    }
}
