//! Stores, erases and loads sections. Each has one page, numbered like the section.

use super::holds::HoldUnits;
use super::plan::{SECTIONS_MAX, SectionRecord};
use super::{Hall, Section, UnitShare};
use crate::server::ledger::bucket::Bucket;
use crate::server::ledger::context::LedgerContext;
use crate::server::ledger::item::ItemKey;
use crate::server::ledger::page::value::{self, encode_value_page};
use crate::server::ledger::page::{PageId, PageKind};
use crate::server::ledger::{Ledger, LoadError, LogIndex};
use crate::server::planted::{Fault, planted};

/// The share of an entry's clean-up budget that erasing a section uses, in records.
const ERASE_COST: usize = 128;

impl Hall {
    fn record(&self, number: usize) -> Option<&SectionRecord> {
        self.sections.get(number).map(|section| &section.record)
    }
}

impl Bucket {
    /// Erases sections of a deleted item, newest first. Returns the budget used.
    pub(in crate::server::ledger) fn erase_sections(
        &mut self,
        budget: usize,
        context: &mut LedgerContext,
    ) -> usize {
        let mut used = 0;
        while let Some(hall) = self.hall.as_ref().filter(|_| used < budget) {
            self.write_section(hall.sections.len() - 1, context, |hall, _| hall.pop());
            self.hall.take_if(|hall| hall.sections.is_empty());
            used += ERASE_COST;
        }
        used
    }

    /// Changes one section's record, and keeps its page, the digest and the earmark in step.
    pub(in crate::server::ledger) fn write_section(
        &mut self,
        number: usize,
        context: &mut LedgerContext,
        change: impl FnOnce(&mut Hall, LogIndex),
    ) {
        self.touch(context);
        let page = PageId::of_bucket(PageKind::Section, self.key, 0, number as u64);
        context.pages.touch(page, || self.encode_section(page.number));
        let hall = self.hall.get_or_insert_default();
        if let Some(old) = hall.record(number) {
            context.remove_from_digest(page, |out| value::encode(old, out));
        }
        change(hall, context.index);
        if let Some(new) = hall.record(number) {
            context.add_to_digest(page, |out| value::encode(new, out));
        }
        self.earmark = hall.blocked();
    }

    pub(in crate::server::ledger) fn encode_section(&self, number: u64) -> Option<Vec<u8>> {
        self.hall.as_ref()?.record(usize::try_from(number).ok()?).map(encode_value_page)
    }
}

impl Ledger {
    /// Returns the first page of the item's sections that sorts after `page`.
    pub(in crate::server::ledger) fn section_page_after(
        &self,
        item: ItemKey,
        page: PageId,
    ) -> Option<PageId> {
        let number = if page.kind == PageKind::Section { page.number + 1 } else { 0 };
        self.hall(item)?.record(number as usize)?;
        Some(PageId::of_item(PageKind::Section, item, number)).filter(|next| *next > page)
    }

    /// Builds the halls, after all buckets and records are loaded.
    pub(in crate::server::ledger) fn load_halls(
        &mut self,
        mut pages: Vec<(PageId, SectionRecord)>,
    ) -> Result<(), LoadError> {
        pages.sort_unstable_by_key(|(page, _)| *page);
        for pages in pages.chunk_by_mut(|a, b| a.0.bucket_ref() == b.0.bucket_ref()) {
            let key = pages[0].0.bucket_ref();
            let bucket = self.buckets.get_mut(&key);
            if bucket.and_then(|bucket| load_hall(bucket, pages, &mut self.context)).is_none() {
                return Err(LoadError(format!("the sections of {key:?} are not valid")));
            }
        }
        Ok(())
    }
}

fn load_hall(
    bucket: &mut Bucket,
    pages: &mut [(PageId, SectionRecord)],
    context: &mut LedgerContext,
) -> Option<()> {
    // The index of each section's last change is not stored, so all count as changed now.
    let index = if planted(Fault::MapUnchangedAtLoad) { LogIndex(0) } else { context.index };
    let (mut sections, item) = (Vec::new(), (bucket.key.home, bucket.key.item));
    for (number, (page, record)) in pages.iter_mut().enumerate() {
        let is_next = *page == PageId::of_item(PageKind::Section, item, number as u64);
        if !is_next || number >= SECTIONS_MAX {
            return None;
        }
        let mut section = Section::new(std::mem::take(record)).ok()?;
        context.add_to_digest(*page, |out| value::encode(&section.record, out));
        section.changed = index;
        sections.push(section);
    }
    let mut hall = Hall::of(sections)?;
    for number in 0..context.settings.slots {
        for (sequence, record) in bucket.slot(number).iter().flat_map(|slot| slot.records_from(0)) {
            if record.parts.get::<HoldUnits>().is_some_and(|part| !part.is_valid_in(&hall)) {
                return None;
            }
            if let Some(share) = UnitShare::of(&record) {
                hall.occupy(&share, (number, sequence), index);
            }
        }
    }
    bucket.earmark = if planted(Fault::BlocksUncounted) { 0 } else { hall.blocked() };
    bucket.hall = Some(Box::new(hall));
    Some(())
}
