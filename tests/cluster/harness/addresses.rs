//! Chooses the addresses of a test's nodes.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::sync::atomic::{AtomicU16, AtomicU32, Ordering};

/// Below the ports that the system hands out. Otherwise a proxy that binds port 0 could get the
/// port of a node that is not running, and take its requests.
const PORTS: Range<u16> = 20_000..30_000;

/// A loopback address that no other test uses.
pub(super) fn own_address() -> IpAddr {
    static NEXT: AtomicU32 = AtomicU32::new(1);
    let next = NEXT.fetch_add(1, Ordering::Relaxed);
    let [_, b, c, d] = (std::process::id() << 8 | (2 + next % 250)).to_be_bytes();
    let own = IpAddr::V4(Ipv4Addr::new(127, b, c, d));
    // Fall back to 127.0.0.1 where it is the only loopback address.
    match TcpListener::bind((own, 0)) {
        Ok(_) => own,
        Err(_) => IpAddr::V4(Ipv4Addr::LOCALHOST),
    }
}

/// Returns a free address that stays free.
pub(super) fn node_address(ip: IpAddr) -> SocketAddr {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let next = || PORTS.start + NEXT.fetch_add(1, Ordering::Relaxed) % (PORTS.end - PORTS.start);
    let mut addresses = PORTS.map(|_| SocketAddr::new(ip, next()));
    addresses.find(|address| TcpListener::bind(address).is_ok()).expect("a free port")
}
