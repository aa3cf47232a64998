//! Tests a crowd against a fake node, which sheds every call.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::Crowd;
use super::callers::{CALLERS_MAX, CALLERS_MIN};
use crate::roster::Roster;

const SHED: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\n\r\n";
/// How long a test waits for the fake node's connections.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Starts node 1. Returns its roster, and the number of its open connections.
async fn fake_node() -> (Roster, watch::Receiver<u64>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let roster = Roster::default();
    roster.register(1, listener.local_addr().expect("it is bound"));
    let (open, count) = watch::channel(0);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream, open.clone()));
        }
    });
    (roster, count)
}

/// Answers each read, because a caller writes each request at once.
async fn serve(mut stream: TcpStream, open: watch::Sender<u64>) {
    open.send_modify(|count| *count += 1);
    let mut request = vec![0; 8 << 10];
    while stream.read(&mut request).await.is_ok_and(|length| length > 0) {
        let _ = stream.write_all(SHED).await;
    }
    open.send_modify(|count| *count -= 1);
}

#[tokio::test]
async fn crowd_grows_at_a_fast_node_and_leaves_no_connection() {
    let (roster, mut open) = fake_node().await;
    let crowd = Crowd::start(&roster, &[1], 1, true).expect("it starts");
    let has_grown = open.wait_for(|count| *count > 2 * CALLERS_MIN);
    assert!(tokio::time::timeout(TIMEOUT, has_grown).await.is_ok());
    let tally = crowd.tally();
    assert!(tally.callers <= CALLERS_MAX && tally.answers > 0, "{tally}");
    assert_eq!(tally.unavailable, tally.answers);
    crowd.stop().await;
    assert!(tokio::time::timeout(TIMEOUT, open.wait_for(|count| *count == 0)).await.is_ok());
}
