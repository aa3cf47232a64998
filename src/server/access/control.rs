//! The state that all threads of a node consult before they admit a call.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::UnixMs;
use holdfast_ledger::cluster::access::{
    AccessMark, AccessPages, TenantLimits, TenantRemoval, TenantStage, TokenRecord, TokenState,
};
use parking_lot::RwLock;

use super::anonymous::AnonymousCallers;
use super::audit::AuditQueue;
use super::buyers::{AttemptKind, AttemptScope, BuyerAttempts};
use super::secret::{self, Entropy};
use super::survey::{AccessReport, AccessSurvey};
use super::tenant::{InFlightPermit, Priority, Tenant};
use super::throttled::Throttled;
use crate::clock::WallClock;
use crate::runtime::{self, Instant, suspend};

/// How long after the start of a successful survey a node accepts changes by token. The promise is
/// ten seconds; the rest allows for clocks that run at different speeds.
const LEASE: Duration = Duration::from_secs(9);

/// The settings that belong to one process rather than to the cluster.
#[derive(Debug, Default)]
pub(crate) struct LocalAccess {
    pub operator_hash: Option<[u8; 32]>,
    /// The further names to which an open node answers, or `None` for every name.
    pub hosts: Option<Vec<String>>,
    /// Whether the API listens beyond the loopback.
    pub is_public: bool,
    /// Whether the node requires tokens even if its cluster is opened.
    pub insists_on_tokens: bool,
    pub has_api_tls: bool,
    pub requires_peer_tls: bool,
}

#[derive(Debug, Clone, Default)]
pub(crate) enum Principal {
    #[default]
    Anonymous,
    /// The holder of this node's operator token.
    Operator,
    Token(Arc<TokenRecord>),
}

impl Principal {
    /// Returns the caller's name in the audit log.
    pub(crate) fn actor(&self) -> &str {
        match self {
            Principal::Anonymous => "anonymous",
            Principal::Operator => "operator",
            Principal::Token(token) => &token.id,
        }
    }

    pub(crate) fn is_anonymous(&self) -> bool {
        matches!(self, Principal::Anonymous)
    }

    pub(crate) fn token(&self) -> Option<&TokenRecord> {
        if let Principal::Token(token) = self { Some(token) } else { None }
    }

    /// Returns the tenant to which the caller is confined, if any.
    pub(crate) fn tenant(&self) -> Option<&str> {
        self.token()?.tenant.as_deref()
    }
}

/// The reason why a token is not accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Denial {
    Unknown,
    /// The node is empty or removed, so it cannot know the token.
    NoReplica,
    Revoked,
    Suspended,
    Expired,
    /// This node's tokens may be out of date. Another node can decide.
    Stale,
}

/// The names that a deletion has concerned.
pub(crate) type Removals = Arc<BTreeMap<String, TenantRemoval>>;

#[derive(Default)]
struct AccessTable {
    /// The revision of `tokens` and `tenants`.
    revision: u64,
    tokens: BTreeMap<String, Arc<TokenRecord>>,
    tenants: BTreeMap<String, Arc<Tenant>>,
    removals: Removals,
    /// The newest mark from the disk, the replica or a peer. It decides the mode.
    known: AccessMark,
    /// The mark on disk.
    stored: AccessMark,
    /// The revision known at startup. No token is accepted below it: a replica starts from a
    /// checkpoint, in which a revoked token may still be active.
    revision_min: u64,
    lease_from: Option<Instant>,
    /// Whether the node is empty or removed, and so cannot know which tokens exist.
    lacks_replica: bool,
}

impl AccessTable {
    fn is_current(&self) -> bool {
        let is_fresh = |from| suspend::elapsed(from, suspend::now()) < LEASE;
        self.revision >= self.revision_min && self.lease_from.is_some_and(is_fresh)
    }
}

/// A node's tokens, tenants and limits. Opaque outside this crate.
pub struct AccessControl {
    table: RwLock<AccessTable>,
    /// Counts changes of mode, tokens and tenants. At 0, requests take no lock.
    generation: AtomicU64,
    limits_placements: AtomicBool,
    has_several_tenants: AtomicBool,
    /// The operations that one of several tenants may have in flight.
    share: AtomicU32,
    /// The majority's wall clock in ms, or 0 before its first reading.
    agreed_ms: AtomicU64,
    wall: WallClock,
    begun: Instant,
    buyers: BuyerAttempts,
    pub(crate) local: OnceLock<LocalAccess>,
    pub(crate) random: Arc<Entropy>,
    pub(crate) audit: AuditQueue,
    pub(crate) anonymous: AnonymousCallers,
}

impl std::fmt::Debug for AccessControl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AccessControl").field("mark", &self.mark()).finish_non_exhaustive()
    }
}

