//! An ordered set of page names.
//!
//! Every item has an item page and a page for its first bucket. They take a byte of flags for the
//! item; all other names go to a tree.

use std::collections::BTreeSet;

use super::{PageId, PageKind};
use crate::holds::item::map::ItemMap;

/// The kinds whose first pages have flags, in order.
const FLAGS: [(PageKind, u8); 3] =
    [(PageKind::Item, 1), (PageKind::Adjustments, 2), (PageKind::Bucket, 4)];

#[derive(Debug, Default)]
pub(crate) struct PageSet {
    /// Never zero.
    flags: ItemMap<u8>,
    flagged: usize,
    others: BTreeSet<PageId>,
}

fn flag_of(page: &PageId) -> Option<u8> {
    let is_first = (page.bucket.0, page.slot, page.number) == (0, 0, 0);
    FLAGS.iter().find(|(kind, _)| *kind == page.kind && is_first).map(|(_, flag)| *flag)
}

impl PageSet {
    pub(super) fn len(&self) -> usize {
        self.flagged.saturating_add(self.others.len())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn contains(&self, page: &PageId) -> bool {
        let Some(flag) = flag_of(page) else { return self.others.contains(page) };
        self.flags.get(&page.item_ref()).is_some_and(|flags| flags & flag != 0)
    }

    pub(super) fn insert(&mut self, page: PageId) {
        let Some(flag) = flag_of(&page) else {
            self.others.insert(page);
            return;
        };
        match self.flags.get_mut(&page.item_ref()) {
            Some(flags) if *flags & flag != 0 => return,
            Some(flags) => *flags |= flag,
            None => self.flags.insert(page.item_ref(), flag),
        }
        self.flagged = self.flagged.saturating_add(1);
    }

    /// Removes a name. Returns whether the set had it.
    pub(super) fn remove(&mut self, page: &PageId) -> bool {
        let Some(flag) = flag_of(page) else { return self.others.remove(page) };
        let item = page.item_ref();
        let Some(flags) = self.flags.get_mut(&item).filter(|flags| **flags & flag != 0) else {
            return false;
        };
        *flags &= !flag;
        if *flags == 0 {
            self.flags.remove(&item);
        }
        self.flagged = self.flagged.saturating_sub(1);
        true
    }

    pub(super) fn first(&self) -> Option<PageId> {
        let flagged = self.flags.iter().next().and_then(|(item, flags)| {
            let (kind, _) = FLAGS.iter().find(|(_, flag)| flags & flag != 0)?;
            Some(PageId::of_item(*kind, item, 0))
        });
        flagged.into_iter().chain(self.others.first().copied()).min()
    }

    pub(super) fn pop_first(&mut self) -> Option<PageId> {
        let first = self.first()?;
        self.remove(&first);
        Some(first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ItemNumber, ShardId};

    #[test]
    fn flagged_and_other_names_form_one_ordered_set() {
        let mut random = crate::tests::Random(5);
        let (mut set, mut tree) = (PageSet::default(), BTreeSet::new());
        let kinds = [PageKind::Item, PageKind::Adjustments, PageKind::Bucket, PageKind::Records];
        for _ in 0..5_000 {
            let item = crate::ItemRef {
                home: ShardId(random.below(2) as u16),
                item: ItemNumber(random.below(5) * 30),
            };
            let page = PageId::of_item(kinds[random.below(4) as usize], item, random.below(2));
            assert_eq!(set.contains(&page), tree.contains(&page));
            match random.below(5) {
                0 => assert_eq!(set.pop_first(), tree.pop_first()),
                1 => assert_eq!(set.remove(&page), tree.remove(&page)),
                _ => {
                    set.insert(page);
                    tree.insert(page);
                }
            }
            assert_eq!(set.len(), tree.len());
        }
    }
}
