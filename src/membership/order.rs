//! Orders: what operators ask for, judged, written into the roster, and shown.

use std::sync::Arc;
use std::time::Duration;

use super::member_rpc::{MemberRequest, MemberResponse, REPORT_TIMEOUT};
use super::operation::{begin, cancel, first_roster};
use super::preflight::{OrderPlan, RuleViolation, may_lead, plan};
use super::report::ClusterView;
use super::token::{token_fingerprint, token_of};
use crate::ledger::{
    Answer, Command, Found, NodeId, NodeOperation, OperationKind, Query, ROSTER_SHARD, Refusal,
    Roster, SetRoster, ShardId, UnixMs,
};
use crate::routing::Router;
use crate::runtime::{self, Instant};
use crate::shard::{MemberSpec, Outcome, Question};

/// How often an order is judged anew when another change came first.
const ATTEMPTS_MAX: usize = 8;
/// How often it is looked who leads a shard that was handed over.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long what may pass by itself is looked at before it refuses an order: longer than an
/// election with default timers takes.
const TRANSIENT_WAIT_MAX: Duration = Duration::from_secs(2);
/// How long the nodes rest before they are asked again.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long the roster is waited for by an order that can do without.
const VIEW_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a checkpoint may take.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(60);

/// What an operator asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Order {
    /// A token for a new machine.
    Add {
        /// Whether it is to follow only.
        learner: bool,
        /// How long the token lets somebody in.
        valid: Duration,
        /// The one region that it lets a machine of in.
        region: Option<String>,
    },
    /// A learner is to vote.
    Promote {
        /// The node.
        node: NodeId,
    },
    /// A voter is to follow only.
    Demote {
        /// The node.
        node: NodeId,
        /// Also when fewer than three voters are left.
        fewer: bool,
    },
    /// A node is to lead nothing.
    Drain {
        /// The node.
        node: NodeId,
    },
    /// A drained node may lead again.
    Undrain {
        /// The node.
        node: NodeId,
    },
    /// A node is to go for good.
    Remove {
        /// The node.
        node: NodeId,
        /// Also when fewer than three voters are left.
        fewer: bool,
    },
    /// A token for a new machine, which takes the place of a node.
    Replace {
        /// The node that goes.
        node: NodeId,
        /// How long the token lets somebody in.
        valid: Duration,
    },
    /// Gives up an operation whose machine has not come.
    Cancel {
        /// The operation.
        operation: u64,
    },
    /// Moves a shard's leadership.
    Transfer {
        /// The shard.
        shard: ShardId,
        /// Where to; whoever can win when absent.
        to: Option<NodeId>,
    },
    /// Makes a checkpoint of a shard on the node that leads it.
    Checkpoint {
        /// The shard.
        shard: ShardId,
    },
    /// Takes the cluster to the next schema version.
    Upgrade,
}

impl Order {
    /// Returns the kind of operation that it begins; `None` for those that are done at once.
    pub fn kind(&self) -> Option<OperationKind> {
        match self {
            Order::Add { learner: false, .. } => Some(OperationKind::Add),
            Order::Add { learner: true, .. } => Some(OperationKind::AddLearner),
            Order::Promote { .. } => Some(OperationKind::Promote),
            Order::Demote { .. } => Some(OperationKind::Demote),
            Order::Drain { .. } => Some(OperationKind::Drain),
            Order::Undrain { .. } => Some(OperationKind::Undrain),
            Order::Remove { .. } => Some(OperationKind::Remove),
            Order::Replace { .. } => Some(OperationKind::Replace),
            Order::Cancel { .. }
            | Order::Transfer { .. }
            | Order::Checkpoint { .. }
            | Order::Upgrade => None,
        }
    }

    /// Tells whether an operation is what it asks for.
    fn is(&self, running: &NodeOperation) -> bool {
        let node = match self {
            Order::Promote { node }
            | Order::Demote { node, .. }
            | Order::Drain { node }
            | Order::Undrain { node }
            | Order::Remove { node, .. } => *node,
            Order::Add { .. }
            | Order::Replace { .. }
            | Order::Cancel { .. }
            | Order::Transfer { .. }
            | Order::Checkpoint { .. }
            | Order::Upgrade => return false,
        };
        self.kind() == Some(running.kind) && node == running.node
    }
}

