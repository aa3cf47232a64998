//! Changes the access state, and reports which nodes enforce the change.

use axum::http::StatusCode;
use holdfast_client::api::ProblemKind;
use holdfast_ledger::cluster::access::{TENANTS_MAX, TOKENS_MAX};
use holdfast_ledger::{AccessReply, Answer, Command};

use super::audit::AuditDetail;
use super::bodies::AccessChange;
use crate::http::problem::{HttpError, Origin};
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;

impl HttpState {
    /// Commits a change and waits for the nodes. The flag is whether a quorum has confirmed it.
    pub(super) async fn propagate(
        &self,
        call: &HttpCall,
        change: Command,
    ) -> Result<(AccessChange, bool), HttpError> {
        let (answer, _) = self.change(&call.without_redirect(), change).await?;
        let Answer::Access(reply) = answer else { return Err(HttpError::unexpected(&answer)) };
        let revision = revision_of(reply)?;
        let survey = self.gateway.await_enforcement(revision, call.deadline()?).await;
        let pending = survey.lacking(|node| node.enforces(revision));
        let pending_nodes = pending.iter().map(|node| node.0).collect();
        Ok((AccessChange { revision, pending_nodes }, survey.confirms(revision)))
    }

    /// Commits a change. Responds with 200 if every node enforces it, or 202 if a quorum does.
    pub(super) async fn set_access(
        &self,
        call: &HttpCall,
        change: Command,
        detail: String,
    ) -> HandlerResult {
        let (done, is_confirmed) = self.propagate(call, change).await?;
        let mut response = if is_confirmed {
            let is_everywhere = done.pending_nodes.is_empty();
            let status = if is_everywhere { StatusCode::OK } else { StatusCode::ACCEPTED };
            response::json(status, &done, &Origin::default())
        } else {
            let detail = "The change is stored, but no majority of the nodes has confirmed that \
                          it is enforced. Repeat the call.";
            HttpError::new(ProblemKind::OutcomeUnknown, detail).into_response(&call.parts.uri)
        };
        response.extensions_mut().insert(AuditDetail(detail));
        Ok(response)
    }
}

fn revision_of(reply: AccessReply) -> Result<u64, HttpError> {
    let (reason, detail) = match reply {
        AccessReply::Done(revision) => return Ok(revision),
        AccessReply::NoSuchToken => {
            return Err(HttpError::new(ProblemKind::NotFound, "There is no token with this id."));
        }
        AccessReply::TokenRevoked => {
            ("token-revoked", "The token was revoked, which is final. Create a new one.".to_owned())
        }
        AccessReply::TooManyTokens => {
            ("too-many-tokens", format!("The limit is {TOKENS_MAX} tokens. Revoke one first."))
        }
        AccessReply::TooManyTenants => {
            ("too-many-tenants", format!("At most {TENANTS_MAX} tenants can have limits."))
        }
    };
    Err(HttpError::new(ProblemKind::ClusterRefused, detail).with_reason(reason))
}
