//! The tokens that are refused or soon will be, for metrics and alerts.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::UnixMs;
use holdfast_ledger::cluster::access::{TokenRecord, TokenState};

use super::alerts::{NodeAlert, warning};
use crate::access::AccessControl;
use crate::http::response::time;

/// A token is expiring in the last sixth of its lifetime, and at most for these 14 days, in ms.
const WARNING_MS_MAX: u64 = 14 * 86_400_000;
/// The most tokens that one alert names.
const NAMED_MAX: usize = 5;

/// The condition of a token that an operator still has to care for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TokenHealth {
    Active,
    Expiring,
    Expired,
    Suspended,
}

impl TokenHealth {
    pub(crate) const ALL: [Self; 4] =
        [Self::Active, Self::Expiring, Self::Expired, Self::Suspended];

    /// Judges a token by itself. A revoked one needs no care.
    pub(super) fn of(token: &TokenRecord, now: UnixMs) -> Option<TokenHealth> {
        let is_expiring = token.expires_at.is_some_and(|end| {
            let warning_ms = (end.0.saturating_sub(token.created_at.0) / 6).min(WARNING_MS_MAX);
            end.0.saturating_sub(now.0) <= warning_ms
        });
        Some(match token.state {
            TokenState::Revoked => return None,
            TokenState::Active | TokenState::Suspended if token.is_expired(now) => Self::Expired,
            TokenState::Suspended => Self::Suspended,
            TokenState::Active if is_expiring => Self::Expiring,
            TokenState::Active => Self::Active,
        })
    }

    pub(super) fn is_accepted(self) -> bool {
        matches!(self, Self::Active | Self::Expiring)
    }

    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Expiring => "expiring",
            Self::Expired => "expired",
            Self::Suspended => "suspended",
        }
    }

    /// Returns the symptom, the impact and the remedy.
    fn advice(self) -> Option<[&'static str; 3]> {
        Some(match self {
            Self::Active => return None,
            Self::Expiring => [
                "tokens expire soon",
                "after the expiry, every call with such a token gets 401",
                "give its service a new one (holdfast token create), then: holdfast token revoke \
                 ID",
            ],
            Self::Expired => [
                "tokens have expired",
                "every call with such a token gets 401, so its service cannot work",
                "give its service a new one of that name (holdfast token create), or if nothing \
                 uses it: holdfast token revoke ID",
            ],
            Self::Suspended => [
                "tokens are suspended since a restore or a recovery",
                "every call with such a token gets 401, so its service cannot work",
                "holdfast token revoke ID, for each that is not wanted, then: holdfast reopen \
                 --tokens. For a single one: holdfast token resume ID",
            ],
        })
    }
}

/// Returns the tokens with their health. Leaves out the revoked ones, and each expired one whose
/// tenant has an accepted token of the same name.
pub(crate) fn survey(access: &AccessControl) -> Vec<(TokenHealth, Arc<TokenRecord>)> {
    let now = access.now();
    let judge = |token: Arc<TokenRecord>| Some((TokenHealth::of(&token, now)?, token));
    let tokens: Vec<_> = access.tokens().into_iter().filter_map(judge).collect();
    let accepted = tokens.iter().filter(|(health, _)| health.is_accepted());
    let names: BTreeSet<_> = accepted.map(|(_, it)| (&it.tenant, &it.name)).collect_tree();
    let is_replaced = |(health, token): &&(TokenHealth, Arc<TokenRecord>)| {
        *health == TokenHealth::Expired && names.contains(&(&token.tenant, &token.name))
    };
    tokens.iter().filter(|one| !is_replaced(one)).cloned().collect()
}

/// Reports each kind of token that needs an operator, in the same words on every node.
pub(crate) fn alerts(access: &AccessControl) -> Vec<NodeAlert> {
    let tokens = survey(access);
    let alert = |health: TokenHealth| {
        let [symptom, why, act] = health.advice()?;
        let mut found: Vec<_> = tokens.iter().filter(|it| it.0 == health).map(|it| &it.1).collect();
        found.sort_by_key(|token| token.expires_at);
        let describe = |token: &&Arc<TokenRecord>| {
            let end = token.expires_at.filter(|_| health != TokenHealth::Suspended);
            let end = end.map(|end| format!(" at {}", time(end))).unwrap_or_default();
            format!("{} {:?}{end}", token.id, token.name)
        };
        let mut named: Vec<_> = found.iter().take(NAMED_MAX).map(describe).collect();
        if found.len() > NAMED_MAX {
            named.push(format!("and {} more", found.len() - NAMED_MAX));
        }
        (!found.is_empty()).then(|| warning(format!("{symptom}: {}", named.join(", ")), why, act))
    };
    TokenHealth::ALL.into_iter().rev().filter_map(alert).collect()
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::cluster::access::Scopes;

    use super::*;

    #[test]
    fn token_is_expiring_in_its_last_sixth_and_for_14_days_at_most() {
        const HOUR_MS: u64 = 3_600_000;
        let health = |lifetime_h: u64, left_ms: u64| {
            let end = UnixMs(lifetime_h * HOUR_MS);
            let token = TokenRecord {
                id: String::new(),
                hash: [0; 32],
                name: String::new(),
                tenant: None,
                scopes: Scopes::READ,
                created_at: UnixMs(0),
                created_by: String::new(),
                expires_at: Some(end),
                state: TokenState::Active,
            };
            TokenHealth::of(&token, UnixMs(end.0 - left_ms)).map(TokenHealth::word)
        };
        for (lifetime_h, warning_ms) in [(24, 4 * HOUR_MS), (365 * 24, 14 * 24 * HOUR_MS)] {
            let found = [warning_ms + 1, warning_ms, 1, 0].map(|left| health(lifetime_h, left));
            assert_eq!(found, ["active", "expiring", "expiring", "expired"].map(Some));
        }
    }
}
