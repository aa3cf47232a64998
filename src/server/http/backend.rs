//! The handlers' commands and queries, with their failures as problems.

use holdfast_client::api::ProblemKind;
use holdfast_ledger::{Answer, Command, Found, ItemName, ItemView, Query, ShardId};

use super::carts;
use super::health;
use super::holds::{keys, sales};
use super::orders;
use super::problem::{HttpError, Origin, map_answer, map_found, map_reply};
use super::request::HttpCall;
use super::state::HttpState;
use crate::raft::PackedCommand;
use crate::runtime::Instant;
use crate::service::ItemSteps;
use crate::shard::{Consistency, Hop, Reply, Request, Statement};

impl HttpState {
    /// Sends one statement with the request's deadline and redirect preference.
    pub(crate) async fn send(
        &self,
        call: &HttpCall,
        statement: Statement,
        consistency: Consistency,
    ) -> Result<Reply, HttpError> {
        let deadline = call.deadline()?;
        let hop = call.hop();
        Ok(self.node.ask(Request { statement, deadline, consistency, hop }).await)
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

    /// Runs the checks of [`HttpState::submit`] for a command that the service will propose.
    pub(crate) async fn prepared(
        &self,
        call: &HttpCall,
        command: Command,
    ) -> Result<Statement, HttpError> {
        command.check_size()?;
        let mut statement = Statement::from(command);
        if let Statement::Command(command) = &mut statement
            && !self.is_prepared(command)
        {
            Box::pin(self.prepare(command, call.deadline()?)).await?;
        }
        Ok(statement)
    }

    /// Returns the protocols of items, with the request's deadline and redirect preference.
    pub(crate) fn item_steps(&self, call: &HttpCall) -> Result<ItemSteps<'_>, HttpError> {
        Ok(self.gateway.item_steps(call.deadline()?, call.hop()))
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
        self.send(call, statement, Consistency::Leader).await
    }

    /// Returns whether a command needs no [`HttpState::prepare`]. True for nearly all of them.
    pub(crate) fn is_prepared(&self, command: &PackedCommand) -> bool {
        self.missing_schema(command).is_none()
            && keys::is_ready(command)
            && voided_book(command).is_none()
            && self.gateway.possible_cart_extension(command).is_none()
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
            self.require_schema(since, deadline).await?;
        }
        if let Some(tenant) = voided_book(command) {
            // Without a book, nothing would stop a first order that arrives late.
            orders::require_book(self, tenant, deadline).await?;
            Box::pin(sales::redirect_void(self, command, deadline)).await?;
        }
        keys::prepare(self, command, deadline).await?;
        let Some(extend) = self.gateway.possible_cart_extension(command) else { return Ok(()) };
        match self.gateway.paused_line(extend, deadline).await {
            Some(paused) => Err(carts::refusal::of_paused_line(paused)),
            None => Ok(()),
        }
    }

    /// Runs a query on the shard that owns its subject. Only the leader can say that the subject
    /// does not exist: the local replica may not have applied it yet.
    pub(crate) async fn find(
        &self,
        call: &HttpCall,
        query: Query,
        consistency: Consistency,
    ) -> Result<(Found, Origin), HttpError> {
        if consistency != Consistency::Local {
            return map_found(self.send(call, Statement::query(query, None), consistency).await?);
        }
        let local = self.send(call, Statement::query(query.clone(), None), consistency).await?;
        let (found, origin) = map_found(local)?;
        if found != Found::NotFound {
            return Ok((found, origin));
        }
        let query = Statement::query(query, None);
        map_found(self.gateway.forward(query, Consistency::Leader, call.deadline()?).await)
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

    /// Asks the roster's leader for its log position, and waits briefly for the local replica.
    /// Returns whether that still lags.
    pub(super) async fn roster_lags(&self, deadline: Instant) -> Result<bool, HttpError> {
        let roster = Statement::query(Query::Roster, None);
        let reply = self.gateway.forward(roster, Consistency::Leader, deadline).await;
        let (_, origin) = map_reply(reply.unknown_as_late())?;
        Ok(self.gateway.still_lags(&origin, deadline).await)
    }

    /// Waits until the local replica has reached `origin`, so that a read may continue there.
    pub(super) async fn reach(&self, origin: &Origin, deadline: Instant) -> Result<(), HttpError> {
        let Some(commit) = origin.commit else { return Ok(()) };
        let has_caught_up = self.gateway.catch_up(commit, deadline).await;
        if has_caught_up { Ok(()) } else { Err(HttpError::late_read()) }
    }
}

/// Returns the tenant if the command voids the key of an order.
fn voided_book(command: &PackedCommand) -> Option<&str> {
    let PackedCommand::Other(other) = command else { return None };
    let (void, _) = other.voiding()?;
    void.scope.name.stock_item().is_none().then_some(&void.scope.name.tenant)
}
