//! The order of append results, and the messages sent to a lagging peer.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::task::noop_waker;
use holdfast_ledger::{LeaderId, LogIndex};
use openraft::raft::AppendError;
use tokio::sync::oneshot;

use super::appends::{SentAppend, poll_sent};
use super::*;
use crate::raft::entry::log_id_of;
use crate::storage::LogPosition;

type Answer = Result<Bytes, PeerError>;
type Under = Pin<Box<dyn Future<Output = Answer>>>;

/// Returns `count` requests and the senders for their responses.
fn in_flight(count: usize) -> (VecDeque<SentAppend<Under>>, Vec<Option<oneshot::Sender<Answer>>>) {
    let mut answers = Vec::new();
    let sent = (0..count).map(|_| {
        let (sender, receiver) = oneshot::channel::<Answer>();
        answers.push(Some(sender));
        let answer = Box::pin(async { receiver.await.expect("the test answers") });
        SentAppend { bytes: 0, answer: answer as Under }
    });
    (sent.collect(), answers)
}

fn answer(answers: &mut [Option<oneshot::Sender<Answer>>], which: usize, answer: Answer) {
    let sender = answers[which].take().expect("answered once");
    sender.send(answer).expect("somebody waits for it");
}

fn accepted(index: u64) -> Answer {
    let leader = LeaderId { term: 1, node: NodeId(1) };
    let matching = log_id_of(LogPosition { leader, index: LogIndex(index) });
    let result: AppendResult<TypeConfig> = Ok(Some(matching));
    Ok(encode(&WireAppendResult::from(result)).expect("a result"))
}

/// Returns the index of the next result.
fn given(sent: &mut VecDeque<SentAppend<Under>>) -> Option<u64> {
    let waker = noop_waker();
    match poll_sent(sent, &mut Context::from_waker(&waker)) {
        Poll::Pending => None,
        Poll::Ready(result) => {
            let matching = result.expect("an answer").expect("accepted");
            Some(matching.expect("an index").index())
        }
    }
}

#[test]
fn a_result_does_not_wait_for_a_later_request_that_fails() {
    let (mut sent, mut answers) = in_flight(2);
    answer(&mut answers, 0, accepted(7));
    assert_eq!(given(&mut sent), Some(7));
    answer(&mut answers, 1, Err(PeerError::Unknown("cut".to_owned())));
    let waker = noop_waker();
    let ended = poll_sent(&mut sent, &mut Context::from_waker(&waker));
    assert!(matches!(ended, Poll::Ready(Err(RPCError::Network(_)))), "{ended:?}");
}

#[test]
fn a_refusal_is_given_out_in_its_turn() {
    let (mut sent, mut answers) = in_flight(2);
    let refusal: AppendResult<TypeConfig> =
        Err(AppendError::HigherVote(VoteOf::<TypeConfig>::new(2, 3)));
    answer(&mut answers, 1, Ok(encode(&WireAppendResult::from(refusal)).expect("a refusal")));
    assert_eq!(given(&mut sent), None, "the first is unanswered");
    answer(&mut answers, 0, accepted(7));
    assert_eq!(given(&mut sent), Some(7));
    let waker = noop_waker();
    let ended = poll_sent(&mut sent, &mut Context::from_waker(&waker));
    assert!(matches!(ended, Poll::Ready(Ok(Err(AppendError::HigherVote(_))))));
}

/// Tests against a peer that records messages and responds as scripted.
#[cfg(not(feature = "sim"))]
mod over_the_wire {
    use std::io;
    use std::sync::Arc;
    use std::task::Waker;

    use futures_util::{StreamExt, stream};
    use openraft::EntryPayload;
    use openraft::type_config::alias::EntryOf;
    use tokio::sync::mpsc;

    use super::*;
    use crate::peer::{
        AcceptedConnection, ConnectionHandler, Conversation, Hello, Listener, LocalIdentity,
        PeerId, PeerLimits, ReplyTo,
    };
    use crate::raft::Payload;
    use crate::raft::checkpoint::snapshot_of;
    use crate::raft::fixtures::{self, CLUSTER, Site, apply, checkpoint, entry, member, run};
    use crate::raft::network::pacing::tests::Woken;
    use crate::storage::SimDisk;
    use crate::storage::pages::SimPages;

