//! A second address of a port, which a test can close and open again.

use std::net::SocketAddr;
use std::thread::JoinHandle;
use std::time::Instant;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;

use super::SOON;
use super::addresses::node_address;

/// Carries connections to a port, on its own thread: a test blocks its thread while a command runs.
#[derive(Debug)]
pub(crate) struct Relay {
    pub(crate) address: SocketAddr,
    target: SocketAddr,
    /// The thread ends when the sender is dropped.
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Relay {
    /// Opens a relay to `target` at a free address.
    pub(crate) fn to(target: SocketAddr) -> Relay {
        let mut relay = Relay { address: node_address(target.ip()), target, running: None };
        relay.open();
        relay
    }

    /// Listens at the relay's address.
    pub(crate) fn open(&mut self) {
        let listener = bind(self.address);
        listener.set_nonblocking(true).expect("a socket of ours");
        let (stop, stopped) = oneshot::channel();
        let target = self.target;
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("an event loop").block_on(async {
                tokio::spawn(serve(listener, target));
                let _ = stopped.await;
            });
        });
        self.running = Some((stop, thread));
    }

    /// Closes the port and every connection.
    pub(crate) fn close(&mut self) {
        let (stop, thread) = self.running.take().expect("the relay is open");
        drop(stop);
        thread.join().expect("the relay ends");
    }
}

/// A process that another test is just starting shares the port's last socket until its `exec`.
fn bind(address: SocketAddr) -> std::net::TcpListener {
    let deadline = Instant::now() + SOON;
    loop {
        match std::net::TcpListener::bind(address) {
            Ok(listener) => return listener,
            Err(error) => assert!(Instant::now() < deadline, "{address} stays in use: {error}"),
        }
        std::thread::yield_now();
    }
}

async fn serve(listener: std::net::TcpListener, target: SocketAddr) {
    let listener = TcpListener::from_std(listener).expect("it does not block");
    while let Ok((caller, _)) = listener.accept().await {
        // On any error the relay just closes both ends.
        tokio::spawn(carry(caller, target));
    }
}

async fn carry(mut caller: TcpStream, target: SocketAddr) -> std::io::Result<()> {
    let mut callee = TcpStream::connect(target).await?;
    caller.set_nodelay(true)?;
    callee.set_nodelay(true)?;
    tokio::io::copy_bidirectional(&mut caller, &mut callee).await.map(drop)
}
