//! The route table, which drives routing, dispatch, permissions, metrics and the OpenAPI document.
//!
//! A row has the route's variant, method, path, operation id and permission. After the arrow it
//! names the handler and the OpenAPI description, which stand together in one module.

use axum::routing::MethodFilter;
use futures_util::future::BoxFuture;
use holdfast_ledger::cluster::access::{Scopes, TokenState};
use holdfast_ledger::{Mode, OperationKind};

use super::access::policy::Permission;
use super::access::{self, tenants, tokens};
use super::admin::{self, addresses, backup, bootstrap, nodes};
use super::holds::{self, HoldAction, receipts};
use super::items::{
    self, adjustments, audit, layout, operation, overview, sold_out, stock, transfers,
};
use super::openapi::route_doc::RouteDoc;
use super::problem::{advice, pages};
use super::request::HttpCall;
use super::response::HandlerResult;
use super::seats::{map, sections};
use super::state::HttpState;
use super::{batch, catalog, dashboard, events, health, metrics, openapi, orders, sales, webhooks};

macro_rules! routes {
    ($(
        $name:ident $method:ident $path:literal $word:ident $permission:ident $(($scope:ident))?
            => $($module:ident ::)+ { $handler:ident $(($arg:expr))?, $doc:ident };
    )*) => {
        /// A route of the API.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Route {
            $(#[doc = concat!("`", stringify!($method), " ", $path, "`")] $name,)*
        }

        impl Route {
            /// Every route.
            pub const ALL: &'static [Route] = &[$(Route::$name,)*];

            /// The path with its parameters in braces.
            pub const fn path(self) -> &'static str {
                match self { $(Route::$name => $path,)* }
            }

            /// The method, in capitals.
            pub const fn method(self) -> &'static str {
                match self { $(Route::$name => stringify!($method),)* }
            }

            pub(crate) const fn filter(self) -> MethodFilter {
                match self { $(Route::$name => MethodFilter::$method,)* }
            }

            /// The OpenAPI operation id, which is also the `route` label of the metrics.
            pub const fn word(self) -> &'static str {
                match self { $(Route::$name => stringify!($word),)* }
            }

            pub(crate) fn permission(self) -> Permission {
                match self { $(Route::$name => Permission::$permission $((Scopes::$scope))?,)* }
            }

            pub(super) fn doc(self) -> RouteDoc {
                match self { $(Route::$name => $($module::)+ $doc(),)* }
            }

            /// Starts the handler. The future is boxed, so that a request does not carry the state
            /// of the largest handler.
            pub(super) fn handle<'a>(
                self,
                state: &'a HttpState,
                call: &'a HttpCall,
            ) -> BoxFuture<'a, HandlerResult> {
                match self {
                    $(Route::$name => Box::pin($($module::)+ $handler(state, call $(, $arg)?)),)*
                }
            }
        }
    };
}

