//! The HTTP API: routes, handlers, metrics and the server.
//!
//! Handlers validate all input, pass it to the node, and turn the replies into responses. They make
//! no decisions about stock, and read no replica: they ask `service::Gateway`.
//!
//! A request passes through `server` (sockets), `state` (common steps), `door` (a wait while the
//! thread is behind), `route` (the table of routes), a handler in `holds`, `batch`, `items` or
//! `admin`, and `backend` (calls to the node). `access` admits callers; `request` parses input;
//! `response` and `problem` write output.
//!
//! Only `server` uses tokio's sockets. Everything else uses [`crate::runtime`], so the
//! [`router`] also runs in the simulator.

mod access;
mod admin;
mod asset;
mod backend;
mod batch;
mod carts;
mod catalog;
mod dashboard;
mod door;
mod events;
mod health;
mod holds;
mod html;
mod items;
mod metrics;
mod openapi;
mod orders;
mod problem;
mod reports;
mod request;
mod response;
mod route;
mod sales;
mod schema_gate;
mod seats;
mod server;
mod shared_walk;
mod state;
mod webhooks;

pub use self::holds::sales_check::{
    CheckResult, CheckWarning, CheckedRowBody, SaleCallBody, SalesCheckBody,
};
pub(crate) use access::browser::host_name;
pub use admin::bodies::AdoptBody;
pub(crate) use events::bodies::encode_event;
pub use health::alerts::AlertKind;
pub use health::history::HistoryReport;
pub(crate) use health::lifecycle::ServiceStage;
pub(crate) use health::memory::MemoryUse;
pub(crate) use health::reasons as unready;
pub use health::tenants::TENANTS_SHOWN_MAX;
pub use items::links::OTHER_STOCK;
pub use items::overview::NAMED_ITEMS_MAX;
pub use items::{EXTENDS_MAX, METADATA_BYTES_MAX};
pub use openapi::{document, document_json};
pub use problem::pages::page;
pub(crate) use problem::refusals::describe_refusal;
pub use request::names::{DOT_SEGMENT_RULE, NameRule, is_dot_segment};
pub use response::without_nulls;
pub use route::{OrderPath, Route};
pub use seats::draft::HallDraft;
pub use server::connections::Connections;
pub(crate) use server::connections::SURPLUS_MAX;
pub(crate) use server::dispatch::Dispatcher;
pub use server::listen::{bind, listen};
pub use server::serve;
pub(crate) use server::serve_with;
pub(crate) use state::probe_router;
pub use state::{HttpState, empty_handler_router, router};

use std::time::Duration;

/// The size limits and timeouts of the HTTP server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// The largest body, in bytes. Up to four times as much is read and discarded, so that the
    /// caller can read the 413.
    pub body_bytes_max: usize,
    /// How long a body may take from the head of its request to its last byte.
    pub body_timeout: Duration,
    /// How long a head may take from its first byte to its last, and a new connection to its first.
    pub header_timeout: Duration,
    /// How long a connection may be idle between two requests.
    pub idle_timeout: Duration,
    /// How long a response may wait for a client that does not read it.
    pub write_timeout: Duration,
    /// The most open connections across all threads. A further one closes the longest idle one. If
    /// none is idle, it gets a 503, unless it is a probe or ends a checkout.
    pub connections_max: usize,
    /// The largest request head in bytes, at least 8,192. A larger head gets a 431, as does one
    /// with more than 100 header lines (hyper's limit).
    pub head_bytes_max: usize,
    /// How long a shutdown waits for requests in progress.
    pub drain_max: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            body_bytes_max: 1 << 20,
            body_timeout: Duration::from_secs(10),
            header_timeout: Duration::from_secs(10),
            idle_timeout: Duration::from_secs(75),
            write_timeout: Duration::from_secs(10),
            connections_max: 10_000,
            head_bytes_max: 32 << 10,
            drain_max: Duration::from_secs(5),
        }
    }
}