    const TTL: Duration = Duration::from_millis(50);

    /// A message's kind, and its reply handle if the test must respond.
    type Seen = (u16, Option<ReplyTo>);

    struct Recorder(mpsc::Sender<Seen>);

    impl ConnectionHandler for Recorder {
        fn open(&self, _: &Hello) -> Result<AcceptedConnection, String> {
            let conversation = Box::new(Recorder(self.0.clone()));
            let spawner: crate::peer::Spawner = Arc::new(|work| drop(runtime::spawn(work)));
            Ok(AcceptedConnection { conversation, spawner })
        }
    }

    impl Conversation for Recorder {
        fn frame(&mut self, kind: u16, _: Bytes, reply: ReplyTo) {
            let mut left = None;
            match kind {
                kind::APPEND => left = Some(reply),
                kind::LEASE => return reply.refuse("an older node"),
                kind::SNAPSHOT_END => reply.refuse("not today"),
                _ => reply.send(encode(&()).expect("nothing")),
            }
            self.0.try_send((kind, left)).expect("the test has room for it");
        }
    }

    /// Node 1 with a checkpoint, and node 2, which records the messages it receives.
    struct TwoNodes {
        opened: fixtures::Opened,
        pages: SimPages,
        peers: RaftClientFactory,
        listener: Listener,
        seen: mpsc::Receiver<Seen>,
    }

    impl TwoNodes {
        async fn start(limits: PeerLimits) -> TwoNodes {
            let pages = SimPages::new(3);
            let site = Site::simulated(NodeId(1), &SimDisk::new(), &pages);
            let opened = site.open().await.expect("the site opens");
            let replica = opened.empty_replica();
            for index in 0..=20 {
                apply(&replica, &entry(1, index));
            }
            checkpoint(&opened, &replica).await;
            let id = PeerId { node: NodeId(1), log_uuid: fixtures::uuid(NodeId(1)) };
            let network = Network::tcp(LocalIdentity { cluster_id: CLUSTER, id }, limits);
            let throttle = Throttle::new(Arc::clone(&replica), opened.shard_log());
            let candidacy = Candidacy::new(Arc::clone(&replica), TTL);
            let peers = RaftClientFactory::new(
                network,
                LogEnd::default(),
                replica,
                throttle,
                candidacy,
                TTL,
            );
            let (sender, seen) = mpsc::channel(1024);
            let other = fixtures::network(NodeId(2));
            let listening = other.listen("127.0.0.1:0", Arc::new(Recorder(sender)));
            let listener = listening.await.expect("the loopback binds");
            TwoNodes { opened, pages, peers, listener, seen }
        }

        fn client(&self) -> RaftClient {
            let to = member(NodeId(2), self.listener.local_addr());
            self.peers.client(2, &to, Lane::Append)
        }

        /// Sends the current checkpoint. Returns the final error and the kinds of the messages
        /// received.
        async fn send(
            &mut self,
            client: &mut RaftClient,
        ) -> (StreamingError<TypeConfig>, Vec<u16>) {
            let pinned = self.opened.checkpoints.pin_current().expect("there is one");
            let snapshot = snapshot_of(pinned).expect("it has members");
            let vote = VoteOf::<TypeConfig>::new_committed(1, 1);
            let option = RPCOption::new(Duration::from_secs(10));
            let sent = client.full_snapshot(vote, snapshot, std::future::pending(), option).await;
            let mut kinds = Vec::new();
            while let Ok((kind, _)) = self.seen.try_recv() {
                kinds.push(kind);
            }
            // Ignore the liveness probe.
            kinds.retain(|kind| *kind != kind::DIGEST);
            (sent.expect_err("the peer never installs it"), kinds)
        }
    }

