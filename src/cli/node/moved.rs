//! `holdfast node moved`: confirms new addresses that a paused cluster cannot record by itself.

use std::time::Duration;

use clap::Args;
use holdfast_client::Client;
use holdfast_client::api::NodeList;
use holdfast_server::runtime::{sleep, timeout};
use http::Method;
use serde::Deserialize;
use serde_json::json;

use crate::CliError;
use crate::output::Console;
use crate::output::format::listed;
use crate::request::send;
use crate::response::decode;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Clone, Args)]
pub(crate) struct MovedArgs {
    /// A node's id and its new peer address.
    #[arg(required = true, value_name = "ID=HOST:PORT", value_parser = parse_move)]
    moves: Vec<NodeMove>,
    /// Confirm that no process runs on a copy of these nodes' data, and that none will.
    #[arg(long)]
    old_process_is_gone: bool,
    /// How long to wait until the cluster has recorded the addresses, in ms.
    #[arg(long, default_value_t = 20_000, value_name = "MS")]
    wait_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct NodeMove {
    node: u64,
    peer_addr: String,
}

/// A node's answer to a confirmation.
#[derive(Debug, Deserialize)]
struct MoveAnswer {
    peer_addr: String,
    informed: Vec<u64>,
}

fn parse_move(text: &str) -> Result<NodeMove, String> {
    let shape = "give the node's id and its peer address, as in 3=10.0.0.9:7201";
    let (node, peer_addr) = text.split_once('=').ok_or(shape)?;
    if peer_addr.contains("://") {
        return Err(format!("this is a URL: {shape}"));
    }
    let port = peer_addr.trim().rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
    port.ok_or(shape)?;
    let node = node.trim().parse().map_err(|_| shape)?;
    Ok(NodeMove { node, peer_addr: peer_addr.trim().to_owned() })
}

impl MovedArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        if !self.old_process_is_gone {
            return Err(CliError::Usage(
                "a node and a copy of it could each complete a majority, and sell a unit twice. \
                 Make sure that the old process has stopped and cannot start again, then add \
                 --old-process-is-gone"
                    .to_owned(),
            ));
        }
        let mut advertised = Vec::new();
        for named in self.moves {
            let node = named.node;
            let path = format!("/admin/v1/nodes/{node}/address");
            let body = json!({"peer_addr": named.peer_addr, "old_process_is_gone": true});
            let confirmation = decode(&send(client, Method::POST, &path, Some(&body)).await?)?;
            console.message(&describe(&named, &confirmation));
            advertised.push(NodeMove { node, peer_addr: confirmation.peer_addr });
        }
        let recorded = async {
            while !are_recorded(client, &advertised).await {
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(Duration::from_millis(self.wait_ms), recorded).await.map_err(|_| {
            CliError::Unavailable(
                "no majority has recorded the addresses yet. Start the nodes that are down. If \
                 further nodes have moved, repeat the command with all of them, as in 1=HOST:PORT \
                 2=HOST:PORT"
                    .to_owned(),
            )
        })?;
        console.object(&json!({"done": "the cluster has recorded the addresses"}));
        Ok(())
    }
}

/// Tells the operator what became of the address that they named.
fn describe(named: &NodeMove, confirmation: &MoveAnswer) -> String {
    let NodeMove { node, peer_addr: named } = named;
    let MoveAnswer { peer_addr: advertised, informed } = confirmation;
    if informed.is_empty() {
        return format!(
            "node {node} has not moved: it advertises {advertised}, and answers there. The cluster \
             does not keep {named}. To move the node, change its `peer.advertise`"
        );
    }
    let informed = listed(informed);
    if named == advertised {
        return format!("node {node} is at {advertised}; these nodes know: {informed}");
    }
    format!(
        "node {node} answers at {named}, but advertises {advertised}. These nodes call {named} \
         only until the advertised address takes over: {informed}. If that address is wrong, \
         change the node's `peer.advertise`"
    )
}

/// Returns whether the roster has every address. It cannot be read without a majority.
async fn are_recorded(client: &Client, moves: &[NodeMove]) -> bool {
    let Ok(answer) = client.get("/admin/v1/nodes").await else { return false };
    let Ok(list) = decode::<NodeList>(&answer.body) else { return false };
    moves.iter().all(|NodeMove { node, peer_addr }| {
        list.nodes.iter().any(|seat| seat.id == *node && seat.peer_addr == *peer_addr)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn move_is_an_id_and_a_peer_address() {
        let expected = NodeMove { node: 3, peer_addr: "[::1]:7201".to_owned() };
        assert_eq!(parse_move("3=[::1]:7201"), Ok(expected));
        for wrong in ["3", "3=host", "n3=host:7201", "3=http://host:7101"] {
            assert!(parse_move(wrong).is_err_and(|why| why.contains("3=10.0.0.9:7201")), "{wrong}");
        }
    }
}
