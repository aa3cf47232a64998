//! The router: finds the shard and the node that a question belongs to, and asks there.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

use super::directory::Directory;
use super::forward::forward;
use super::leader_preference::LeaderPreference;
use super::lookup::{is_expired, late_or_paused, no_such_shard};
use super::replies::{Answered, Here, PartialReplies, is_misrouted, is_moving, those};
use super::target::{LastRoute, shard_of};
use crate::collect::CollectTree;
use crate::ledger::{Foreseen, NodeId, PauseReason, Query, ShardId};
use crate::membership::removal_message;
use crate::peer::{Address, Lane, Link, Network};
use crate::planted::{Fault, planted};
use crate::raft::{Group, Replica};
use crate::runtime::{self, Instant};
use crate::shard::{
    Abstaining, Addressed, Consistency, DigestStatus, Fence, Hop, InFlightFilter, MemberSpec,
    Meter, Outcome, PendingCalls, Question, Reply, Request, ShardSender, flight_key, read, reply,
    reply_at, uuid_bytes,
};
use crate::transfer::{StockMeter, StockPolicy, StockWaiters, VerdictCache, is_dry};

/// How long after its start a node waits to hear who leads: its peer port opens late, and then
/// leaders are elected.
const STARTUP_GRACE: Duration = Duration::from_millis(1_500);
/// How often it looks meanwhile.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// One shard as the router sees it.
#[derive(Debug, Clone)]
pub(crate) struct Place {
    pub(crate) group: Group,
    pub(crate) replica: Arc<Replica>,
    pub(crate) fence: Arc<Fence>,
    pub(crate) meter: Arc<Meter>,
    pub(crate) filter: Arc<InFlightFilter>,
    pub(crate) sender: ShardSender,
    pub(crate) abstaining: Abstaining,
    pub(crate) digests: Arc<Mutex<DigestStatus>>,
}

/// The router of one node. One for all threads; each thread has a home of its own.
pub struct Router {
    id: u64,
    node: NodeId,
    begun: Instant,
    places: Vec<Place>,
    members: RwLock<BTreeMap<NodeId, MemberSpec>>,
    network: Network,
    /// Where the buckets of spread items live.
    pub(crate) directory: Directory,
    /// Who waits at dry buckets of spread items.
    pub(crate) waiters: Arc<StockWaiters>,
    /// How much stock moves between buckets.
    pub(crate) policy: Arc<dyn StockPolicy>,
    pub(crate) stock: StockMeter,
    /// Verdicts on spread items whose home is led here.
    pub(crate) collects: VerdictCache,
    /// Whose turn it is to lead when all is well.
    turns: RwLock<LeaderPreference>,
    /// Why this node's part has ended, when another told it.
    dismissed: watch::Sender<Option<String>>,
    /// The homes of all threads. They live as long as the router, or until their runtime ends.
    homes: Mutex<Vec<Arc<PendingCalls>>>,
}

static NEXT_ROUTER_ID: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// This thread's homes, by router: a test process may run several nodes on one thread.
    static THREAD_CALLS: RefCell<BTreeMap<u64, Weak<PendingCalls>>> = const { RefCell::new(BTreeMap::new()) };
}

impl std::fmt::Debug for Router {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Router").field("node", &self.node).finish_non_exhaustive()
    }
}

impl Router {
    pub(crate) fn new(
        node: NodeId,
        places: Vec<Place>,
        members: Vec<MemberSpec>,
        network: Network,
        waiters: Arc<StockWaiters>,
        policy: Arc<dyn StockPolicy>,
    ) -> Router {
        places.iter().for_each(|place| place.replica.schema.follow(&places[0].replica.schema));
        let turns = LeaderPreference::of(members.iter().map(|member| member.node));
        let members = members.into_iter().map(|member| (member.node, member)).collect_tree();
        Router {
            turns: RwLock::new(turns),
            dismissed: watch::Sender::new(None),
            id: NEXT_ROUTER_ID.fetch_add(1, Ordering::Relaxed),
            node,
            begun: runtime::now(),
            places,
            members: RwLock::new(members),
            network,
            directory: Directory::default(),
            waiters,
            policy,
            stock: StockMeter::default(),
            collects: VerdictCache::default(),
            homes: Mutex::default(),
        }
    }

    /// Returns the members in the order of their ids.
    pub fn members(&self) -> Vec<MemberSpec> {
        self.members.read().values().cloned().collect()
    }

