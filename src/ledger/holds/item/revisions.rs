//! Keeps revisions increasing when an item is deleted and recreated.
//!
//! An item starts above the last revision of every deleted item of its name, so an old `ETag` never
//! matches a successor. The state is one bounded page, which exists from the shard's first entry
//! under [`Rule::RevisionsOutliveDeletion`] on.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ItemRecord;
use crate::holds::key::hashes::item_region_hash;
use crate::{ItemName, ItemRef, Ledger, Rule};

/// Deleted names that are tracked one by one. At 18 bytes each they fit one page.
const NAMES_MAX: usize = 512;
/// The revision assumed for items deleted before the rule, which left no record of theirs.
const UNRECORDED_REVISION: u64 = 1_000_000_000;

/// The last revisions of a shard's deleted items.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct DeletedRevisions {
    /// An upper bound for every name that `by_name` does not list.
    unlisted: u64,
    /// Last revisions by hash of the name. A collision only makes an item start higher.
    by_name: BTreeMap<u64, u64>,
}

impl DeletedRevisions {
    fn last(&self, name: &ItemName) -> u64 {
        self.by_name.get(&name_hash(name)).copied().unwrap_or(0).max(self.unlisted)
    }

    fn insert(&mut self, name: &ItemName, revision: u64) {
        self.by_name.insert(name_hash(name), revision.max(self.last(name)));
        self.trim();
    }

    /// Returns whether no item is known to have been deleted.
    pub(crate) fn is_empty(&self) -> bool {
        self.unlisted == 0 && self.by_name.is_empty()
    }

    /// Adds the deleted items of another shard.
    pub(crate) fn merge(&mut self, other: &DeletedRevisions) {
        self.unlisted = self.unlisted.max(other.unlisted);
        for (name, revision) in &other.by_name {
            let last = self.by_name.entry(*name).or_default();
            *last = (*last).max(*revision);
        }
        self.by_name.retain(|_, last| *last > self.unlisted);
        self.trim();
    }

    fn trim(&mut self) {
        while self.by_name.len() > NAMES_MAX {
            self.unlisted = self.by_name.values().copied().min().unwrap_or(self.unlisted);
            self.by_name.retain(|_, last| *last > self.unlisted);
        }
    }
}

fn name_hash(name: &ItemName) -> u64 {
    item_region_hash(name.borrowed(), "")
}

impl Ledger {
    /// Creates the page.
    pub(crate) fn start_tracking_revisions(&mut self) {
        let created = self.next_item.saturating_sub(1);
        let live = self.names.values().filter(|key| key.home == self.context.shard).count() as u64;
        let last = if created > live { UNRECORDED_REVISION } else { 0 };
        self.revisions.update(&mut self.context, |revisions| revisions.unlisted = last);
    }

    /// Raises the last revision of every name, also of those that only a lost log has used.
    pub(crate) fn skip_deleted_revisions(&mut self, step: u64) {
        if !self.follows(Rule::RevisionsOutliveDeletion) {
            return;
        }
        self.revisions.update(&mut self.context, |revisions| {
            for last in revisions.by_name.values_mut() {
                *last = last.saturating_add(step);
            }
            revisions.unlisted = revisions.unlisted.saturating_add(step);
        });
    }

    pub(crate) fn first_revision(&self, name: &ItemName) -> u64 {
        self.revisions.get().last(name).saturating_add(1)
    }

    /// Records the revision of an item that is being deleted on its home shard.
    pub(crate) fn record_last_revision(&mut self, key: ItemRef) {
        if !self.follows(Rule::RevisionsOutliveDeletion) {
            return;
        }
        let Some(item) = self.items.get(&key) else { return };
        if item.record.home.is_none() {
            return;
        }
        let ItemRecord { name, revision, .. } = &item.record;
        self.revisions.update(&mut self.context, |revisions| revisions.insert(name, *revision));
    }
}
