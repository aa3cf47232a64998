//! Tells the kernel which attempts to connect it should ignore.
//!
//! The rule is a classic BPF program on the listening socket, which needs no privilege. It drops
//! only opening SYNs. So it does no harm to the accepted sockets, which inherit it.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use socket2::{SockFilter, SockRef};

/// The most addresses in a filter. An older kernel allows a socket 20 KiB for its program.
pub(super) const ADDRESSES_MAX: usize = 256;

// The operations of classic BPF, from `linux/bpf_common.h`. They work on the registers A and X.
const LOAD_WORD: u16 = 0x20;
const LOAD_BYTE: u16 = 0x30;
const AND: u16 = 0x54;
const XOR_WITH_X: u16 = 0xac;
const COPY_TO_X: u16 = 0x07;
const JUMP: u16 = 0x05;
const JUMP_IF_EQUAL: u16 = 0x15;
const JUMP_IF_GREATER: u16 = 0x25;
const RETURN: u16 = 0x06;

/// A program returns the number of bytes to keep.
const KEEP: u32 = u32::MAX;
const DROP: u32 = 0;

/// The offset of the flags in the TCP header, at which the program's packet begins.
const TCP_FLAGS: u32 = 13;
const SYN: u32 = 0x02;
const ACK: u32 = 0x10;
/// `SKF_NET_OFF`: offsets from here read the IP header.
const IP_HEADER: u32 = (-0x10_0000_i32).cast_unsigned();
/// `SKF_AD_OFF + SKF_AD_RANDOM`: this offset reads a random number.
const RANDOM: u32 = (-0x1000_i32 + 56).cast_unsigned();
const IPV4_SOURCE: u32 = IP_HEADER + 12;
const IPV6_SOURCE: u32 = IP_HEADER + 8;

/// The callers whose attempts are thinned out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CrowdAddresses {
    /// At most [`ADDRESSES_MAX`].
    At(Arc<BTreeSet<IpAddr>>),
    /// A crowd at more addresses. The others are those of known probes.
    AllBut(Arc<BTreeSet<IpAddr>>),
}

impl CrowdAddresses {
    pub(super) fn at(addresses: impl IntoIterator<Item = IpAddr>) -> CrowdAddresses {
        CrowdAddresses::At(Arc::new(BTreeSet::from_iter(addresses)))
    }

    pub(super) fn all_but(addresses: impl IntoIterator<Item = IpAddr>) -> CrowdAddresses {
        CrowdAddresses::AllBut(Arc::new(BTreeSet::from_iter(addresses)))
    }
}

/// A crowd, and the share of its attempts that pass.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct SynFilter {
    pub(super) crowd: CrowdAddresses,
    /// From 0 to 1.
    pub(super) share: f64,
}

impl SynFilter {
    /// Replaces the filter of a listening socket.
    pub(super) fn attach(&self, listener: &SockRef<'_>) -> io::Result<()> {
        listener.attach_filter(&self.program())
    }

    fn program(&self) -> Vec<SockFilter> {
        let passing_max = (self.share * f64::from(u32::MAX)) as u32;
        let mut program = vec![
            step(LOAD_BYTE, TCP_FLAGS),
            step(AND, SYN | ACK),
            SockFilter::new(JUMP_IF_EQUAL, 1, 0, SYN),
            step(RETURN, KEEP),
            step(LOAD_WORD, RANDOM),
            SockFilter::new(JUMP_IF_GREATER, 1, 0, passing_max),
            step(RETURN, KEEP),
        ];
        let (addresses, if_listed, otherwise) = match &self.crowd {
            CrowdAddresses::At(addresses) => (addresses, DROP, KEEP),
            CrowdAddresses::AllBut(addresses) => (addresses, KEEP, DROP),
        };
        program.extend(load_folded_source());
        for address in addresses.iter() {
            program.push(SockFilter::new(JUMP_IF_EQUAL, 0, 1, folded(*address)));
            program.push(step(RETURN, if_listed));
        }
        program.push(step(RETURN, otherwise));
        program
    }
}

/// Returns an address in one word. An IPv4 caller of an IPv6 socket sends IPv4 packets.
fn folded(address: IpAddr) -> u32 {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_bits(),
        IpAddr::V6(address) => {
            let words = [0, 32, 64, 96].map(|shift| (address.to_bits() >> shift) as u32);
            words.into_iter().fold(0, |folded, word| folded ^ word)
        }
    }
}

