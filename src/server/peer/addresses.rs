//! The present addresses of the members, which replace the one that a link was made with.
//!
//! A link can outlive its address: openraft keeps a member's first address until the leadership
//! ends, and a shard can commit a new one only with a majority, which may need that member.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use holdfast_ledger::NodeId;
use serde::{Deserialize, Serialize};

use super::hello::Address;

/// Where each member is dialled. The mutex is the standard library's, because the released
/// `Network` is unwind safe.
#[derive(Debug, Default)]
pub(crate) struct AddressBook(Mutex<BTreeMap<NodeId, Whereabouts>>);

#[derive(Debug)]
struct Whereabouts {
    /// The address in the roster.
    recorded: Address,
    /// The operator's confirmation, until the roster has a new address or an alias has ended.
    confirmed: Option<Confirmation>,
    /// Whether a dial has failed since the last call of [`AddressBook::take_failed_dial`].
    has_failed_dial: bool,
}

/// An address that an operator has confirmed for a member. Part of the peers' wire format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Confirmation {
    /// The address to dial.
    pub(crate) addr: String,
    /// The address that the process there advertises.
    pub(crate) advertised: String,
}

/// A confirmed address of a member that still advertises its recorded one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Alias {
    pub(crate) recorded: Address,
    pub(crate) addr: String,
}

impl Confirmation {
    /// Returns the confirmation of a member that advertises the confirmed address.
    pub(crate) fn at(addr: String) -> Confirmation {
        Confirmation { advertised: addr.clone(), addr }
    }
}

impl Whereabouts {
    fn new(recorded: Address, confirmed: Option<Confirmation>) -> Whereabouts {
        Whereabouts { recorded, confirmed, has_failed_dial: false }
    }

    fn alias(&self) -> Option<Alias> {
        let Confirmation { addr, advertised } = self.confirmed.as_ref()?;
        (*advertised == self.recorded.addr)
            .then(|| Alias { recorded: self.recorded.clone(), addr: addr.clone() })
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

    /// Dials a member at the confirmed address for as long as the roster has `recorded`. To confirm
    /// the recorded address ends an earlier confirmation.
    pub(crate) fn confirm(&self, recorded: Address, confirmation: Confirmation) {
        let confirmed = Some(confirmation).filter(|it| it.addr != recorded.addr);
        self.lock().insert(recorded.node, Whereabouts::new(recorded, confirmed));
    }

    /// Returns the confirmed addresses that the roster does not have.
    pub(crate) fn confirmed(&self) -> BTreeMap<NodeId, Confirmation> {
        let book = self.lock();
        book.iter().filter_map(|(node, known)| Some((*node, known.confirmed.clone()?))).collect()
    }

    /// Returns whether an operator has confirmed that a member has left its recorded address.
    pub(crate) fn has_moved(&self, node: NodeId) -> bool {
        let book = self.lock();
        book.get(&node).is_some_and(|known| known.confirmed.is_some() && known.alias().is_none())
    }

    /// Returns the confirmations that no new roster will end.
    pub(crate) fn aliases(&self) -> Vec<Alias> {
        self.lock().values().filter_map(Whereabouts::alias).collect()
    }

    /// Replaces an alias, unless a roster or an operator has done so meanwhile.
    pub(crate) fn replace_alias(&self, alias: &Alias, next: Option<Confirmation>) {
        let mut book = self.lock();
        let known = book.get_mut(&alias.recorded.node);
        if let Some(known) = known.filter(|known| known.alias().as_ref() == Some(alias)) {
            known.confirmed = next;
        }
    }

    /// Returns the address at which a link to `to` dials now.
    pub(super) fn resolve(&self, to: &Address) -> String {
        let book = self.lock();
        match book.get(&to.node).filter(|known| known.recorded.id() == to.id()) {
            Some(known) => {
                known.confirmed.as_ref().map_or(&known.recorded.addr, |it| &it.addr).clone()
            }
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
        book.confirm(at("old"), Confirmation::at("confirmed".to_owned()));
        book.record([at("old")].into_iter());
        assert_eq!(book.resolve(&at("old")), "confirmed", "another part of the roster changed");
        assert_eq!(book.confirmed().len(), 1);
        book.record([at("newer")].into_iter());
        assert_eq!(book.resolve(&at("old")), "newer");
        assert!(book.confirmed().is_empty());
    }

    #[test]
    fn end_of_an_alias_spares_a_move_that_was_confirmed_meanwhile() {
        let book = AddressBook::default();
        let alias = Confirmation { addr: "second".to_owned(), advertised: "old".to_owned() };
        book.confirm(at("old"), alias);
        let alias = book.aliases().pop().expect("the node advertises the recorded address");
        assert!(!book.has_moved(NodeId(3)));
        book.confirm(at("old"), Confirmation::at("second".to_owned()));
        book.replace_alias(&alias, None);
        assert_eq!(book.resolve(&at("old")), "second");
        assert!(book.has_moved(NodeId(3)));
    }
}
