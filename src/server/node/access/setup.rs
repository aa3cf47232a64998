//! Applies the configuration's access keys before the API port opens.

use holdfast_ledger::cluster::access::AccessMark;

use super::{exposure, operator_file};
use crate::access::LocalAccess;
use crate::config::{AccessMode, NodeConfig, PeerPlain};
use crate::http::host_name;
use crate::node::controller::{NodeController, NodePhase};
use crate::node::{NodeError, files};

impl NodeController {
    /// Loads the operator token, and closes a new node if `access.mode` requires tokens.
    pub(in crate::node) fn configure_access(&self, has_members: bool) -> Result<(), NodeError> {
        let NodeConfig { access, http, peer, .. } = &self.config;
        let is_empty = matches!(*self.phase.lock(), NodePhase::Empty);
        let mark = match access.mode {
            AccessMode::Required if !has_members => AccessMark::FOUNDER,
            AccessMode::Open if is_empty => AccessMark::default(),
            AccessMode::Required | AccessMode::Open => self.access.mark(),
        };
        self.reset_access(mark).map_err(|error| NodeError::io("the access mode", error))?;
        self.access.set_lacks_replica(!has_members);
        let is_public = exposure::is_public(http.listen);
        // A mesh or a balancer passes on names that the node cannot know.
        let hosts = (http.hosts.is_some() || !is_public).then(|| {
            let listed = http.hosts.iter().flat_map(|list| list.split(','));
            let hosts = listed.chain(http.advertise.as_deref());
            Vec::from_iter(hosts.map(|host| host_name(host.trim()).to_owned()))
        });
        let local = LocalAccess {
            operator_hash: self.operator_hash()?,
            hosts,
            is_public,
            insists_on_tokens: exposure::insists_on_tokens(&self.config),
            has_api_tls: http.tls_cert.is_some(),
            requires_peer_tls: peer.tls_cert.is_some() && peer.plain == PeerPlain::Refuse,
        };
        self.access.local.get_or_init(|| local);
        if access.mode == AccessMode::Required && !mark.is_required() {
            crate::warn!(
                "`access.mode` applies only to a new cluster, and this cluster is open: run \
                 `holdfast access require`"
            );
        }
        self.warn_if_exposed();
        Ok(())
    }

    /// Replaces the mark of a node that has no members yet, on disk first.
    pub(in crate::node) fn reset_access(&self, mark: AccessMark) -> std::io::Result<()> {
        if mark != self.access.mark() {
            files::ACCESS.write(self.disk(), self.dir(), &mark)?;
            self.access.reset(mark);
            self.warn_if_exposed();
        }
        Ok(())
    }

    /// Returns whether this node may become a member of a cluster with this mark.
    pub(in crate::node) fn accepts_access(&self, mark: AccessMark) -> bool {
        mark.is_required() || !self.access.insists_on_tokens()
    }

    fn warn_if_exposed(&self) {
        if self.access.is_open_on_public_address() {
            crate::warn!(
                "the API on {} requires no token, so anyone who reaches it has full rights. Run \
                 `holdfast token create` and `holdfast access require`, or set `access.mode = \
                 \"required\"` before `cluster init`: see docs/operating/access.md",
                self.config.http.listen
            );
        }
    }

    fn operator_hash(&self) -> Result<Option<[u8; 32]>, NodeError> {
        let configured = &self.config.access.operator_token_file;
        let path = configured.clone().unwrap_or_else(|| self.dir().join("operator-token"));
        match operator_file::load(&path, &*self.parts.random) {
            Ok(hash) => {
                crate::info!("the operator token is in {}", path.display());
                Ok(Some(hash))
            }
            // An open node must start even on a full disk.
            Err(error) if configured.is_none() && !self.access.is_required() => {
                crate::warn!(%error, "no operator token: cannot use {}", path.display());
                Ok(None)
            }
            Err(error) => {
                Err(NodeError::io(format!("the operator token in {}", path.display()), error))
            }
        }
    }
}
