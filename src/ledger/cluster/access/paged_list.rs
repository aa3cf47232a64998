//! A list that spans several pages. It grows at its end and never shrinks.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::context::LedgerContext;
use crate::format::page::singleton::Singleton;
use crate::format::page::{PageId, PageKind};

/// Every page but the last has `PER_PAGE` records.
#[derive(Debug)]
pub(crate) struct PagedList<T, const PER_PAGE: usize> {
    kind: PageKind,
    pages: BTreeMap<PageId, Singleton<Vec<T>>>,
}

impl<T: Serialize + DeserializeOwned, const PER_PAGE: usize> PagedList<T, PER_PAGE> {
    pub(crate) fn new(kind: PageKind) -> Self {
        PagedList { kind, pages: BTreeMap::new() }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.pages.values().flat_map(Singleton::get)
    }

    pub(crate) fn get(&self, position: usize) -> Option<&T> {
        let (page, offset) = self.locate(position);
        self.pages.get(&page)?.get().get(offset)
    }

    /// Replaces the record at `position`, or appends one if that is the list's length.
    pub(crate) fn put(&mut self, context: &mut LedgerContext, position: usize, record: T) {
        let (page, offset) = self.locate(position);
        self.page_mut(page).update(context, |records| match records.get_mut(offset) {
            Some(old) => *old = record,
            None => records.push(record),
        });
    }

    pub(crate) fn encode(&self, page: PageId) -> Option<Vec<u8>> {
        self.pages.get(&page)?.encode()
    }

    /// Reads one page. Returns `None` if its id or content is invalid.
    pub(crate) fn load(
        &mut self,
        page: PageId,
        body: &[u8],
        context: &mut LedgerContext,
    ) -> Option<()> {
        let is_valid = |records: &Vec<T>| (1..=PER_PAGE).contains(&records.len());
        self.page_mut(self.id(page.number)).load(page, body, context, is_valid)
    }

    pub(crate) fn page_after(&self, page: PageId) -> Option<PageId> {
        self.pages.range(page..).map(|(id, _)| *id).find(|id| page < *id)
    }

    fn page_mut(&mut self, id: PageId) -> &mut Singleton<Vec<T>> {
        self.pages.entry(id).or_insert_with(|| Singleton::at(id))
    }

    fn id(&self, number: u64) -> PageId {
        PageId { kind: self.kind, number, ..PageId::META }
    }

    fn locate(&self, position: usize) -> (PageId, usize) {
        (self.id(position.div_euclid(PER_PAGE) as u64), position.rem_euclid(PER_PAGE))
    }
}
