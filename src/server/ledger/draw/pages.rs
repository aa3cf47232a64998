//! Stores the value and the mark of each draw on a page of its own, on the item's home shard.

use std::collections::BTreeMap;
use std::ops::Bound;

use serde::{Deserialize, Serialize};

use super::number::Numbering;
use super::{DrawMark, NUMBER_RANGE};
use crate::server::ledger::item::ItemKey;
use crate::server::ledger::page::singleton::Singleton;
use crate::server::ledger::page::{PageId, PageKind};
use crate::server::ledger::{ItemNumber, ItemRef, Ledger};

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct DrawRecord {
    pub(super) value: String,
    pub(super) mark: DrawMark,
}

/// A draw that has its value.
#[derive(Debug)]
pub(super) struct StoredDraw {
    pub(super) page: Singleton<DrawRecord>,
    /// Derived from the item and the value.
    pub(super) numbering: Numbering,
}

/// The draws of a shard's own items.
#[derive(Debug, Default)]
pub(in crate::server::ledger) struct DrawPages(BTreeMap<ItemNumber, StoredDraw>);

fn page_of(item: ItemNumber) -> PageId {
    PageId { kind: PageKind::Draw, number: item.0, ..PageId::META }
}

impl DrawPages {
    pub(super) fn get(&self, item: ItemNumber) -> Option<&StoredDraw> {
        self.0.get(&item)
    }

    pub(super) fn items_after(&self, after: ItemNumber) -> impl Iterator<Item = ItemNumber> {
        self.0.range((Bound::Excluded(after), Bound::Unbounded)).map(|(item, _)| *item)
    }

    pub(in crate::server::ledger) fn page_after(&self, page: PageId) -> Option<PageId> {
        let after = if page.kind == PageKind::Draw { page.number } else { 0 };
        self.items_after(ItemNumber(after)).next().map(page_of).filter(|next| page < *next)
    }

    pub(in crate::server::ledger) fn encode(&self, page: PageId) -> Option<Vec<u8>> {
        self.get(ItemNumber(page.number))?.page.encode()
    }
}

impl Ledger {
    /// Stores a draw's value, with the first mark.
    pub(in crate::server::ledger) fn store_draw(&mut self, item: ItemRef, value: &str) {
        let Some(draw) = self.draw_of(item) else { return };
        let mark = DrawMark::first(draw.stock_here().total, self.now());
        let numbering = draw.key().numbering(value);
        let mut page = Singleton::at(page_of(item.item));
        page.update(&mut self.context, |record| *record = DrawRecord { value: value.into(), mark });
        self.draws.0.insert(item.item, StoredDraw { page, numbering });
    }

    pub(in crate::server::ledger) fn store_mark(&mut self, item: ItemNumber, mark: DrawMark) {
        if let Some(draw) = self.draws.0.get_mut(&item) {
            draw.page.update(&mut self.context, |record| record.mark = mark);
        }
    }

    pub(in crate::server::ledger) fn erase_draw(&mut self, (home, item): ItemKey) {
        self.context.totals.with_draws.remove(&(home, item));
        if home == self.context.shard
            && let Some(draw) = self.draws.0.remove(&item)
        {
            draw.page.erase(&mut self.context);
        }
    }

    /// Reads a draw's page, after its item's. Returns `None` if the page is invalid.
    pub(in crate::server::ledger) fn load_draw(&mut self, id: PageId, body: &[u8]) -> Option<()> {
        let item = ItemNumber(id.number);
        let key = self.draw_of(ItemRef { home: self.context.shard, item })?.key();
        let mut page = Singleton::at(page_of(item));
        let is_valid = |record: &DrawRecord| (1..=NUMBER_RANGE).contains(&record.mark.level);
        page.load(id, body, &mut self.context, is_valid)?;
        let numbering = key.numbering(&page.get().value);
        self.draws.0.insert(item, StoredDraw { page, numbering });
        Some(())
    }
}