impl AccessControl {
    /// Creates the state of an open node without tokens.
    pub(crate) fn new(wall: WallClock, random: Arc<Entropy>) -> Arc<AccessControl> {
        Arc::new(AccessControl {
            table: RwLock::default(),
            generation: AtomicU64::new(0),
            limits_placements: AtomicBool::new(false),
            has_several_tenants: AtomicBool::new(false),
            share: AtomicU32::new(u32::MAX),
            agreed_ms: AtomicU64::new(0),
            wall,
            begun: runtime::now(),
            buyers: BuyerAttempts::default(),
            local: OnceLock::new(),
            random,
            audit: AuditQueue::default(),
            anonymous: AnonymousCallers::default(),
        })
    }

    /// Starts from the mark on disk, before the node takes part in a cluster.
    pub(crate) fn reset(&self, mark: AccessMark) {
        let mut table = self.table.write();
        table.known = mark;
        table.stored = mark;
        table.revision_min = mark.revision;
        let generation = if mark == AccessMark::default() { 0 } else { self.generation() + 1 };
        self.generation.store(generation, Ordering::Release);
    }

    /// Sets whether the node lacks a replica. Services then go to another node.
    pub(crate) fn set_lacks_replica(&self, lacks: bool) {
        self.table.write().lacks_replica = lacks;
    }

    pub(crate) fn lacks_replica(&self) -> bool {
        self.table.read().lacks_replica
    }

    /// Accepts no token until the replica has reached the newest revision heard of so far.
    pub(crate) fn await_known_revision(&self) {
        let mut table = self.table.write();
        table.revision_min = table.known.revision;
    }

    /// Adopts a peer's mode if it is newer, so that a lagging replica does not leave a node open.
    pub(crate) fn hear(&self, mark: AccessMark) {
        let mut table = self.table.write();
        let merged = table.known.merge(mark);
        if std::mem::replace(&mut table.known, merged) != merged {
            self.generation.fetch_add(1, Ordering::Release);
        }
    }

    /// Copies the replica's tokens and tenants if they are newer.
    pub(crate) fn follow(&self, pages: &AccessPages) {
        let mark = pages.mark();
        if mark.revision <= self.table.read().revision {
            return;
        }
        let tokens = pages.tokens().map(|one| (one.id.clone(), Arc::new(one.clone())));
        let tokens: BTreeMap<_, _> = tokens.collect_tree();
        let removals = pages.removals().map(|one| (one.tenant.clone(), one.clone()));
        let removals = Arc::new(removals.collect_tree());
        let limits = pages.tenants();
        let limits_placements =
            limits.values().any(|of| of.holds.is_some() || of.buyer_attempts_per_minute.is_some());
        let mut table = self.table.write();
        let tenants = limits.into_iter().map(|(name, limits)| {
            let tenant = table.tenants.remove(&name).unwrap_or_default();
            (name, tenant.with_limits(limits))
        });
        table.tenants = tenants.collect_tree();
        table.known = table.known.merge(mark);
        table.revision = mark.revision;
        table.tokens = tokens;
        table.removals = removals;
        self.limits_placements.store(limits_placements, Ordering::Relaxed);
        self.has_several_tenants.store(table.tenants.len() > 1, Ordering::Relaxed);
        self.generation.fetch_add(1, Ordering::Release);
    }

    /// Returns the mark to store, if the one on disk is out of date. Only one task may store it.
    pub(crate) fn unstored_mark(&self) -> Option<AccessMark> {
        let AccessTable { revision, known, stored, .. } = *self.table.read();
        (stored.revision < revision || stored.required != known.required).then_some(known)
    }

    /// Records that `mark` is on disk.
    pub(crate) fn note_stored(&self, mark: AccessMark) {
        self.table.write().stored = mark;
    }

    /// Renews the lease if the survey, begun at `begun`, vouches for this node.
    pub(crate) fn renew(&self, survey: &AccessSurvey, begun: Instant) {
        let mut table = self.table.write();
        if survey.vouches_for(table.revision) {
            table.lease_from = table.lease_from.max(Some(begun));
        }
    }

    /// Records the majority's wall clock and each tenant's share of the operations in flight.
    pub(crate) fn calibrate(&self, now: UnixMs, share: u32) {
        self.agreed_ms.store(now.0, Ordering::Relaxed);
        self.share.store(share, Ordering::Relaxed);
    }

