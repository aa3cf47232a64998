//! The entrance of a node, for HTTP requests and for requests from other nodes.

#[cfg(all(test, not(feature = "sim")))]
mod tests;