    /// Copying a large checkpoint can outlast the receiver's timeout, so it must happen first and
    /// only once.
    #[test]
    fn checkpoint_is_offered_after_its_first_pages_and_copied_once() {
        run(async {
            let mut pair = TwoNodes::start(fixtures::peer_limits()).await;
            let mut client = pair.client();
            pair.pages.fail_after(0, io::ErrorKind::Other);
            let (error, kinds) = pair.send(&mut client).await;
            assert!(matches!(error, StreamingError::Unreachable(_)), "{error}");
            assert!(kinds.is_empty(), "nothing can be read yet: {kinds:?}");

            let (error, kinds) = pair.send(&mut client).await;
            assert!(matches!(error, StreamingError::Unreachable(_)), "{error}");
            assert_eq!(kinds.first(), Some(&kind::SNAPSHOT_BEGIN));
            assert_eq!(kinds.last(), Some(&kind::SNAPSHOT_END));

            // The next attempt reads its first pages without reopening the database.
            pair.pages.fail_after(1, io::ErrorKind::Other);
            let (_, kinds) = pair.send(&mut client).await;
            assert_eq!(kinds, [kind::SNAPSHOT_BEGIN, kind::SNAPSHOT_PAGES]);
        });
    }

    /// The leader must not keep copying databases for an unreachable node.
    #[test]
    fn nothing_is_read_for_a_peer_that_is_down() {
        run(async {
            let mut pair = TwoNodes::start(fixtures::peer_limits()).await;
            let to = member(NodeId(2), "127.0.0.1:1");
            let mut client = pair.peers.client(2, &to, Lane::Append);
            pair.pages.fail_after(0, io::ErrorKind::Other);
            let (error, _) = pair.send(&mut client).await;
            assert!(matches!(error, StreamingError::Unreachable(_)), "{error}");
            assert!(client.in_flight.is_none(), "no copy is kept");
            let mut client = pair.client();
            let (_, kinds) = pair.send(&mut client).await;
            assert!(kinds.is_empty(), "the first reading is the one that fails: {kinds:?}");
        });
    }

    #[test]
    fn a_checkpoint_is_sent_in_pieces_of_the_configured_size() {
        run(async {
            let limits = PeerLimits { chunk_bytes_max: 1, ..fixtures::peer_limits() };
            let mut pair = TwoNodes::start(limits).await;
            let (_, header) = pair.opened.checkpoints.current().expect("there is one");
            let mut client = pair.client();
            let (_, kinds) = pair.send(&mut client).await;
            let pieces = kinds.iter().filter(|kind| **kind == kind::SNAPSHOT_PAGES).count();
            assert!(pieces > 1);
            assert_eq!(pieces as u64, header.page_count, "a page is never cut");
        });
    }

    #[test]
    fn a_checkpoint_that_is_not_there_now_is_asked_for_again_later() {
        run(async {
            let mut pair = TwoNodes::start(fixtures::peer_limits()).await;
            let (vote, meta) = (VoteOf::<TypeConfig>::new_committed(1, 1), Default::default());
            let snapshot = Snapshot { meta, snapshot: SnapshotHandle::Absent };
            let (never, option) = (std::future::pending(), RPCOption::new(TTL));
            let sent = pair.client().full_snapshot(vote, snapshot, never, option).await;
            assert!(matches!(sent, Err(StreamingError::Unreachable(_))), "{sent:?}");
            assert!(pair.seen.try_recv().is_err(), "nothing was sent");
        });
    }

    fn request(bytes: usize) -> AppendEntriesRequest<TypeConfig> {
        let leader = LeaderId { term: 1, node: NodeId(1) };
        let log_id = log_id_of(LogPosition { leader, index: LogIndex(7) });
        let payload = EntryPayload::Normal(Payload(vec![0; bytes].into()));
        AppendEntriesRequest {
            vote: VoteOf::<TypeConfig>::new_committed(1, 1),
            prev_log_id: None,
            entries: vec![EntryOf::<TypeConfig> { log_id, payload }],
            leader_commit: None,
        }
    }