    /// Knows these members from now on, and whose turn it is to lead.
    pub fn follow_members(&self, members: Vec<MemberSpec>, turns: LeaderPreference) {
        let members: BTreeMap<NodeId, MemberSpec> =
            members.into_iter().map(|one| (one.node, one)).collect_tree();
        // Connections to those who went, or are elsewhere now, go with them.
        for home in self.homes.lock().iter() {
            home.links.lock().retain(|node, link| {
                members.get(node).is_some_and(|member| link.to() == &address_of(member))
            });
        }
        *self.members.write() = members;
        *self.turns.write() = turns;
    }

    /// Names the node that leads a shard when all is well.
    pub fn preferred(&self, shard: ShardId) -> Option<NodeId> {
        self.turns.read().preferred(shard)
    }

    /// Takes the word of another node that this one's part has ended.
    pub(crate) fn dismiss(&self, why: String) {
        self.dismissed.send_replace(Some(why));
    }

    /// Notes that the roster has this node among the removed.
    pub fn dismiss_self(&self) {
        self.dismiss(removal_message(self.node));
    }

    /// Lets the caller wait until another node says that this one's part has ended.
    pub fn dismissed(&self) -> watch::Receiver<Option<String>> {
        self.dismissed.subscribe()
    }

    /// Returns this node.
    pub fn own(&self) -> NodeId {
        self.node
    }

    pub(crate) fn places(&self) -> &[Place] {
        &self.places
    }

    /// Forgets this thread's home. For a thread that carries no more requests.
    pub fn leave_thread(&self) {
        let home = THREAD_CALLS.with_borrow_mut(|homes| homes.remove(&self.id));
        if let Some(home) = home.and_then(|home| home.upgrade()) {
            self.homes.lock().retain(|other| !Arc::ptr_eq(other, &home));
        }
    }

    /// Returns this thread's home; another one when the runtime of the last has ended.
    pub(crate) fn home(self: &Arc<Router>) -> Arc<PendingCalls> {
        THREAD_CALLS.with_borrow_mut(|homes| {
            let known = homes.get(&self.id).and_then(Weak::upgrade);
            if let Some(home) = known.filter(|home| !home.is_closed()) {
                return home;
            }
            let home = self.open_calls();
            homes.retain(|_, home| home.strong_count() > 0);
            homes.insert(self.id, Arc::downgrade(&home));
            home
        })
    }

    #[cfg(all(test, not(feature = "sim")))]
    pub(crate) fn calls_are_closed(&self) -> bool {
        self.homes.lock().iter().all(|home| home.is_closed())
    }

    fn open_calls(&self) -> Arc<PendingCalls> {
        let senders = self.places.iter().map(|place| place.sender.clone()).collect();
        let fences: Vec<_> = self.places.iter().map(|place| Arc::clone(&place.fence)).collect();
        let stale = move |shard: ShardId| {
            fences.get(usize::from(shard.0)).is_some_and(|fence| fence.is_stale())
        };
        let home = PendingCalls::open(senders, Arc::new(stale));
        let mut homes = self.homes.lock();
        homes.retain(|home| !home.is_closed());
        homes.push(Arc::clone(&home));
        home
    }

    /// Answers one question.
    pub async fn answer(self: Arc<Router>, request: Request) -> Reply {
        let Request { question, deadline, consistency, hop } = request;
        // Most of a sold-out sale's answers end here.
        if let Some(shard) = self.shard_for(&question)
            && let Some(reply) =
                self.place(shard).and_then(|p| p.answer_from_memory(&question, consistency))
            && !is_misrouted(&reply)
        {
            let asked = Addressed { shard, question, consistency };
            return self.wait_if_dry(asked, reply, deadline).await;
        }
        let lost = self.learn_missing([&question], deadline).await;
        let Some(shard) = self.shard_for(&question).filter(|_| !lost.blocks(&question)) else {
            return self.unroutable(&question, &lost);
        };
        let asked = Addressed { shard, question, consistency };
        if consistency == Consistency::Local
            && let Some(reply) = self.recall_here(&asked)
        {
            return reply;
        }
        let Answered { mut replies, misrouted } =
            self.answer_group(shard, vec![asked], deadline, hop).await;
        replies
            .extend(self.redirect(misrouted, deadline, hop).await.into_iter().map(|(_, one)| one));
        let reply = replies.pop().unwrap_or_else(|| reply(Outcome::Unknown));
        self.learn_from(&reply.outcome);
        reply
    }

