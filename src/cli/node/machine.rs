//! `--machine`: brings in an empty node that already runs, such as a pod with fixed arguments.
//!
//! The command carries the messages of `serve --join` in both directions. The node therefore never
//! dials a URL from a request, and need not trust the certificates of the cluster's API.

use holdfast_client::Client;
use holdfast_client::api::JoinInvitation;
use http::Method;
use serde_json::{Value, json};

use crate::request::send;
use crate::status::view::NodeView;
use crate::{CliError, GlobalArgs};

/// A running node that belongs to no cluster.
pub(super) struct EmptyMachine {
    url: String,
    client: Client,
}

impl EmptyMachine {
    /// Checks that the node responds, accepts the caller's token and is empty.
    pub(super) async fn find(global: &GlobalArgs, url: &str) -> Result<EmptyMachine, CliError> {
        let client = global.client_for(&[url.to_owned()])?;
        let view = NodeView::fetch(&client).await.inspect_err(|_| {
            global.console().message(&format!("cannot use the node at {url}; it was not added"));
        })?;
        let node = view.node;
        if node != 0 {
            return Err(CliError::Broken(format!(
                "refused: {url} is not empty: it has the data of node {node}. If that node was \
                 removed, start it again with an empty data directory. It was not added"
            )));
        }
        Ok(EmptyMachine { url: url.to_owned(), client })
    }

    /// Makes the node a member with the join token of `operation`. Every step is idempotent.
    pub(super) async fn bring_in(
        &self,
        cluster: &Client,
        operation: u64,
        token: &str,
    ) -> Result<(), CliError> {
        let admitted = match self.request_admission(cluster, token).await {
            Ok(admitted) => admitted,
            Err(failure) => {
                // Nobody else has the token, so the operation would wait in vain.
                let path = format!("/admin/v1/operations/{operation}/cancel");
                let cancelled = send(cluster, Method::POST, &path, None).await;
                return Err(if cancelled.is_ok() { failure } else { self.stuck(&failure) });
            }
        };
        let started = send(&self.client, Method::POST, "/admin/v1/admission", Some(&admitted));
        started.await.map(drop).map_err(|failure| self.stuck(&failure))
    }

    async fn request_admission(&self, cluster: &Client, token: &str) -> Result<Value, CliError> {
        let body = json!(JoinInvitation { token: token.to_owned() });
        let claim = send(&self.client, Method::POST, "/admin/v1/invitation", Some(&body)).await?;
        send(cluster, Method::POST, "/admin/v1/join", Some(&claim)).await
    }

    fn stuck(&self, failure: &CliError) -> CliError {
        CliError::Unavailable(format!(
            "{} may not have joined: {failure}\nCheck `holdfast node list` first. If the \
             operation is stuck, cancel it or remove its node, and empty the machine",
            self.url
        ))
    }
}
