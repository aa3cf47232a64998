//! The route table, which drives routing, dispatch, metrics and the OpenAPI document.
//!
//! `openapi/routes.rs` describes each route under its operation id, and `access/policy.rs` assigns
//! its scope.

use axum::routing::MethodFilter;
use futures_util::future::BoxFuture;

use super::access::{self, tenants, tokens};
use super::admin::{self, backup, bootstrap, nodes};
use super::holds::{self, HoldAction, receipts};
use super::items::{self, adjustments, audit, layout, operation, overview, stock, transfers};
use super::openapi::route_doc::RouteDoc;
use super::problem::{advice, pages};
use super::request::HttpCall;
use super::response::HandlerResult;
use super::seats::{map, sections};
use super::state::HttpState;
use super::{batch, catalog, dashboard, events, health, metrics, openapi, orders, webhooks};
use crate::server::ledger::access::TokenState;
use crate::server::ledger::{Mode, OperationKind};

macro_rules! routes {
    ($($name:ident $method:ident $path:literal $word:ident => $handler:path $(, $arg:expr)?;)*) => {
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

            pub(super) fn doc(self) -> RouteDoc {
                match self { $(Route::$name => openapi::routes::$word(),)* }
            }

            /// Starts the handler. The future is boxed, so that a request does not carry the state
            /// of the largest handler.
            pub(super) fn handle<'a>(
                self,
                state: &'a HttpState,
                call: &'a HttpCall,
            ) -> BoxFuture<'a, HandlerResult> {
                match self { $(Route::$name => Box::pin($handler(state, call $(, $arg)?)),)* }
            }
        }
    };
}

