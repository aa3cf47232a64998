//! Caches the last serialised value.
//!
//! During a sale, consecutive responses usually share their log position or their problem.

use std::cell::RefCell;

/// A one-entry cache for a pure function.
pub(crate) struct Memo<T, W> {
    write: fn(&T) -> W,
    last: RefCell<Option<(T, W)>>,
}

impl<T: Clone + PartialEq, W: Clone> Memo<T, W> {
    pub(crate) const fn new(write: fn(&T) -> W) -> Memo<T, W> {
        Memo { write, last: RefCell::new(None) }
    }

    /// Returns `write(value)`, from the cache if the value is unchanged.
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
    fn only_a_repeated_value_comes_from_the_cache() {
        let last = Memo::new(|number: &u32| {
            WRITTEN.fetch_add(1, Ordering::Relaxed);
            number.to_string()
        });
        assert_eq!([1, 1, 2, 2, 1].map(|number| last.of(&number)), ["1", "1", "2", "2", "1"]);
        assert_eq!(WRITTEN.load(Ordering::Relaxed), 3);
    }
}