/// Returns the steps that leave the packet's source in A, as [`folded`] computes it.
fn load_folded_source() -> Vec<SockFilter> {
    let mut ipv6 = vec![step(LOAD_WORD, IPV6_SOURCE)];
    for offset in [4, 8, 12] {
        ipv6.extend([step(COPY_TO_X, 0), step(LOAD_WORD, IPV6_SOURCE + offset)]);
        ipv6.push(step(XOR_WITH_X, 0));
    }
    let mut steps = vec![
        // The first four bits of an IP header are its version.
        step(LOAD_BYTE, IP_HEADER),
        step(AND, 0xf0),
        SockFilter::new(JUMP_IF_EQUAL, 2, 0, 0x60),
        step(LOAD_WORD, IPV4_SOURCE),
        step(JUMP, ipv6.len() as u32),
    ];
    steps.extend(ipv6);
    steps
}

fn step(operation: u16, operand: u32) -> SockFilter {
    SockFilter::new(operation, 0, 0, operand)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
    use std::time::Duration;

    use socket2::{Domain, Socket, Type};

    use super::*;

    const SHOP: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 2));
    const PROBER: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 3));
    const IPV6: IpAddr = IpAddr::V6(Ipv6Addr::LOCALHOST);

    fn listen_with(address: IpAddr, crowd: CrowdAddresses, share: f64) -> io::Result<TcpListener> {
        let listener = TcpListener::bind((address, 0))?;
        SynFilter { crowd, share }.attach(&SockRef::from(&listener)).expect("a valid program");
        Ok(listener)
    }

    fn listen(crowd: CrowdAddresses, share: f64) -> TcpListener {
        listen_with(Ipv4Addr::LOCALHOST.into(), crowd, share).expect("a free port")
    }

    /// Connects with one SYN. The kernel repeats it only after a second.
    fn connect(listener: &TcpListener, from: IpAddr, wait: Duration) -> Option<TcpStream> {
        let port = listener.local_addr().expect("it is bound").port();
        let to =
            SocketAddr::new(if from.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { IPV6 }, port);
        let socket = Socket::new(Domain::for_address(to), Type::STREAM, None).expect("a socket");
        socket.bind(&SocketAddr::new(from, 0).into()).expect("a local address");
        socket.connect_timeout(&to.into(), wait).ok()?;
        Some(socket.into())
    }

    fn passes(listener: &TcpListener, from: IpAddr) -> bool {
        connect(listener, from, Duration::from_millis(200)).is_some()
    }

    #[test]
    fn kernel_ignores_only_the_crowd_until_the_filter_goes() {
        let others = (1..ADDRESSES_MAX as u32).map(|bits| Ipv4Addr::from_bits(bits).into());
        let listener = listen(CrowdAddresses::at(others.chain([SHOP])), 0.0);
        assert!(!passes(&listener, SHOP));
        assert!(passes(&listener, PROBER));
        SockRef::from(&listener).detach_filter().expect("it has one");
        assert!(passes(&listener, SHOP));

        let listener = listen(CrowdAddresses::all_but([PROBER]), 0.0);
        assert!(!passes(&listener, SHOP));
        assert!(passes(&listener, PROBER));
    }

    #[test]
    fn share_of_the_crowd_passes_and_loses_no_later_packet() {
        let listener = listen(CrowdAddresses::at([SHOP]), 0.5);
        let attempts = (0..60).map(|_| connect(&listener, SHOP, Duration::from_millis(10)));
        let mut passed = Vec::from_iter(attempts.flatten());
        assert!((5..=55).contains(&passed.len()), "{}", passed.len());
        for client in &mut passed {
            client.write_all(b"x").expect("it is open");
            let (mut accepted, _) = listener.accept().expect("it has passed");
            // A lost packet would come again after 200 ms.
            accepted.set_read_timeout(Some(Duration::from_millis(150))).expect("a valid time");
            accepted.read_exact(&mut [0]).expect("the byte has arrived");
        }
    }

    #[test]
    fn ipv6_caller_is_recognised() {
        let is_ignored_with = |crowd: &str| {
            let crowd = CrowdAddresses::at([crowd.parse().expect("an address")]);
            listen_with(IPV6, crowd, 0.0).map(|listener| !passes(&listener, IPV6))
        };
        // A machine without IPv6 has no such callers.
        let Ok(is_ignored) = is_ignored_with("::1") else { return };
        assert!(is_ignored);
        assert!(!is_ignored_with("2001:db8::1").expect("a free port"));
        assert_eq!(folded("::ffff:127.0.0.2".parse().expect("an address")), folded(SHOP));
    }
}
