//! The released interface of a node, and its adapters to and from the engine's.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use holdfast_client::api;

use super::{Adopt, Adopted, JoinGrant, NodeStatus, Service};
use crate::compat::access::{AccessControl, AccessSurvey};
use crate::compat::feed::EventFeed;
use crate::compat::http::{Front, Limits};
use crate::compat::ledger::{Ledger, LogIndex, SchemaVersion, ShardId};
use crate::compat::membership::{ClusterView, JoinClaim, Order, OrderError, OrderOutcome};
use crate::compat::node::NodeHandle;
use crate::compat::routing::MemberSpec;
use crate::compat::runtime::Instant;
use crate::compat::shard::{Histogram, Reply, Request};
use crate::routing::HistoryReader;
use crate::service::{self as engine, CANNOT_JOIN, NO_NODES};
use crate::shard as new;

/// The operations that a node offers to its HTTP handlers.
///
/// A request that needs a schema version after 5 does not pass this trait: it gets a 501.
pub trait NodeApi: Send + Sync + 'static {
    /// Answers one request by its deadline, on this node or at the shard's leader.
    fn ask(&self, request: Request) -> BoxFuture<'static, Reply>;

    /// Answers each request independently and returns the replies in order.
    fn ask_many(&self, requests: Vec<Request>) -> BoxFuture<'static, Vec<Reply>>;

    /// Returns the status of the node and its shards.
    fn status(&self) -> NodeStatus;

    /// Returns the ids of the node's shards. Prefer this to [`NodeApi::status`], which collects
    /// every metric.
    fn shards(&self) -> Vec<ShardId> {
        self.status().shards.iter().map(|shard| shard.shard).collect()
    }

    /// Calls `read` once with this node's replica of a shard and its applied log index, or not at
    /// all if the node has no such replica. `read` must be brief: the shard waits for it.
    ///
    /// Without this method adjustments cannot be listed, and every shortage counts as retryable.
    fn read_replica(&self, _shard: ShardId, _read: &mut dyn FnMut(&Ledger, LogIndex)) {}

    /// Notes that a request waits for this node's replica of a shard. The node then asks the leader
    /// for the entries that it holds back under load.
    fn hasten_replica(&self, _shard: ShardId) {}

    /// Returns the durations of the log's syncs since the start, in seconds; `None` without a log.
    fn log_sync_seconds(&self) -> Option<Histogram> {
        None
    }

    /// Returns the active schema version as this node has applied it.
    fn schema(&self) -> SchemaVersion {
        self.status().schema.active
    }

    /// Returns the node's access state. Without one the API is open, so a wrapper around another
    /// node must pass this call on.
    fn access(&self) -> Option<Arc<AccessControl>> {
        None
    }

    /// Returns the event feed of a running node. Lists of filed sales need it too.
    fn events(&self) -> Option<Arc<EventFeed>> {
        None
    }

    /// Collects the members' access state, optionally with their callers that sent no token.
    fn survey_access(
        &self,
        _with_anonymous: bool,
        _deadline: Instant,
    ) -> BoxFuture<'static, AccessSurvey> {
        Box::pin(async { AccessSurvey::default() })
    }

    /// Runs the first step of `cluster init`: an empty node takes the offered identity, creates its
    /// log and returns the log's UUID. The call is idempotent.
    fn adopt(&self, offer: Adopt) -> BoxFuture<'static, Result<Adopted, String>>;

    /// Runs the second step of `cluster init`: opens the shards with these members. Each shard's
    /// preferred leader initialises its Raft group.
    fn begin(&self, members: Vec<MemberSpec>) -> BoxFuture<'static, Result<(), String>>;

    /// Reads the roster and collects every node's report.
    fn sight(&self, _deadline: Instant) -> BoxFuture<'static, Result<ClusterView, OrderError>> {
        Box::pin(async { Err(OrderError::Unavailable(NO_NODES.to_owned())) })
    }

    /// Checks an order and, unless this is a dry run, carries it out.
    fn order(
        &self,
        _order: Order,
        _rehearsal: bool,
        _deadline: Instant,
    ) -> BoxFuture<'static, Result<OrderOutcome, OrderError>> {
        Box::pin(async { Err(OrderError::Unavailable(NO_NODES.to_owned())) })
    }

    /// Admits a new machine that presents a valid token.
    fn admit(
        &self,
        _claim: JoinClaim,
        _deadline: Instant,
    ) -> BoxFuture<'static, Result<JoinGrant, OrderError>> {
        Box::pin(async { Err(OrderError::Unavailable(NO_NODES.to_owned())) })
    }

    /// Returns the request with which this node would join. Fails unless the node is empty.
    fn accept_invitation(&self, _token: String) -> BoxFuture<'static, Result<api::Join, String>> {
        Box::pin(async { Err(CANNOT_JOIN.to_owned()) })
    }

    /// Starts this node with a response of `/admin/v1/join`. Fails if that admits another machine.
    fn accept_admission(
        &self,
        _response: serde_json::Value,
    ) -> BoxFuture<'static, Result<(), String>> {
        Box::pin(async { Err(CANNOT_JOIN.to_owned()) })
    }
}

