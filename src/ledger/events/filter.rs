//! The kinds of events, and the selection that a reader makes.

use serde::{Deserialize, Serialize};

use crate::SchemaVersion;

/// Stands for every tenant in a filter and in a webhook. No tenant can have this name, so none
/// ever reads another's events through it.
pub const ALL_TENANTS: &str = "";
pub const ALL_TENANTS_SINCE: SchemaVersion = SchemaVersion(12);

/// The kind of an event. Its number is stored, so new kinds go last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventKind {
    Waiting,
    Placed,
    Extended,
    Confirmed,
    Released,
    Expired,
    Returned,
    StockChanged,
    ItemChanged,
    ItemDeleted,
    Gathering,
    Shipped,
    Changed,
}

/// Every kind with its name, in the order of their numbers.
const KINDS: [(EventKind, &str); 13] = [
    (EventKind::Waiting, "hold.waiting"),
    (EventKind::Placed, "hold.placed"),
    (EventKind::Extended, "hold.extended"),
    (EventKind::Confirmed, "hold.confirmed"),
    (EventKind::Released, "hold.released"),
    (EventKind::Expired, "hold.expired"),
    (EventKind::Returned, "hold.returned"),
    (EventKind::StockChanged, "stock.changed"),
    (EventKind::ItemChanged, "item.changed"),
    (EventKind::ItemDeleted, "item.deleted"),
    (EventKind::Gathering, "hold.gathering"),
    (EventKind::Shipped, "hold.shipped"),
    (EventKind::Changed, "hold.changed"),
];

impl EventKind {
    pub(super) fn from_number(number: u8) -> Option<EventKind> {
        KINDS.get(usize::from(number)).map(|(kind, _)| *kind)
    }

    /// Returns the event's `type`.
    pub fn name(self) -> &'static str {
        KINDS[self as usize].1
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventKinds(u32);

impl EventKinds {
    pub const ALL: EventKinds = EventKinds(u32::MAX);
    pub(super) const NONE: EventKinds = EventKinds(0);
    /// Describes the text that [`EventKinds::parse`] accepts.
    pub const RULE: &str = "a comma-separated list of hold, hold.waiting, hold.gathering, \
        hold.placed, hold.extended, hold.confirmed, hold.released, hold.expired, hold.returned, \
        hold.shipped, hold.changed, stock, stock.changed, item, item.changed or item.deleted";

    /// Parses a comma-separated list of types, such as `hold.placed`, and groups, such as `hold`.
    pub fn parse(text: &str) -> Option<EventKinds> {
        text.split(',').map(str::trim).try_fold(EventKinds(0), |all, wanted| {
            let is_named = |name: &str| name == wanted || name.split('.').next() == Some(wanted);
            let named = KINDS.iter().filter(|(_, name)| is_named(name));
            let bits = named.fold(0, |bits, (kind, _)| bits | 1 << *kind as u32);
            (bits != 0).then_some(EventKinds(all.0 | bits))
        })
    }

    pub(crate) fn contains(self, kind: EventKind) -> bool {
        self.0 & 1 << kind as u32 != 0
    }
}

/// The events that a reader wants. Part of the peer format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventFilter {
    /// A name, or [`ALL_TENANTS`].
    pub tenant: String,
    pub item: Option<String>,
    pub kinds: EventKinds,
}

impl EventFilter {
    pub(super) fn admits(&self, tenant: &str, item: &str) -> bool {
        self.admits_tenant(tenant) && self.item.as_deref().is_none_or(|wanted| wanted == item)
    }

    pub(super) fn admits_tenant(&self, tenant: &str) -> bool {
        self.tenant == tenant || self.tenant == ALL_TENANTS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_and_groups_select_their_kinds() {
        let some = EventKinds::parse("hold.confirmed, item").expect("valid");
        for (kind, name) in KINDS {
            assert_eq!(kind.name(), name);
            assert!(EventKinds::RULE.contains(name));
            assert_eq!(some.contains(kind), name == "hold.confirmed" || name.starts_with("item."));
        }
        for bad in ["", "hold,", "hold.", "confirmed", "Hold"] {
            assert_eq!(EventKinds::parse(bad), None, "{bad}");
        }
    }
}
