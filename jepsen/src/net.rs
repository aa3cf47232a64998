//! The network of a run: a bridge in the suite's own network namespace, where the clients are, and
//! a namespace for each node. All of it vanishes with the suite's last process.
//!
//! A cut is a set of directed links that silently drop packets. With nftables it is a bridge-family
//! set with a counter, swapped atomically. Otherwise neighbour entries point to an unused address.
//! Clients always reach every node.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use crate::tool;

/// The port on which nodes serve HTTP.
pub(crate) const HTTP_PORT: u16 = 7101;
/// The port for peer connections.
pub(crate) const PEER_PORT: u16 = 7201;
/// The peer port of a node that has moved.
pub(crate) const SPARE_PEER_PORT: u16 = 7202;
/// The address of the bridge, where the suite and its clients are.
pub(crate) const SUITE_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 254);
/// The connection timeout of a probe.
const PROBE: Duration = Duration::from_millis(350);
/// An unused MAC address.
const UNUSED_MAC: &str = "02:00:00:00:ff:ff";

/// An ordered pair of nodes: packets from the first to the second.
pub(crate) type Link = (u64, u64);

/// The mechanism that drops packets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cutter {
    /// nftables, bridge family.
    Nft,
    /// Neighbour entries: cuts, but neither loss nor a counter.
    Neighbour,
}

/// The network.
#[derive(Debug, Clone)]
pub(crate) struct Net {
    nodes: BTreeSet<u64>,
    pub(crate) cutter: Cutter,
}

/// The address of a node in its namespace.
pub(crate) fn address(node: u64) -> Ipv4Addr {
    let last = u8::try_from(node).expect("a few nodes");
    Ipv4Addr::new(10, 77, 0, last)
}

/// Returns both peer ports as a set of nftables.
pub(crate) fn peer_ports() -> String {
    format!("{{ {PEER_PORT}, {SPARE_PEER_PORT} }}")
}

fn mac(node: u64) -> String {
    format!("02:00:00:00:00:{node:02x}")
}

/// The name of a node's namespace.
pub(crate) fn namespace(node: u64) -> String {
    format!("n{node}")
}

/// Returns the `nsenter` argument for a node's namespace.
pub(crate) fn enter(node: u64) -> String {
    format!("--net=/run/netns/{}", namespace(node))
}

impl Net {
    /// Creates the network. The caller must be inside the sandbox.
    ///
    /// # Errors
    ///
    /// Fails with the message of `ip`.
    pub(crate) async fn create(nodes: u64) -> Result<Net, String> {
        tool::run("mkdir", &["-p", "/run/netns"]).await?;
        tool::run("mount", &["-t", "tmpfs", "tmpfs", "/run/netns"]).await?;
        let text = format!(
            "link set lo up\nlink add hfbr type bridge\nlink set hfbr up\n\
             addr add {SUITE_ADDRESS}/24 dev hfbr\n"
        );
        tool::run_with_input("ip", &["-batch", "-"], &text).await?;
        let mut net = Net { nodes: BTreeSet::new(), cutter: Cutter::Neighbour };
        for node in 1..=nodes {
            net.connect(node).await?;
        }
        if tool::is_installed("nft")
            && tool::run_with_input("nft", &["-f", "-"], NFT_TABLE).await.is_ok()
        {
            net.cutter = Cutter::Nft;
        } else {
            net.cut(&BTreeSet::new()).await?;
        }
        Ok(net)
    }

    /// Gives a machine a namespace of its own, and connects it.
    ///
    /// # Errors
    ///
    /// Fails with the message of `ip`.
    pub(crate) async fn connect(&mut self, node: u64) -> Result<(), String> {
        tool::run("ip", &["netns", "add", &namespace(node)]).await?;
        let text = format!(
            "link add v{node} type veth peer name eth0 netns n{node}\n\
             link set v{node} master hfbr\nlink set v{node} up\n"
        );
        tool::run_with_input("ip", &["-batch", "-"], &text).await?;
        let text = format!(
            "link set lo up\nlink set eth0 address {}\naddr add {}/24 dev eth0\n\
             link set eth0 up\n",
            mac(node),
            address(node)
        );
        tool::run_with_input("ip", &["-n", &namespace(node), "-batch", "-"], &text).await?;
        self.nodes.insert(node);
        Ok(())
    }