/// What came of an order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OrderOutcome {
    /// What it would do.
    Planned(OrderPlan),
    /// It is an operation now.
    Begun(Box<StartedOperation>),
    /// It is done, in words.
    Done(String),
}

/// An operation that was taken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartedOperation {
    /// The operation.
    pub id: u64,
    /// What it will do.
    pub plan: OrderPlan,
    /// The token for the machine that is awaited.
    pub token: Option<String>,
    /// What was seen.
    pub sight: ClusterView,
}

/// Why an order was not taken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OrderError {
    /// It would break a rule; nothing was changed.
    Rule(RuleViolation),
    /// Nothing was changed: nobody could act.
    Unavailable(String),
    /// It may have been taken.
    Unknown(String),
}

impl std::fmt::Display for OrderError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            OrderError::Rule(rule) => write!(f, "{}: {}", rule.name, rule.words),
            OrderError::Unavailable(words) | OrderError::Unknown(words) => f.write_str(words),
        }
    }
}

impl From<RuleViolation> for OrderError {
    fn from(rule: RuleViolation) -> OrderError {
        OrderError::Rule(rule)
    }
}

/// Says in a word what came of a question instead of its answer.
fn describe(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Paused(reason) => format!("shard {ROSTER_SHARD} is paused: {}", reason.word()),
        Outcome::Overloaded => "too much is queued".to_owned(),
        Outcome::Late => "the deadline came first".to_owned(),
        Outcome::Unknown => "no answer came in time".to_owned(),
        Outcome::NotServing(words) => words.clone(),
        Outcome::Elsewhere { node, .. } => format!("node {node} leads it now"),
        Outcome::InFlight => "it is under way".to_owned(),
        Outcome::Answered(_) | Outcome::Found(_) => "another answer came".to_owned(),
    }
}

/// Says what came of a handover by who leads afterwards.
fn handover_outcome(
    shard: ShardId,
    to: Option<NodeId>,
    leader: NodeId,
    preferred: Option<NodeId>,
) -> Result<OrderOutcome, OrderError> {
    if let Some(to) = to.filter(|to| *to != leader) {
        let words = format!(
            "node {leader} leads shard {shard} now, and not node {to}: an election came between. \
             Ask again"
        );
        return Err(OrderError::Rule(RuleViolation { name: "leader-is-the-one-named", words }));
    }
    let back = match preferred.filter(|preferred| *preferred != leader) {
        Some(home) => format!(
            ". It is meant for node {home}, and goes back there by itself after \
             raft.prefer_every_ms, unless that one is drained"
        ),
        None => String::new(),
    };
    Ok(OrderOutcome::Done(format!("node {leader} leads shard {shard} now{back}")))
}

impl Router {
    /// Reads the roster from its leader; that of `cluster init` when nobody has changed it.
    ///
    /// # Errors
    ///
    /// Words, when nobody leads shard 0 now.
    pub async fn read_roster(
        self: &Arc<Router>,
        deadline: Instant,
    ) -> Result<(Roster, UnixMs), String> {
        let question = Question::query(Query::Roster, Some(ROSTER_SHARD));
        let outcome = self.ask_shard(ROSTER_SHARD, question, deadline).await.outcome;
        let Outcome::Found(Found::Roster { roster, now }) = outcome else {
            return Err(format!(
                "the roster cannot be read now ({}): try again",
                describe(&outcome)
            ));
        };
        let is_new = roster.revision == 0;
        Ok((if is_new { first_roster(&self.members(), now) } else { *roster }, now))
    }

    /// Brings ledger time up to now, for deadlines that are counted from it.
    pub(crate) async fn advance_roster(
        self: &Arc<Router>,
        deadline: Instant,
    ) -> Result<(), String> {
        let until = retry_until(deadline);
        loop {
            let question = Question::from(Command::Advance);
            let outcome = self.ask_shard(ROSTER_SHARD, question, deadline).await.outcome;
            if let Outcome::Answered(Answer::Advanced { .. }) = outcome {
                return Ok(());
            }
            // Nothing was taken, and an election is soon over.
            if matches!(outcome, Outcome::Paused(_)) && runtime::now() < until {
                runtime::sleep(RETRY_DELAY).await;
                continue;
            }
            let why = describe(&outcome);
            return Err(format!("shard {ROSTER_SHARD} does not answer now ({why}): try again"));
        }
    }