/// Implements the methods that both traits have by calls to `$to`, for the receiver `$target`.
macro_rules! same_methods {
    ($this:ident => $to:path, $target:expr) => {
        same_methods! { @each $this, $to, $target;
            fn status() -> NodeStatus;
            fn shards() -> Vec<ShardId>;
            fn read_replica(shard: ShardId, read: &mut dyn FnMut(&Ledger, LogIndex));
            fn hasten_replica(shard: ShardId);
            fn log_sync_seconds() -> Option<Histogram>;
            fn schema() -> SchemaVersion;
            fn access() -> Option<Arc<AccessControl>>;
            fn events() -> Option<Arc<EventFeed>>;
            fn survey_access(with_anonymous: bool, deadline: Instant)
                -> BoxFuture<'static, AccessSurvey>;
            fn adopt(offer: Adopt) -> BoxFuture<'static, Result<Adopted, String>>;
            fn begin(members: Vec<MemberSpec>) -> BoxFuture<'static, Result<(), String>>;
            fn sight(deadline: Instant) -> BoxFuture<'static, Result<ClusterView, OrderError>>;
            fn order(order: Order, rehearsal: bool, deadline: Instant)
                -> BoxFuture<'static, Result<OrderOutcome, OrderError>>;
            fn admit(claim: JoinClaim, deadline: Instant)
                -> BoxFuture<'static, Result<JoinGrant, OrderError>>;
            fn accept_invitation(token: String) -> BoxFuture<'static, Result<api::Join, String>>;
            fn accept_admission(response: serde_json::Value)
                -> BoxFuture<'static, Result<(), String>>;
        }
    };
    (@each $this:ident, $to:path, $target:expr;
        $(fn $name:ident($($arg:ident: $kind:ty),*) $(-> $result:ty)?;)*) => {$(
        fn $name(&self, $($arg: $kind),*) $(-> $result)? {
            let $this = self;
            <_ as $to>::$name($target, $($arg),*)
        }
    )*};
}

impl NodeApi for NodeHandle {
    fn ask(&self, request: Request) -> BoxFuture<'static, Reply> {
        let reply = engine::NodeApi::ask(self, request.into());
        Box::pin(async { reply.await.into() })
    }

    fn ask_many(&self, requests: Vec<Request>) -> BoxFuture<'static, Vec<Reply>> {
        let replies = engine::NodeApi::ask_many(self, converted(requests));
        Box::pin(async { converted(replies.await) })
    }

    same_methods!(node => engine::NodeApi, node);
}

/// A program's own node, as the engine calls it.
struct ReleasedNode(Arc<dyn NodeApi>);

