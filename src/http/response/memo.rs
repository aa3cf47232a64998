//! What was written last, kept for whoever is told the same.
//!
//! The callers of a sale come by the thousand and mostly hear what the one before them heard: the
//! entry that granted them, or that nothing is left. Promises: what is returned is what `write`
//! makes of what it is asked for, whatever was asked before.

use std::cell::RefCell;

/// Writes things, and the last one only once.
pub(crate) struct Memo<T, W> {
    write: fn(&T) -> W,
    last: RefCell<Option<(T, W)>>,
}

impl<T: Clone + PartialEq, W: Clone> Memo<T, W> {
    /// Writes like this.
    pub(crate) const fn new(write: fn(&T) -> W) -> Memo<T, W> {
        Memo { write, last: RefCell::new(None) }
    }

    /// Returns how it is written.
    pub(crate) fn of(&self, value: &T) -> W {
        let mut last = self.last.borrow_mut();
        match &*last {
            Some((known, written)) if known == value => written.clone(),
            Some(_) | None => {
                let written = (self.write)(value);
                *last = Some((value.clone(), written.clone()));
                written
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    static WRITTEN: AtomicU32 = AtomicU32::new(0);

    #[test]
    fn what_is_told_again_is_not_written_again_and_anything_else_is() {
        let last = Memo::new(|number: &u32| {
            WRITTEN.fetch_add(1, Ordering::Relaxed);
            number.to_string()
        });
        assert_eq!([1, 1, 2, 2, 1].map(|number| last.of(&number)), ["1", "1", "2", "2", "1"]);
        assert_eq!(WRITTEN.load(Ordering::Relaxed), 3);
    }
}
