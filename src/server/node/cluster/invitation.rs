//! The node's side of `node add --machine`: a join whose messages the operator carries.

use std::sync::Arc;

use holdfast_client::api;

use super::error::BootstrapError;
use super::join;
use crate::node::controller::NodeController;
use crate::routing::uuid_hex;

impl NodeController {
    /// Returns this node's request to join. A repeated call returns the same request.
    pub(crate) async fn accept_invitation(&self, token: &str) -> Result<api::Join, BootstrapError> {
        let _one = self.changing.lock().await;
        let claim = if self.identity()?.is_none() { self.join_request(token)? } else { None };
        let claim = claim.ok_or(BootstrapError::NotEmpty)?;
        serde_json::from_value(claim).map_err(BootstrapError::InvalidMessage)
    }

    /// Starts as the admitted node. The admission must name this node's log: otherwise a machine
    /// could take the id, and with it the vote, of another.
    pub(crate) async fn accept_admission(
        self: Arc<NodeController>,
        response: serde_json::Value,
    ) -> Result<(), BootstrapError> {
        let api::Joined { node, members, .. } =
            serde_json::from_value(response.clone()).map_err(BootstrapError::InvalidMessage)?;
        let own_log = {
            let _one = self.changing.lock().await;
            match self.identity()? {
                Some(identity) => Some(identity.log_uuid),
                None if join::is_in_progress(self.disk(), self.dir()) => self.joining_log_uuid()?,
                None => None,
            }
        };
        let own_log = uuid_hex(&own_log.ok_or(BootstrapError::NotInvited)?);
        if !members.iter().any(|member| member.node == node && member.log_uuid == own_log) {
            return Err(BootstrapError::AdmissionOfAnother);
        }
        self.start_as_admitted(response).await
    }
}
