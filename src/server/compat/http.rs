//! A node's HTTP server.

pub use super::route::Route;
pub use crate::http::HttpState as Front;
pub use crate::http::{
    Connections, Limits, bind, document, document_json, empty_handler_router, listen, page, router,
    serve,
};