routes! {
    PutItem PUT "/v1/items/{item}" put_item => items::put;
    ListItems GET "/v1/items" list_items => items::list;
    ReadItem GET "/v1/items/{item}" read_item => items::read;
    DeleteItem DELETE "/v1/items/{item}" delete_item => items::delete;
    AdjustItem POST "/v1/items/{item}/adjustments" adjust_item => adjustments::adjust;
    PauseItem POST "/v1/items/{item}/pause" pause_item => items::set_mode, Mode::Paused;
    ResumeItem POST "/v1/items/{item}/resume" resume_item => items::set_mode, Mode::Open;
    CloseItem POST "/v1/items/{item}/close" close_item => items::set_mode, Mode::Closed;
    Availability GET "/v1/items/{item}/availability" read_availability => stock::availability;
    Audit GET "/v1/items/{item}/audit" audit_item => audit::read;
    ReadLayout GET "/v1/items/{item}/layout" read_layout => layout::read;
    PutLayout PUT "/v1/items/{item}/layout" put_layout => layout::put;
    ReadItemOperation GET "/v1/items/{item}/operations/{operation}" read_item_operation
        => operation::read;
    ListTransfers GET "/v1/items/{item}/transfers" list_transfers => transfers::list;
    MoveStock POST "/v1/items/{item}/transfers" move_stock => transfers::create;
    SoldOut GET "/v1/sold-out" list_sold_out => stock::sold_out;
    PlaceHold POST "/v1/items/{item}/holds" place_hold => holds::place;
    ListHolds GET "/v1/holds" list_holds => holds::list;
    ReadHold GET "/v1/holds/{id}" read_hold => holds::read;
    ExtendHold POST "/v1/holds/{id}/extend" extend_hold => holds::transition, HoldAction::Extend;
    ConfirmHold POST "/v1/holds/{id}/confirm" confirm_hold
        => holds::transition, HoldAction::Confirm;
    ReleaseHold POST "/v1/holds/{id}/release" release_hold
        => holds::transition, HoldAction::Release;
    ReturnHold POST "/v1/holds/{id}/return" return_hold => holds::transition, HoldAction::Return;
    BatchHolds POST "/v1/holds:batch" batch_holds => batch::run;
    ReadReceipt GET "/v1/receipts/{key}" read_receipt => receipts::read;
    VoidKey POST "/v1/receipts/{key}/void" void_key => receipts::void;
    Cluster GET "/admin/v1/cluster" read_cluster => admin::cluster;
    Digest GET "/admin/v1/digest" read_digest => admin::digest;
    Adopt POST "/admin/v1/adopt" adopt_node => bootstrap::adopt;
    Begin POST "/admin/v1/begin" begin_cluster => bootstrap::begin;
    ListNodes GET "/admin/v1/nodes" list_nodes => nodes::list;
    AddNode POST "/admin/v1/nodes" add_node => nodes::add;
    RemoveNode DELETE "/admin/v1/nodes/{id}" remove_node => nodes::change, OperationKind::Remove;
    PromoteNode POST "/admin/v1/nodes/{id}/promote" promote_node
        => nodes::change, OperationKind::Promote;
    DemoteNode POST "/admin/v1/nodes/{id}/demote" demote_node
        => nodes::change, OperationKind::Demote;
    DrainNode POST "/admin/v1/nodes/{id}/drain" drain_node => nodes::change, OperationKind::Drain;
    UndrainNode POST "/admin/v1/nodes/{id}/undrain" undrain_node
        => nodes::change, OperationKind::Undrain;
    ReplaceNode POST "/admin/v1/nodes/{id}/replace" replace_node => nodes::replace;
    Join POST "/admin/v1/join" join_cluster => bootstrap::join;
    Upgrade POST "/admin/v1/cluster/upgrade" upgrade_cluster => nodes::upgrade;
    ListShards GET "/admin/v1/shards" list_shards => nodes::shards;
    MoveLeader POST "/admin/v1/shards/{shard}/leader" move_leader => nodes::move_leader;
    CheckpointShard POST "/admin/v1/shards/{shard}/checkpoint" checkpoint_shard
        => nodes::checkpoint;
    ListOperations GET "/admin/v1/operations" list_operations => nodes::operations;
    ReadOperation GET "/admin/v1/operations/{id}" read_operation => nodes::operation;
    CancelOperation POST "/admin/v1/operations/{id}/cancel" cancel_operation => nodes::cancel;
    Livez GET "/livez" livez => health::livez;
    Readyz GET "/readyz" readyz => health::readyz;
    Metrics GET "/metrics" metrics => metrics::read;
    Index GET "/" index => dashboard::root;
    ProblemIndex GET "/problems/" list_problems => pages::index;
    ProblemPage GET "/problems/{slug}" read_problem => pages::read;
    OpenApi GET "/openapi.json" openapi => openapi::read;
    ListAdjustments GET "/v1/items/{item}/adjustments" list_adjustments => adjustments::list;
    ListStock GET "/v1/stock" list_stock => overview::list;
    AcceptInvitation POST "/admin/v1/invitation" accept_invitation => bootstrap::invitation;
    AcceptAdmission POST "/admin/v1/admission" accept_admission => bootstrap::admission;
    ReadSelf GET "/v1/self" read_self => tokens::caller;
    CreateToken POST "/admin/v1/tokens" create_token => tokens::create;
    ListTokens GET "/admin/v1/tokens" list_tokens => tokens::list;
    RevokeToken DELETE "/admin/v1/tokens/{token}" revoke_token
        => tokens::set_state, TokenState::Revoked;
    ResumeToken POST "/admin/v1/tokens/{token}/resume" resume_token
        => tokens::set_state, TokenState::Active;
    ListTenants GET "/admin/v1/tenants" list_tenants => tenants::list;
    ReadTenant GET "/admin/v1/tenants/{tenant}" read_tenant => tenants::read;
    PutTenant PUT "/admin/v1/tenants/{tenant}" put_tenant => tenants::put;
    ReadAccess GET "/admin/v1/access" read_access => access::mode::read;
    PutAccess PUT "/admin/v1/access" put_access => access::mode::put;
    ListActions GET "/admin/v1/actions" list_actions => access::audit::list;
    ListEvents GET "/v1/events" list_events => events::read;
    PutSection PUT "/v1/items/{item}/sections/{section}" put_section => sections::put;
    ReadSection GET "/v1/items/{item}/sections/{section}" read_section => sections::read;
    ListSections GET "/v1/items/{item}/sections" list_sections => sections::list;
    ReadUnits GET "/v1/items/{item}/units" read_units => map::read;
    ReadDraw GET "/v1/items/{item}/draw" read_draw => items::draw::read;
    SetDrawValue POST "/v1/items/{item}/draw" set_draw_value => items::draw::set_value;
    RevealDrawKey POST "/v1/items/{item}/draw/key" reveal_draw_key => items::draw::reveal_key;
    PutWebhook PUT "/v1/webhooks/{name}" put_webhook => webhooks::put;
    ListWebhooks GET "/v1/webhooks" list_webhooks => webhooks::list;
    ReadWebhook GET "/v1/webhooks/{name}" read_webhook => webhooks::read;
    RemoveWebhook DELETE "/v1/webhooks/{name}" remove_webhook => webhooks::remove;
    ReadBackup GET "/admin/v1/backup" read_backup => backup::read;
    NoteBackup POST "/admin/v1/backup/stored" note_backup => backup::note_stored;
    ShipHold POST "/v1/holds/{id}/ship" ship_hold => holds::transition, HoldAction::Ship;
    ReadLimits GET "/admin/v1/limits" read_limits => admin::limits::read;
    PutLimits PUT "/admin/v1/limits" put_limits => admin::limits::put;
    ListLinks GET "/v1/items/{item}/links" list_links => items::links::list;
    PutLink PUT "/v1/items/{item}/links/{peer}" put_link => items::links::put;
    ReadCatalog GET "/v1/catalog" read_catalog => catalog::read;
    ReadSalesHistory GET "/v1/sales-history" read_sales_history => catalog::history::read;
    ListMovements GET "/v1/items/{item}/movements" list_movements => events::movements::list;
    ListClusterViews GET "/admin/v1/cluster/views" list_cluster_views => admin::views;
    BatchAdjustments POST "/v1/adjustments:batch" batch_adjustments => items::adjustment_batch::run;
    RecordSale POST "/v1/items/{item}/sales" record_sale => holds::sales::record;
    RecordOrder POST "/v1/sales" record_order => holds::sales::record_order;
    PlaceOrder POST "/v1/orders" place_order => orders::place;
    ListOrders GET "/v1/orders" list_orders => orders::search::list;
    ReadOrderBook GET "/v1/order-book" read_order_book => orders::book::read;
    PutOrderBook PUT "/v1/order-book" put_order_book => orders::book::put;
    AdjustItems POST "/v1/adjustments" adjust_items => items::joint_adjustment::run;
}

impl Route {
    /// Returns whether the request is a list of operations.
    pub(crate) fn is_batch(self) -> bool {
        matches!(self, Route::BatchHolds | Route::BatchAdjustments)
    }

    /// Returns whether the request, or each operation in it, has an idempotency key.
    pub(crate) fn has_keys(self) -> bool {
        advice::action_of(self).is_some_and(HoldAction::has_key)
            || self.is_batch()
            || matches!(self, Route::AdjustItem | Route::AdjustItems | Route::MoveStock)
    }
}