    /// Sets the roster if it is still as it was read. `Ok(false)`: another change came first.
    ///
    /// # Errors
    ///
    /// [`OrderError`].
    pub async fn set_roster(
        self: &Arc<Router>,
        roster: Roster,
        before: Option<UnixMs>,
        deadline: Instant,
    ) -> Result<bool, OrderError> {
        let set = SetRoster { if_revision: roster.revision, before, roster };
        self.set(Command::SetRoster(Box::new(set)), deadline).await
    }

    /// Changes what stands in shard 0 about the nodes, if the roster is still as it was read.
    pub(crate) async fn set(
        self: &Arc<Router>,
        command: Command,
        deadline: Instant,
    ) -> Result<bool, OrderError> {
        let question = Question::from(command);
        let reply = self.ask_shard(ROSTER_SHARD, question, deadline).await;
        match reply.outcome {
            Outcome::Answered(Answer::Noted) => Ok(true),
            Outcome::Answered(Answer::Refused(Refusal::RevisionMismatch { .. })) => Ok(false),
            Outcome::Answered(Answer::Refused(Refusal::Invalid { field, rule })) => {
                let words = format!("{field} {rule}");
                Err(OrderError::Rule(RuleViolation { name: "roster-law", words }))
            }
            Outcome::Unknown => Err(OrderError::Unknown(
                "it is not known whether it was taken: look at `holdfast node list`".to_owned(),
            )),
            other @ (Outcome::Answered(_)
            | Outcome::Found(_)
            | Outcome::InFlight
            | Outcome::Paused(_)
            | Outcome::Overloaded
            | Outcome::Late
            | Outcome::Elsewhere { .. }
            | Outcome::NotServing(_)) => {
                let words = format!("nothing was changed ({}): try again", describe(&other));
                Err(OrderError::Unavailable(words))
            }
        }
    }

    /// Reads the roster and asks every node how its replicas are.
    ///
    /// # Errors
    ///
    /// Words, when nobody leads shard 0 now.
    pub async fn sight(
        self: &Arc<Router>,
        deadline: Instant,
    ) -> Result<(ClusterView, UnixMs), OrderError> {
        let read = self.read_roster(deadline).await;
        let (roster, now) = read.map_err(OrderError::Unavailable)?;
        let schema = self.schema_of(&roster, deadline).await?;
        let (seen, reads) =
            futures_util::future::join(self.look_at(roster.clone()), self.ask_schemas(&roster))
                .await;
        Ok((ClusterView { schema, reads, ..seen }, now))
    }

    /// Judges what is seen of the nodes. A rule that speaks of a passing moment is looked at again
    /// for a while: an order that came during an election is not refused for it.
    ///
    /// # Errors
    ///
    /// [`OrderError`].
    pub(crate) async fn check<T>(
        self: &Arc<Router>,
        deadline: Instant,
        check: impl Fn(&ClusterView) -> Result<T, RuleViolation>,
    ) -> Result<(T, ClusterView, UnixMs), OrderError> {
        let until = retry_until(deadline);
        loop {
            let (sight, now) = self.sight(deadline).await?;
            match check(&sight) {
                Ok(judged) => return Ok((judged, sight, now)),
                Err(rule) if rule.is_transient() && runtime::now() < until => {
                    runtime::sleep(RETRY_DELAY).await;
                }
                Err(rule) => return Err(rule.into()),
            }
        }
    }

