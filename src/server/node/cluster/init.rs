//! The node's side of `cluster init`: it adopts an identity, then receives the member list.

use std::sync::Arc;

use holdfast_ledger::{HomeRule, SchemaVersion};

use super::error::{BootstrapError, NodeOfCluster};
use super::join;
use crate::node::controller::{NodeController, NodePhase};
use crate::node::files::{self, adoption};
use crate::node::limits;
use crate::routing::{MemberSpec, uuid_bytes, uuid_hex};
use crate::service::{Adopt, Adopted};
use crate::storage::{Identity, NodeLog};

impl NodeController {
    /// Accepts an identity. Repeating the same offer is not an error.
    pub(crate) async fn adopt(
        &self,
        offer: Adopt,
        rule: HomeRule,
    ) -> Result<Adopted, BootstrapError> {
        let _one = self.changing.lock().await;
        let cluster_id = uuid_bytes(&offer.cluster_id).ok_or(BootstrapError::InvalidClusterId)?;
        if offer.node.0 == 0 {
            return Err(BootstrapError::NodeIdZero);
        }
        if let Some(identity) = self.identity()? {
            let same = identity.cluster_id == cluster_id
                && identity.node == offer.node
                && identity.settings == offer.settings
                && identity.rule == rule;
            if same {
                return Ok(self.adopted(&identity));
            }
            let own = NodeOfCluster { node: identity.node, cluster_id: identity.cluster_id };
            return Err(BootstrapError::AlreadyAdopted { own });
        }
        if join::is_in_progress(self.disk(), self.dir()) {
            return Err(BootstrapError::JoinInProgress);
        }
        self.create_identity(cluster_id, (offer, rule), (self.parts.random)())
    }

    pub(crate) fn create_identity(
        &self,
        cluster_id: [u8; 16],
        (offer, rule): (Adopt, HomeRule),
        log_uuid: [u8; 16],
    ) -> Result<Adopted, BootstrapError> {
        let disk = Arc::clone(&self.parts.disk);
        let dir = self.dir();
        let identity = Identity {
            cluster_id,
            node: offer.node,
            log_uuid,
            settings: offer.settings,
            region: self.config.node.region.clone(),
            created_at: self.parts.clock.now(),
            rule,
        };
        adoption::begin(disk.as_ref(), dir).map_err(BootstrapError::AdoptionNotRecorded)?;
        // The log comes first, so that an identity never names a missing log.
        let options = limits::log_options(&self.config);
        let log = NodeLog::create(Arc::clone(&disk), &dir.join("log"), identity.log_uuid, options)
            .map_err(BootstrapError::LogNotCreated)?;
        files::SCHEMA
            .write(disk.as_ref(), dir, &SchemaVersion::OLDEST_SERVED)
            .map_err(BootstrapError::AdoptionNotRecorded)?;
        identity.create(disk.as_ref(), dir).map_err(BootstrapError::IdentityNotCreated)?;
        adoption::end(disk.as_ref(), dir).map_err(BootstrapError::AdoptionNotRecorded)?;
        let adopted = self.adopted(&identity);
        self.homes.get_or_init(|| identity.homes());
        *self.phase.lock() = NodePhase::Adopted { identity, log: Some(log), is_new: true };
        Ok(adopted)
    }

    fn adopted(&self, identity: &Identity) -> Adopted {
        Adopted {
            log_uuid: uuid_hex(&identity.log_uuid),
            peer_addr: self.config.peer.advertised(),
            http_addr: self.config.http.advertised(),
            region: identity.region.clone(),
        }
    }

    /// Accepts the member list, starts the node and initialises its share of the shards.
    pub(crate) async fn initialize(
        self: &Arc<NodeController>,
        mut members: Vec<MemberSpec>,
    ) -> Result<(), BootstrapError> {
        let _one = self.changing.lock().await;
        members.sort();
        members.dedup_by_key(|member| member.node);
        let identity = self.identity()?.ok_or(BootstrapError::NotAdopted)?;
        let own = uuid_hex(&identity.log_uuid);
        if !members.iter().any(|member| member.node == identity.node && member.log_uuid == own) {
            return Err(BootstrapError::NotAmongMembers { node: identity.node, log_uuid: own });
        }
        if let Some(wrong) = members.iter().find(|one| uuid_bytes(&one.log_uuid).is_none()) {
            return Err(BootstrapError::InvalidLogUuid { node: wrong.node });
        }
        let not_founded = |message| BootstrapError::ShardNotFounded { message };
        if let Some(running) = self.running() {
            return if running.service.router.members() == members {
                running.found(&members).await.map_err(not_founded)
            } else {
                Err(BootstrapError::OtherMembers)
            };
        }
        self.save_members(&members).map_err(BootstrapError::MembersNotStored)?;
        let running = self.start(members.clone()).await.map_err(BootstrapError::NotStarted)?;
        running.found(&members).await.map_err(not_founded)
    }

    /// Returns the node's identity, or `None` if it is empty. Fails if the node has stopped.
    pub(super) fn identity(&self) -> Result<Option<Identity>, BootstrapError> {
        match &*self.phase.lock() {
            NodePhase::Empty => Ok(None),
            NodePhase::Adopted { identity, .. } => Ok(Some(identity.clone())),
            NodePhase::Running(running) => Ok(Some(running.identity.clone())),
            NodePhase::Stopped(end) => Err(BootstrapError::Stopped { why: end.why.clone() }),
        }
    }
}
