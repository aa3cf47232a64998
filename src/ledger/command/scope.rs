//! A command's scope, which identifies duplicates, and its destination. Both borrow from the
//! command.

use serde::{Deserialize, Serialize};

use crate::{BucketRef, HoldId, ItemName, ItemRef, NameRef, ShardId};

/// A [`KeyScope`] that borrows its strings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScopeRef<'a> {
    /// The item.
    pub name: NameRef<'a>,
    /// See [`KeyScope::region`].
    pub region: Option<&'a str>,
    /// See [`KeyScope::buyer`].
    pub buyer: Option<&'a str>,
    /// The key.
    pub key: &'a str,
}

impl KeyScope {
    /// Returns the borrowed form.
    pub fn borrowed(&self) -> ScopeRef<'_> {
        ScopeRef {
            name: self.name.borrowed(),
            region: self.region.as_deref(),
            buyer: self.buyer.as_deref(),
            key: &self.key,
        }
    }
}

impl ScopeRef<'_> {
    /// Returns the owned form.
    pub fn owned(&self) -> KeyScope {
        KeyScope {
            name: self.name.owned(),
            region: self.region.map(str::to_owned),
            buyer: self.buyer.map(str::to_owned),
            key: self.key.to_owned(),
        }
    }
}

/// The identity by which duplicates of a command are recognised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope<'a> {
    /// The key of a placement or void.
    Placing(ScopeRef<'a>),
    /// A key of a hold's transitions.
    Hold {
        /// The hold.
        hold: &'a HoldId,
        /// The key.
        key: &'a str,
    },
    /// A key of an item's adjustments.
    Adjustment {
        /// The item.
        name: NameRef<'a>,
        /// The key.
        key: &'a str,
    },
    /// The item: one such change at a time.
    Item(NameRef<'a>),
    /// No identity: the current state decides a duplicate.
    State,
}

impl Scope<'_> {
    /// Returns whether the scope is an idempotency key, so a retry is answered from its receipt.
    /// The retry of any other command may be refused because the first attempt succeeded.
    pub(crate) fn is_keyed(self) -> bool {
        match self {
            Scope::Placing(_) | Scope::Hold { .. } | Scope::Adjustment { .. } => true,
            Scope::Item(_) | Scope::State => false,
        }
    }
}

/// A placement key with the item, region and buyer within which it is unique.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KeyScope {
    /// The item.
    pub name: ItemName,
    /// The region; the item's default region when absent.
    pub region: Option<String>,
    /// The buyer, when the placement named one.
    pub buyer: Option<String>,
    /// The key.
    pub key: String,
}

/// Determines the shard that a command or query must be sent to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Destination<'a> {
    /// This shard.
    Shard(ShardId),
    /// The item's home shard.
    Home(NameRef<'a>),
    /// The shard of the bucket that owns the buyer, or the key if there is no buyer.
    Owner(ScopeRef<'a>),
    /// The shard of this bucket, with its tenant if the command names one. The sender of any other
    /// command should name the shard, because only a cached layout leads to a moved item.
    Bucket(BucketRef, Option<&'a str>),
    /// The home shard of an item, with the same caveat.
    Item(ItemRef),
    /// The sender must choose the shard.
    Unspecified,
}

impl<'a> Destination<'a> {
    /// Returns the destination of requests about a hold.
    pub fn of_hold(hold: &HoldId, tenant: &'a str) -> Self {
        Destination::Bucket(
            BucketRef { home: hold.home, item: hold.item, bucket: hold.bucket },
            Some(tenant),
        )
    }
}
