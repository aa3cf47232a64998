//! Keeps a witness's evidence across its restarts, and shows it to starting nodes.
//!
//! A twin at its original's address has stored evidence too, from a history that never happened
//! here. Two rules keep it from barring a healthy node:
//!
//! 1. Only a node that has not yet taken part asks for stored evidence. A later bar would prevent
//!    nothing: its leader has refilled it, or `raft/fork.rs` reports two histories.
//! 2. A witness shows none to a node whose committed entries contradict its own. An old copy has a
//!    part of the witness's history, and never another one.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use holdfast_ledger::format::codec;
use holdfast_ledger::{NodeId, ShardId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{Testimony, Witness};
use crate::node::files::evidence::{EvidenceFiles, ShardEvidence, WitnessEvidence};
use crate::node::running::RunningNode;
use crate::peer::{Link, PeerId, ReplyTo};
use crate::raft::Group;
use crate::runtime::{self, Instant};
use crate::service::respond;
use crate::storage::LogPosition;

/// The frame kind of an [`EvidenceRequest`], which is answered by a [`Testimony`].
pub(crate) const STORED_EVIDENCE_FRAME: u16 = 40;

/// Time between two writes of changed evidence. It must be on the disk within a second.
const STORE_EVERY: Duration = Duration::from_millis(500);

/// A starting node's request. Part of the peer format.
#[derive(Debug, Serialize, Deserialize)]
struct EvidenceRequest {
    /// The last entries that the caller knows as committed.
    committed: Vec<(ShardId, LogPosition)>,
}

pub(super) struct StoredEvidence {
    files: EvidenceFiles,
    /// The evidence of earlier processes.
    recalled: WitnessEvidence,
    /// Locked for a whole write.
    written: tokio::sync::Mutex<WrittenEvidence>,
    /// The members whose stored evidence this node has verified.
    heard: Mutex<BTreeSet<NodeId>>,
}

struct WrittenEvidence {
    evidence: WitnessEvidence,
    next_turn: usize,
    has_failed: bool,
}

impl StoredEvidence {
    pub(super) fn recall(files: EvidenceFiles, groups: &[Group]) -> StoredEvidence {
        let (recalled, next_turn) = files.read();
        for group in groups {
            group.fork.recall_commit(recalled.0.get(&group.shard()).and_then(|it| it.committed));
        }
        let written = WrittenEvidence { evidence: recalled.clone(), next_turn, has_failed: false };
        StoredEvidence { files, recalled, written: written.into(), heard: Mutex::default() }
    }
}

impl Witness {
    pub(super) async fn ask_for_stored_evidence(&self, link: &Link, deadline: Instant) {
        let member = link.to().node;
        let is_heard = self.stored.heard.lock().contains(&member);
        if is_heard || self.groups.iter().any(Group::has_taken_part) {
            return;
        }
        let committed = self.groups.iter().filter_map(|it| Some((it.shard(), it.known_commit()?)));
        let request = EvidenceRequest { committed: committed.collect() };
        if self.ask(link, STORED_EVIDENCE_FRAME, &request, deadline).await {
            self.stored.heard.lock().insert(member);
        }
    }

    /// Serves a starting member's request.
    pub(crate) fn show_stored_evidence(
        self: &Arc<Self>,
        caller: PeerId,
        body: &Bytes,
        reply: ReplyTo,
    ) {
        let request: EvidenceRequest = match codec::decode(body) {
            Ok(request) => request,
            Err(error) => return reply.refuse(error.to_string()),
        };
        let witness = Arc::clone(self);
        runtime::spawn(async move {
            let mut testimony = Testimony { of_receiver: Vec::new(), ..witness.testify(caller) };
            if !witness.has_other_history(request).await {
                let shards = witness.stored.recalled.0.iter();
                testimony.of_receiver.extend(
                    shards.filter_map(|(shard, it)| {
                        Some((*shard, *it.of_members.get(&caller.node)?))
                    }),
                );
            }
            respond(reply, &testimony);
        });
    }

    async fn has_other_history(&self, request: EvidenceRequest) -> bool {
        for (shard, theirs) in request.committed {
            if let Some(group) = self.group(shard)
                && group.has_other_history(theirs).await
            {
                return true;
            }
        }
        false
    }

    /// Writes the evidence if it has changed.
    pub(crate) async fn store(&self) {
        let mut written = self.stored.written.lock().await;
        let of_shard = |group: &Group| {
            let of_members = group.acknowledgements.all();
            (group.shard(), ShardEvidence { committed: group.known_commit(), of_members })
        };
        let mut evidence = WitnessEvidence(self.groups.iter().map(of_shard).collect());
        evidence.merge(&written.evidence);
        if evidence == written.evidence {
            return;
        }
        let files = self.stored.files.clone();
        let turn = written.next_turn;
        let write = move || files.write(turn, &evidence).map(|()| evidence);
        match runtime::blocking(write).await.flatten() {
            Ok(evidence) => {
                *written = WrittenEvidence { evidence, next_turn: turn + 1, has_failed: false };
            }
            Err(error) => {
                if !std::mem::replace(&mut written.has_failed, true) {
                    crate::warn!(%error, "the evidence against old copies cannot be stored");
                }
            }
        }
    }
}

/// Stores the evidence until the node stops.
pub(crate) async fn keep_evidence(running: Weak<RunningNode>) {
    while let Some(witness) = running.upgrade().map(|live| Arc::clone(&live.witness)) {
        witness.store().await;
        drop(witness);
        runtime::tick(STORE_EVERY).await;
    }
}
