//! The present addresses of the members, which replace the one that a link was made with.
//!
//! A link can outlive its address: openraft keeps a member's first address until the leadership
//! ends, and a shard can commit a new one only with a majority, which may need that member.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use holdfast_ledger::NodeId;

use super::hello::Address;

/// Where each member is dialled. The mutex is the standard library's, because the released
/// `Network` is unwind safe.
#[derive(Debug, Default)]
pub(crate) struct AddressBook(Mutex<BTreeMap<NodeId, Whereabouts>>);

#[derive(Debug)]
struct Whereabouts {
    /// The address in the roster.
    recorded: Address,
    /// The address that an operator has confirmed, until the roster has a new one.
    confirmed: Option<String>,
    /// Whether a dial has failed since the last call of [`AddressBook::take_failed_dial`].
    has_failed_dial: bool,
}

impl Whereabouts {
    fn new(recorded: Address, confirmed: Option<String>) -> Whereabouts {
        Whereabouts { recorded, confirmed, has_failed_dial: false }
    }
}

impl AddressBook {
    /// Takes the addresses of a committed roster.
    pub(crate) fn record(&self, members: impl Iterator<Item = Address>) {
        let mut book = self.lock();
        let mut before = std::mem::take(&mut *book);
        for recorded in members {
            let unchanged = before.remove(&recorded.node).filter(|old| old.recorded == recorded);
            let confirmed = unchanged.and_then(|old| old.confirmed);
            book.insert(recorded.node, Whereabouts::new(recorded, confirmed));
        }
    }

    /// Dials a member at `addr` for as long as the roster has `recorded`.
    pub(crate) fn confirm(&self, recorded: Address, addr: String) {
        let confirmed = Some(addr).filter(|addr| *addr != recorded.addr);
        self.lock().insert(recorded.node, Whereabouts::new(recorded, confirmed));
    }

    /// Returns the confirmed addresses that the roster does not have yet.
    pub(crate) fn confirmed(&self) -> BTreeMap<NodeId, String> {
        let book = self.lock();
        book.iter().filter_map(|(node, known)| Some((*node, known.confirmed.clone()?))).collect()
    }

    /// Returns the address at which a link to `to` dials now.
    pub(super) fn resolve(&self, to: &Address) -> String {
        let book = self.lock();
        match book.get(&to.node).filter(|known| known.recorded.id() == to.id()) {
            Some(known) => known.confirmed.as_ref().unwrap_or(&known.recorded.addr).clone(),
            None => to.addr.clone(),
        }
    }

    pub(super) fn note_failed_dial(&self, node: NodeId) {
        self.lock().entry(node).and_modify(|known| known.has_failed_dial = true);
    }

    /// Returns whether any link has failed to dial a member since the last call.
    pub(crate) fn take_failed_dial(&self, node: NodeId) -> bool {
        self.lock().get_mut(&node).is_some_and(|known| std::mem::take(&mut known.has_failed_dial))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Whereabouts>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(addr: &str) -> Address {
        Address { node: NodeId(3), log_uuid: [3; 16], addr: addr.to_owned() }
    }

    #[test]
    fn old_link_follows_the_roster_but_only_to_the_same_log() {
        let book = AddressBook::default();
        assert_eq!(book.resolve(&at("old")), "old");
        book.record([at("new")].into_iter());
        assert_eq!(book.resolve(&at("old")), "new");
        assert_eq!(book.resolve(&Address { log_uuid: [9; 16], ..at("old") }), "old");
    }

    #[test]
    fn confirmed_address_lasts_until_the_roster_has_a_new_one() {
        let book = AddressBook::default();
        book.confirm(at("old"), "confirmed".to_owned());
        book.record([at("old")].into_iter());
        assert_eq!(book.resolve(&at("old")), "confirmed", "another part of the roster changed");
        assert_eq!(book.confirmed().len(), 1);
        book.record([at("newer")].into_iter());
        assert_eq!(book.resolve(&at("old")), "newer");
        assert!(book.confirmed().is_empty());
    }
}
