//! Sends rows of paid sales to `POST /v1/sales:check`, in groups that can be checked apart.

use std::collections::{BTreeMap, HashMap, HashSet};

use holdfast_client::api::Timestamp;
use holdfast_client::{CallError, Client};
use holdfast_ledger::KeyScope;
use holdfast_ledger::shop::paid::{
    PaidSale, PredecessorName, RowKind, SalePredecessor, key_family,
};
use holdfast_server::http::{CheckResult, CheckWarning, SalesCheckBody};
use http::Method;
use serde_json::{Value, json};

use crate::CliError;
use crate::json::without_nulls;
use crate::response::decode;

/// Rows whose results may depend on each other.
pub(super) type RowGroup<'a> = Vec<&'a PaidSale>;

/// Groups the rows that have nearly the same key, or the same buyer and reference.
pub(super) fn groups<'a>(sales: &[&'a PaidSale]) -> Vec<RowGroup<'a>> {
    fn root(parents: &mut [usize], mut at: usize) -> usize {
        while parents[at] != at {
            parents[at] = parents[parents[at]];
            at = parents[at];
        }
        at
    }
    let mut keys = HashMap::new();
    let mut references = HashMap::new();
    let mut parents = Vec::new();
    for (at, sale) in sales.iter().enumerate() {
        parents.push(*keys.entry(key_family(&sale.scope.key)).or_insert(at));
        if let Some(reference) = &sale.order_reference {
            let other = *references.entry((&sale.scope.buyer, reference)).or_insert(at);
            let own = root(&mut parents, at);
            parents[own] = root(&mut parents, other);
        }
    }
    let mut groups: BTreeMap<_, RowGroup<'a>> = BTreeMap::new();
    for (at, sale) in sales.iter().enumerate() {
        groups.entry(root(&mut parents, at)).or_default().push(sale);
    }
    groups.into_values().collect()
}

/// Checks some rows. Ends at the first page for which `goes_on` is false, in which rows may be
/// pending.
pub(super) async fn check(
    client: &Client,
    sales: &[&PaidSale],
    goes_on: impl Fn(&SalesCheckBody) -> bool,
) -> Result<SalesCheckBody, CallError> {
    let mut body = json!({"rows": Vec::from_iter(sales.iter().copied().map(row_body))});
    let mut reasons = HashMap::new();
    let mut misspelt = HashSet::new();
    loop {
        let sent =
            client.send(Method::POST, "/v1/sales:check", Some(&body), None, client.deadline());
        let mut page: SalesCheckBody = decode(&sent.await?.body)?;
        if page.rows.len() != sales.len() {
            return Err(CallError::Invalid("the node has not checked every row".to_owned()));
        }
        // A page reports only its own findings, so those of earlier pages are carried over.
        for row in &mut page.rows {
            if row.result == CheckResult::Doubtful {
                row.why = reasons.entry(row.row).or_insert(row.why.take()).clone();
            }
            if row.warnings.contains(&CheckWarning::Misspelt) {
                misspelt.insert(row.row);
            } else if misspelt.contains(&row.row) {
                row.warnings.push(CheckWarning::Misspelt);
            }
        }
        match &page.next_cursor {
            Some(cursor) if goes_on(&page) => body["cursor"] = json!(cursor),
            Some(_) | None => return Ok(page),
        }
    }
}

/// Explains a failure that all further calls would meet too.
pub(super) fn check_failure(error: CallError) -> CliError {
    match error {
        CallError::Refused(problem) if matches!(problem.status, 404 | 405) => CliError::Broken(
            "the node cannot compare paid sales, so the remaining ones were not sent. Upgrade it \
             to this build or give --url only upgraded nodes, or run `sales record` of the node's \
             own build"
                .to_owned(),
        ),
        CallError::Unavailable(last) | CallError::Unknown { last, .. } => {
            CliError::Unavailable(format!("{last}. Run the command again"))
        }
        CallError::Refused(_) | CallError::Invalid(_) => error.into(),
    }
}

fn row_body(sale: &PaidSale) -> Value {
    let KeyScope { name, region, buyer, key } = &sale.scope;
    without_nulls(json!({
        "row": sale.row,
        "item": name.item,
        "key": key,
        "buyer": buyer,
        "region": region,
        "quantity": sale.quantity,
        "seats": Some(&sale.seats).filter(|seats| !seats.is_empty()),
        "lines": Some(&sale.line_units).filter(|lines| lines.len() > 1),
        "line_included": sale.shows_parts.then_some(sale.kind == RowKind::Part),
        "line_change": if let RowKind::Change(number) = sale.kind { Some(number) } else { None },
        "shipped": sale.shipped,
        "as_order": sale.as_order,
        "order_reference": sale.order_reference,
        "checkout_paid_at": sale.paid_at.map(|time| Timestamp(time.0)),
        "checkout_refunded": sale.is_refunded,
        "replaces": sale.predecessor.as_ref().map(predecessor_body),
    }))
}

fn predecessor_body(SalePredecessor { hold, returned, seats, restock }: &SalePredecessor) -> Value {
    let mut body = match hold {
        PredecessorName::Id(id) => json!({"hold": id.to_string()}),
        PredecessorName::Key(it) => {
            json!({"item": it.name.item, "key": it.key, "buyer": it.buyer, "region": it.region})
        }
    };
    body["returns"] = json!(returned);
    body["restock"] = json!(restock);
    body["seats"] = json!(Some(seats).filter(|seats| !seats.is_empty()));
    without_nulls(body)
}
