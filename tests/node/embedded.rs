//! A node inside another program obeys its configuration.

#![cfg(not(feature = "sim"))]

use std::net::SocketAddr;

use crate::node_parts::free_address;
use holdfast::embed::{self, AccessMode, NodeConfig};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const HOSTS: &str = "[http]\nhosts = \"shop.example\"\n";

/// Returns the flags of a small node in `dir`.
fn flags(dir: &TempDir) -> [(String, String); 4] {
    [
        ("node.data_dir", dir.path().display().to_string()),
        ("http.listen", free_address().to_string()),
        ("peer.listen", free_address().to_string()),
        ("log.ballast_bytes", "0".to_owned()),
    ]
    .map(|(key, value)| (key.to_owned(), value))
}

/// Lists the items without a token, and returns the status. An empty node answers 503.
async fn status(node: SocketAddr, host: &str) -> u16 {
    let mut stream = TcpStream::connect(node).await.expect("the node listens");
    let request = format!("GET /v1/items HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.expect("the request is sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).await.expect("the response is text");
    response.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a status line")
}

#[tokio::test]
async fn embedded_node_answers_only_to_the_hosts_of_its_file() {
    let dir = TempDir::new().expect("a directory");
    let config = NodeConfig::from_parts(Some(HOSTS), [], flags(&dir)).expect("it is valid");
    let address = config.http.listen;
    let node = embed::start(config).await.expect("it starts");
    assert_eq!(status(address, "shop.example").await, 503);
    assert_eq!(status(address, "other.example").await, 421);
    node.shutdown().await;
}

#[tokio::test]
async fn embedded_node_requires_tokens_if_its_program_says_so() {
    let dir = TempDir::new().expect("a directory");
    let mut config = NodeConfig::for_test(dir.path());
    config.http.listen = free_address();
    config.access.mode = AccessMode::Required;
    let address = config.http.listen;
    let node = embed::start(config).await.expect("it starts");
    assert_eq!(status(address, "localhost").await, 401);
    node.shutdown().await;
}

#[tokio::test]
async fn embedded_node_refuses_a_value_beyond_its_bounds() {
    let dir = TempDir::new().expect("a directory");
    let mut config = NodeConfig::for_test(dir.path().join("data"));
    config.events.readers_max = 0;
    let error = embed::start(config).await.expect_err("it does not start").to_string();
    assert!(error.contains("`events.readers_max` to 0"), "{error}");
    assert!(!dir.path().join("data").exists());
}
