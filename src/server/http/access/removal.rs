//! Deletes a tenant, and frees its name.
//!
//! 1. Every node bars the name, so no further sale is acknowledged.
//! 2. The stock is checked. If it prevents the deletion, the name is opened again.
//! 3. One command makes the deletion final, and ends the tenant's tokens and webhooks.
//! 4. The items are deleted. The call keeps no state, so a repeat continues.

use axum::http::StatusCode;
use futures_util::future::join_all;
use holdfast_client::api::ProblemKind;
use holdfast_ledger::cluster::access::TenantStage;
use holdfast_ledger::events::EventCursor;
use holdfast_ledger::{Command, ROSTER_SHARD, RemoveTenant, TenantFigures, TenantStep};
use serde::Serialize;
use utoipa::ToSchema;

use super::access_change_doc;
use super::bodies::AccessChange;
use super::problems::barred;
use crate::http::holds::search::catch_up;
use crate::http::openapi::parameter::{one_of, query};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::body::ProblemBody;
use crate::http::problem::choices::CHOICE_REQUIRED;
use crate::http::problem::{HttpError, Origin};
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult};
use crate::http::sales::require_sale_times;
use crate::http::state::HttpState;
use crate::runtime;
use crate::service::ReadPace;
use crate::shard::Consistency;

/// The progress of a tenant's deletion.
#[derive(Serialize, ToSchema)]
#[schema(as = DeletedTenant)]
pub(crate) struct TenantDeletionBody {
    /// The tenant.
    tenant: String,
    /// The items that are not yet erased.
    items_left: u64,
    #[serde(flatten)]
    change: AccessChange,
}

/// One call on the tenant in its path.
struct TenantCall<'a> {
    state: &'a HttpState,
    call: HttpCall,
    tenant: String,
}

/// `DELETE /admin/v1/tenants/{tenant}`
pub(crate) async fn delete(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let erases_sales = call.query(&["erase_sales"])?.flag("erase_sales")?;
    let own = TenantCall::of(state, call).await?;
    if own.stage()? == TenantStage::Open {
        own.check_exists()?;
        own.check_stock(erases_sales).await?;
        let survey = state.gateway.survey_access(false, call.deadline()?).await;
        require_every_node(survey.lacking(|_| true).iter().map(|node| node.0))?;
    }
    if own.stage()? != TenantStage::Deleted
        && let Err(refusal) = Box::pin(own.block(erases_sales)).await
    {
        own.take(TenantStep::Unblock).await?;
        return Err(refusal);
    }
    let change = own.take(TenantStep::Delete).await?;
    // The deletion has committed, so a failure only leaves items to the repeat.
    let now = runtime::now();
    let within = (call.deadline()?.max(now) - now) / 2;
    let erased = runtime::timeout(within, Box::pin(own.erase_items())).await;
    let is_done = matches!(erased, Ok(Ok(()))) && change.pending_nodes.is_empty();
    let items_left = own.figures().await?.items;
    let status = if is_done { StatusCode::OK } else { StatusCode::ACCEPTED };
    let body = TenantDeletionBody { tenant: own.tenant, items_left, change };
    Ok(response::json(status, &body, &Origin::default()))
}

pub(crate) fn delete_doc() -> RouteDoc {
    let erase_sales = "True deletes the tenant although units are held or left to ship.";
    let going = "The name is barred, and items remain. Repeat the call until it answers 200.";
    RouteDoc::change("access", "Deletes a tenant with all that it has, and bars its name")
        .with(query("erase_sales", one_of(&["true", "false"]), erase_sales))
        .returns::<TenantDeletionBody>(200, "Deleted.")
        .returns::<TenantDeletionBody>(202, going)
        .or(&[CHOICE_REQUIRED])
        .or(&[ProblemKind::NotFound, ProblemKind::ClusterRefused])
}

/// `POST /admin/v1/tenants/{tenant}/free`
pub(crate) async fn free(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let own = TenantCall::of(state, call).await?;
    let step = match own.stage()? {
        TenantStage::Open if state.gateway.has_data_of(&own.tenant) => {
            let detail = "The tenant is not deleted, and has items or orders. Nothing was changed.";
            return Err(HttpError::new(ProblemKind::ClusterRefused, detail).with_reason("in-use"));
        }
        TenantStage::Open | TenantStage::Blocked => TenantStep::Unblock,
        TenantStage::Deleted => TenantStep::Free(own.end_of_events()?),
    };
    state.set_access(call, own.command(step), String::new()).await
}

pub(crate) fn free_doc() -> RouteDoc {
    access_change_doc("Lets the name of a deleted tenant be used again")
        .or(&[ProblemKind::ClusterRefused])
}

