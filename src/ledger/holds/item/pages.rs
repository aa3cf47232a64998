//! The page of an item.
//!
//! The record is encoded by position, with the old form of its definition
//! (`format/positional/item.rs`). If that form lacks a setting, the definition follows once more,
//! tagged and without its metadata. So the pages of versions 1 to 5 keep their bytes, and a later
//! setting needs no change here. Two marks of one byte each may end the page: the quotas have
//! moved, and the item was resumed after a recovery.

use std::sync::Arc;

use super::ItemRecord;
use crate::format::page::{PAGE_VERSION, tagged, value};
use crate::{Definition, SchemaVersion};

/// MessagePack's `true`, which is no tagged definition.
const REOPENED: u8 = 0xc3;
/// MessagePack's `false`, which is none either.
const MOVED_QUOTAS: u8 = 0xc2;

impl ItemRecord {
    /// Appends the encoding, which the digest covers.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        value::encode(self, out);
        if self.definition.terms.since() > SchemaVersion(5) {
            tagged::encode(&*self.definition.terms, out);
        }
        if self.has_moved_quotas {
            out.push(MOVED_QUOTAS);
        }
        if self.is_reopened {
            out.push(REOPENED);
        }
    }

    pub(crate) fn encode_page(&self) -> Vec<u8> {
        let mut page = vec![PAGE_VERSION];
        self.encode(&mut page);
        page
    }

    /// Decodes a record from exactly these bytes.
    pub(crate) fn decode(bytes: &[u8]) -> Option<ItemRecord> {
        if let Some(record) = ItemRecord::decode_not_reopened(bytes) {
            return Some(record);
        }
        let record = ItemRecord::decode_not_reopened(bytes.strip_suffix(&[REOPENED])?)?;
        Some(ItemRecord { is_reopened: true, ..record })
    }

    fn decode_not_reopened(bytes: &[u8]) -> Option<ItemRecord> {
        if let Some(record) = ItemRecord::decode_unmarked(bytes) {
            return Some(record);
        }
        let record = ItemRecord::decode_unmarked(bytes.strip_suffix(&[MOVED_QUOTAS])?)?;
        Some(ItemRecord { has_moved_quotas: true, ..record })
    }

    fn decode_unmarked(bytes: &[u8]) -> Option<ItemRecord> {
        if let Some(record) = value::decode(bytes) {
            return Some(record);
        }
        let (mut record, tail) = value::split::<ItemRecord>(bytes)?;
        let terms: Definition = tagged::decode(tail)?;
        let needs_tail = terms.since() > SchemaVersion(5) && terms.metadata.is_empty();
        if !needs_tail {
            return None;
        }
        record.definition.terms = Arc::new(terms);
        Some(record)
    }
}
