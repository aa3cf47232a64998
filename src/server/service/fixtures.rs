//! A node for unit tests that has only a [`Service`]: no files, ports or members.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use holdfast_ledger::{HomeRule, Ledger, LogIndex, SchemaVersion, ShardId};

use super::{Adopt, Adopted, NodeApi, NodeStatus, Service};
use crate::access::AccessControl;
use crate::clock::WallClock;
use crate::routing::MemberSpec;
use crate::shard::{Reply, Request};
use crate::transfer::VerdictReader;

pub(crate) fn open_access() -> Arc<AccessControl> {
    AccessControl::new(WallClock::system(), Arc::new(rand::random))
}

pub(crate) struct ServiceNode(pub(crate) Arc<Service>);

impl NodeApi for ServiceNode {
    fn ask(&self, request: Request) -> BoxFuture<'static, Reply> {
        let service = Arc::clone(&self.0);
        Box::pin(async move { service.serve(request).await })
    }

    fn ask_many(&self, requests: Vec<Request>) -> BoxFuture<'static, Vec<Reply>> {
        Box::pin(Arc::clone(&self.0).serve_all(requests))
    }

    fn status(&self) -> NodeStatus {
        let shards = self.0.router.shards().iter().map(|shard| shard.status()).collect();
        NodeStatus { shards, ..NodeStatus::default() }
    }

    fn schema(&self) -> SchemaVersion {
        SchemaVersion::NEWEST
    }

    fn read_replica(&self, shard: ShardId, read: &mut dyn FnMut(&Ledger, LogIndex)) {
        let state = self.0.router.shard(shard).expect("a shard of the node").replica().read();
        read(&state.ledger, state.applied.expect("its first entry").index);
    }

    fn verdicts(&self) -> Option<VerdictReader> {
        Some(VerdictReader(Arc::clone(&self.0.exchange)))
    }

    fn adopt(&self, _: Adopt, _: HomeRule) -> BoxFuture<'static, Result<Adopted, String>> {
        unreachable!("the shards are founded")
    }

    fn begin(&self, _: Vec<MemberSpec>) -> BoxFuture<'static, Result<(), String>> {
        unreachable!("the shards are founded")
    }
}
