//! The command that sets a section, and its reply, as an envelope packs them.

use serde::{Deserialize, Serialize};

use super::Freeze;
use crate::shop::seats::plan;
use crate::{self as engine, ItemName};

#[derive(Serialize, Deserialize)]
pub struct SectionRecord {
    name: String,
    revision: u64,
    category: Option<String>,
    resale: bool,
    rows: Vec<u8>,
    blocked: Vec<u64>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SetSection {
    name: ItemName,
    record: SectionRecord,
    keeps_blocked: bool,
    if_revision: Option<Vec<u64>>,
}

#[derive(Serialize, Deserialize)]
pub enum SectionReply {
    Stored { record: SectionRecord, created: bool },
    NeedsRevision,
}

impl From<SectionRecord> for plan::SectionRecord {
    fn from(old: SectionRecord) -> Self {
        let SectionRecord { name, revision, category, resale, rows, blocked } = old;
        Self { name, revision, category, resale, rows, blocked, ..Self::default() }
    }
}

impl Freeze for plan::SectionRecord {
    type Old = SectionRecord;

    fn freeze(self, is_exact: &mut bool) -> SectionRecord {
        *is_exact &= self.since() <= super::LAST;
        let Self { name, revision, category, resale, rows, blocked, .. } = self;
        SectionRecord { name, revision, category, resale, rows, blocked }
    }
}

impl From<SetSection> for engine::SetSection {
    fn from(SetSection { name, record, keeps_blocked, if_revision }: SetSection) -> Self {
        Self { name, record: record.into(), keeps_blocked, if_revision, ..Self::default() }
    }
}

impl From<engine::SetSection> for SetSection {
    /// The command's version tells whether this form has all of it.
    fn from(set: engine::SetSection) -> Self {
        let engine::SetSection { name, record, keeps_blocked, if_revision, .. } = set;
        SetSection { name, record: record.roughly(), keeps_blocked, if_revision }
    }
}

super::convert_enum! {
    SectionReply;
    same { NeedsRevision, }
    from_old {
        SectionReply::Stored { record, created } => Self::Stored { record: record.into(), created },
    }
    to_old(is_exact) {
        Self::Stored { record, created } => {
            SectionReply::Stored { record: record.freeze(is_exact), created }
        }
    }
}
