//! The members' calls for each other's history, on the lane of a shard's snapshots.
//!
//! Only a shard that lists a volume sends them, so every member knows the frame.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_ledger::ShardId;
use holdfast_ledger::format::codec;
use holdfast_ledger::shop::history::{IndexRange, IndexTerms, Volume, VolumeName};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::lookup::KEYS_MAX;
use crate::peer::{Conversation, ReplyTo};
use crate::routing::member::MemberSpec;
use crate::routing::router::Router;
use crate::runtime::{self, Instant};
use crate::storage::history::{IndexCoverage, IndexScan};

const HISTORY_FRAME: u16 = 62;

/// The order of the variants is part of the peer format.
#[derive(Debug, Serialize, Deserialize)]
enum HistoryRequest {
    /// Answered with the bytes.
    Volume(VolumeName),
    /// Answered with an [`IndexScan`].
    Scan { version: u16, range: IndexRange, limit: usize },
    /// Answered with [`VolumeHoldings`].
    Holdings,
}

/// The part of a shard's history that one node has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VolumeHoldings {
    /// Its files at this moment.
    pub(crate) stored: BTreeSet<VolumeName>,
    pub(crate) coverage: IndexCoverage,
}

impl Router {
    /// Returns a member's copy of a volume, if that is good.
    pub(crate) async fn volume_at(
        &self,
        member: &MemberSpec,
        shard: ShardId,
        name: VolumeName,
        deadline: Instant,
    ) -> Option<Volume> {
        let bytes = self.ask_history(member, shard, HistoryRequest::Volume(name), deadline).await?;
        Volume::verified(name, bytes)
    }

    pub(super) async fn scan_at(
        &self,
        member: &MemberSpec,
        shard: ShardId,
        (range, limit): (&IndexRange, usize),
        deadline: Instant,
    ) -> Option<IndexScan> {
        let scan =
            HistoryRequest::Scan { version: IndexTerms::VERSION, range: range.clone(), limit };
        self.ask_history(member, shard, scan, deadline).await
    }

    /// Returns the holdings of any member, this node included, if it answers.
    pub(crate) async fn holdings_at(
        &self,
        member: &MemberSpec,
        shard: ShardId,
        deadline: Instant,
    ) -> Option<VolumeHoldings> {
        if member.node == self.own() {
            return runtime::timeout_at(deadline, self.own_holdings(shard)).await.ok()?;
        }
        self.ask_history(member, shard, HistoryRequest::Holdings, deadline).await
    }

    async fn own_holdings(&self, shard: ShardId) -> Option<VolumeHoldings> {
        let own = self.history_of(shard)?;
        Some(VolumeHoldings { stored: own.stored().await.ok()?, coverage: own.health().coverage })
    }

    async fn ask_history<T: DeserializeOwned>(
        &self,
        member: &MemberSpec,
        shard: ShardId,
        request: HistoryRequest,
        deadline: Instant,
    ) -> Option<T> {
        let link = Some(self.link_for(member, Some(shard))).filter(|link| !link.is_down())?;
        let body = codec::encode(&request).ok()?.into();
        codec::decode(&link.send(HISTORY_FRAME, body, deadline).await.ok()?).ok()
    }

    async fn serve_history(&self, shard: ShardId, request: &[u8]) -> Option<Vec<u8>> {
        let request = codec::decode(request).ok()?;
        let response = match request {
            HistoryRequest::Volume(name) => {
                codec::encode(self.own_volume(shard, name).await?.bytes())
            }
            HistoryRequest::Scan { version, range, limit } => {
                let is_known = version == IndexTerms::VERSION && limit <= KEYS_MAX;
                let is_trusted = !self.shard(shard)?.replica.is_suspect();
                let own = self.history_of(shard).filter(|_| is_known && is_trusted)?;
                codec::encode(&own.scan(range, limit).await)
            }
            HistoryRequest::Holdings => codec::encode(&self.own_holdings(shard).await?),
        };
        response.ok()
    }
}

/// Answers the calls for history on a connection, and passes the other frames on.
pub(crate) struct HistoryConversation<C> {
    pub(crate) router: Arc<Router>,
    pub(crate) shard: ShardId,
    pub(crate) others: C,
}

impl<C: Conversation> Conversation for HistoryConversation<C> {
    fn frame(&mut self, kind: u16, body: Bytes, reply_to: ReplyTo) {
        if kind != HISTORY_FRAME {
            return self.others.frame(kind, body, reply_to);
        }
        let router = Arc::clone(&self.router);
        let shard = self.shard;
        runtime::spawn(async move {
            match router.serve_history(shard, &body).await {
                Some(response) => reply_to.send(response.into()),
                None => reply_to.refuse("this node lacks that part of the history"),
            }
        });
    }

    fn closed(&mut self) {
        self.others.closed();
    }
}