    /// Deletes a node's namespace.
    ///
    /// # Errors
    ///
    /// Fails with the message of `ip`.
    pub(crate) async fn disconnect(&mut self, node: u64) -> Result<(), String> {
        self.nodes.remove(&node);
        tool::run("ip", &["netns", "del", &namespace(node)]).await.map(drop)
    }

    /// Where a node serves HTTP.
    pub(crate) fn http(node: u64) -> SocketAddr {
        SocketAddr::new(IpAddr::V4(address(node)), HTTP_PORT)
    }

    /// Cuts exactly these links and restores all others.
    ///
    /// # Errors
    ///
    /// Fails if `nft` or `ip` does.
    pub(crate) async fn cut(&self, links: &BTreeSet<Link>) -> Result<(), String> {
        match self.cutter {
            Cutter::Nft => {
                let mut text = String::from("flush set bridge hfj cut\n");
                let pair = |(from, to): &Link| format!("{} . {}", address(*from), address(*to));
                if !links.is_empty() {
                    let pairs: Vec<String> = links.iter().map(pair).collect();
                    let pairs = pairs.join(", ");
                    text.push_str(&format!("add element bridge hfj cut {{ {pairs} }}\n"));
                }
                tool::run_with_input("nft", &["-f", "-"], &text).await.map(drop)
            }
            Cutter::Neighbour => {
                for from in self.nodes.iter().copied() {
                    let mut text = String::new();
                    for to in self.nodes.iter().copied().filter(|to| *to != from) {
                        let lladdr = if links.contains(&(from, to)) {
                            UNUSED_MAC.to_owned()
                        } else {
                            mac(to)
                        };
                        text.push_str(&format!(
                            "neigh replace {} lladdr {lladdr} dev eth0 nud permanent\n",
                            address(to)
                        ));
                    }
                    tool::run_with_input("ip", &["-n", &namespace(from), "-batch", "-"], &text)
                        .await?;
                }
                Ok(())
            }
        }
    }

    /// Drops the packets between nodes that match an expression of nftables. `None` ends that.
    ///
    /// # Errors
    ///
    /// Fails without nftables.
    pub(crate) async fn filter(&self, matching: Option<&str>) -> Result<(), String> {
        if self.cutter != Cutter::Nft {
            return Err("a packet filter needs nftables".to_owned());
        }
        let mut text = String::from("flush chain bridge hfj loss\n");
        if let Some(matching) = matching {
            text.push_str(&format!("add rule bridge hfj loss {matching} counter drop\n"));
        }
        tool::run_with_input("nft", &["-f", "-"], &text).await.map(drop)
    }

    /// Returns the number of dropped packets, if it is counted.
    pub(crate) async fn dropped(&self) -> Option<u64> {
        if self.cutter != Cutter::Nft {
            return None;
        }
        let listing = tool::run("nft", &["list", "table", "bridge", "hfj"]).await.ok()?;
        let mut words = listing.split_whitespace();
        let mut sum = 0;
        while let Some(token) = words.next() {
            if token == "packets" {
                sum += words.next()?.parse::<u64>().ok()?;
            }
        }
        Some(sum)
    }

    /// Whether one node can open a connection to another.
    pub(crate) async fn reaches(&self, from: u64, to: u64) -> bool {
        self.connects(from, Net::http(to)).await
    }

    /// Whether a node can open a connection to this port of another.
    pub(crate) async fn connects(&self, from: u64, target: SocketAddr) -> bool {
        let suite = std::env::current_exe().expect("this program has a path");
        let suite = suite.to_string_lossy().into_owned();
        let place = enter(from);
        let target = target.to_string();
        let within = PROBE.as_millis().to_string();
        tool::run("nsenter", &[&place, &suite, "connect", &target, "--within-ms", &within])
            .await
            .is_ok()
    }
}

/// The newline after each `drop` is needed.
const NFT_TABLE: &str = "
table bridge hfj {
    set cut { type ipv4_addr . ipv4_addr; }
    chain loss {
    }
    chain f {
        type filter hook forward priority 0; policy accept;
        ip saddr . ip daddr @cut counter drop
        meta protocol ip jump loss
    }
}
";