impl engine::NodeApi for ReleasedNode {
    fn ask(&self, request: new::Request) -> BoxFuture<'static, new::Reply> {
        let decode = request.statement.reply_decoder();
        let reply = Request::of(request).map(|request| self.0.ask(request));
        Box::pin(async {
            let Some(reply) = reply else { return new::Reply::bare(new::Outcome::Unsupported) };
            let mut reply = reply.await.into();
            decode(&mut reply);
            reply
        })
    }

    fn ask_many(&self, requests: Vec<new::Request>) -> BoxFuture<'static, Vec<new::Reply>> {
        // A request that is not passed on has no decoder.
        let mut decoders = Vec::new();
        let mut passed = Vec::new();
        for request in requests {
            let decode = request.statement.reply_decoder();
            let old = Request::of(request);
            decoders.push(old.is_some().then_some(decode));
            passed.extend(old);
        }
        let replies = self.0.ask_many(passed);
        Box::pin(async {
            let mut replies = replies.await.into_iter().map(new::Reply::from);
            let mut all = Vec::with_capacity(decoders.len());
            for decode in decoders {
                all.extend(match decode {
                    Some(decode) => replies.next().map(|mut reply| {
                        decode(&mut reply);
                        reply
                    }),
                    None => Some(new::Reply::bare(new::Outcome::Unsupported)),
                });
            }
            // The caller notices a wrong number of replies.
            all.extend(replies);
            all
        })
    }

    /// The released trait has no such method, so no existing wrapper could pass one on.
    fn history(&self) -> Option<HistoryReader> {
        self.0.events().map(|feed| feed.history())
    }

    same_methods!(node => NodeApi, &*node.0);
}

impl Front {
    /// Creates the HTTP state of a node.
    pub fn new(node: Arc<dyn NodeApi>, limits: Limits) -> Arc<Front> {
        Front::of_node(Arc::new(ReleasedNode(node)), limits)
    }
}

impl Service {
    /// Answers one request by its deadline.
    pub async fn answer(self: Arc<Self>, request: Request) -> Reply {
        self.serve(request.into()).await.into()
    }

    /// Answers each request, in order. The deadline and hop of the first apply to all.
    pub async fn answer_all(self: Arc<Self>, requests: Vec<Request>) -> Vec<Reply> {
        converted(self.serve_all(converted(requests)).await)
    }
}

fn converted<From: Into<To>, To>(all: Vec<From>) -> Vec<To> {
    all.into_iter().map(Into::into).collect()
}

#[cfg(all(test, not(feature = "sim")))]
mod tests {
    use std::future::ready;

    use futures_util::FutureExt;
    use holdfast_ledger::Command;

    use super::*;
    use crate::compat::ledger::UnixMs;
    use crate::compat::shard::{Consistency, Hop, Outcome};
    use crate::raft::{EntryBuilder, packed};
    use crate::service::NodeApi as _;

    /// A node that is late for every request.
    struct LateNode;

    impl NodeApi for LateNode {
        fn ask(&self, _: Request) -> BoxFuture<'static, Reply> {
            Box::pin(ready(Reply { outcome: Outcome::Late, commit: None, leader: None }))
        }

        fn ask_many(&self, requests: Vec<Request>) -> BoxFuture<'static, Vec<Reply>> {
            Box::pin(futures_util::future::join_all(requests.into_iter().map(|it| self.ask(it))))
        }

        fn status(&self) -> NodeStatus {
            NodeStatus::default()
        }

        fn adopt(&self, _: Adopt) -> BoxFuture<'static, Result<Adopted, String>> {
            Box::pin(ready(Err(CANNOT_JOIN.to_owned())))
        }

        fn begin(&self, _: Vec<MemberSpec>) -> BoxFuture<'static, Result<(), String>> {
            Box::pin(ready(Err(CANNOT_JOIN.to_owned())))
        }
    }

    #[test]
    fn command_without_an_old_form_reaches_no_released_caller() {
        use new::Outcome::{Late, Unsupported};
        let newer = || crate::kit::set_history(1);
        let request = |command: Command| new::Request {
            statement: command.into(),
            deadline: crate::compat::runtime::now(),
            consistency: Consistency::Leader,
            hop: Hop::Forward,
        };
        let node = ReleasedNode(Arc::new(LateNode));
        let alone = node.ask(request(newer())).now_or_never().expect("at once");
        assert_eq!(alone.outcome, Unsupported);
        let mixed = [Command::Advance, newer(), Command::Advance].map(request).into();
        let replies = node.ask_many(mixed).now_or_never().expect("at once");
        let outcomes: Vec<_> = replies.into_iter().map(|reply| reply.outcome).collect();
        assert_eq!(outcomes, [Late, Unsupported, Late]);

        let mut entry = EntryBuilder::new(1 << 10, SchemaVersion::NEWEST);
        assert!(entry.push(&packed(newer())));
        assert!(entry.finish(UnixMs(1)).batch().is_err());
    }
}
