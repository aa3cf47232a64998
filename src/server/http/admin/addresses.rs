//! The operator's confirmation of a member's new peer address.

use holdfast_client::api::ProblemKind;
use holdfast_ledger::NodeId;
use serde::Serialize;
use utoipa::ToSchema;
use utoipa::openapi::Required;

use super::bootstrap::TEXT_BYTES_MAX;
use super::nodes::number;
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::request::fields::Fields;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::runtime;

/// Where a member runs now (`POST /admin/v1/nodes/{id}/address`).
#[derive(Debug, ToSchema)]
struct ConfirmedAddress {
    /// The node's new address for other nodes, as `host:port`.
    peer_addr: String,
    /// Must be true: no process runs on a copy of the node's data, and none will.
    old_process_is_gone: bool,
}

/// The effect of a confirmed address.
#[derive(Debug, Serialize, ToSchema)]
struct AddressInUse {
    /// The address as the node advertises it. `GET /admin/v1/nodes` shows it once it is recorded.
    peer_addr: String,
    /// The nodes that were reached, and call the new address from now on.
    /// Empty if the node has not moved, and answers at its recorded address too.
    informed: Vec<u64>,
}

fn read(fields: &mut Fields<'_>) -> Option<ConfirmedAddress> {
    let peer_addr = fields.required().address("peer_addr", TEXT_BYTES_MAX);
    let old_process_is_gone = fields.required().boolean("old_process_is_gone");
    Some(ConfirmedAddress { peer_addr: peer_addr?, old_process_is_gone: old_process_is_gone? })
}

/// `POST /admin/v1/nodes/{id}/address`
pub(crate) async fn confirm(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let node = NodeId(number(call, "node")?);
    let ConfirmedAddress { peer_addr, old_process_is_gone } = call.fields()?.parse(read)?;
    if !old_process_is_gone {
        let detail = "A node and a copy of it could each complete a majority. Stop the old \
                      process for good, and send `old_process_is_gone: true`.";
        let refusal = HttpError::new(ProblemKind::ClusterRefused, detail);
        return Err(refusal.with_reason("old-process-is-gone"));
    }
    let confirmed = state.node.confirm_address(node, peer_addr);
    let moved =
        runtime::timeout_at(call.deadline()?, confirmed).await.map_err(|runtime::Elapsed| {
            let detail =
                "Some nodes may have the address. Repeat the call, with a deadline of 2 s.";
            HttpError::new(ProblemKind::OutcomeUnknown, detail)
        })??;
    let informed = moved.informed.iter().map(|node| node.0).collect();
    response::ok(&AddressInUse { peer_addr: moved.peer_addr, informed })
}

pub(crate) fn confirm_doc() -> RouteDoc {
    RouteDoc::change("nodes", "Confirms the new address of a node that a majority needs")
        .body::<ConfirmedAddress>(Required::True)
        .returns::<AddressInUse>(
            200,
            "Confirmed. The address is recorded once a majority has formed.",
        )
        .or(&[ProblemKind::NotFound])
}