    /// Reports this node's state, except for its membership.
    pub(crate) fn report(&self, with_anonymous: bool) -> AccessReport {
        let table = self.table.read();
        let local = self.local.get();
        AccessReport {
            known: table.known,
            applied: table.revision,
            stored: table.stored.revision,
            membership: None,
            is_current: table.known.revision == 0 || table.is_current(),
            has_api_tls: local.is_some_and(|local| local.has_api_tls),
            requires_peer_tls: local.is_some_and(|local| local.requires_peer_tls),
            anonymous: if with_anonymous { self.anonymous.list() } else { Vec::new() },
        }
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Returns whether the cluster has ever had a mode, a token or a tenant's limit.
    pub(crate) fn is_in_use(&self) -> bool {
        self.generation() > 0
    }

    pub(crate) fn mark(&self) -> AccessMark {
        self.table.read().known
    }

    pub(crate) fn is_required(&self) -> bool {
        self.is_in_use() && (self.insists_on_tokens() || self.mark().is_required())
    }

    pub(crate) fn insists_on_tokens(&self) -> bool {
        self.local.get().is_some_and(|local| local.insists_on_tokens)
    }

    pub(crate) fn is_open_on_public_address(&self) -> bool {
        self.local.get().is_some_and(|local| local.is_public) && !self.is_required()
    }

    /// Returns the time by which tokens expire.
    pub(crate) fn now(&self) -> UnixMs {
        match self.agreed_ms.load(Ordering::Relaxed) {
            0 => self.wall.now(),
            agreed => UnixMs(agreed),
        }
    }

    pub(crate) fn uptime(&self) -> Duration {
        runtime::now() - self.begun
    }

    /// Identifies the sender of a bearer token. A token of another system counts as none.
    pub(crate) fn identify(&self, bearer: &str, is_change: bool) -> Result<Principal, Denial> {
        let is_stored = bearer.starts_with(secret::TOKEN_PREFIX);
        match is_stored.then(|| self.check(bearer, is_change)) {
            Some(Ok(token)) => Ok(Principal::Token(token)),
            Some(Err(_)) | None if self.is_operator(bearer) => Ok(Principal::Operator),
            Some(Err(denial)) => Err(denial),
            None => Ok(Principal::Anonymous),
        }
    }

    fn is_operator(&self, bearer: &str) -> bool {
        let hash = self.local.get().and_then(|local| local.operator_hash.as_ref());
        secret::OPERATOR_BYTES.contains(&bearer.len())
            && hash.is_some_and(|hash| secret::matches(bearer, hash))
    }

    fn check(&self, bearer: &str, is_change: bool) -> Result<Arc<TokenRecord>, Denial> {
        let (id, text) = secret::split(bearer).ok_or(Denial::Unknown)?;
        let table = self.table.read();
        // A stale node may have missed a token's creation or resumption, or have a wrong clock.
        let unless_stale = |denial| {
            let known = table.known.revision;
            let is_sure = known == 0 || (known == table.revision && table.is_current());
            Err(if is_sure { denial } else { Denial::Stale })
        };
        let token = table.tokens.get(id).filter(|token| secret::matches(text, &token.hash));
        let Some(token) = token else { return unless_stale(Denial::Unknown) };
        match token.state {
            TokenState::Revoked => Err(Denial::Revoked),
            TokenState::Suspended => unless_stale(Denial::Suspended),
            TokenState::Active if token.is_expired(self.now()) => unless_stale(Denial::Expired),
            TokenState::Active if table.revision < table.revision_min => Err(Denial::Stale),
            TokenState::Active if is_change && !table.is_current() => Err(Denial::Stale),
            TokenState::Active => Ok(Arc::clone(token)),
        }
    }

    /// Returns every stored token, in the order of the ids.
    pub(crate) fn tokens(&self) -> Vec<Arc<TokenRecord>> {
        self.table.read().tokens.values().cloned().collect()
    }

    /// Returns a tenant that has limits or a token.
    pub(crate) fn tenant(&self, name: &str) -> Option<Arc<Tenant>> {
        self.table.read().tenants.get(name).cloned()
    }

    pub(crate) fn removals(&self) -> Removals {
        Arc::clone(&self.table.read().removals)
    }

    /// Returns whether a tenant is deleted, or is being deleted.
    ///
    /// # Errors
    ///
    /// [`Denial::Stale`] while a replica that has started may lack a deletion.
    pub(crate) fn is_barred(&self, name: &str) -> Result<bool, Denial> {
        let table = self.table.read();
        if table.revision < table.revision_min {
            return Err(Denial::Stale);
        }
        Ok(table.removals.get(name).is_some_and(|removal| removal.stage != TenantStage::Open))
    }

    /// Returns the limits of a tenant, which may be none.
    pub(crate) fn limits_of(&self, name: &str) -> TenantLimits {
        self.table.read().tenants.get(name).map_or_default(|tenant| tenant.limits)
    }

    /// Counts operations against a tenant's share and rate.
    pub(crate) fn admit(
        &self,
        tenant: &Tenant,
        operations: u32,
        priority: Priority,
    ) -> Result<Option<InFlightPermit>, Throttled> {
        let enter = || tenant.enter(operations, priority, self.share.load(Ordering::Relaxed));
        let permit = self.has_several_tenants.load(Ordering::Relaxed).then(enter).transpose()?;
        tenant.charge(operations, priority, self.uptime())?;
        Ok(permit)
    }

    /// Returns whether any tenant limits its buyers or its holds.
    pub(crate) fn limits_placements(&self) -> bool {
        self.limits_placements.load(Ordering::Relaxed)
    }

    /// Returns whether a tenant limits the attempts of its buyers.
    pub(crate) fn limits_attempts(&self, tenant: &str) -> bool {
        self.limits_placements() && self.limits_of(tenant).buyer_attempts_per_minute.is_some()
    }

    /// Counts a buyer's attempt against `limit` per minute.
    pub(crate) fn count_attempt(
        &self,
        scope: AttemptScope<'_>,
        attempt: AttemptKind,
        limit: u32,
    ) -> Result<(), Throttled> {
        self.buyers.count(scope, attempt, limit, self.uptime())
    }
}