    /// Answers many questions of one caller, densely and in order.
    pub async fn answer_all(self: Arc<Router>, requests: Vec<Request>) -> Vec<Reply> {
        let Some(first) = requests.first() else { return Vec::new() };
        let (deadline, hop) = (first.deadline, first.hop);
        let questions = requests.iter().map(|request| &request.question);
        let lost = self.learn_missing(questions, deadline).await;
        self.learn_first(&first.question);
        let (mut replies, mut homes) = (PartialReplies::new(requests.len()), LastRoute::default());
        let mut by_shard: BTreeMap<ShardId, (Vec<usize>, Vec<Addressed>)> = BTreeMap::new();
        for (at, Request { question, consistency, .. }) in requests.into_iter().enumerate() {
            let shard = homes.shard_of(&question, self.shard_count(), &self.directory);
            let shard = shard.filter(|_| !lost.blocks(&question));
            let Some(place) = shard.and_then(|shard| self.place(shard)) else {
                replies.put(at, self.unroutable(&question, &lost));
                continue;
            };
            // This node's replica, whoever leads and whether or not anybody does.
            if consistency == Consistency::Local
                && let Some(reply) = place.answer_from_memory(&question, consistency)
            {
                replies.put(at, reply);
                continue;
            }
            let shard = place.sender.shard;
            let (order, asked) = by_shard.entry(shard).or_default();
            order.push(at);
            asked.push(Addressed { shard, question, consistency });
        }
        if by_shard.len() == 1 && replies.is_empty() {
            // Then they stand in the order in which they were asked.
            let Some((shard, (_, asked))) = by_shard.pop_first() else { return Vec::new() };
            let Answered { mut replies, misrouted } =
                self.answer_group(shard, asked, deadline, hop).await;
            for (at, reply) in self.redirect(misrouted, deadline, hop).await {
                replies[at] = reply;
            }
            return replies;
        }
        let groups = by_shard.into_iter().map(|(shard, (order, asked))| {
            let router = Arc::clone(&self);
            async move { (order, router.answer_group(shard, asked, deadline, hop).await) }
        });
        let mut all_astray = Vec::new();
        for (order, Answered { replies: answers, misrouted }) in
            futures_util::future::join_all(groups).await
        {
            all_astray.extend(misrouted.into_iter().map(|(at, asked)| (order[at], asked)));
            replies.put_all(order, answers);
        }
        for (at, reply) in self.redirect(all_astray, deadline, hop).await {
            replies.put(at, reply);
        }
        replies.finish()
    }

    /// Asks one shard, wherever it is led.
    pub(crate) async fn answer_group(
        self: &Arc<Router>,
        shard: ShardId,
        questions: Vec<Addressed>,
        deadline: Instant,
        hop: Hop,
    ) -> Answered {
        let place = &self.places[usize::from(shard.0)];
        if !place.leads_here() {
            self.await_first_leader(place, deadline).await;
        }
        if !place.leads_here() {
            return self.send_to_leader(shard, questions, deadline, hop).await;
        }
        let Here { mut answered, moved } = self.here(questions, deadline, false).await;
        if !moved.is_empty() {
            let (order, questions): (Vec<usize>, Vec<_>) = moved.into_iter().unzip();
            let Answered { replies, misrouted } =
                self.send_to_leader(shard, questions, deadline, hop).await;
            answered.misrouted.extend(misrouted.into_iter().map(|(at, asked)| (order[at], asked)));
            for (at, reply) in order.into_iter().zip(replies) {
                answered.replies[at] = reply;
            }
        }
        answered
    }

    /// Answers questions to one shard that another node forwarded: here or not at all.
    pub(crate) async fn answer_here(
        self: &Arc<Router>,
        shard: ShardId,
        questions: Vec<(Question, Consistency)>,
        deadline: Instant,
    ) -> Vec<Reply> {
        if self.place(shard).is_none() {
            return vec![no_such_shard(); questions.len()];
        }
        let asked = |(question, consistency)| Addressed { shard, question, consistency };
        let asked: Vec<Addressed> = questions.into_iter().map(asked).collect();
        let alone = asked.len() == 1;
        self.here(asked, deadline, alone).await.answered.replies
    }

