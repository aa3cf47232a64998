//! A line of waiters in which the classes take turns, so that a crowd delays only its own class.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Bound;

/// A group of waiters, such as the placements of one tenant.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Class(u64);

impl Class {
    pub(super) fn of(traits: impl Hash) -> Class {
        let mut hasher = DefaultHasher::new();
        traits.hash(&mut hasher);
        Class(hasher.finish())
    }
}

/// The waiters of each class, in order of arrival. No queue is empty.
pub(super) struct FairLine<T> {
    queues: BTreeMap<Class, VecDeque<T>>,
    served_last: Class,
}

impl<T> Default for FairLine<T> {
    fn default() -> FairLine<T> {
        FairLine { queues: BTreeMap::new(), served_last: Class::default() }
    }
}

impl<T> FairLine<T> {
    pub(super) fn push(&mut self, class: Class, waiter: T) {
        self.queues.entry(class).or_default().push_back(waiter);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Returns the oldest waiter of each class.
    pub(super) fn oldest(&self) -> impl Iterator<Item = &T> {
        self.queues.values().filter_map(VecDeque::front)
    }

    pub(super) fn oldest_of(&self, class: Class) -> Option<&T> {
        self.queues.get(&class)?.front()
    }

    /// Takes the oldest waiter of the next class.
    pub(super) fn pop_oldest(&mut self) -> Option<T> {
        let mut later = self.queues.range((Bound::Excluded(self.served_last), Bound::Unbounded));
        let (&class, _) = later.next().or_else(|| self.queues.first_key_value())?;
        self.served_last = class;
        let queue = self.queues.get_mut(&class)?;
        let waiter = queue.pop_front();
        if queue.is_empty() {
            self.queues.remove(&class);
        }
        waiter
    }

    /// Drops the oldest waiters of each class, up to the first that is not gone.
    pub(super) fn drop_oldest_while(&mut self, is_gone: impl Fn(&T) -> bool) {
        self.queues.retain(|_, queue| {
            while queue.pop_front_if(|waiter| is_gone(waiter)).is_some() {}
            !queue.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line() -> FairLine<&'static str> {
        let mut line = FairLine::default();
        for waiter in ["a1", "a2", "a3", "a4"] {
            line.push(Class(1), waiter);
        }
        line.push(Class(2), "b1");
        line.push(Class(2), "b2");
        line
    }

    #[test]
    fn classes_take_turns_whatever_their_length() {
        let mut first = line();
        let order = Vec::from_iter(std::iter::from_fn(|| first.pop_oldest()));
        assert_eq!(order, ["a1", "b1", "a2", "b2", "a3", "a4"]);
        assert!(first.is_empty());
    }

    #[test]
    fn waiters_that_are_gone_leave_from_the_front() {
        let mut line = line();
        line.drop_oldest_while(|waiter| *waiter != "a3");
        assert_eq!(Vec::from_iter(line.oldest()), [&"a3"]);
        assert_eq!(line.oldest_of(Class(2)), None);
    }
}
