//! A node's HTTP server.

pub use crate::server::http::HttpState as Front;
pub use crate::server::http::{
    Connections, Limits, Route, bind, document, document_json, empty_handler_router, listen, page,
    router, serve,
};
