//! Stores the value and the mark of each draw on a page of its own, on the item's home shard.

use std::collections::BTreeMap;
use std::ops::Bound;

use serde::{Deserialize, Serialize};

use super::number::Numbering;
use super::{DrawMark, DrawRef, NUMBER_RANGE};
use crate::format::page::singleton::Singleton;
use crate::format::page::{PageId, PageKind};
use crate::{ItemRef, Ledger};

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
pub(crate) struct DrawPages(BTreeMap<PageId, StoredDraw>);

impl DrawPages {
    pub(crate) fn page_after(&self, page: PageId) -> Option<PageId> {
        self.0.range((Bound::Excluded(page), Bound::Unbounded)).next().map(|(next, _)| *next)
    }

    pub(crate) fn encode(&self, page: PageId) -> Option<Vec<u8>> {
        self.0.get(&page)?.page.encode()
    }
}

impl Ledger {
    fn draw_page(&self, item: ItemRef) -> PageId {
        PageId::at_home(PageKind::Draw, item, self.context.shard)
    }

    fn draw_on(&self, page: PageId) -> Option<DrawRef<'_>> {
        self.draw_of(page.item_at_home(self.context.shard))
    }

    /// Returns the value and the mark of a draw. A copy has neither.
    pub(super) fn stored_draw(&self, item: ItemRef) -> Option<&StoredDraw> {
        self.draws.0.get(&self.draw_page(item))
    }

    /// Lists the draws that have their value, in a fixed order.
    pub fn draws_after(&self, after: Option<ItemRef>) -> impl Iterator<Item = DrawRef<'_>> {
        let after = after.map_or(PageId::META, |item| self.draw_page(item));
        let pages = self.draws.0.range((Bound::Excluded(after), Bound::Unbounded));
        pages.filter_map(|(page, _)| self.draw_on(*page))
    }

    /// Stores a draw's value, with the first mark.
    pub(crate) fn store_draw(&mut self, item: ItemRef, value: &str) {
        let Some(draw) = self.draw_of(item) else { return };
        let mark = DrawMark::first(draw.stock_here().total, self.now());
        let numbering = draw.key().numbering(value);
        let mut page = Singleton::at(self.draw_page(item));
        page.update(&mut self.context, |record| *record = DrawRecord { value: value.into(), mark });
        self.draws.0.insert(self.draw_page(item), StoredDraw { page, numbering });
    }

    pub(crate) fn store_mark(&mut self, item: ItemRef, mark: DrawMark) {
        if let Some(draw) = self.draws.0.get_mut(&self.draw_page(item)) {
            draw.page.update(&mut self.context, |record| record.mark = mark);
        }
    }

    pub(crate) fn erase_draw(&mut self, item: ItemRef) {
        self.context.totals.with_draws.remove(&item);
        if let Some(draw) = self.draws.0.remove(&self.draw_page(item)) {
            draw.page.erase(&mut self.context);
        }
    }

    /// Reads a draw's page, after its item's. Returns `None` if the page is invalid.
    pub(crate) fn load_draw(&mut self, id: PageId, body: &[u8]) -> Option<()> {
        let draw = self.draw_on(id).filter(|draw| draw.stored.record.home.is_some())?;
        let key = draw.key();
        let mut page = Singleton::at(self.draw_page(draw.item));
        let is_valid = |record: &DrawRecord| (1..=NUMBER_RANGE).contains(&record.mark.level);
        page.load(id, body, &mut self.context, is_valid)?;
        let numbering = key.numbering(&page.get().value);
        self.draws.0.insert(id, StoredDraw { page, numbering });
        Some(())
    }
}
