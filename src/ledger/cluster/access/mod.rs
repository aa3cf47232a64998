//! Tokens, tenants and the audit log, stored on shard 0 from schema version 5 on.
//!
//! A cluster that uses none of them has none of their pages.

pub(crate) mod paged_list;
mod records;
mod removal;

pub use records::*;
pub use removal::*;

use std::collections::BTreeMap;

use self::paged_list::PagedList;
use crate::Ledger;
use crate::collect::CollectTree;
use crate::context::LedgerContext;
use crate::format::page::PageKind;
use crate::format::page::singleton::Singleton;

/// The most stored tokens. A new token replaces a revoked or expired one when all are in use.
pub const TOKENS_MAX: usize = 2_048;
pub const TENANTS_MAX: usize = 1_024;
/// The number of actions that the audit log keeps.
const ACTIONS_KEPT: u64 = 4_096;

/// The access state. The numbers of records per page are part of the format.
#[derive(Debug)]
pub struct AccessPages {
    pub(crate) header: Singleton<AccessHeader>,
    pub(crate) tokens: PagedList<TokenRecord, 32>,
    /// A record without limits is a free position.
    pub(crate) tenants: PagedList<TenantRecord, 32>,
    pub(crate) removals: PagedList<TenantRemoval, 16>,
    /// A ring: see [`action_position`].
    pub(crate) actions: PagedList<ActionRecord, 16>,
}

/// Returns the position in the ring of the action with this number, counted from 1.
pub(crate) fn action_position(number: u64) -> usize {
    (number.saturating_sub(1) % ACTIONS_KEPT) as usize
}

impl AccessPages {
    pub(crate) fn new() -> AccessPages {
        AccessPages {
            header: Singleton::new(PageKind::Access),
            tokens: PagedList::new(PageKind::Tokens),
            tenants: PagedList::new(PageKind::Tenants),
            removals: PagedList::new(PageKind::Removals),
            actions: PagedList::new(PageKind::Actions),
        }
    }

    pub fn mark(&self) -> AccessMark {
        self.header.get().mark
    }

    pub fn tokens(&self) -> impl Iterator<Item = &TokenRecord> {
        self.tokens.iter()
    }

    /// Returns the tenants that have limits or an unrevoked token.
    pub fn tenants(&self) -> BTreeMap<String, TenantLimits> {
        let live = self.tokens().filter(|token| token.state != TokenState::Revoked);
        let named = live.filter_map(|token| Some((token.tenant.clone()?, TenantLimits::default())));
        let mut all: BTreeMap<String, TenantLimits> = named.collect_tree();
        let limited = self.tenants.iter().filter(|tenant| !tenant.is_free());
        all.extend(limited.map(|tenant| (tenant.name.clone(), tenant.limits)));
        all
    }

    pub fn removals(&self) -> impl Iterator<Item = &TenantRemoval> {
        self.removals.iter()
    }

    /// Returns the kept actions with their numbers, newest first.
    pub fn actions(&self) -> impl Iterator<Item = (u64, &ActionRecord)> {
        let numbers = (1..=self.header.get().actions).rev().take(ACTIONS_KEPT as usize);
        numbers.filter_map(|number| Some((number, self.actions.get(action_position(number))?)))
    }

    /// Counts a change of mode, tokens or tenants. Returns the new revision.
    pub(crate) fn revise(&mut self, context: &mut LedgerContext) -> u64 {
        let revision = self.mark().revision.saturating_add(1);
        self.header.update(context, |header| header.mark.revision = revision);
        revision
    }
}

impl Ledger {
    /// Returns the access state, which is empty except on shard 0.
    pub fn access(&self) -> &AccessPages {
        &self.access
    }
}
