//! The simulator's eye: sees every entry at the moment at which a replica has applied it.
//!
//! Only in a simulated build. It looks from outside and changes nothing; a node neither knows of it
//! nor waits for it.

use std::cell::RefCell;
use std::rc::Rc;

use crate::ledger::{Ledger, ShardId};
use crate::storage::LogPosition;

/// Is shown a shard's position and ledger after each entry, on whichever replica it was applied;
/// [`Life::present`](crate::runtime::life::Life::present) tells on which node.
pub type ApplyObserver = Rc<dyn Fn(ShardId, LogPosition, &Ledger)>;

thread_local! {
    static OBSERVER: RefCell<Option<ApplyObserver>> = const { RefCell::new(None) };
}

/// Lets `witness` see every entry that is applied on this thread, or nobody.
pub fn set_apply_observer(observer: Option<ApplyObserver>) {
    OBSERVER.set(observer);
}

/// Shows the state after an entry.
pub(crate) fn notify(shard: ShardId, position: LogPosition, ledger: &Ledger) {
    let observer = OBSERVER.with_borrow(Clone::clone);
    if let Some(observer) = observer {
        observer(shard, position, ledger);
    }
}