routes! {
    PutItem PUT "/v1/items/{item}" put_item Tenant(CONFIGURE) => items::{put, put_doc};
    ListItems GET "/v1/items" list_items Tenant(READ) => items::{list, list_doc};
    ReadItem GET "/v1/items/{item}" read_item Tenant(READ) => items::{read, read_doc};
    DeleteItem DELETE "/v1/items/{item}" delete_item Tenant(CONFIGURE)
        => items::deletion::{delete, delete_doc};
    AdjustItem POST "/v1/items/{item}/adjustments" adjust_item Tenant(CONFIGURE)
        => adjustments::{adjust, adjust_doc};
    PauseItem POST "/v1/items/{item}/pause" pause_item Tenant(CONFIGURE)
        => items::{set_mode(Mode::Paused), pause_doc};
    ResumeItem POST "/v1/items/{item}/resume" resume_item Tenant(CONFIGURE)
        => items::{set_mode(Mode::Open), resume_doc};
    CloseItem POST "/v1/items/{item}/close" close_item Tenant(CONFIGURE)
        => items::{set_mode(Mode::Closed), close_doc};
    Availability GET "/v1/items/{item}/availability" read_availability Tenant(READ)
        => stock::{availability, availability_doc};
    Audit GET "/v1/items/{item}/audit" audit_item Tenant(READ) => audit::{read, read_doc};
    ReadLayout GET "/v1/items/{item}/layout" read_layout Tenant(READ) => layout::{read, read_doc};
    PutLayout PUT "/v1/items/{item}/layout" put_layout Tenant(CONFIGURE) => layout::{put, put_doc};
    ReadItemOperation GET "/v1/items/{item}/operations/{operation}" read_item_operation Tenant(READ)
        => operation::{read, read_doc};
    ListTransfers GET "/v1/items/{item}/transfers" list_transfers Tenant(READ)
        => transfers::{list, list_doc};
    MoveStock POST "/v1/items/{item}/transfers" move_stock Tenant(CONFIGURE)
        => transfers::{create, create_doc};
    SoldOut GET "/v1/sold-out" list_sold_out Tenant(READ) => sold_out::{list, list_doc};
    PlaceHold POST "/v1/items/{item}/holds" place_hold Tenant(SELL) => holds::{place, place_doc};
    ListHolds GET "/v1/holds" list_holds Tenant(READ) => holds::{list, list_doc};
    ReadHold GET "/v1/holds/{id}" read_hold Tenant(READ) => holds::{read, read_doc};
    ExtendHold POST "/v1/holds/{id}/extend" extend_hold Tenant(SELL)
        => holds::{transition(HoldAction::Extend), extend_doc};
    ConfirmHold POST "/v1/holds/{id}/confirm" confirm_hold Tenant(SELL)
        => holds::{transition(HoldAction::Confirm), confirm_doc};
    ReleaseHold POST "/v1/holds/{id}/release" release_hold Tenant(SELL)
        => holds::{transition(HoldAction::Release), release_doc};
    ReturnHold POST "/v1/holds/{id}/return" return_hold Tenant(SELL)
        => holds::{transition(HoldAction::Return), return_doc};
    BatchHolds POST "/v1/holds:batch" batch_holds Tenant(SELL) => batch::{run, run_doc};
    ReadReceipt GET "/v1/receipts/{key}" read_receipt Tenant(READ) => receipts::{read, read_doc};
    VoidKey POST "/v1/receipts/{key}/void" void_key Tenant(SELL) => receipts::{void, void_doc};
    Cluster GET "/admin/v1/cluster" read_cluster Cluster(READ) => admin::{cluster, cluster_doc};
    Digest GET "/admin/v1/digest" read_digest Cluster(READ) => admin::{digest, digest_doc};
    Adopt POST "/admin/v1/adopt" adopt_node Cluster(OPERATE) => bootstrap::{adopt, adopt_doc};
    Begin POST "/admin/v1/begin" begin_cluster Cluster(OPERATE) => bootstrap::{begin, begin_doc};
    ListNodes GET "/admin/v1/nodes" list_nodes Cluster(READ) => nodes::{list, list_doc};
    AddNode POST "/admin/v1/nodes" add_node Cluster(OPERATE) => nodes::{add, add_doc};
    RemoveNode DELETE "/admin/v1/nodes/{id}" remove_node Cluster(OPERATE)
        => nodes::{change(OperationKind::Remove), remove_doc};
    PromoteNode POST "/admin/v1/nodes/{id}/promote" promote_node Cluster(OPERATE)
        => nodes::{change(OperationKind::Promote), promote_doc};
    DemoteNode POST "/admin/v1/nodes/{id}/demote" demote_node Cluster(OPERATE)
        => nodes::{change(OperationKind::Demote), demote_doc};
    DrainNode POST "/admin/v1/nodes/{id}/drain" drain_node Cluster(OPERATE)
        => nodes::{change(OperationKind::Drain), drain_doc};
    UndrainNode POST "/admin/v1/nodes/{id}/undrain" undrain_node Cluster(OPERATE)
        => nodes::{change(OperationKind::Undrain), undrain_doc};
    ReplaceNode POST "/admin/v1/nodes/{id}/replace" replace_node Cluster(OPERATE)
        => nodes::{replace, replace_doc};
    ConfirmAddress POST "/admin/v1/nodes/{id}/address" confirm_node_address Cluster(OPERATE)
        => addresses::{confirm, confirm_doc};
    // A join carries its own token in the body.
    Join POST "/admin/v1/join" join_cluster Public => bootstrap::{join, join_doc};
    Upgrade POST "/admin/v1/cluster/upgrade" upgrade_cluster Cluster(OPERATE)
        => nodes::{upgrade, upgrade_doc};
    ListShards GET "/admin/v1/shards" list_shards Cluster(READ) => nodes::{shards, shards_doc};
    MoveLeader POST "/admin/v1/shards/{shard}/leader" move_leader Cluster(OPERATE)
        => nodes::{move_leader, move_leader_doc};
    CheckpointShard POST "/admin/v1/shards/{shard}/checkpoint" checkpoint_shard Cluster(OPERATE)
        => nodes::{checkpoint, checkpoint_doc};
    ListOperations GET "/admin/v1/operations" list_operations Cluster(READ)
        => nodes::{operations, operations_doc};
    ReadOperation GET "/admin/v1/operations/{id}" read_operation Cluster(READ)
        => nodes::{operation, operation_doc};
    CancelOperation POST "/admin/v1/operations/{id}/cancel" cancel_operation Cluster(OPERATE)
        => nodes::{cancel, cancel_doc};
    Livez GET "/livez" livez Public => health::{livez, livez_doc};
    Readyz GET "/readyz" readyz Public => health::{readyz, readyz_doc};
    Metrics GET "/metrics" metrics Cluster(READ) => metrics::{read, read_doc};
    Index GET "/" index Public => dashboard::{root, root_doc};
    ProblemIndex GET "/problems/" list_problems Public => pages::{index, index_doc};
    ProblemPage GET "/problems/{slug}" read_problem Public => pages::{read, read_doc};
    OpenApi GET "/openapi.json" openapi Public => openapi::{read, read_doc};
    ListAdjustments GET "/v1/items/{item}/adjustments" list_adjustments Tenant(READ)
        => adjustments::{list, list_doc};
    ListStock GET "/v1/stock" list_stock Tenant(READ) => overview::{list, list_doc};
    AcceptInvitation POST "/admin/v1/invitation" accept_invitation Cluster(OPERATE)
        => bootstrap::{invitation, invitation_doc};
    AcceptAdmission POST "/admin/v1/admission" accept_admission Cluster(OPERATE)
        => bootstrap::{admission, admission_doc};
    ReadSelf GET "/v1/self" read_self Tenant(READ) => tokens::{caller, caller_doc};
    CreateToken POST "/admin/v1/tokens" create_token Cluster(OPERATE)
        => tokens::{create, create_doc};
    ListTokens GET "/admin/v1/tokens" list_tokens Cluster(READ) => tokens::{list, list_doc};
    RevokeToken DELETE "/admin/v1/tokens/{token}" revoke_token Cluster(OPERATE)
        => tokens::{set_state(TokenState::Revoked), revoke_doc};
    ResumeToken POST "/admin/v1/tokens/{token}/resume" resume_token Cluster(OPERATE)
        => tokens::{set_state(TokenState::Active), resume_doc};
    ListTenants GET "/admin/v1/tenants" list_tenants Cluster(READ) => tenants::{list, list_doc};
    ReadTenant GET "/admin/v1/tenants/{tenant}" read_tenant Cluster(READ)
        => tenants::{read, read_doc};
    PutTenant PUT "/admin/v1/tenants/{tenant}" put_tenant Cluster(OPERATE)
        => tenants::{put, put_doc};
    ReadAccess GET "/admin/v1/access" read_access Cluster(READ) => access::mode::{read, read_doc};
    PutAccess PUT "/admin/v1/access" put_access Cluster(OPERATE) => access::mode::{put, put_doc};
    ListActions GET "/admin/v1/actions" list_actions Cluster(READ)
        => access::audit::{list, list_doc};
    ListEvents GET "/v1/events" list_events Tenant(READ) => events::{read, read_doc};
    PutSection PUT "/v1/items/{item}/sections/{section}" put_section Tenant(CONFIGURE)
        => sections::{put, put_doc};
    ReadSection GET "/v1/items/{item}/sections/{section}" read_section Tenant(READ)
        => sections::{read, read_doc};
    ListSections GET "/v1/items/{item}/sections" list_sections Tenant(READ)
        => sections::{list, list_doc};
    ReadUnits GET "/v1/items/{item}/units" read_units Tenant(READ) => map::{read, read_doc};
    ReadDraw GET "/v1/items/{item}/draw" read_draw Tenant(READ) => items::draw::{read, read_doc};
    SetDrawValue POST "/v1/items/{item}/draw" set_draw_value Tenant(CONFIGURE)
        => items::draw::{set_value, set_value_doc};
    RevealDrawKey POST "/v1/items/{item}/draw/key" reveal_draw_key Tenant(CONFIGURE)
        => items::draw::{reveal_key, reveal_key_doc};
    PutWebhook PUT "/v1/webhooks/{name}" put_webhook Tenant(CONFIGURE) => webhooks::{put, put_doc};
    ListWebhooks GET "/v1/webhooks" list_webhooks Tenant(READ) => webhooks::{list, list_doc};
    ReadWebhook GET "/v1/webhooks/{name}" read_webhook Tenant(READ) => webhooks::{read, read_doc};
    RemoveWebhook DELETE "/v1/webhooks/{name}" remove_webhook Tenant(CONFIGURE)
        => webhooks::{remove, remove_doc};
    ReadBackup GET "/admin/v1/backup" read_backup Cluster(BACKUP) => backup::{read, read_doc};
    NoteBackup POST "/admin/v1/backup/stored" note_backup Cluster(BACKUP)
        => backup::{note_stored, note_stored_doc};
    ShipHold POST "/v1/holds/{id}/ship" ship_hold Tenant(SELL)
        => holds::{transition(HoldAction::Ship), ship_doc};
    ReadLimits GET "/admin/v1/limits" read_limits Cluster(READ) => admin::limits::{read, read_doc};
    PutLimits PUT "/admin/v1/limits" put_limits Cluster(OPERATE) => admin::limits::{put, put_doc};
    ListLinks GET "/v1/items/{item}/links" list_links Tenant(READ)
        => items::links::{list, list_doc};
    PutLink PUT "/v1/items/{item}/links/{peer}" put_link Tenant(CONFIGURE)
        => items::links::{put, put_doc};
    ReadCatalog GET "/v1/catalog" read_catalog Tenant(READ) => catalog::{read, read_doc};
    ReadSalesHistory GET "/v1/sales-history" read_sales_history Tenant(READ)
        => catalog::history::{read, read_doc};
    ListMovements GET "/v1/items/{item}/movements" list_movements Tenant(READ)
        => events::movements::{list, list_doc};
    ListClusterViews GET "/admin/v1/cluster/views" list_cluster_views Cluster(READ)
        => admin::{views, views_doc};
    BatchAdjustments POST "/v1/adjustments:batch" batch_adjustments Tenant(CONFIGURE)
        => items::adjustment_batch::{run, run_doc};
    RecordSale POST "/v1/items/{item}/sales" record_sale Tenant(CONFIGURE)
        => holds::sales::{record, record_doc};
    RecordOrder POST "/v1/sales" record_order Tenant(CONFIGURE)
        => holds::sales::{record_order, record_order_doc};
    CheckSales POST "/v1/sales:check" check_sales Tenant(CONFIGURE)
        => holds::sales_check::{run, run_doc};
    RecordRefund POST "/v1/receipts/{key}/refund" record_refund Tenant(CONFIGURE)
        => receipts::{refund, refund_doc};
    PlaceOrder POST "/v1/orders" place_order Tenant(SELL) => orders::{place, place_doc};
    ChangeOrder POST "/v1/holds/{id}/change" change_order Tenant(SELL)
        => orders::change::{run, run_doc};
    ListOrders GET "/v1/orders" list_orders Tenant(READ) => orders::search::{list, list_doc};
    ResumeOrderBook POST "/v1/order-book/resume" resume_order_book Tenant(CONFIGURE)
        => orders::reopening::{resume, resume_doc};
    ReadOrderBook GET "/v1/order-book" read_order_book Tenant(READ)
        => orders::book::{read, read_doc};
    PutOrderBook PUT "/v1/order-book" put_order_book Tenant(CONFIGURE)
        => orders::book::{put, put_doc};
    AdjustItems POST "/v1/adjustments" adjust_items Tenant(CONFIGURE)
        => items::joint_adjustment::{run, run_doc};
    ReadHistory GET "/admin/v1/history" read_history Cluster(READ)
        => admin::history::{read, read_doc};
    GiveUpVolume DELETE "/admin/v1/history/{shard}/{volume}" give_up_volume Cluster(OPERATE)
        => admin::history::{give_up, give_up_doc};
    Docs GET "/docs" docs Public => openapi::page::{read, read_doc};
    CollapseItem POST "/v1/items/{item}/collapse" collapse_item Tenant(CONFIGURE)
        => items::{collapse, collapse_doc};
    CancelItem POST "/v1/items/{item}/cancel" cancel_item Tenant(CONFIGURE)
        => items::cancellation::{cancel, cancel_doc};
    ListSales GET "/v1/items/{item}/sales" list_sales Tenant(READ) => sales::list::{read, read_doc};
    ReturnSales POST "/v1/items/{item}/returns" return_sales Tenant(CONFIGURE)
        => sales::returns::{run, run_doc};
    ReadSalesReport GET "/v1/sales-report" read_sales_report Tenant(READ)
        => sales::report::{read, read_doc};
    DeleteTenant DELETE "/admin/v1/tenants/{tenant}" delete_tenant Cluster(OPERATE)
        => access::removal::{delete, delete_doc};
    FreeTenant POST "/admin/v1/tenants/{tenant}/free" free_tenant Cluster(OPERATE)
        => access::removal::{free, free_doc};
    ReadItems GET "/v1/items:batch" read_items Tenant(READ)
        => items::reading_batch::{read, read_doc};
    BatchItems POST "/v1/items:batch" batch_items Tenant(CONFIGURE)
        => items::definition_batch::{run, run_doc};
}

