//! Item operations: the progress of a change that must reach every shard of an item.
//!
//! An operation's id is the item number and the layout version. All its state is on the home shard,
//! so it survives node failures and any node can report it. The home shard's leader resends the
//! change until every shard has acknowledged it. The operation also runs while stock is on its way
//! to a floor.

use holdfast_client::api;
use holdfast_ledger::ItemView;

use super::layout::ItemLevels;
use super::spread;
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::{HttpError, not_found};
use crate::http::request::{HttpCall, percent_encode};
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::shard::Consistency;

const RUNNING: &str = "running";

/// Splits an operation id into item number and layout version.
fn parts_of(name: &str) -> Option<(u64, u64)> {
    let (number, version) = name.split_once('-')?;
    Some((number.parse().ok()?, version.parse().ok()?))
}

/// Returns the path of the operation that propagates an item's current layout version.
pub(crate) fn path(item: &ItemView) -> String {
    let name = percent_encode(&item.name.item);
    format!("/v1/items/{name}/operations/{}-{}", item.number.0, item.config)
}

/// `GET /v1/items/{item}/operations/{operation}`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let name = call.item()?;
    let unknown = || HttpError::from(not_found("operation"));
    let operation = call.id_in_path(4, "operation")?;
    let (number, version) = parts_of(&operation).ok_or_else(unknown)?;
    let item = spread::read(state, call, &name).await?.ok_or_else(unknown)?;
    if item.number.0 != number || item.config < version {
        return Err(unknown());
    }
    let mut progress = progress(&item, operation, version);
    let has_floor = item.region_list.iter().any(|region| region.floor > 0);
    if has_floor && progress.steps.iter().all(|step| step.done) {
        let levels = ItemLevels::read(state, call, &name, Consistency::Leader).await?;
        if levels.layout().is_filling_floor() {
            progress.state = RUNNING.to_owned();
        }
    }
    response::ok(&progress)
}

pub(crate) fn read_doc() -> RouteDoc {
    RouteDoc::read("layout", "Tracks the propagation of a change to an item's shards")
        .returns::<api::ItemOperation>(200, "The progress. Operations survive node failures.")
}

fn progress(item: &ItemView, id: String, version: u64) -> api::ItemOperation {
    let home = api::ItemStep { shard: item.home_shard().0, version: item.config, done: true };
    let step = |copy: &holdfast_ledger::CopyView| api::ItemStep {
        shard: copy.shard.0,
        version: copy.revision,
        done: copy.revision >= version,
    };
    let steps: Vec<api::ItemStep> =
        std::iter::once(home).chain(item.copies.iter().map(step)).collect();
    let is_done = steps.iter().all(|step| step.done);
    api::ItemOperation {
        id,
        item: item.name.item.clone(),
        version,
        state: if is_done { "done" } else { RUNNING }.to_owned(),
        steps,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operations_name_is_a_number_and_a_version_and_nothing_else() {
        assert_eq!(parts_of("12-7"), Some((12, 7)));
        for bad in ["", "-", "12", "12-", "-7", "12-7-1", "a-7", "12-b"] {
            assert_eq!(parts_of(bad), None, "{bad}");
        }
    }
}