    /// A stream that waits for the next entry, or is held back, would otherwise miss its wake-up.
    #[test]
    fn heartbeat_leaves_the_wake_up_to_the_replication_stream() {
        run(async {
            let mut pair = TwoNodes::start(fixtures::peer_limits()).await;
            let to = member(NodeId(2), pair.listener.local_addr());
            let heartbeat = pair.peers.new_heartbeat_client(2, &to).await;
            let woken = Arc::new(Woken::default());
            let waker = Waker::from(Arc::clone(&woken));

            assert!(!pair.client().appended.is_beyond(7, 2, &waker));
            assert!(!heartbeat.appended.is_beyond(7, 2, Waker::noop()));
            pair.peers.appended.note(8);
            assert!(woken.take(), "by the next entry");

            pair.peers.pacing.set_busy(true);
            let mut stream = pair.client().pacing.stream(2);
            assert!(woken.is_held(&mut stream, false));
            drop(heartbeat.pacing.stream(2));
            pair.peers.pacing.release(2);
            assert!(woken.take(), "by the follower's request");
        });
    }

    /// Checks that an append of `bytes` on `lane` still takes its answer after `delay`.
    async fn assert_append_waits(bytes: usize, lane: Lane, delay: Duration) {
        let mut pair = TwoNodes::start(fixtures::peer_limits()).await;
        let to = member(NodeId(2), pair.listener.local_addr());
        let mut client = pair.peers.client(2, &to, lane);
        let requests = stream::iter([request(bytes)]);
        let answers = client.stream_append(requests, RPCOption::new(TTL)).await;
        let mut answers = answers.expect("a stream");
        let early = runtime::timeout(delay, answers.next()).await;
        assert!(early.is_err(), "{early:?}");
        let (_, reply) = pair.seen.recv().await.expect("the request comes");
        reply.expect("a request").send(accepted(7).expect("a result"));
        let answer = answers.next().await;
        assert!(matches!(answer, Some(Ok(Ok(_)))), "{answer:?}");
    }

    /// Sends one heartbeat after entry 7, and gives it this answer.
    async fn heartbeat_with(
        pair: &mut TwoNodes,
        answer: AppendResult<TypeConfig>,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        let mut client = pair.client();
        let prev_log_id = request(0).last_log_id();
        let heartbeat = AppendEntriesRequest { prev_log_id, entries: Vec::new(), ..request(0) };
        let answers = client.stream_append(stream::iter([heartbeat]), RPCOption::new(TTL)).await;
        let mut answers = answers.expect("a stream");
        let answering = async {
            let (_, reply) = pair.seen.recv().await.expect("the request comes");
            let answer = encode(&WireAppendResult::from(answer)).expect("a result");
            reply.expect("a request").send(answer);
        };
        tokio::join!(answers.next(), answering).0.expect("a result")
    }

    /// openraft would fail an assertion, and end the healthy leader of a debug build.
    #[test]
    fn conflict_at_an_acknowledged_entry_is_evidence_and_no_answer() {
        run(async {
            let mut pair = TwoNodes::start(fixtures::peer_limits()).await;
            let log_id = request(0).last_log_id().expect("it has an entry");
            let conflict = || Err(AppendError::Conflict { log_id, hint: None });
            assert!(heartbeat_with(&mut pair, conflict()).await.is_ok(), "it only lags");
            assert!(heartbeat_with(&mut pair, Ok(Some(log_id))).await.is_ok());
            let denied = heartbeat_with(&mut pair, conflict()).await;
            assert!(matches!(denied, Err(RPCError::Unreachable(_))), "{denied:?}");
            fixtures::within(fixtures::PATIENCE, pair.peers.acknowledgements.denial()).await;
        });
    }

    /// A distant leader would otherwise have no quorum, and a busy learner would be sent one
    /// checkpoint after another.
    #[test]
    fn acknowledgement_counts_even_if_it_takes_longer_than_a_heartbeat() {
        run(assert_append_waits(1, Lane::Vote, 2 * TTL));
        run(assert_append_waits(1, Lane::Append, 2 * TTL));
    }

    /// A peer on a slow link would otherwise be sent the same entries forever.
    #[test]
    fn large_append_is_waited_for_longer_than_a_small_one() {
        run(assert_append_waits(1 << 20, Lane::Append, APPEND_TIMEOUT_MIN + 2 * TTL));
    }
}
