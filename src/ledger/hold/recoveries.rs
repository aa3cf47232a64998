//! When a ledger went on from fewer logs than a majority (`holdfast recover`), as far as ids go.
//!
//! Holds that were placed after the last entry that was left are lost, but somebody may still have
//! their ids, and what is placed later has the same numbers. So the tag of an id also covers the
//! last recovery before its hold was placed: an id of a lost hold is nobody's for good.

use crate::ledger::books::Bookkeeping;
use crate::ledger::bucket::Bucket;
use crate::ledger::page::{PAGE_VERSION, PageId, value};
use crate::ledger::{Batch, HoldId, Ledger, LogIndex, UnixMs};

/// Ledger time at each recovery, in order: what was placed later was placed after it.
#[derive(Debug, Default)]
pub(crate) struct Recoveries {
    moments: Vec<UnixMs>,
    digest_share: u128,
}

impl Recoveries {
    /// Takes what was read from its page.
    pub(crate) fn load(moments: Vec<UnixMs>, books: &mut Bookkeeping) -> Recoveries {
        let digest_share = books.hash(PageId::RECOVERIES, |out| value::encode(&moments, out));
        books.digest.replace(0, digest_share);
        Recoveries { moments, digest_share }
    }

    /// Tells whether it has a page.
    pub(crate) fn is_written(&self) -> bool {
        !self.moments.is_empty()
    }

    /// Its page; `None` when there was no recovery.
    pub(crate) fn encode(&self) -> Option<Vec<u8>> {
        self.is_written().then(|| {
            let mut page = vec![PAGE_VERSION];
            value::encode(&self.moments, &mut page);
            page
        })
    }

    /// The last recovery before a hold was placed.
    pub(crate) fn before(&self, placed_at: u64) -> Option<UnixMs> {
        self.moments.iter().rev().find(|moment| moment.0 < placed_at).copied()
    }
}

impl Ledger {
    /// Takes care that no hold that is placed from now on gets the id of one that was placed after
    /// the last entry here and is lost. For ledgers whose logs lack their ends; `moment` is the
    /// same for all shards, and not before ledger time on any. Ledger time goes on behind it.
    pub fn set_lost_ids_aside(&mut self, moment: UnixMs) {
        let (recoveries, books) = (&mut self.recoveries, &mut self.books);
        books.pages.touch(PageId::RECOVERIES, || recoveries.encode());
        let mut moments = std::mem::take(&mut recoveries.moments);
        moments.push(moment);
        books.digest.replace(recoveries.digest_share, 0);
        *recoveries = Recoveries::load(moments, books);
        let stamp = UnixMs(moment.0.saturating_add(1));
        let next = LogIndex(self.applied().0.saturating_add(1));
        self.apply(next, &Batch { stamp, commands: Vec::new() });
    }

    /// The id of a hold in a bucket.
    pub(in crate::ledger) fn id_of(
        &self,
        bucket: &Bucket,
        slot: u16,
        sequence: u64,
        placed_at: u64,
    ) -> HoldId {
        let mut id = HoldId {
            home: bucket.key.home,
            item: bucket.key.item,
            region: bucket.stock.region,
            bucket: bucket.key.bucket,
            slot,
            sequence,
            tag: 0,
        };
        id.tag = self.tag_of(&id, placed_at);
        id
    }

    /// The tag of an id whose hold was placed at this ledger time.
    pub(in crate::ledger) fn tag_of(&self, id: &HoldId, placed_at: u64) -> u64 {
        id.tag_of(&self.books.settings.tag_key, self.recoveries.before(placed_at))
    }

    /// Whether an id may have been given by this cluster.
    pub(in crate::ledger) fn has_tag(&self, id: &HoldId) -> bool {
        let key = &self.books.settings.tag_key;
        let after = self.recoveries.moments.iter().copied().map(Some);
        std::iter::once(None).chain(after).any(|moment| id.tag_of(key, moment) == id.tag)
    }
}
