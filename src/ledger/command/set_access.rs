//! Changes the access mode, a token or a tenant. Repeating a change has no effect.

use super::prelude::*;
use crate::cluster::access::*;

/// A change of the access state (shard 0). The order of the variants is part of the format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SetAccess {
    /// Requires tokens, unless a mode has been chosen already.
    Found,
    Mode {
        required: bool,
    },
    CreateToken(TokenRecord),
    TokenState {
        id: String,
        state: TokenState,
    },
    /// Replaces a tenant's limits.
    Tenant(TenantRecord),
}

/// The outcome of a [`SetAccess`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessReply {
    /// The change holds as of this revision.
    Done(u64),
    NoSuchToken,
    TokenRevoked,
    TooManyTokens,
    TooManyTenants,
}

/// The record to write, with its position.
pub(crate) enum AccessWrite {
    Mode(bool),
    Token(usize, TokenRecord),
    Tenant(usize, TenantRecord),
}

impl Handler for SetAccess {
    type Plan = AccessWrite;

    fn destination(_: &Self) -> Destination<'_> {
        Destination::Shard(ROSTER_SHARD)
    }

    fn check(set: &Self, ledger: &Ledger) -> Checked<AccessWrite> {
        ledger.check_shard(ROSTER_SHARD)?;
        let access = &ledger.access;
        let mode = ledger.access.mark().required;
        match set {
            SetAccess::Found if mode.is_some() => unchanged(access),
            SetAccess::Found => Ok(AccessWrite::Mode(true)),
            SetAccess::Mode { required } if mode == Some(*required) => unchanged(access),
            SetAccess::Mode { required } => Ok(AccessWrite::Mode(*required)),
            SetAccess::CreateToken(token) => check_token(token, access),
            SetAccess::TokenState { id, state } => check_state(id, *state, access),
            SetAccess::Tenant(tenant) => check_tenant(tenant, access),
        }
    }

    fn apply(_: &Self, write: AccessWrite, ledger: &mut Ledger) -> Answer {
        let Ledger { access, context, .. } = ledger;
        match write {
            AccessWrite::Mode(required) => {
                access.header.update(context, |header| header.mark.required = Some(required));
            }
            AccessWrite::Token(position, token) => access.tokens.put(context, position, token),
            AccessWrite::Tenant(position, tenant) => access.tenants.put(context, position, tenant),
        }
        Answer::Access(AccessReply::Done(access.revise(context)))
    }
}

fn check_token(token: &TokenRecord, access: &AccessPages) -> Checked<AccessWrite> {
    validate::reference("name", Some(&token.name))?;
    require(token.id.len().max(token.created_by.len()) <= ACTOR_BYTES_MAX, "id", "is too long")?;
    let is_known = Scopes::ALL.contains(token.scopes);
    require(is_known, "scopes", "must be known to this version of Holdfast")?;
    if let Some(tenant) = &token.tenant {
        validate::name("tenant", tenant)?;
        if token.scopes.contains(Scopes::OPERATE) || token.scopes.contains(Scopes::BACKUP) {
            return invalid("scopes", "cannot have `operate` or `backup` without `all_tenants`");
        }
    }
    match access.tokens().find(|known| known.id == token.id) {
        Some(known) if known.hash == token.hash => return unchanged(access),
        Some(_) => return invalid("id", "is in use"),
        None => {}
    }
    let has_ended =
        |old: &TokenRecord| old.state == TokenState::Revoked || old.is_expired(token.created_at);
    let end = Some(access.tokens().count()).filter(|count| *count < TOKENS_MAX);
    match end.or_else(|| access.tokens().position(has_ended)) {
        Some(position) => Ok(AccessWrite::Token(position, token.clone())),
        None => reply(AccessReply::TooManyTokens),
    }
}

fn check_state(id: &str, state: TokenState, access: &AccessPages) -> Checked<AccessWrite> {
    match access.tokens().enumerate().find(|(_, token)| token.id == id) {
        None => reply(AccessReply::NoSuchToken),
        Some((_, token)) if token.state == state => unchanged(access),
        Some((_, token)) if token.state == TokenState::Revoked => reply(AccessReply::TokenRevoked),
        Some((at, token)) => Ok(AccessWrite::Token(at, TokenRecord { state, ..token.clone() })),
    }
}

fn check_tenant(tenant: &TenantRecord, access: &AccessPages) -> Checked<AccessWrite> {
    validate::name("tenant", &tenant.name)?;
    let all = || access.tenants.iter();
    let known = all().enumerate().find(|(_, known)| known.name == tenant.name);
    if known.map_or(tenant.is_free(), |(_, known)| known == tenant) {
        return unchanged(access);
    }
    let position = known.map(|(at, _)| at).or_else(|| all().position(TenantRecord::is_free));
    match position.unwrap_or_else(|| all().count()) {
        TENANTS_MAX.. => reply(AccessReply::TooManyTenants),
        position => Ok(AccessWrite::Tenant(position, tenant.clone())),
    }
}

fn unchanged(access: &AccessPages) -> Checked<AccessWrite> {
    reply(AccessReply::Done(access.mark().revision))
}

fn reply(reply: AccessReply) -> Checked<AccessWrite> {
    answer_now(Answer::Access(reply))
}
