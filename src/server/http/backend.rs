//! The handlers' access to the node: commands, queries, and reads of local replicas.
//!
//! Local reads send nothing to peers, so they also work in a cluster of mixed builds.

use std::time::Duration;

use super::carts::extension;
use super::health;
use super::holds::keys;
use super::problem::advice::unknown_as_late;
use super::problem::{HttpError, Origin, map_answer, map_found, map_reply};
use super::request::HttpCall;
use super::state::HttpState;
use crate::api::ProblemKind;
use crate::server::ledger::{
    Answer, Command, CommitPoint, Found, ItemName, ItemView, Ledger, NameRef, Query, ShardId,
    home_shard,
};
use crate::server::raft::PackedCommand;
use crate::server::runtime::{self, Instant};
use crate::server::shard::{Consistency, Hop, Reply, Request, Statement};

/// The interval at which a lagging replica is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The longest wait for the local replica. Beyond it, another node would respond sooner.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);

/// Returns the home shard of an item, given every shard of the cluster.
pub(super) fn home_among(name: NameRef<'_>, shards: &[ShardId]) -> ShardId {
    home_shard(name, u16::try_from(shards.len()).unwrap_or(u16::MAX))
}

impl HttpState {
    /// Sends one statement with the request's deadline and redirect preference.
    pub(crate) async fn ask(
        &self,
        call: &HttpCall,
        statement: Statement,
        consistency: Consistency,
    ) -> Result<Reply, HttpError> {
        let (deadline, hop) = (call.deadline()?, call.hop());
        Ok(self.node.ask(Request { statement, deadline, consistency, hop }).await)
    }

    /// Sends one of a request's several statements. It is forwarded, never redirected.
    pub(super) async fn forward(
        &self,
        statement: Statement,
        consistency: Consistency,
        deadline: Instant,
    ) -> Reply {
        self.node.ask(Request { statement, deadline, consistency, hop: Hop::Forward }).await
    }

    /// As [`HttpState::submit`], and maps the reply.
    pub(crate) async fn change(
        &self,
        call: &HttpCall,
        command: Command,
    ) -> Result<(Answer, Origin), HttpError> {
        map_answer(self.submit(call, command).await?)
    }

    /// Proposes a command, unless the cluster's schema version is too old for it.
    pub(crate) async fn submit(
        &self,
        call: &HttpCall,
        command: Command,
    ) -> Result<Reply, HttpError> {
        command.check_size()?;
        self.propose(call, Statement::from(command)).await
    }

    /// Proposes a packed command, after preparing it.
    pub(crate) async fn propose(
        &self,
        call: &HttpCall,
        mut statement: Statement,
    ) -> Result<Reply, HttpError> {
        if let Statement::Command(command) = &mut statement
            && !self.is_prepared(command)
        {
            Box::pin(self.prepare(command, call.deadline()?)).await?;
        }
        self.ask(call, statement, Consistency::Leader).await
    }

    /// Returns whether a command needs no [`HttpState::prepare`]. True for nearly all of them.
    pub(crate) fn is_prepared(&self, command: &PackedCommand) -> bool {
        self.missing_schema(command).is_none()
            && keys::is_ready(self, command)
            && extension::of_possible_cart(self, command).is_none()
    }

    /// Runs the checks that one shard's ledger cannot make.
    ///
    /// # Errors
    ///
    /// Definite failures only: nothing was proposed.
    pub(crate) async fn prepare(
        &self,
        command: &mut PackedCommand,
        deadline: Instant,
    ) -> Result<(), HttpError> {
        if let Some(since) = self.missing_schema(command) {
            self.require_schema("this change", since, deadline).await?;
        }
        keys::prepare(self, command, deadline).await?;
        let Some(extend) = extension::of_possible_cart(self, command) else { return Ok(()) };
        extension::check(self, extend, deadline).await
    }

    /// Runs a query on the shard that owns its subject.
    pub(crate) async fn find(
        &self,
        call: &HttpCall,
        query: Query,
        consistency: Consistency,
    ) -> Result<(Found, Origin), HttpError> {
        map_found(self.ask(call, Statement::query(query, None), consistency).await?)
    }

    /// Reads an item from its home shard. Fails with `not-found` if it does not exist.
    pub(crate) async fn find_item(
        &self,
        call: &HttpCall,
        name: &ItemName,
        consistency: Consistency,
    ) -> Result<(Box<ItemView>, Origin), HttpError> {
        match self.find(call, Query::Item(name.clone()), consistency).await? {
            (Found::Item(item), origin) => Ok((item, origin)),
            (Found::NotFound, origin) => Err(origin.not_found("item")),
            (other, _) => Err(HttpError::unexpected(&other)),
        }
    }

