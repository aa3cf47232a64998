//! A value that has one page to itself, such as the roster.

use serde::Serialize;

use super::value::encode_value_page;
use super::{PageId, PageKind, value};
use crate::context::LedgerContext;

/// Keeps a value, its page and its share of the digest in step. The page exists from the first
/// update on. The encoded value must fit a page of 16 KiB.
#[derive(Debug)]
pub(crate) struct Singleton<T> {
    id: PageId,
    value: T,
    digest_share: Option<u128>,
}

impl<T: Default + Serialize + serde::de::DeserializeOwned> Singleton<T> {
    pub(crate) fn new(kind: PageKind) -> Singleton<T> {
        Singleton::at(PageId { kind, ..PageId::META })
    }

    pub(crate) fn at(id: PageId) -> Singleton<T> {
        Singleton { id, value: T::default(), digest_share: None }
    }

    pub(crate) fn get(&self) -> &T {
        &self.value
    }

    /// Returns the id of the page, if the page exists.
    pub(crate) fn page(&self) -> Option<PageId> {
        self.digest_share.map(|_| self.id)
    }

    /// Encodes the page, if it exists.
    pub(crate) fn encode(&self) -> Option<Vec<u8>> {
        self.page().map(|_| encode_value_page(&self.value))
    }

    /// Changes the value and marks its page dirty.
    pub(crate) fn update(&mut self, context: &mut LedgerContext, change: impl FnOnce(&mut T)) {
        context.pages.touch(self.id, || self.encode());
        change(&mut self.value);
        self.rehash(context);
    }

    /// Deletes the page, and removes the value from the digest.
    pub(crate) fn erase(self, context: &mut LedgerContext) {
        context.pages.touch(self.id, || self.encode());
        context.digest.replace_other(self.digest_share.unwrap_or(0), 0);
    }

    /// Reads the value from a page. Returns `None` if the page's id or content is invalid.
    pub(crate) fn load(
        &mut self,
        page: PageId,
        body: &[u8],
        context: &mut LedgerContext,
        is_valid: impl FnOnce(&T) -> bool,
    ) -> Option<()> {
        self.value = value::decode(body).filter(|value| page == self.id && is_valid(value))?;
        self.rehash(context);
        Some(())
    }

    fn rehash(&mut self, context: &mut LedgerContext) {
        let hash = context.hash(self.id, |out| value::encode(&self.value, out));
        context.digest.replace_other(self.digest_share.replace(hash).unwrap_or(0), hash);
    }
}
