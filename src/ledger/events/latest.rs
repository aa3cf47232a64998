//! Each tenant's latest event of each kind among some entries.
//!
//! A node keeps this of the events that it deletes, so it can tell a reader that has missed none.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{ALL_TENANTS, EntryEvents, EventFilter, EventKind, EventKinds};

/// Log indexes, by tenant and by the number of an [`EventKind`]. Stored by position.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LatestEvents(BTreeMap<String, BTreeMap<u8, u64>>);

impl LatestEvents {
    /// Adds the entry at `index`. Returns `None` if its notes are malformed.
    pub fn add(&mut self, index: u64, notes: &[u8]) -> Option<()> {
        let all =
            EventFilter { tenant: ALL_TENANTS.to_owned(), item: None, kinds: EventKinds::ALL };
        let entry = EntryEvents::parse(index, notes, &all, &[0; 16])?;
        let holds = entry.holds.iter().map(|hold| (entry.buckets[hold.at.0].tenant, hold.kind));
        let changed = entry.buckets.iter().filter(|bucket| bucket.figures.is_some());
        let stock = changed.map(|bucket| (bucket.tenant, EventKind::StockChanged));
        let items = entry.items.iter().map(|(kind, item)| (item.name.tenant.as_str(), *kind));
        let mut previous = None;
        for (tenant, kind) in holds.chain(stock).chain(items) {
            if previous.replace((tenant, kind)) != Some((tenant, kind)) {
                self.note(tenant, kind, index);
            }
        }
        Some(())
    }

    fn note(&mut self, tenant: &str, kind: EventKind, index: u64) {
        let kinds = match self.0.get_mut(tenant) {
            Some(kinds) => kinds,
            None => self.0.entry(tenant.to_owned()).or_default(),
        };
        let latest = kinds.entry(kind as u8).or_default();
        *latest = index.max(*latest);
    }

    /// Returns an index after which no entry has an event for the filter, whatever its item.
    pub fn end_for(&self, filter: &EventFilter) -> u64 {
        let tenants = self.0.iter().filter(|(tenant, _)| filter.admits_tenant(tenant));
        let is_wanted =
            |number| EventKind::from_number(number).is_none_or(|it| filter.kinds.contains(it));
        let wanted = tenants.flat_map(|(_, kinds)| kinds).filter(|(kind, _)| is_wanted(**kind));
        wanted.map(|(_, index)| *index).max().unwrap_or(0)
    }
}