    /// Judges an order and, unless it is a rehearsal, takes it. `secret` is random.
    ///
    /// # Errors
    ///
    /// [`OrderError`].
    pub async fn order(
        self: Arc<Router>,
        order: Order,
        dry_run: bool,
        secret: [u8; 16],
        deadline: Instant,
    ) -> Result<OrderOutcome, OrderError> {
        match &order {
            Order::Transfer { shard, to } => {
                return self.transfer(*shard, *to, dry_run, deadline).await;
            }
            Order::Checkpoint { shard } => {
                return self.checkpoint_of(*shard, dry_run, deadline).await;
            }
            Order::Upgrade => return self.upgrade(dry_run, deadline).await,
            Order::Cancel { .. }
            | Order::Add { .. }
            | Order::Promote { .. }
            | Order::Demote { .. }
            | Order::Drain { .. }
            | Order::Undrain { .. }
            | Order::Remove { .. }
            | Order::Replace { .. } => {}
        }
        self.advance_roster(deadline).await.map_err(OrderError::Unavailable)?;
        for _ in 0..ATTEMPTS_MAX {
            // Who asks for what runs already is shown it: the answer to the first may be lost.
            let running = |sight: &ClusterView| {
                let same = sight.roster.running().filter(|(_, running)| order.is(running));
                same.filter(|_| !dry_run).map(|(id, _)| id)
            };
            let check = |sight: &ClusterView| match running(sight) {
                Some(id) => Ok((Some(id), OrderPlan::default())),
                None => Ok((None, plan(&order, sight)?)),
            };
            let ((runs, plan), sight, now) = self.check(deadline, check).await?;
            if let Some(id) = runs {
                return Ok(OrderOutcome::Begun(Box::new(StartedOperation {
                    id,
                    plan,
                    token: None,
                    sight,
                })));
            }
            let mut roster = sight.roster.clone();
            let begun = if let Order::Cancel { operation } = &order {
                cancel(&mut roster, *operation, now)?;
                None
            } else {
                Some(begin(&mut roster, &order, &sight, now, &secret, &self.tag_key()))
            };
            if dry_run {
                return Ok(OrderOutcome::Planned(plan));
            }
            let token = begun
                .filter(|id| roster.operations.get(id).is_some_and(|one| one.ticket.is_some()));
            let token = token.map(|id| token_of(id, &secret));
            if !self.set_roster(roster.clone(), None, deadline).await? {
                continue;
            }
            return Ok(match begun {
                Some(id) => {
                    let sight = ClusterView { roster, ..sight };
                    OrderOutcome::Begun(Box::new(StartedOperation { id, plan, token, sight }))
                }
                None => OrderOutcome::Done("the operation was cancelled".to_owned()),
            });
        }
        let words = "others change the nodes at the same time: try again";
        Err(OrderError::Unavailable(words.to_owned()))
    }

    fn tag_key(&self) -> [u8; 16] {
        self.place(ROSTER_SHARD).map(|place| place.replica.settings().tag_key).unwrap_or_default()
    }

    pub(crate) fn ticket_print(&self, operation: u64, token: &[u8; 16]) -> u128 {
        token_fingerprint(&self.tag_key(), operation, token)
    }

    async fn transfer(
        self: &Arc<Router>,
        shard: ShardId,
        to: Option<NodeId>,
        dry_run: bool,
        deadline: Instant,
    ) -> Result<OrderOutcome, OrderError> {
        let (leader, _) = self.leading(shard)?;
        if to == Some(leader.node) {
            return Ok(OrderOutcome::Done(format!(
                "node {} leads shard {shard} already",
                leader.node
            )));
        }
        // A shard may be moved also while the roster's has no leader.
        let look_until = deadline.min(runtime::now() + VIEW_TIMEOUT);
        if let Some(to) = to
            && let Err(refused @ OrderError::Rule(_)) =
                self.check(look_until, |sight| may_lead(to, sight)).await
        {
            return Err(refused);
        }
        if dry_run {
            let to = to.map_or("whoever can win".to_owned(), |to| format!("node {to}"));
            let steps = vec![format!("node {} hands shard {shard} to {to}", leader.node)];
            return Ok(OrderOutcome::Planned(OrderPlan { steps, warnings: Vec::new() }));
        }
        let deadline = deadline.min(runtime::now() + Duration::from_secs(3));
        self.run_on(&leader, MemberRequest::HandOver { shard, to }, deadline).await?;
        self.await_new_leader(shard, to, deadline).await
    }

    /// Waits until somebody leads a shard that was handed over, with a fresh quorum, and says who.
    async fn await_new_leader(
        self: &Arc<Router>,
        shard: ShardId,
        to: Option<NodeId>,
        deadline: Instant,
    ) -> Result<OrderOutcome, OrderError> {
        loop {
            if let Some(leader) = self.poll_leader(shard).await {
                return handover_outcome(shard, to, leader, self.preferred(shard));
            }
            if runtime::now() >= deadline {
                let words = format!(
                    "shard {shard} was handed over, and nobody leads it yet with a fresh quorum: \
                     look at `holdfast shard list`"
                );
                return Err(OrderError::Unknown(words));
            }
            runtime::sleep(POLL_INTERVAL).await;
        }
    }

