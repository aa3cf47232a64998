//! Revisions across the lives of a name, and deletion at a revision.
//!
//! An item starts above the last revision of every deleted item of its name, so an old `ETag`
//! never matches a successor. The state is one bounded page, which exists from the shard's first
//! entry of schema version 4 on.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ItemKey;
use crate::ledger::books::Bookkeeping;
use crate::ledger::key::hashes::item_region_hash;
use crate::ledger::page::{PAGE_VERSION, PageId, value};
use crate::ledger::validate::{Checked, refuse};
use crate::ledger::{Answer, Delete, ItemName, Ledger, Refusal, Retire};

/// Deleted names that are tracked one by one. At 18 bytes each they fit one page.
const NAMES_MAX: usize = 512;
/// The revision assumed for items deleted before version 4, which left no record of theirs.
const UNRECORDED_REVISION: u64 = 1_000_000_000;

/// The last revisions of a shard's deleted items.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct DeletedRevisions {
    /// An upper bound for every name that `by_name` does not list.
    floor: u64,
    /// Last revisions by hash of the name. A collision only makes an item start higher.
    by_name: BTreeMap<u64, u64>,
}

impl DeletedRevisions {
    /// Encodes the page.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut page = vec![PAGE_VERSION];
        value::encode(self, &mut page);
        page
    }

    /// Returns the page's share of the digest.
    pub(crate) fn hash(&self, books: &mut Bookkeeping) -> u128 {
        books.hash(PageId::REVISIONS, |out| value::encode(self, out))
    }

    fn last(&self, name: &ItemName) -> u64 {
        self.by_name.get(&name_hash(name)).copied().unwrap_or(0).max(self.floor)
    }

    fn insert(&mut self, name: &ItemName, revision: u64) {
        self.by_name.insert(name_hash(name), revision.max(self.last(name)));
        if self.by_name.len() > NAMES_MAX {
            self.floor = self.by_name.values().copied().min().unwrap_or(self.floor);
            self.by_name.retain(|_, last| *last > self.floor);
        }
    }
}

fn name_hash(name: &ItemName) -> u64 {
    item_region_hash(name.borrowed(), "")
}

/// The next step of a conditional deletion whose revision matched.
enum DeletionStep {
    /// Deletes an item of one bucket at once.
    Retire(Retire),
    /// Begins the deletion of an item of several buckets.
    Begin(Delete),
}

impl Ledger {
    /// Creates the page.
    pub(in crate::ledger) fn start_tracking_revisions(&mut self) {
        let created = self.next_item.saturating_sub(1);
        let live = self.names.values().filter(|key| key.0 == self.books.shard).count() as u64;
        let floor = if created > live { UNRECORDED_REVISION } else { 0 };
        let revisions = DeletedRevisions { floor, ..DeletedRevisions::default() };
        self.books.pages.touch(PageId::REVISIONS, || None);
        let hash = revisions.hash(&mut self.books);
        self.books.digest.replace(0, hash);
        self.revisions = Some(revisions);
    }

    /// Returns the revision with which a new item of this name starts.
    pub(in crate::ledger) fn first_revision(&self, name: &ItemName) -> u64 {
        self.revisions.as_ref().map_or(0, |deleted| deleted.last(name)).saturating_add(1)
    }

    /// Records the revision of an item that is being deleted on its home shard.
    pub(in crate::ledger) fn record_last_revision(&mut self, key: ItemKey) {
        let Ledger { revisions: Some(revisions), items, books, .. } = self else { return };
        let Some(item) = items.get(&key).filter(|_| key.0 == books.shard) else { return };
        books.pages.touch(PageId::REVISIONS, || Some(revisions.encode()));
        let old = revisions.hash(books);
        revisions.insert(&item.record.name, item.record.revision);
        let new = revisions.hash(books);
        books.digest.replace(old, new);
    }

    /// Resolves a `DeleteBegin`, checking its revision if it has one.
    fn deletion_step(&self, delete: &Delete) -> Checked<DeletionStep> {
        let Some(expected) = delete.if_revision() else {
            return Ok(DeletionStep::Begin(delete.clone()));
        };
        let (key, item) = self.item_at_home(&delete.name)?;
        if item.record.revision != expected {
            return refuse(Refusal::RevisionMismatch { revision: item.record.revision });
        }
        self.check_no_open_holds(key)?;
        let name = delete.name.clone();
        Ok(match item.record.layout.len() {
            1 => DeletionStep::Retire(Retire { name }),
            _ => DeletionStep::Begin(Delete { name, item: key.1 }),
        })
    }

    /// Judges a `DeleteBegin`.
    pub(in crate::ledger) fn check_deletion(&self, delete: &Delete) -> Checked<ItemKey> {
        match self.deletion_step(delete)? {
            DeletionStep::Retire(retire) => self.check_retire(&retire),
            DeletionStep::Begin(delete) => self.check_delete_begin(&delete),
        }
    }

    /// Applies a `DeleteBegin`.
    pub(in crate::ledger) fn start_deletion(&mut self, delete: &Delete) -> Answer {
        match self.deletion_step(delete) {
            Ok(DeletionStep::Retire(retire)) => self.retire(&retire),
            Ok(DeletionStep::Begin(delete)) => self.delete_begin(&delete),
            Err(answer) => *answer,
        }
    }
}
