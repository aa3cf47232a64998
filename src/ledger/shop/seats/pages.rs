//! Stores, erases and loads sections. Each has one page, numbered like the section.
//!
//! A page has the fields of schema version 5 by position. A tagged tail follows only if a later
//! field is set, so other pages keep their bytes and digests.

use serde::{Deserialize, Serialize};

use super::holds::HoldUnits;
use super::on_request::OnRequest;
use super::plan::{SECTIONS_MAX, SectionRecord};
use super::{Hall, Section, UnitShare};
use crate::context::LedgerContext;
use crate::format::page::{PAGE_VERSION, PageId, PageKind, tagged, value};
use crate::holds::bucket::Bucket;
use crate::{ItemRef, Ledger, LoadError, LogIndex};

/// The share of an entry's clean-up budget that erasing a section uses, in records.
const ERASE_COST: usize = 128;

/// Name, revision, category, resale, rows and blocked units.
type SectionHead = (String, u64, Option<String>, bool, Vec<u8>, Vec<u64>);

#[derive(Serialize, Deserialize)]
struct SectionTail {
    on_request: OnRequest,
}

impl SectionRecord {
    fn encode(&self, out: &mut Vec<u8>) {
        let SectionRecord { name, revision, category, resale, rows, blocked, on_request } = self;
        value::encode(&(name, revision, category, resale, rows, blocked), out);
        if !on_request.is_empty() {
            tagged::encode(&SectionTail { on_request: on_request.clone() }, out);
        }
    }

    /// Decodes the body of a page.
    pub(crate) fn decode(bytes: &[u8]) -> Option<SectionRecord> {
        let (head, tail) = value::split::<SectionHead>(bytes)?;
        let on_request = match tail {
            [] => OnRequest::default(),
            tail => tagged::decode::<SectionTail>(tail)?.on_request,
        };
        let (name, revision, category, resale, rows, blocked) = head;
        Some(SectionRecord { name, revision, category, resale, rows, blocked, on_request })
    }
}

impl Hall {
    fn record(&self, number: usize) -> Option<&SectionRecord> {
        self.sections.get(number).map(|section| &section.record)
    }
}

impl Bucket {
    /// Erases sections of a deleted item, newest first. Returns the budget used.
    pub(crate) fn erase_sections(&mut self, budget: usize, context: &mut LedgerContext) -> usize {
        let mut used = 0;
        while let Some(hall) = self.hall.as_ref().filter(|_| used < budget) {
            self.write_section(hall.sections.len() - 1, context, |hall, _| hall.pop());
            self.hall.take_if(|hall| hall.sections.is_empty());
            used += ERASE_COST;
        }
        used
    }

    /// Changes one section's record, and keeps its page, the digest and the earmark in step.
    pub(crate) fn write_section(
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
            context.remove_from_digest(page, |out| old.encode(out));
        }
        change(hall, context.index);
        if let Some(new) = hall.record(number) {
            context.add_to_digest(page, |out| new.encode(out));
        }
        self.stock.set_earmark(hall.blocked());
    }

    /// Raises the revision of every section.
    pub(crate) fn skip_section_revisions(&mut self, step: u64, context: &mut LedgerContext) {
        for number in 0..self.hall.as_ref().map_or(0, |hall| hall.sections.len()) {
            self.write_section(number, context, |hall, _| {
                let record = &mut hall.sections[number].record;
                record.revision = record.revision.saturating_add(step);
            });
        }
    }

    pub(crate) fn encode_section(&self, number: u64) -> Option<Vec<u8>> {
        let record = self.hall.as_ref()?.record(usize::try_from(number).ok()?)?;
        let mut page = vec![PAGE_VERSION];
        record.encode(&mut page);
        Some(page)
    }
}

impl Ledger {
    /// Returns the first page of the item's sections that sorts after `page`.
    pub(crate) fn section_page_after(&self, item: ItemRef, page: PageId) -> Option<PageId> {
        let number = if page.kind == PageKind::Section { page.number + 1 } else { 0 };
        self.hall(item)?.record(number as usize)?;
        Some(PageId::of_item(PageKind::Section, item, number)).filter(|next| *next > page)
    }

    /// Builds the halls, after all buckets and records are loaded.
    pub(crate) fn load_halls(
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
    let index = context.index;
    let mut sections = Vec::new();
    let item = bucket.key.item_ref();
    for (number, (page, record)) in pages.iter_mut().enumerate() {
        let is_next = *page == PageId::of_item(PageKind::Section, item, number as u64);
        if !is_next || number >= SECTIONS_MAX {
            return None;
        }
        let mut section = Section::new(std::mem::take(record)).ok()?;
        context.add_to_digest(*page, |out| section.record.encode(out));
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
    bucket.stock.set_earmark(hall.blocked());
    bucket.hall = Some(Box::new(hall));
    Some(())
}
