//! The nodes' names, and a name server that never answers.
//!
//! The nodes know each other by the names of a hosts file, which the suite mounts in its own mount
//! namespace. While that file lacks them, every lookup goes to the silent server on the bridge.

use std::net::{IpAddr, UdpSocket};
use std::path::{Path, PathBuf};

use crate::net::{SUITE_ADDRESS, address};
use crate::tool;

const LOCAL_HOSTS: &str = "127.0.0.1 localhost\n";
/// The highest id that the bridge has an address for.
const NODE_MAX: u64 = 253;
const DNS_PORT: u16 = 53;

/// The resolver of a run.
#[derive(Debug)]
pub(crate) struct Names {
    hosts: PathBuf,
    server: UdpSocket,
}

/// Returns a node's host name.
pub(crate) fn host(node: u64) -> String {
    format!("n{node}.test")
}

impl Names {
    /// Replaces the resolver's files. The caller must be inside the sandbox, and have a bridge.
    ///
    /// # Errors
    ///
    /// Fails if a file cannot be mounted, or if the machine's resolver ignores it.
    pub(crate) async fn create(scratch: &Path) -> Result<Names, String> {
        let server = UdpSocket::bind((SUITE_ADDRESS, DNS_PORT)).map_err(|e| e.to_string())?;
        server.set_nonblocking(true).map_err(|e| e.to_string())?;
        let servers = format!("nameserver {SUITE_ADDRESS}\n");
        for (name, text) in [
            ("nsswitch.conf", "hosts: files dns\n"),
            ("resolv.conf", &servers),
            ("hosts", LOCAL_HOSTS),
        ] {
            let file = scratch.join(name);
            std::fs::write(&file, text).map_err(|e| e.to_string())?;
            tool::run("mount", &["--bind", &file.to_string_lossy(), &format!("/etc/{name}")])
                .await?;
        }
        let names = Names { hosts: scratch.join("hosts"), server };
        names.restore()?;
        let mut found = tokio::net::lookup_host((host(1), 0)).await.map_err(|e| e.to_string())?;
        let is_right = found.any(|found| found.ip() == IpAddr::V4(address(1)));
        is_right.then_some(names).ok_or_else(|| "the resolver ignores /etc/hosts".to_owned())
    }

    /// Leaves every node's name to the silent server.
    ///
    /// # Errors
    ///
    /// Fails if the hosts file cannot be written.
    pub(crate) fn silence(&self) -> Result<(), String> {
        self.take_queries();
        std::fs::write(&self.hosts, LOCAL_HOSTS).map_err(|e| e.to_string())
    }

    /// Lets every node's name resolve.
    ///
    /// # Errors
    ///
    /// Fails if the hosts file cannot be written.
    pub(crate) fn restore(&self) -> Result<(), String> {
        let lines = (1..=NODE_MAX).map(|node| format!("{} {}\n", address(node), host(node)));
        let text = format!("{LOCAL_HOSTS}{}", String::from_iter(lines));
        std::fs::write(&self.hosts, text).map_err(|e| e.to_string())
    }

    /// Returns how many queries the server has got since the last call.
    pub(crate) fn take_queries(&self) -> usize {
        std::iter::from_fn(|| self.server.recv(&mut [0; 512]).ok()).count()
    }
}
