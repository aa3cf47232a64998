//! The stored access records. The order of fields and variants is part of the format.

use std::num::{NonZeroU32, NonZeroU64};

use serde::{Deserialize, Serialize};

use crate::{NodeId, UnixMs};

/// The longest id of a token or an actor, in bytes.
pub(crate) const ACTOR_BYTES_MAX: usize = 16;
/// The longest `call` and `detail` of an action, in bytes. Sixteen actions must fit a page.
pub const ACTION_TEXT_BYTES_MAX: usize = 384;

/// The access mode as of a revision.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessMark {
    /// The number of changes to mode, tokens and tenants.
    pub revision: u64,
    /// Whether calls need a token; `None` until a mode is chosen, which counts as open.
    pub required: Option<bool>,
}

impl AccessMark {
    /// The mark of a node that founds a cluster with `access.mode = "required"`.
    pub const FOUNDER: AccessMark = AccessMark { revision: 0, required: Some(true) };

    pub fn is_required(self) -> bool {
        self.required == Some(true)
    }

    /// Combines two marks of one cluster. A founder's mode lasts until the ledger has one.
    pub fn merge(self, other: AccessMark) -> AccessMark {
        let (old, new) = if other.revision > self.revision { (self, other) } else { (other, self) };
        AccessMark { revision: new.revision, required: new.required.or(old.required) }
    }
}

/// The content of the first access page.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct AccessHeader {
    pub mark: AccessMark,
    /// The number of actions ever recorded.
    pub actions: u64,
}

/// A set of scopes, one bit each.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scopes(u32);

impl Scopes {
    pub const READ: Scopes = Scopes(1);
    pub const SELL: Scopes = Scopes(2);
    pub const CONFIGURE: Scopes = Scopes(4);
    pub const OPERATE: Scopes = Scopes(8);
    pub const BACKUP: Scopes = Scopes(16);
    pub const ALL: Scopes = Scopes(31);
    const NAMED: [(&'static str, Scopes); 5] = [
        ("read", Scopes::READ),
        ("sell", Scopes::SELL),
        ("configure", Scopes::CONFIGURE),
        ("operate", Scopes::OPERATE),
        ("backup", Scopes::BACKUP),
    ];

    pub fn named(name: &str) -> Option<Scopes> {
        Scopes::NAMED.iter().find(|(known, _)| *known == name).map(|(_, scope)| *scope)
    }

    pub fn names(self) -> Vec<&'static str> {
        Scopes::NAMED.iter().filter(|(_, one)| self.contains(*one)).map(|(name, _)| *name).collect()
    }

    pub fn contains(self, other: Scopes) -> bool {
        self.0 & other.0 == other.0
    }

    pub fn with(self, other: Scopes) -> Scopes {
        Scopes(self.0 | other.0)
    }
}

/// A token, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRecord {
    pub id: String,
    /// The SHA-256 of the secret's text.
    pub hash: [u8; 32],
    pub name: String,
    /// `None` for all tenants.
    pub tenant: Option<String>,
    pub scopes: Scopes,
    pub created_at: UnixMs,
    pub created_by: String,
    pub expires_at: Option<UnixMs>,
    pub state: TokenState,
}

impl TokenRecord {
    pub fn is_expired(&self, now: UnixMs) -> bool {
        self.expires_at.is_some_and(|at| at <= now)
    }
}

/// The state of a token, apart from its expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenState {
    Active,
    /// The token comes from recovered data, which may lack its revocation.
    Suspended,
    /// Final.
    Revoked,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantLimits {
    /// Per node.
    pub calls_per_second: Option<NonZeroU32>,
    /// Per buyer and item.
    pub buyer_attempts_per_minute: Option<NonZeroU32>,
    /// Remembered holds per shard.
    pub holds: Option<NonZeroU64>,
    pub hide_positions: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantRecord {
    pub name: String,
    pub limits: TenantLimits,
}

impl TenantRecord {
    pub(crate) fn is_free(&self) -> bool {
        self.limits == TenantLimits::default()
    }
}

/// An administrative call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActionRecord {
    pub at: UnixMs,
    pub node: NodeId,
    /// Distinguishes equal calls that a node receives at the same time.
    pub serial: u64,
    /// A token's id, `operator` or `anonymous`.
    pub actor: String,
    pub tenant: Option<String>,
    /// The method and the path.
    pub call: String,
    pub status: u16,
    pub detail: String,
}
