//! The routes of the release. The server has its own table, to which new routes are added.

macro_rules! released_routes {
    ($($name:ident $method:ident $path:literal $word:ident;)*) => {
        /// A route of the API. Newer routes have no variant; the OpenAPI document lists them all.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Route {
            $(#[doc = concat!("`", stringify!($method), " ", $path, "`")] $name,)*
        }

        impl Route {
            /// Every variant.
            pub const ALL: &'static [Route] = &[$(Route::$name,)*];

            /// The path with its parameters in braces.
            pub const fn path(self) -> &'static str {
                match self { $(Route::$name => $path,)* }
            }

            /// The method, in capitals.
            pub const fn method(self) -> &'static str {
                match self { $(Route::$name => stringify!($method),)* }
            }

            /// The OpenAPI operation id, which is also the `route` label of the metrics.
            pub const fn word(self) -> &'static str {
                match self { $(Route::$name => stringify!($word),)* }
            }
        }
    };
}

released_routes! {
    PutItem PUT "/v1/items/{item}" put_item;
    ListItems GET "/v1/items" list_items;
    ReadItem GET "/v1/items/{item}" read_item;
    DeleteItem DELETE "/v1/items/{item}" delete_item;
    AdjustItem POST "/v1/items/{item}/adjustments" adjust_item;
    PauseItem POST "/v1/items/{item}/pause" pause_item;
    ResumeItem POST "/v1/items/{item}/resume" resume_item;
    CloseItem POST "/v1/items/{item}/close" close_item;
    Availability GET "/v1/items/{item}/availability" read_availability;
    Audit GET "/v1/items/{item}/audit" audit_item;
    ReadLayout GET "/v1/items/{item}/layout" read_layout;
    PutLayout PUT "/v1/items/{item}/layout" put_layout;
    ReadItemOperation GET "/v1/items/{item}/operations/{operation}" read_item_operation;
    ListTransfers GET "/v1/items/{item}/transfers" list_transfers;
    MoveStock POST "/v1/items/{item}/transfers" move_stock;
    SoldOut GET "/v1/sold-out" list_sold_out;
    PlaceHold POST "/v1/items/{item}/holds" place_hold;
    ListHolds GET "/v1/holds" list_holds;
    ReadHold GET "/v1/holds/{id}" read_hold;
    ExtendHold POST "/v1/holds/{id}/extend" extend_hold;
    ConfirmHold POST "/v1/holds/{id}/confirm" confirm_hold;
    ReleaseHold POST "/v1/holds/{id}/release" release_hold;
    ReturnHold POST "/v1/holds/{id}/return" return_hold;
    BatchHolds POST "/v1/holds:batch" batch_holds;
    ReadReceipt GET "/v1/receipts/{key}" read_receipt;
    VoidKey POST "/v1/receipts/{key}/void" void_key;
    Cluster GET "/admin/v1/cluster" read_cluster;
    Digest GET "/admin/v1/digest" read_digest;
    Adopt POST "/admin/v1/adopt" adopt_node;
    Begin POST "/admin/v1/begin" begin_cluster;
    ListNodes GET "/admin/v1/nodes" list_nodes;
    AddNode POST "/admin/v1/nodes" add_node;
    RemoveNode DELETE "/admin/v1/nodes/{id}" remove_node;
    PromoteNode POST "/admin/v1/nodes/{id}/promote" promote_node;
    DemoteNode POST "/admin/v1/nodes/{id}/demote" demote_node;
    DrainNode POST "/admin/v1/nodes/{id}/drain" drain_node;
    UndrainNode POST "/admin/v1/nodes/{id}/undrain" undrain_node;
    ReplaceNode POST "/admin/v1/nodes/{id}/replace" replace_node;
    Join POST "/admin/v1/join" join_cluster;
    Upgrade POST "/admin/v1/cluster/upgrade" upgrade_cluster;
    ListShards GET "/admin/v1/shards" list_shards;
    MoveLeader POST "/admin/v1/shards/{shard}/leader" move_leader;
    CheckpointShard POST "/admin/v1/shards/{shard}/checkpoint" checkpoint_shard;
    ListOperations GET "/admin/v1/operations" list_operations;
    ReadOperation GET "/admin/v1/operations/{id}" read_operation;
    CancelOperation POST "/admin/v1/operations/{id}/cancel" cancel_operation;
    Livez GET "/livez" livez;
    Readyz GET "/readyz" readyz;
    Metrics GET "/metrics" metrics;
    Index GET "/" index;
    ProblemIndex GET "/problems/" list_problems;
    ProblemPage GET "/problems/{slug}" read_problem;
    OpenApi GET "/openapi.json" openapi;
    ListAdjustments GET "/v1/items/{item}/adjustments" list_adjustments;
    ListStock GET "/v1/stock" list_stock;
    AcceptInvitation POST "/admin/v1/invitation" accept_invitation;
    AcceptAdmission POST "/admin/v1/admission" accept_admission;
    ReadSelf GET "/v1/self" read_self;
    CreateToken POST "/admin/v1/tokens" create_token;
    ListTokens GET "/admin/v1/tokens" list_tokens;
    RevokeToken DELETE "/admin/v1/tokens/{token}" revoke_token;
    ResumeToken POST "/admin/v1/tokens/{token}/resume" resume_token;
    ListTenants GET "/admin/v1/tenants" list_tenants;
    ReadTenant GET "/admin/v1/tenants/{tenant}" read_tenant;
    PutTenant PUT "/admin/v1/tenants/{tenant}" put_tenant;
    ReadAccess GET "/admin/v1/access" read_access;
    PutAccess PUT "/admin/v1/access" put_access;
    ListActions GET "/admin/v1/actions" list_actions;
    ListEvents GET "/v1/events" list_events;
    PutSection PUT "/v1/items/{item}/sections/{section}" put_section;
    ReadSection GET "/v1/items/{item}/sections/{section}" read_section;
    ListSections GET "/v1/items/{item}/sections" list_sections;
    ReadUnits GET "/v1/items/{item}/units" read_units;
    ReadDraw GET "/v1/items/{item}/draw" read_draw;
    SetDrawValue POST "/v1/items/{item}/draw" set_draw_value;
    RevealDrawKey POST "/v1/items/{item}/draw/key" reveal_draw_key;
    PutWebhook PUT "/v1/webhooks/{name}" put_webhook;
    ListWebhooks GET "/v1/webhooks" list_webhooks;
    ReadWebhook GET "/v1/webhooks/{name}" read_webhook;
    RemoveWebhook DELETE "/v1/webhooks/{name}" remove_webhook;
}
