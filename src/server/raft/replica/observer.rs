//! Lets the simulator observe every entry as a replica applies it.
//!
//! Exists only in simulated builds and does not affect the node.

use std::cell::RefCell;
use std::rc::Rc;

use holdfast_ledger::{Ledger, ShardId};

use crate::storage::LogPosition;

/// A callback that receives a shard's position and ledger after each entry, on every replica.
/// [`Life::present`](crate::runtime::life::Life::present) identifies the node.
pub type ApplyObserver = Rc<dyn Fn(ShardId, LogPosition, &Ledger)>;

thread_local! {
    static OBSERVER: RefCell<Option<ApplyObserver>> = const { RefCell::new(None) };
}

/// Sets or clears the observer for this thread.
pub fn set_apply_observer(observer: Option<ApplyObserver>) {
    OBSERVER.set(observer);
}

/// Passes the state after an entry to the observer.
pub(crate) fn notify(shard: ShardId, position: LogPosition, ledger: &Ledger) {
    let observer = OBSERVER.with_borrow(Clone::clone);
    if let Some(observer) = observer {
        observer(shard, position, ledger);
    }
}
