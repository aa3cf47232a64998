//! `/admin/v1/access`: the cluster's access mode, and each node's state.

use holdfast_client::api::ProblemKind;
use holdfast_ledger::{Command, SetAccess};
use utoipa::openapi::Required;

use super::bodies::{AccessStatus, AnonymousBody, ModeBody, ModeName, NodeAccess};
use super::problems::{MISSING, UNAUTHENTICATED};
use super::{access_change_doc, access_read_doc};
use crate::http::admin::all_views;
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::runtime;
use crate::service::SURVEY_TIMEOUT;

/// `GET /admin/v1/access`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let survey = state.gateway.survey_access(true, call.deadline()?).await;
    let mark = state.access.mark();
    let mut status = AccessStatus {
        mode: mark.into(),
        revision: mark.revision,
        nodes: Vec::new(),
        silent_nodes: survey.lacking(|_| true).iter().map(|node| node.0).collect(),
        anonymous_callers: Vec::new(),
    };
    for (node, report) in survey.reports {
        let Some(report) = report else { continue };
        status.nodes.push(NodeAccess {
            node: node.0,
            mode: report.known.into(),
            revision: report.applied,
            current: report.is_current,
            api_tls: report.has_api_tls,
            peer_tls: report.requires_peer_tls,
        });
        status.anonymous_callers.extend(report.anonymous.into_iter().map(|one| AnonymousBody {
            node: node.0,
            address: one.address.map(|address| address.to_string()),
            tenant: one.tenant,
            user_agent: one.user_agent,
            calls: one.calls,
            last_at: response::time(one.last_at),
        }));
    }
    response::ok(&status)
}

pub(crate) fn read_doc() -> RouteDoc {
    access_read_doc::<AccessStatus>(
        "Shows the access mode, each node's state and callers without a token",
    )
}

/// `PUT /admin/v1/access`
pub(crate) async fn put(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let mode = match &*call.fields()?.parse(|fields| fields.required().text("mode", 16))? {
        "open" => ModeName::Open,
        "required" => ModeName::Required,
        _ => return Err(HttpError::invalid("mode", "must be `open` or `required`")),
    };
    let required = mode == ModeName::Required;
    if required && call.clearance.principal.is_anonymous() {
        let detail = "Send this call with an `operate` token or this node's operator token \
                      (`--token-file`), to show that you will not be locked out.";
        return Err(HttpError::new(UNAUTHENTICATED, detail).with_reason(MISSING));
    }
    if !required {
        refuse_exposure(state, call).await?;
    }
    let detail = serde_json::to_string(&ModeBody { mode }).unwrap_or_default();
    state.set_access(call, Command::SetAccess(SetAccess::Mode { required }), detail).await
}

/// Refuses to open a cluster in which a node listens beyond the loopback without `--insecure`. A
/// node that does not answer stays closed by itself.
async fn refuse_exposure(state: &HttpState, call: &HttpCall) -> Result<(), HttpError> {
    let views = all_views(state, call.deadline()?.min(runtime::now() + SURVEY_TIMEOUT)).await;
    let insisting = views.iter().filter(|view| view["insists_on_tokens"] == true);
    let nodes = Vec::from_iter(insisting.map(|view| view["node"].to_string())).join(", ");
    if nodes.is_empty() {
        return Ok(());
    }
    let detail = format!(
        "These nodes listen beyond the loopback: {nodes}. Anyone who reaches one would have full \
         rights. If you mean that, restart each with `serve --insecure` first."
    );
    Err(HttpError::new(ProblemKind::ClusterRefused, detail).with_reason("exposed"))
}

pub(crate) fn put_doc() -> RouteDoc {
    access_change_doc("Sets the access mode; `required` needs a token even on an open cluster")
        .body::<ModeBody>(Required::True)
}
