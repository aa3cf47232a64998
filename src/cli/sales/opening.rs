//! The opening balance of a restored or recovered cluster, whose events begin after its sales.
//!
//! Its rows and those of all later exports add up to each item's `sold`.

use std::io::{self, Write};

use holdfast_client::api::Timestamp;
use holdfast_ledger::{BucketRef, Found, HoldView, Homes, ItemName, Ledger, Query};

use super::row::{COLUMNS, header};
use crate::item::sheet::cells::{Delimiter, quoted};
use crate::item::sheet::guard::UserCell;

/// Writes a row for each remembered sale, and one for the forgotten sales of each bucket.
pub(crate) fn write(ledgers: &[Ledger], out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "{},tenant", header(Delimiter::Comma).trim_end())?;
    let now = ledgers.iter().map(Ledger::now).max().unwrap_or_default().0;
    let time = quoted(&Timestamp(now).to_string());
    let mut number = 0_u64;
    for (bucket, forgotten, sales) in ledgers.iter().flat_map(Ledger::sales_by_bucket) {
        // An item that is deleted, or that its home shard has lost, has no `sold`.
        let Some(name) = name_at_home(ledgers, bucket) else { continue };
        let forgotten = (forgotten > 0).then_some((forgotten, None));
        for (units, hold) in forgotten.into_iter().chain(sales.map(|it| (it.sold, Some(it)))) {
            number += 1;
            let order = hold.as_ref().and_then(|line| order_of(line, ledgers));
            let cells = COLUMNS.map(|column| match column {
                "time" => time.clone(),
                "event" => UserCell::Text(&format!("opening_{now}_{number}")).guarded(),
                "type" => quoted("opening"),
                "item" => UserCell::Text(&name.item).guarded(),
                "units" | "units_kept" => units.to_string(),
                _ => {
                    let own = hold.as_ref().and_then(|it| text_of(it, column));
                    let text = own.or_else(|| inherited_text(order.as_ref()?, column));
                    UserCell::Text(&text.unwrap_or_default()).guarded()
                }
            });
            writeln!(out, "{},{}", cells.join(","), UserCell::Text(&name.tenant).guarded())?;
        }
    }
    Ok(())
}

fn name_at_home(ledgers: &[Ledger], bucket: BucketRef) -> Option<ItemName> {
    let name = ledgers.iter().find_map(|ledger| ledger.name_at(bucket))?;
    ledgers.get(usize::from(Homes::among(ledgers).of(name.borrowed()).0))?.name_at(bucket)
}

fn order_of(line: &HoldView, ledgers: &[Ledger]) -> Option<Box<HoldView>> {
    let id = line.cart_of_line()?;
    let query = Query::Hold { id, tenant: line.name.tenant.clone() };
    let home = Homes::among(ledgers).of_item(&line.name.tenant, id.home);
    let Found::Hold(cart) = ledgers.get(usize::from(home.0))?.run_query(&query) else {
        return None;
    };
    (!cart.has_own_units()).then_some(cart)
}

/// Returns the value that an order gives to a line without its own, as in an export.
fn inherited_text(order: &HoldView, column: &str) -> Option<String> {
    match column {
        "reference" => order.reference.clone().or_else(|| order.note.clone()),
        "confirm_reference" | "replaces" => text_of(order, column),
        _ => None,
    }
}

fn text_of(hold: &HoldView, column: &str) -> Option<String> {
    let facts = hold.facts.as_deref();
    match column {
        "region" => Some(hold.region.clone()),
        "hold" => Some(hold.id.to_string()),
        "cart" => Some(facts?.line.map(|it| it.cart).or(hold.cart().map(|_| hold.id))?.to_string()),
        "buyer" => hold.buyer.clone(),
        "reference" => hold.reference.clone(),
        "confirm_reference" => hold.note.clone(),
        "seats" | "seats_kept" => Some(facts?.units.as_ref()?.join(", ")),
        "replaces" => Some(facts?.replaces?.to_string()),
        "included" => hold.is_part().then(|| "yes".to_owned()),
        _ => None,
    }
}
