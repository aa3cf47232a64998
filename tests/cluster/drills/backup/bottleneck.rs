//! A proxy that holds back the rest of a long response.
//!
//! A slow reader does not slow the node: Linux may grow the reader's receive buffer to 32 MB.

use std::io;
use std::net::SocketAddr;

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;

/// The bytes of a connection's responses that pass at once.
const PASSING_BYTES: u64 = 2 << 20;
/// The system never grows a buffer whose size was set.
const BUFFER_BYTES: u32 = 128 << 10;

/// Runs on the test's thread, so the test must not block while it expects data.
pub(super) struct Bottleneck {
    pub(super) address: SocketAddr,
    is_open: watch::Sender<bool>,
}

impl Bottleneck {
    pub(super) async fn before(node: SocketAddr) -> Bottleneck {
        let listener = TcpListener::bind((node.ip(), 0)).await.expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let (is_open, seen) = watch::channel(false);
        tokio::spawn(async move {
            while let Ok((caller, _)) = listener.accept().await {
                tokio::spawn(carry(caller, node, seen.clone()));
            }
        });
        Bottleneck { address, is_open }
    }

    pub(super) fn open(&self) {
        self.is_open.send_replace(true);
    }
}

async fn carry(
    mut caller: TcpStream,
    node: SocketAddr,
    mut is_open: watch::Receiver<bool>,
) -> io::Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(BUFFER_BYTES)?;
    let (mut from_node, mut to_node) = socket.connect(node).await?.into_split();
    let (mut from_caller, mut to_caller) = caller.split();
    let responses = async {
        copy(&mut (&mut from_node).take(PASSING_BYTES), &mut to_caller).await?;
        is_open.wait_for(|is_open| *is_open).await.map_err(io::Error::other)?;
        copy(&mut from_node, &mut to_caller).await?;
        to_caller.shutdown().await
    };
    tokio::try_join!(copy(&mut from_caller, &mut to_node), responses).map(drop)
}