    /// Asks a shard by its number, wherever it is led.
    pub(crate) fn ask_shard(
        self: &Arc<Router>,
        shard: ShardId,
        question: Question,
        deadline: Instant,
    ) -> BoxFuture<'static, Reply> {
        let router = Arc::clone(self);
        Box::pin(async move {
            if router.place(shard).is_none() {
                return no_such_shard();
            }
            let asked = vec![Addressed { shard, question, consistency: Consistency::Leader }];
            let mut answered = router.answer_group(shard, asked, deadline, Hop::Forward).await;
            answered.replies.pop().unwrap_or_else(|| reply(Outcome::Unknown))
        })
    }

    /// Answers questions on this node, whose memory was not asked yet when it `recalls`.
    async fn here(
        self: &Arc<Router>,
        questions: Vec<Addressed>,
        deadline: Instant,
        recalls: bool,
    ) -> Here {
        if !recalls && questions.iter().all(Addressed::needs_shard_thread) {
            return self.ask_home(questions, deadline).await;
        }
        let mut replies = PartialReplies::new(questions.len());
        let (mut order, mut sent) = (Vec::new(), Vec::with_capacity(questions.len()));
        for (at, asked) in questions.into_iter().enumerate() {
            let place = &self.places[usize::from(asked.shard.0)];
            match place.answer_now(&asked, recalls, deadline).await {
                Some(reply) => replies.put(at, self.wait_if_dry(asked, reply, deadline).await),
                None => {
                    order.push(at);
                    sent.push(asked);
                }
            }
        }
        if sent.is_empty() {
            return Here::all(replies.finish());
        }
        let Here { answered, mut moved } = self.ask_home(sent, deadline).await;
        let Answered { replies: answers, mut misrouted } = answered;
        for (at, _) in moved.iter_mut().chain(&mut misrouted) {
            *at = order[*at];
        }
        replies.put_all(order, answers);
        Here { answered: Answered { replies: replies.finish(), misrouted }, moved }
    }

    /// Puts questions to their shards' threads.
    async fn ask_home(self: &Arc<Router>, questions: Vec<Addressed>, deadline: Instant) -> Here {
        let count = questions.len();
        let Some(sent) = self.home().send(questions, deadline) else {
            return Here::all(vec![reply(Outcome::Overloaded); count]);
        };
        let unknown = |_| vec![reply(Outcome::Unknown); count];
        let mut replies = sent.answers.await.unwrap_or_else(unknown);
        let asked = &sent.call.questions;
        // Nothing was taken of these: leadership is on its way to another node.
        let moved = those(&replies, asked, is_moving, Addressed::clone);
        let misrouted = those(&replies, asked, is_misrouted, Addressed::clone);
        let dry = replies.iter().zip(&sent.call.questions).enumerate();
        let dry = dry.filter(|(_, (reply, _))| is_dry(reply));
        let dry: Vec<_> =
            dry.map(|(at, (reply, asked))| (at, asked.clone(), reply.clone())).collect();
        if !dry.is_empty() {
            for (at, reply) in self.slake_all(dry, deadline).await {
                replies[at] = reply;
            }
        }
        Here { answered: Answered { replies, misrouted }, moved }
    }

    /// Waits for the leader of a shard to be heard, when this node has only just started: others
    /// may be selling, and whoever asks here would be told that nobody does.
    async fn await_first_leader(&self, place: &Place, deadline: Instant) {
        let is_new = || {
            let now = runtime::now();
            now < self.begun + STARTUP_GRACE && now + POLL_INTERVAL * 2 < deadline
        };
        while is_new() && !place.leads_here() && place.fence.leader_is_silent() {
            runtime::sleep(POLL_INTERVAL).await;
        }
    }

    async fn send_to_leader(
        self: &Arc<Router>,
        shard: ShardId,
        questions: Vec<Addressed>,
        deadline: Instant,
        hop: Hop,
    ) -> Answered {
        let count = questions.len();
        let all = |outcome: Outcome| Answered::all(vec![reply(outcome); count]);
        let place = &self.places[usize::from(shard.0)];
        let leader = place.group.leader();
        if leader == Some(self.node) {
            return all(Outcome::Paused(PauseReason::Moving));
        }
        // A caller sent after a leader that is silent would wait there until its deadline.
        let silent = place.fence.leader_is_silent();
        let leader = leader.filter(|_| !silent);
        let member = leader.and_then(|leader| self.members.read().get(&leader).cloned());
        let Some(member) = member else {
            return all(Outcome::Paused(PauseReason::QuorumLost));
        };
        match hop {
            Hop::Redirect => all(Outcome::Elsewhere { node: member.node, http: member.http_addr }),
            Hop::Forward => {
                let link = self.link(&member);
                // It could not be reached a moment ago: nobody waits for the next dial.
                if link.is_down() {
                    return all(Outcome::Paused(PauseReason::QuorumLost));
                }
                place.meter.forwarded(count);
                let questions =
                    questions.into_iter().map(|asked| (asked.question, asked.consistency));
                let questions: Vec<_> = questions.collect();
                let replies = forward(&link, shard, &questions, deadline).await;
                let misrouted = those(&replies, &questions, is_misrouted, |asked| Addressed {
                    shard,
                    question: asked.0.clone(),
                    consistency: asked.1,
                });
                Answered { replies, misrouted }
            }
        }
    }

    /// Returns this thread's connection to a member, for forwarding.
    pub(crate) fn link(self: &Arc<Router>, member: &MemberSpec) -> Link {
        let home = self.home();
        let mut links = home.links.lock();
        let address = address_of(member);
        // One that was opened while the node moved leads to where it was.
        if let Some(link) = links.get(&member.node)
            && link.to() == &address
        {
            return link.clone();
        }
        let link = self.network.link(address, None, Lane::Forward);
        links.insert(member.node, link.clone());
        link
    }

    /// Finds the shard that a question names; `None` when there is none, or it is not known here.
    pub(crate) fn shard_for(&self, question: &Question) -> Option<ShardId> {
        let shard = shard_of(question, self.shard_count(), &self.directory)?;
        self.place(shard).map(|_| shard)
    }

    pub(crate) fn place(&self, shard: ShardId) -> Option<&Place> {
        self.places.get(usize::from(shard.0))
    }

    pub(crate) fn shard_count(&self) -> u16 {
        u16::try_from(self.places.len()).unwrap_or(u16::MAX)
    }

    /// Tells whether this node leads a shard, fresh or not.
    pub(crate) fn leads(&self, shard: ShardId) -> bool {
        self.place(shard).is_some_and(Place::leads_here)
    }

    /// Returns a connection to the leader of a shard; `None` while none is heard, or it is here.
    pub(crate) fn link_to_leader(self: &Arc<Router>, shard: ShardId) -> Option<Link> {
        let place = self.place(shard)?;
        let leader = place.group.leader().filter(|leader| *leader != self.node)?;
        if place.fence.leader_is_silent() {
            return None;
        }
        let member = self.members.read().get(&leader).cloned()?;
        Some(self.link(&member)).filter(|link| !link.is_down())
    }

    /// Answers from memory here what a leader's memory can.
    pub(crate) fn recall_here(&self, asked: &Addressed) -> Option<Reply> {
        self.place(asked.shard)?.answer_from_memory(&asked.question, asked.consistency)
    }
}

