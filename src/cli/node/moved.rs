//! `holdfast node moved`: confirms new addresses that a paused cluster cannot record by itself.

use std::time::Duration;

use clap::Args;
use holdfast_client::Client;
use holdfast_client::api::{NodeDone, NodeList};
use holdfast_server::runtime::{now, sleep};
use http::Method;
use serde_json::json;

use crate::CliError;
use crate::output::Console;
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

fn parse_move(text: &str) -> Result<NodeMove, String> {
    let shape = "give the node's id and its peer address, as in 3=10.0.0.9:7201";
    let (node, peer_addr) = text.split_once('=').ok_or(shape)?;
    if peer_addr.contains("://") {
        return Err(format!("this is a URL: {shape}"));
    }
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
        for NodeMove { node, peer_addr } in &self.moves {
            let path = format!("/admin/v1/nodes/{node}/address");
            let body = json!({"peer_addr": peer_addr, "old_process_is_gone": true});
            let answer: NodeDone = decode(&send(client, Method::POST, &path, Some(&body)).await?)?;
            console.message(&answer.done);
        }
        let deadline = now() + Duration::from_millis(self.wait_ms);
        while !self.are_recorded(client).await {
            if now() >= deadline {
                return Err(CliError::Unavailable(
                    "the cluster has not recorded the addresses yet. That needs a majority, and \
                     each address as the node's `peer.advertise` spells it: see `holdfast status`"
                        .to_owned(),
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
        console.object(&json!({"done": "the cluster has recorded the addresses"}));
        Ok(())
    }

    /// Returns whether the roster has every address. It cannot be read without a majority.
    async fn are_recorded(&self, client: &Client) -> bool {
        let Ok(answer) = client.get("/admin/v1/nodes").await else { return false };
        let Ok(list) = decode::<NodeList>(&answer.body) else { return false };
        self.moves.iter().all(|NodeMove { node, peer_addr }| {
            list.nodes.iter().any(|seat| seat.id == *node && seat.peer_addr == *peer_addr)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn move_is_an_id_and_a_peer_address() {
        let expected = NodeMove { node: 3, peer_addr: "[::1]:7201".to_owned() };
        assert_eq!(parse_move("3=[::1]:7201"), Ok(expected));
        for wrong in ["3", "n3=host:7201", "3=http://host:7101"] {
            assert!(parse_move(wrong).is_err_and(|why| why.contains("3=10.0.0.9:7201")), "{wrong}");
        }
    }
}
