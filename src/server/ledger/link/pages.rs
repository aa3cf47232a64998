//! Stores the links of each item on a page of its own, on the item's home shard.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::{LINKS_MAX, LinkCounter, PeerLink, StockId};
use crate::server::ledger::item::ItemKey;
use crate::server::ledger::page::singleton::Singleton;
use crate::server::ledger::page::tagged::Tagged;
use crate::server::ledger::page::{PageId, PageKind};
use crate::server::ledger::{ItemNumber, Ledger};

/// The links of a shard's own items, each in the order in which they were made.
#[derive(Debug, Default)]
pub(in crate::server::ledger) struct LinkPages(
    BTreeMap<ItemNumber, Singleton<Tagged<Vec<PeerLink>>>>,
);

fn page_of(item: ItemNumber) -> PageId {
    PageId { kind: PageKind::Links, number: item.0, ..PageId::META }
}

impl LinkPages {
    #[inline]
    pub(in crate::server::ledger) fn of_item(&self, item: ItemNumber) -> &[PeerLink] {
        self.0.get(&item).map_or(&[], |page| &page.get().0)
    }

    pub(in crate::server::ledger) fn with_peer(
        &self,
        item: ItemNumber,
        peer: StockId,
    ) -> Option<PeerLink> {
        self.of_item(item).iter().find(|link| link.peer == peer).copied()
    }

    pub(super) fn items(&self) -> impl Iterator<Item = ItemNumber> {
        self.0.keys().copied()
    }

    pub(in crate::server::ledger) fn page_after(&self, page: PageId) -> Option<PageId> {
        let after = ItemNumber(if page.kind == PageKind::Links { page.number } else { 0 });
        let (item, _) = self.0.range((Bound::Excluded(after), Bound::Unbounded)).next()?;
        Some(page_of(*item)).filter(|next| page < *next)
    }

    pub(in crate::server::ledger) fn encode(&self, page: PageId) -> Option<Vec<u8>> {
        self.0.get(&ItemNumber(page.number))?.encode()
    }
}

impl Ledger {
    /// Raises a counter, and adds the peer if it is new.
    pub(in crate::server::ledger) fn raise_link(
        &mut self,
        item: ItemNumber,
        peer: StockId,
        counter: LinkCounter,
    ) {
        let page = self.links.0.entry(item).or_insert_with(|| Singleton::at(page_of(item)));
        page.update(&mut self.context, |Tagged(links)| {
            if links.iter().all(|link| link.peer != peer) {
                links.push(PeerLink { peer, sent: 0, accepted: 0 });
            }
            let Some(link) = links.iter_mut().find(|link| link.peer == peer) else { return };
            match counter {
                LinkCounter::Sent(units) => link.sent = link.sent.max(units),
                LinkCounter::Accepted(units) => link.accepted = link.accepted.max(units),
            }
        });
    }

    pub(in crate::server::ledger) fn erase_links(&mut self, (home, item): ItemKey) {
        if home == self.context.shard
            && let Some(page) = self.links.0.remove(&item)
        {
            page.erase(&mut self.context);
        }
    }

    /// Reads an item's links, after its own page. Returns `None` if the page is invalid.
    pub(in crate::server::ledger) fn load_links(&mut self, id: PageId, body: &[u8]) -> Option<()> {
        let item = ItemNumber(id.number);
        self.live_item((self.context.shard, item))?;
        let mut page = Singleton::at(page_of(item));
        let is_valid = |links: &Tagged<Vec<PeerLink>>| (1..=LINKS_MAX).contains(&links.0.len());
        page.load(id, body, &mut self.context, is_valid)?;
        self.links.0.insert(item, page);
        Some(())
    }
}