    async fn checkpoint_of(
        self: &Arc<Router>,
        shard: ShardId,
        dry_run: bool,
        deadline: Instant,
    ) -> Result<OrderOutcome, OrderError> {
        let (leader, _) = self.leading(shard)?;
        if dry_run {
            let steps = vec![format!("node {} makes a checkpoint of shard {shard}", leader.node)];
            return Ok(OrderOutcome::Planned(OrderPlan { steps, warnings: Vec::new() }));
        }
        let deadline = deadline.min(runtime::now() + CHECKPOINT_TIMEOUT);
        self.run_on(&leader, MemberRequest::Checkpoint { shard }, deadline).await
    }

    async fn run_on(
        self: &Arc<Router>,
        to: &MemberSpec,
        request: MemberRequest,
        deadline: Instant,
    ) -> Result<OrderOutcome, OrderError> {
        // The caller is answered in time; the errand goes on: a handover is not left half-way.
        let (router, to) = (Arc::clone(self), to.clone());
        let work = runtime::spawn(async move { router.send_request(&to, request, deadline).await });
        let Ok(Ok(told)) = runtime::timeout_at(deadline, work).await else {
            return Err(OrderError::Unknown("it was begun and did not end in time".to_owned()));
        };
        match told {
            Ok(MemberResponse::Done(Ok(words))) => Ok(OrderOutcome::Done(words)),
            Ok(MemberResponse::Done(Err(words))) => {
                Err(OrderError::Rule(RuleViolation { name: "leader-can-change", words }))
            }
            Ok(
                MemberResponse::Report(_)
                | MemberResponse::Status(_)
                | MemberResponse::Schema(_)
                | MemberResponse::Roster(_),
            ) => Err(OrderError::Unknown("another question was answered".to_owned())),
            Err(error) => Err(OrderError::Unavailable(error)),
        }
    }

    /// Returns the member that leads a shard, as far as this node knows.
    fn leading(&self, shard: ShardId) -> Result<(MemberSpec, ShardId), OrderError> {
        let Some(place) = self.place(shard) else {
            let words = format!("there is no shard {shard}: 0 to {}", self.shard_count() - 1);
            return Err(OrderError::Rule(RuleViolation { name: "shard-is-known", words }));
        };
        // Whoever has lost its quorum, or is silent, may be the leader of the past.
        let is_heard = !place.fence.is_stale() && !place.fence.leader_is_silent();
        let leader = place.group.leader().filter(|_| is_heard);
        let leader = self.members().into_iter().find(|member| Some(member.node) == leader);
        let leader = leader.ok_or_else(|| {
            OrderError::Unavailable(format!("shard {shard} has no leader now: try again"))
        })?;
        Ok((leader, shard))
    }
}

/// Until when something that may pass is looked at again for a caller with this deadline, who must
/// still hear the refusal when the last look takes its longest.
fn retry_until(deadline: Instant) -> Instant {
    let now = runtime::now();
    let left = if deadline > now { deadline - now } else { Duration::ZERO };
    now + left.saturating_sub(2 * RETRY_DELAY + REPORT_TIMEOUT).min(TRANSIENT_WAIT_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A transfer was told as done though another than the one named led a moment later.
    #[test]
    fn transfer_is_done_only_when_the_one_named_leads_and_tells_who_does() {
        let took = |to: Option<u64>, leader, home| {
            handover_outcome(ShardId(1), to.map(NodeId), NodeId(leader), Some(NodeId(home)))
        };
        let done = |words: &str| Ok(OrderOutcome::Done(words.to_owned()));
        assert_eq!(took(Some(3), 3, 3), done("node 3 leads shard 1 now"));
        assert_eq!(took(None, 2, 2), done("node 2 leads shard 1 now"));
        let Ok(OrderOutcome::Done(words)) = took(Some(3), 3, 2) else { panic!("it leads") };
        assert!(words.contains("meant for node 2"), "{words}");
        let Err(OrderError::Rule(rule)) = took(Some(3), 1, 2) else { panic!("another leads") };
        assert!(rule.words.contains("node 1 leads shard 1 now, and not node 3"), "{rule:?}");
    }
}
