//! Keeps a node from listening beyond the loopback without TLS and tokens, unless its operator has
//! chosen that with `access.insecure`.

use std::net::SocketAddr;

use crate::config::{AccessMode, HttpPlain, NodeConfig, PeerPlain, Switch};
use crate::node::{NodeError, files};
use crate::storage::Disk;

pub(super) fn is_public(address: SocketAddr) -> bool {
    !address.ip().to_canonical().is_loopback()
}

/// Returns whether the node may serve only callers with a token, whatever its cluster's mode.
pub(super) fn insists_on_tokens(config: &NodeConfig) -> bool {
    is_public(config.http.listen) && config.access.insecure == Switch::Off
}

/// Refuses the start of an exposed node, and names every step that it lacks. Writes nothing.
pub(in crate::node) fn check(config: &NodeConfig, disk: &dyn Disk) -> Result<(), NodeError> {
    if config.access.insecure == Switch::On {
        return Ok(());
    }
    let NodeConfig { http, peer, .. } = config;
    let mut steps = Vec::new();
    if is_public(http.listen) {
        if http.tls_cert.is_none() {
            steps.push("give the API a certificate: http.tls_cert and http.tls_key");
        } else if http.plain == HttpPlain::All {
            steps.push("remove http.plain = \"all\"");
        }
        steps.extend(step_to_tokens(config, disk));
    }
    if is_public(peer.listen) {
        if peer.tls_cert.is_none() {
            steps
                .push("give the peer port a certificate: peer.tls_cert, peer.tls_key, peer.tls_ca");
        } else if peer.plain == PeerPlain::Allow {
            steps.push("remove peer.plain = \"allow\"");
        }
    }
    if steps.is_empty() { Ok(()) } else { Err(NodeError::Exposed { steps }) }
}

/// The start reports a file that cannot be read.
fn step_to_tokens(config: &NodeConfig, disk: &dyn Disk) -> Option<&'static str> {
    let dir = &config.node.data_dir;
    if files::MEMBERS.read(disk, dir).ok()?.is_none() {
        let step = "require tokens: access.mode = \"required\"";
        return (config.access.mode == AccessMode::Open).then_some(step);
    }
    let mark = files::ACCESS.read(disk, dir).ok()?.unwrap_or_default();
    let step = "require tokens: start with --insecure, and run `holdfast access require`. If that \
                has run while this node was down, one such start is enough";
    (!mark.is_required()).then_some(step)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::SimDisk;

    fn steps(flags: &str) -> usize {
        let flags = flags.split_whitespace().filter_map(|flag| flag.split_once('='));
        let flags = flags.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let config = NodeConfig::from_parts(None, [], flags).expect("a valid configuration");
        match check(&config, &SimDisk::new()) {
            Ok(()) => 0,
            Err(NodeError::Exposed { steps }) => steps.len(),
            Err(other) => panic!("{other}"),
        }
    }

    #[test]
    fn port_beyond_the_loopback_needs_every_protection_or_the_explicit_choice() {
        let api = "http.listen=192.0.2.1:1";
        let peer = "peer.listen=[2001:db8::1]:2";
        let secure = format!("{api} {peer} http.tls_cert=a peer.tls_cert=a access.mode=required");
        for (flags, expected) in [
            ("http.listen=[::ffff:127.0.0.2]:1 http.plain=all".to_owned(), 0),
            (api.to_owned(), 2),
            (format!("{api} {peer} access.mode=open"), 3),
            (format!("{api} {peer} access.insecure=on"), 0),
            (secure.clone(), 0),
            (format!("{secure} http.plain=all peer.plain=allow"), 2),
        ] {
            assert_eq!(steps(&flags), expected, "{flags}");
        }
    }
}
