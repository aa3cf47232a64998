//! A node's HTTP server.

pub use crate::server::http::{
    Connections, Front, Limits, Route, bind, document, document_json, empty_handler_router, listen,
    page, router, serve,
};
