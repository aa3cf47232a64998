//! Stores the links of each item on a page of its own, on the item's home shard.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::{LINKS_MAX, LinkCounter, PeerLink, StockId};
use crate::format::page::singleton::Singleton;
use crate::format::page::tagged::Tagged;
use crate::format::page::{PageId, PageKind};
use crate::{ItemRef, Ledger};

/// The links of a shard's own items, each in the order in which they were made.
#[derive(Debug, Default)]
pub(crate) struct LinkPages(BTreeMap<PageId, Singleton<Tagged<Vec<PeerLink>>>>);

impl LinkPages {
    pub(crate) fn page_after(&self, page: PageId) -> Option<PageId> {
        self.0.range((Bound::Excluded(page), Bound::Unbounded)).next().map(|(next, _)| *next)
    }

    pub(crate) fn encode(&self, page: PageId) -> Option<Vec<u8>> {
        self.0.get(&page)?.encode()
    }
}

impl Ledger {
    fn links_page(&self, item: ItemRef) -> PageId {
        PageId::at_home(PageKind::Links, item, self.context.shard)
    }

    /// Returns the links of an item. A copy has none.
    #[inline]
    pub(crate) fn peer_links(&self, item: ItemRef) -> &[PeerLink] {
        self.links.0.get(&self.links_page(item)).map_or(&[], |page| &page.get().0)
    }

    pub(super) fn keys_with_links(&self) -> impl Iterator<Item = ItemRef> {
        self.links.0.keys().map(|page| page.item_at_home(self.context.shard))
    }

    /// Raises a counter, and adds the peer if it is new.
    pub(crate) fn raise_link(&mut self, item: ItemRef, peer: StockId, counter: LinkCounter) {
        let id = self.links_page(item);
        let page = self.links.0.entry(id).or_insert_with(|| Singleton::at(id));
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

    pub(crate) fn erase_links(&mut self, item: ItemRef) {
        if let Some(page) = self.links.0.remove(&self.links_page(item)) {
            page.erase(&mut self.context);
        }
    }

    /// Reads an item's links, after its own page. Returns `None` if the page is invalid.
    pub(crate) fn load_links(&mut self, id: PageId, body: &[u8]) -> Option<()> {
        let item = id.item_at_home(self.context.shard);
        self.live_item(item)?.record.home.as_ref()?;
        let mut page = Singleton::at(self.links_page(item));
        let is_valid = |links: &Tagged<Vec<PeerLink>>| (1..=LINKS_MAX).contains(&links.0.len());
        page.load(id, body, &mut self.context, is_valid)?;
        self.links.0.insert(id, page);
        Some(())
    }
}