    /// Runs a query on several shards and returns the results in their order. Fails if any shard
    /// fails. Never redirects.
    pub(crate) async fn find_in(
        &self,
        call: &HttpCall,
        shards: &[ShardId],
        query: &Query,
        consistency: Consistency,
    ) -> Result<Vec<(Found, Origin)>, HttpError> {
        let deadline = call.deadline()?;
        let requests = shards.iter().map(|shard| {
            let statement = Statement::query(query.clone(), Some(*shard));
            Request { statement, deadline, consistency, hop: Hop::Forward }
        });
        let replies = self.node.ask_many(requests.collect()).await;
        if replies.len() != shards.len() {
            return Err(HttpError::unexpected(&replies.len()));
        }
        replies.into_iter().map(map_found).collect()
    }

    /// As [`HttpState::find_in`], without the origins and without the shards that found nothing.
    pub(crate) async fn find_all(
        &self,
        call: &HttpCall,
        shards: &[ShardId],
        query: &Query,
        consistency: Consistency,
    ) -> Result<Vec<Found>, HttpError> {
        let results = self.find_in(call, shards, query, consistency).await?.into_iter();
        Ok(results.map(|(found, _)| found).filter(|found| *found != Found::NotFound).collect())
    }

    /// Returns every shard of the cluster.
    ///
    /// # Errors
    ///
    /// `not-serving` before `cluster init`, and after the node has stopped.
    pub(crate) fn all_shards(&self) -> Result<Vec<ShardId>, HttpError> {
        let shards = self.node.shards();
        if shards.is_empty() { Err(self.not_serving()) } else { Ok(shards) }
    }

    /// Returns the failure of a node that has no shards.
    pub(super) fn not_serving(&self) -> HttpError {
        HttpError::new(ProblemKind::NotServing, health::not_serving_detail(&self.node.status()))
    }

    /// Asks the roster's leader for its log position, and returns [`HttpState::still_lags`] for it.
    pub(super) async fn roster_lags(&self, deadline: Instant) -> Result<bool, HttpError> {
        let roster = Statement::query(Query::Roster, None);
        let reply = self.forward(roster, Consistency::Leader, deadline).await;
        let (_, origin) = map_reply(unknown_as_late(reply))?;
        Ok(self.still_lags(&origin, deadline).await)
    }

    /// Asks a leader, and waits briefly until the local replica knows all that the leader knew.
    /// Returns whether it does. `shard` is that of [`Statement::query`].
    pub(crate) async fn catch_up_with_leader(
        &self,
        query: Query,
        shard: Option<ShardId>,
        deadline: Instant,
    ) -> Result<bool, HttpError> {
        let reply =
            self.forward(Statement::query(query, shard), Consistency::Leader, deadline).await;
        let (_, origin) = map_found(reply)?;
        Ok(!self.still_lags(&origin, deadline).await)
    }

    /// Waits until the local replica has reached `origin`, so that a read may continue there.
    pub(super) async fn reach(&self, origin: &Origin, deadline: Instant) -> Result<(), HttpError> {
        let Some(commit) = origin.commit else { return Ok(()) };
        if self.catch_up(commit, deadline).await { Ok(()) } else { Err(HttpError::late_read()) }
    }

    /// Waits briefly for the local replica to reach `origin`. Returns whether it still lags.
    pub(super) async fn still_lags(&self, origin: &Origin, deadline: Instant) -> bool {
        let Some(commit) = origin.commit else { return false };
        let until = deadline.min(runtime::now() + CATCH_UP_MAX);
        !self.catch_up(commit, until).await && self.read_local(commit.shard, |_| ()).is_some()
    }

    /// Reads the local replica of a shard. Returns `None` if the node has none.
    pub(super) fn read_local<T>(&self, shard: ShardId, read: impl Fn(&Ledger) -> T) -> Option<T> {
        let mut result = None;
        self.node.read_replica(shard, &mut |ledger, _| result = Some(read(ledger)));
        result
    }

    /// Waits until the local replica has applied `commit`. Returns whether it did so in time.
    pub(super) async fn catch_up(&self, commit: CommitPoint, deadline: Instant) -> bool {
        loop {
            let mut applied = None;
            self.node.read_replica(commit.shard, &mut |_, index| applied = Some(index));
            match applied {
                Some(index) if index >= commit.index => return true,
                Some(_) if runtime::now() + POLL_INTERVAL < deadline => {}
                Some(_) | None => return false,
            }
            self.node.hasten_replica(commit.shard);
            runtime::sleep(POLL_INTERVAL).await;
        }
    }
}