impl<'a> TenantCall<'a> {
    /// Reads the path, and brings this node's replicas up to date.
    async fn of(state: &'a HttpState, call: &HttpCall) -> Result<TenantCall<'a>, HttpError> {
        call.optional_fields()?.finish()?;
        let tenant = call.id_in_path(3, "tenant")?;
        let own = TenantCall { state, call: call.without_redirect(), tenant };
        require_sale_times(state, &own.call).await?;
        own.catch_up().await?;
        Ok(own)
    }

    async fn catch_up(&self) -> Result<(), HttpError> {
        catch_up(self.state, &self.call, &self.state.all_shards()?, Consistency::Leader).await
    }

    fn stage(&self) -> Result<TenantStage, HttpError> {
        self.state.gateway.tenant_stage(&self.tenant).ok_or_else(|| self.state.not_serving())
    }

    async fn figures(&self) -> Result<TenantFigures, HttpError> {
        let mut pace = ReadPace::before(self.call.deadline()?);
        let figures = self.state.gateway.tenant_figures(&self.tenant, &mut pace).await;
        figures.ok_or_else(|| self.state.not_serving())
    }

    fn check_exists(&self) -> Result<(), HttpError> {
        let names = self.state.gateway.tenant_names().ok_or_else(|| self.state.not_serving())?;
        if names.contains(&self.tenant) {
            return Ok(());
        }
        let detail = "There is no tenant with this name. `holdfast tenant list` shows all.";
        Err(HttpError::new(ProblemKind::NotFound, detail))
    }

    async fn check_stock(&self, erases_sales: bool) -> Result<(), HttpError> {
        if erases_sales {
            return Ok(());
        }
        let TenantFigures { held, to_ship, .. } = self.figures().await?;
        if held == 0 && to_ship == 0 {
            return Ok(());
        }
        let detail = format!(
            "The tenant has units that are held ({held}) or left to ship ({to_ship}), and a \
             deletion erases their orders. Let them end first. To erase them, add \
             `?erase_sales=true`, or pass --erase-sales. Nothing was changed."
        );
        let field = Some("erase_sales".to_owned());
        let problem = ProblemBody { field, ..ProblemBody::new(CHOICE_REQUIRED, detail) };
        Err(HttpError::from(problem).with_reason("erase-sales"))
    }

    /// Bars the name on every node, and checks what the last calls have left.
    async fn block(&self, erases_sales: bool) -> Result<(), HttpError> {
        require_every_node(self.take(TenantStep::Block).await?.pending_nodes.into_iter())?;
        self.catch_up().await?;
        self.check_stock(erases_sales).await
    }

    async fn take(&self, step: TenantStep) -> Result<AccessChange, HttpError> {
        Ok(self.state.propagate(&self.call, self.command(step)).await?.0)
    }

    fn command(&self, step: TenantStep) -> Command {
        Command::RemoveTenant(RemoveTenant { tenant: self.tenant.clone(), step })
    }

    /// Ends when no shard has an item of the deleted tenant.
    async fn erase_items(&self) -> Result<(), HttpError> {
        let TenantCall { state, call, tenant } = self;
        let steps = state.item_steps(call)?;
        loop {
            self.catch_up().await?;
            let items = state.gateway.items_to_delete(tenant).ok_or_else(|| state.not_serving())?;
            // If the name was freed meanwhile, these items are its next owner's.
            catch_up(state, call, &[ROSTER_SHARD], Consistency::Leader).await?;
            if self.stage()? != TenantStage::Deleted || !state.gateway.has_data_of(tenant) {
                return Ok(());
            }
            // An item that is busy or has changed comes again in the next round.
            join_all(items.into_iter().map(|item| steps.wind_up(item))).await;
            steps.pause().await?;
        }
    }

    /// Returns a cursor after all events of a tenant whose deletion is complete.
    fn end_of_events(&self) -> Result<EventCursor, HttpError> {
        let TenantCall { state, tenant, .. } = self;
        if state.gateway.has_data_of(tenant) {
            let detail = "The tenant's deletion has not finished. Run `holdfast tenant delete` \
                          again, and then free the name.";
            return Err(HttpError::new(ProblemKind::ClusterRefused, detail).with_reason("deleting"));
        }
        let cluster = state.node.events().ok_or_else(|| state.not_serving())?.now().cluster;
        let shards = state.gateway.applied_positions().ok_or_else(|| state.not_serving())?;
        Ok(EventCursor { cluster, shards })
    }
}

/// Refuses a token or a limit for a barred name, which would pass to its next owner.
pub(super) fn refuse_deleted(state: &HttpState, tenant: &str) -> Result<(), HttpError> {
    if state.access.is_barred(tenant) == Ok(true) { Err(barred(tenant)) } else { Ok(()) }
}

/// A node that missed a deletion would tell a late callback that its order does not exist.
fn require_every_node(mut silent: impl Iterator<Item = u64>) -> Result<(), HttpError> {
    let Some(node) = silent.next() else { return Ok(()) };
    let detail = format!(
        "Every node must bar the tenant's name, and node {node} does not answer. Start or remove \
         it first. Nothing was changed."
    );
    Err(HttpError::new(ProblemKind::ClusterRefused, detail).with_reason("node-silent"))
}
