//! The files of history: their state on this node, and the end of one that is lost.

use holdfast_client::api::ProblemKind;
use holdfast_ledger::{Command, GiveUpVolume, ShardId};
use serde::Serialize;
use utoipa::ToSchema;

use crate::http::health::history::{self, HistoryReport};
use crate::http::holds::search::catch_up;
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::{HttpError, not_found};
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::routing::PossibleCopy;
use crate::service::VolumeFate;
use crate::shard::Consistency;

/// The history of every shard, as one node has it.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct NodeHistory {
    /// Each shard.
    shards: Vec<HistoryReport>,
}

/// The end of a volume.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct VolumeGivenUp {
    /// The rows that this call has forgotten; 0 if the shard has no such volume any more.
    forgotten: u64,
}

/// `GET /admin/v1/history`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    response::ok(&NodeHistory { shards: history::survey(state, &state.all_shards()?) })
}

pub(crate) fn read_doc() -> RouteDoc {
    RouteDoc::new("cluster", "Reads the state of this node's files of history")
        .returns::<NodeHistory>(200, "The history of each shard.")
        .or(&[ProblemKind::NotServing])
}

/// `DELETE /admin/v1/history/{shard}/{volume}`
pub(crate) async fn give_up(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let shards = state.all_shards()?;
    let deadline = call.deadline()?;
    let shard = call.id_in_path(3, "shard")?.parse().ok().map(ShardId);
    let shard = shard.filter(|it| shards.contains(it)).ok_or_else(|| not_found("shard"))?;
    let volume = call.id_in_path(4, "volume")?.parse().map_err(|_| not_found("volume"))?;
    // A replica that lags may not list the volume yet.
    catch_up(state, call, &[shard], Consistency::Leader).await?;
    let forgotten = match state.gateway.fate_of_volume(shard, volume, deadline).await? {
        VolumeFate::Unlisted => 0,
        VolumeFate::Kept(copy) => return Err(refusal(copy, volume)),
        VolumeFate::Lost { rows } => {
            state.change(call, Command::GiveUpVolume(GiveUpVolume { shard, volume })).await?;
            rows
        }
    };
    response::ok(&VolumeGivenUp { forgotten })
}

pub(crate) fn give_up_doc() -> RouteDoc {
    RouteDoc::change("cluster", "Forgets a volume of history for good, if every member lacks it")
        .returns::<VolumeGivenUp>(200, "The shard does not list the volume any more.")
}

fn refusal(copy: PossibleCopy, volume: u32) -> HttpError {
    let refused = |detail: String| HttpError::new(ProblemKind::ClusterRefused, detail);
    match copy {
        PossibleCopy::StoredOn(node) => refused(format!(
            "Node {node} has volume {volume}, so it was not given up. The other nodes fetch it; \
             `holdfast history` shows their progress."
        ))
        .with_reason("volume-is-lost"),
        PossibleCopy::UnknownOn(node) => refused(format!(
            "Node {node} may have volume {volume}, so it was not given up. That node does not \
             answer, or is catching up. Start it and try again. If its disk is gone, first run \
             `holdfast node replace {node}`."
        ))
        .with_reason("node-answers"),
    }
}
