//! The schema version in which a shard's leader writes entries.
//!
//! The value may lag behind the cluster's version and never leads it. All shards of a node follow
//! the replica of shard 0, so an upgrade reaches them as soon as the node applies it.

use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, OnceLock};

use holdfast_ledger::{Ledger, SchemaVersion};

/// The cluster's schema version as one replica knows it.
#[derive(Debug, Default)]
pub(crate) struct ActiveSchema {
    own: Arc<AtomicU16>,
    followed: OnceLock<Arc<AtomicU16>>,
}

impl ActiveSchema {
    /// Follows the version of another replica from now on.
    pub(crate) fn follow(&self, other: &ActiveSchema) {
        self.followed.get_or_init(|| Arc::clone(&other.own));
    }

    /// Records that the cluster has reached `version`.
    pub(crate) fn raise(&self, version: SchemaVersion) {
        self.own.fetch_max(version.0, Ordering::Relaxed);
    }

    /// Records the version that a ledger shows. Outside shard 0, that is the version of its rules.
    pub(super) fn raise_to(&self, ledger: &Ledger) {
        self.raise(ledger.schema().max(ledger.rules_version()));
    }

    /// Returns the newest version that the cluster is known to have reached.
    pub(crate) fn version(&self) -> SchemaVersion {
        let followed = self.followed.get().map_or(0, |other| other.load(Ordering::Relaxed));
        SchemaVersion(self.own.load(Ordering::Relaxed).max(followed)).max(SchemaVersion::FIRST)
    }

    /// Returns whether the next entry changes the ledger's rules. A refusal from memory would
    /// then follow outdated rules.
    pub(crate) fn is_ahead_of(&self, ledger: &Ledger) -> bool {
        ledger.next_rules_version().is_some_and(|next| self.version() >= next)
    }
}
