//! A proxy between a command and its node that holds each write until the test passes it.

use std::net::SocketAddr;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

/// Serves on the test's own runtime, until it is dropped.
pub(super) struct SteppingProxy {
    pub(super) url: String,
    writes: mpsc::Receiver<HeldWrite>,
    _serving: JoinSet<()>,
}

/// A request that the node has not seen. If it is dropped, the node never does.
pub(super) struct HeldWrite {
    pub(super) line: String,
    passed: oneshot::Sender<()>,
}

impl HeldWrite {
    pub(super) fn pass(self) {
        // The command may have given up this attempt.
        let _ = self.passed.send(());
    }
}

impl SteppingProxy {
    pub(super) async fn before(node: SocketAddr) -> SteppingProxy {
        let listener = TcpListener::bind((node.ip(), 0)).await.expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("it is bound"));
        let (held, writes) = mpsc::channel(1);
        let mut serving = JoinSet::new();
        serving.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((caller, _)) = listener.accept().await {
                connections.spawn(carry(caller, node, held.clone()));
            }
        });
        SteppingProxy { url, writes, _serving: serving }
    }

    pub(super) async fn next_write(&mut self) -> HeldWrite {
        self.writes.recv().await.expect("the proxy serves")
    }
}

/// Carries one connection. Any error closes both ends.
async fn carry(
    mut caller: TcpStream,
    node: SocketAddr,
    held: mpsc::Sender<HeldWrite>,
) -> Option<()> {
    let mut node = TcpStream::connect(node).await.ok()?;
    caller.set_nodelay(true).ok()?;
    let ((from_caller, mut to_caller), (mut from_node, mut to_node)) =
        (caller.split(), node.split());
    let mut from_caller = BufReader::new(from_caller);
    let requests = async {
        while let Some(request) = read_request(&mut from_caller).await {
            if !request.starts_with("GET ") {
                let (passed, pass) = oneshot::channel();
                let line = request.lines().next()?.to_owned();
                held.send(HeldWrite { line, passed }).await.ok()?;
                pass.await.ok()?;
            }
            to_node.write_all(request.as_bytes()).await.ok()?;
        }
        Some(())
    };
    tokio::select! {
        ended = requests => ended,
        _ = tokio::io::copy(&mut from_node, &mut to_caller) => None,
    }
}

async fn read_request(stream: &mut (impl AsyncBufReadExt + Unpin)) -> Option<String> {
    let mut request = String::new();
    while !request.ends_with("\r\n\r\n") {
        stream.read_line(&mut request).await.ok().filter(|bytes| *bytes > 0)?;
    }
    let head = request.to_ascii_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    stream.take(length.unwrap_or(0)).read_to_string(&mut request).await.ok()?;
    Some(request)
}
