//! Adds a section to an item, or changes one. The first section makes the item distinct.

use super::prelude::*;
use crate::holds::bucket::Bucket;
use crate::holds::item::lookup::first_bucket;
use crate::shop::seats::plan::SectionRecord;
use crate::shop::seats::{Section, check_item_rows, check_room_for_section};

/// Sets a section's plan (home shard). Its units and their order never change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetSection {
    pub name: ItemName,
    /// The ledger assigns the revision.
    pub record: SectionRecord,
    /// Whether the blocked units stay as they are.
    pub keeps_blocked: bool,
    /// The revisions that a change may replace.
    pub if_revision: Option<Vec<u64>>,
    /// Whether a record with nothing on request removes the section's marks. Otherwise they stay,
    /// because the caller may not know of them.
    #[serde(default)]
    pub clears_on_request: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SectionReply {
    Stored {
        record: SectionRecord,
        created: bool,
    },
    /// The section exists with another plan, and the command names no revision.
    NeedsRevision,
}

pub(crate) struct SectionChange {
    item: ItemRef,
    number: usize,
    section: Section,
    is_new: bool,
}

impl Handler for SetSection {
    type Plan = SectionChange;

    fn since(set: &Self) -> SchemaVersion {
        if set.clears_on_request { SchemaVersion(6) } else { set.record.since() }
    }

    fn destination(set: &Self) -> Destination<'_> {
        Destination::Home(set.name.borrowed())
    }

    fn check(set: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let (key, item) = ledger.item_at_home(&set.name)?;
        let mut section = Section::new(set.record.clone()).or_else(refuse)?;
        let bucket = ledger.live_bucket(first_bucket(key))?;
        let hall = bucket.hall.as_deref();
        let (sections, mut rows) = hall.map_or((0, 0), |hall| hall.size());
        let known = hall.and_then(|hall| hall.section(&set.record.name));
        section.record.revision = 0;
        if let Some((_, old)) = known {
            set.check_change(old, &mut section)?;
            rows = rows.saturating_sub(old.rows().len());
        } else if set.if_revision.is_some() {
            return refuse(Refusal::RevisionMismatch { revision: 0 });
        } else if hall.is_some() {
            check_room_for_section(sections).or_else(refuse)?;
        } else {
            ledger.check_not_linked(key, "sections")?;
            check_first_section(item, bucket, ledger.context.settings.slots)?;
        }
        check_item_rows(rows.saturating_add(section.rows().len())).or_else(refuse)?;
        // Following the item's revision keeps an old ETag from matching in a recreated item.
        let revision = &mut section.record.revision;
        *revision = item.record.revision.max(*revision).saturating_add(1);
        let number = known.map_or(sections, |(number, _)| number);
        let is_new = known.is_none();
        Ok(SectionChange { item: key, number, section, is_new })
    }

    fn apply(_: &Self, change: Self::Plan, ledger: &mut Ledger) -> Answer {
        let SectionChange { item, number, section, is_new } = change;
        let added = if is_new { section.unit_count() as u64 } else { 0 };
        let record = section.record.clone();
        if let Some(item) = ledger.touch_item(item) {
            item.record.revision = record.revision;
            if let Some(home) = &mut item.record.home {
                home.total = home.total.saturating_add(added);
                for plan in home.plans.values_mut() {
                    plan.shift_quota(added, 0);
                }
            }
        }
        if let Some(bucket) = ledger.buckets.get_mut(&first_bucket(item)) {
            bucket
                .write_section(number, &mut ledger.context, |hall, index| hall.put(section, index));
            bucket.stock.receive(added);
        }
        Answer::Section(Box::new(SectionReply::Stored { record, created: is_new }))
    }
}

impl SetSection {
    /// Checks a new plan for an existing section, and completes it from the old one.
    fn check_change(&self, old: &Section, new: &mut Section) -> Checked<()> {
        new.check_same_units(old).or_else(refuse)?;
        let revision = old.record.revision;
        new.record.revision = revision;
        if self.keeps_blocked {
            new.record.blocked.clone_from(&old.record.blocked);
        }
        let keeps_marks = self.record.on_request.is_empty() && !self.clears_on_request;
        if keeps_marks && !old.record.on_request.is_empty() {
            new.keep_on_request(old);
        }
        if new.record == old.record {
            let reply = SectionReply::Stored { record: old.record.clone(), created: false };
            return answer_now(Answer::Section(Box::new(reply)));
        }
        match &self.if_revision {
            None => answer_now(Answer::Section(Box::new(SectionReply::NeedsRevision))),
            Some(read) if read.contains(&revision) => Ok(()),
            Some(_) => refuse(Refusal::RevisionMismatch { revision }),
        }
    }
}

/// Refuses to make an item distinct if any of its units or holds could lack a name.
fn check_first_section(item: &StoredItem, bucket: &Bucket, slots: u16) -> Checked<()> {
    require(item.has_only(bucket), "item", "must have one region and one bucket to have sections")?;
    let is_tracked = bucket.is_tracked();
    require(!is_tracked, "item", "cannot have both sections and `on_hand` or `allowance`")?;
    let has_list = item.waiting_rules().is_some();
    require(!has_list, "item", "cannot have both a waiting list and sections")?;
    // An expired hold of counted units could be reacquired, even after the total went back to 0.
    // A hold may also have waited for units that never came. A voided key has no quantity.
    let mut records = (0..slots).filter_map(|at| bucket.slot(at)).flat_map(|it| it.records_from(0));
    let was_counted = bucket.stock.received() > 0 || records.any(|(_, record)| record.quantity > 0);
    let rule = "has had counted units or holds. Sections need a new item with a total of 0";
    require(!was_counted, "item", rule)
}