fn address_of(member: &MemberSpec) -> Address {
    Address {
        node: member.node,
        log_uuid: uuid_bytes(&member.log_uuid).unwrap_or_default(),
        addr: member.peer_addr.clone(),
    }
}

impl Place {
    fn leads_here(&self) -> bool {
        self.fence.leadership().is_some()
    }

    /// Answers on this thread what memory can: any query that may be stale, and a placement that
    /// applied state refuses or has granted before. It may only refuse or replay, never grant, and
    /// says `None` when anything is unclear.
    fn answer_from_memory(&self, question: &Question, consistency: Consistency) -> Option<Reply> {
        let command = match question {
            Question::Query { query, .. } if consistency == Consistency::Local => {
                let shard = self.sender.shard;
                return Some(read(&self.replica, &self.fence, shard, query, consistency));
            }
            Question::Command(command) if command.is_place() => command,
            Question::Query { .. } | Question::Command(_) => return None,
        };
        let state = self.replica.try_read()?;
        let key = flight_key(&state.ledger, command.scope())?;
        if self.filter.may_hold(key) {
            return None;
        }
        let Foreseen::Answer(answer) = command.foreseen_by(&state.ledger) else { return None };
        if self.replica.is_outdated(&state) {
            return None;
        }
        let applied = state.applied;
        drop(state);
        self.fence.may_answer(applied).ok()?;
        self.meter.answered(&answer, true);
        Some(reply_at(Outcome::Answered(answer), self.sender.shard, applied))
    }

    /// Answers what needs no turn of the shard's thread: queries other than receipts and, of a
    /// question that came alone, what memory says. A linearizable one waits for its read index.
    async fn answer_now(
        &self,
        asked: &Addressed,
        recalls: bool,
        deadline: Instant,
    ) -> Option<Reply> {
        let (question, consistency) = (&asked.question, asked.consistency);
        if recalls && let Some(reply) = self.answer_from_memory(question, consistency) {
            return Some(reply);
        }
        if consistency == Consistency::Linearizable
            && !planted(Fault::NoReadIndex)
            && let Err(why) = self.group.read_index(deadline).await
        {
            tracing::debug!(%why, "no read index");
            let is_late = is_expired(deadline) && self.fence.may_propose().is_ok();
            return Some(late_or_paused(is_late, PauseReason::QuorumLost));
        }
        match question {
            Question::Command(_) => None,
            Question::Query { query, .. } if matches!(**query, Query::Receipt(_)) => None,
            Question::Query { query, .. } => {
                Some(read(&self.replica, &self.fence, self.sender.shard, query, consistency))
            }
        }
    }
}
