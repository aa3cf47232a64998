//! An ordered map that is a sorted vector while it is small. Serialises like a `BTreeMap`.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Empty;
use crate::collect::CollectTree;

/// The most entries in the vector, which bounds the bytes that an insertion moves.
const FEW_MAX: usize = 32;

#[derive(Debug, Clone)]
pub(crate) enum SmallMap<K, V> {
    Few(Vec<(K, V)>),
    /// Never empty.
    #[expect(clippy::box_collection, reason = "keeps the map as small as a vector")]
    Many(Box<BTreeMap<K, V>>),
}

use SmallMap::{Few, Many};

impl<K, V> SmallMap<K, V> {
    pub(crate) const fn new() -> Self {
        Few(Vec::new())
    }
}

impl<K: Ord, V> SmallMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        match self {
            Few(few) => few.len(),
            Many(many) => many.len(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    #[inline]
    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        match self {
            Few(few) => search(few, key).ok().map(|at| &few[at].1),
            Many(many) => many.get(key),
        }
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        match self {
            Few(few) => search(few, key).ok().map(|at| &mut few[at].1),
            Many(many) => many.get_mut(key),
        }
    }

    pub(crate) fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    pub(crate) fn first_key(&self) -> Option<&K> {
        match self {
            Few(few) => few.first().map(|(key, _)| key),
            Many(many) => many.first_key_value().map(|(key, _)| key),
        }
    }

    pub(crate) fn last_key(&self) -> Option<&K> {
        match self {
            Few(few) => few.last().map(|(key, _)| key),
            Many(many) => many.last_key_value().map(|(key, _)| key),
        }
    }

    /// Sets a key's value and returns the previous one.
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.grow_if_full();
        match self {
            Few(few) => match search(few, &key) {
                Ok(at) => Some(std::mem::replace(&mut few[at].1, value)),
                Err(at) => {
                    insert_at(few, at, (key, value));
                    None
                }
            },
            Many(many) => many.insert(key, value),
        }
    }

    /// Returns a key's value, which is created if necessary.
    pub(crate) fn or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.grow_if_full();
        match self {
            Few(few) => {
                let at = search(few, &key).unwrap_or_else(|at| {
                    insert_at(few, at, (key, V::default()));
                    at
                });
                &mut few[at].1
            }
            Many(many) => many.entry(key).or_default(),
        }
    }

    /// Removes a key. The last removal frees the map's memory.
    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let removed = match self {
            Few(few) => search(few, key).ok().map(|at| few.remove(at).1),
            Many(many) => many.remove(key),
        };
        if self.is_empty() {
            *self = SmallMap::new();
        }
        removed
    }

    pub(crate) fn range(
        &self,
        keys: impl RangeBounds<K>,
    ) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        let (few, many) = match self {
            Few(few) => {
                let from = (keys.start_bound(), Bound::Unbounded);
                let rest = &few[few.partition_point(|(key, _)| !from.contains(key))..];
                (&rest[..rest.partition_point(|(key, _)| keys.contains(key))], Default::default())
            }
            Many(many) => (&[][..], many.range(keys)),
        };
        few.iter().map(|(key, value)| (key, value)).chain(many)
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.range(..)
    }

    pub(crate) fn keys(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        let (few, many) = match self {
            Few(few) => (few.iter_mut(), Default::default()),
            Many(many) => (Default::default(), many.values_mut()),
        };
        few.map(|(_, value)| value).chain(many)
    }

    pub(crate) fn to_tree(&self) -> BTreeMap<K, V>
    where
        K: Clone,
        V: Clone,
    {
        self.iter().map(|(key, value)| (key.clone(), value.clone())).collect_tree()
    }

    fn grow_if_full(&mut self) {
        if let Few(few) = self
            && few.len() >= FEW_MAX
        {
            *self = Many(Box::new(std::mem::take(few).into_iter().collect_tree()));
        }
    }
}

/// Tries the end first: keys that are times or counters arrive in order.
#[inline]
fn search<K: Borrow<Q>, V, Q: Ord + ?Sized>(few: &[(K, V)], key: &Q) -> Result<usize, usize> {
    let Some((last, rest)) = few.split_last() else { return Err(0) };
    match last.0.borrow().cmp(key) {
        Ordering::Less => Err(few.len()),
        Ordering::Equal => Ok(rest.len()),
        Ordering::Greater => rest.binary_search_by(|(other, _)| other.borrow().cmp(key)),
    }
}

/// Like `Vec::insert`, but the first allocation has room for one element instead of four.
pub(super) fn insert_at<T>(all: &mut Vec<T>, at: usize, element: T) {
    if all.capacity() == 0 {
        all.reserve_exact(1);
    }
    all.insert(at, element);
}

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> Self {
        SmallMap::new()
    }
}

impl<K: 'static, V: 'static> Empty for SmallMap<K, V> {
    const EMPTY: &'static Self = &SmallMap::new();
}

impl<K: Ord, V> FromIterator<(K, V)> for SmallMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let entries = entries.into_iter();
        let mut map = Few(Vec::with_capacity(entries.size_hint().0.min(FEW_MAX)));
        for (key, value) in entries {
            map.insert(key, value);
        }
        map
    }
}

impl<K: Ord, V: PartialEq> PartialEq for SmallMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Ord, V: Eq> Eq for SmallMap<K, V> {}

impl<K: Serialize, V: Serialize> Serialize for SmallMap<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Few(few) => serializer.collect_map(few.iter().map(|(key, value)| (key, value))),
            Many(many) => many.serialize(serializer),
        }
    }
}

impl<'de, K: Ord + Deserialize<'de>, V: Deserialize<'de>> Deserialize<'de> for SmallMap<K, V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(BTreeMap::<K, V>::deserialize(deserializer)?.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::page::value::to_bytes;

    #[test]
    fn behaves_and_encodes_like_a_tree_at_every_size() {
        let mut random = crate::tests::Random(7);
        let (mut map, mut tree) = (SmallMap::new(), BTreeMap::new());
        for step in 0..4_000_u64 {
            let key = random.below(60);
            if step % 500 > 100 || step % 5 == 0 {
                assert_eq!(map.remove(&key), tree.remove(&key));
            } else if step % 2 == 0 {
                assert_eq!(map.insert(key, step), tree.insert(key, step));
            } else {
                assert_eq!(map.or_default(key), tree.entry(key).or_default());
            }
            assert!(map.range(key..=key + 9).eq(tree.range(key..=key + 9)));
            assert!(map.range(..key).rev().eq(tree.range(..key).rev()));
            assert_eq!(map.first_key(), tree.keys().next());
            assert_eq!(to_bytes(&map), to_bytes(&tree));
        }
    }
}
