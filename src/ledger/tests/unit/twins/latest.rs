//! Checks that [`LatestEvents`] misses no event. A reader would get no gap for one that it missed.

use super::*;
use crate::events::{ALL_TENANTS, EntryEvents, EventFilter, EventKinds, LatestEvents};

pub(super) fn assert_summarised(LogIndex(index): LogIndex, notes: &[u8]) {
    if notes.is_empty() {
        return;
    }
    let mut latest = LatestEvents::default();
    latest.add(index, notes).expect("valid notes");
    let all = EventFilter { tenant: ALL_TENANTS.into(), item: None, kinds: EventKinds::ALL };
    let key = settings().tag_key;
    let entry = EntryEvents::parse(index, notes, &all, &key).expect("valid notes");
    for event in entry.events(0).flatten() {
        let kinds = EventKinds::parse(event.kind.name()).expect("a type");
        let own = EventFilter { tenant: event.tenant.into(), item: None, kinds };
        assert_eq!(latest.end_for(&own), index, "{event:?}");
    }
}