/// The path under `/v1/orders/{id}` of a call on a hold.
///
/// It leads to the same [`Route`], so the call has the same handler, scope, limits and metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OrderPath {
    /// The path with its parameter in braces.
    pub path: &'static str,
    /// The OpenAPI operation id.
    pub word: &'static str,
}

const ORDER_PATHS: [(Route, &str, &str); 7] = [
    (Route::ReadHold, "/v1/orders/{id}", "read_order"),
    (Route::ExtendHold, "/v1/orders/{id}/extend", "extend_order"),
    (Route::ConfirmHold, "/v1/orders/{id}/confirm", "confirm_order"),
    (Route::ReleaseHold, "/v1/orders/{id}/release", "release_order"),
    (Route::ShipHold, "/v1/orders/{id}/ship", "ship_order"),
    // The released path has the id `change_order`.
    (Route::ChangeOrder, "/v1/orders/{id}/change", "change_paid_order"),
    (Route::ReturnHold, "/v1/orders/{id}/return", "return_order"),
];

impl Route {
    /// Returns the route's second path, if it acts on an order.
    pub fn order_path(self) -> Option<OrderPath> {
        let (_, path, word) = ORDER_PATHS.into_iter().find(|(route, ..)| *route == self)?;
        Some(OrderPath { path, word })
    }

    /// Returns whether the request is a list of operations.
    pub(crate) fn is_batch(self) -> bool {
        matches!(self, Route::BatchHolds | Route::BatchAdjustments | Route::BatchItems)
    }

    /// Returns whether the request, or each operation in it, has an idempotency key.
    pub(crate) fn has_keys(self) -> bool {
        advice::action_of(self).is_some_and(HoldAction::has_key)
            || matches!(self, Route::BatchHolds | Route::BatchAdjustments)
            || matches!(self, Route::AdjustItem | Route::AdjustItems | Route::MoveStock)
    }
}
