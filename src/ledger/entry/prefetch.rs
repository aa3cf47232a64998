//! What an entry's placements will look up, looked at beforehand.
//!
//! A placement asks two tables that are too large for any cache, and writes behind the records of
//! one of many slots: it would wait for memory several times. The placements of an entry ask for
//! different places, so that memory can be asked for all of them at once: looked at one right after
//! the other, before the first is judged. Promises: changes nothing, and means nothing for any
//! answer.

use crate::ledger::bucket::Bucket;
use crate::ledger::key::hashes::{Trace, terms_hash};
use crate::ledger::{Ledger, NameRef, PlaceRef, ScopeRef};

/// So many placements are looked at before the first of them is judged: what they ask for must
/// still be near when it is the last one's turn.
pub const LOOKED_AT_MAX: usize = 64;

/// What looking at a command has found out, for whoever judges it.
#[derive(Debug, Clone, Copy, Default)]
pub struct Seen(pub(in crate::ledger) Option<Trace>);

/// Names placing keys, each in one way whatever form it comes in: one after the other, since
/// neighbours mostly are of one item.
#[derive(Debug)]
pub struct KeyNames<'l, 'p> {
    ledger: &'l Ledger,
    /// The item and region named last, as they were asked for, and their hash.
    last: Option<(NameRef<'p>, Option<&'p str>, u64)>,
}

impl<'p> KeyNames<'_, 'p> {
    /// Returns a hash of a placing key and all that it is scoped by. Two keys share one with a
    /// chance of 2^-64 at most, and callers cannot make it happen.
    pub fn of(&mut self, scope: ScopeRef<'p>, seen: Seen) -> u64 {
        let ScopeRef { name, region, buyer, key } = scope;
        let terms = match self.last {
            Some((last, of, hash)) if last.is(&name) && of == region => hash,
            Some(_) | None => {
                let default = || self.ledger.default_region(name);
                let hash = terms_hash(name, region.or_else(default).unwrap_or_default());
                self.last = Some((name, region, hash));
                hash
            }
        };
        let own = seen.0.unwrap_or_else(|| self.ledger.trace(buyer, key)).whole;
        terms ^ own
    }
}

impl Ledger {
    /// Begins to name placing keys.
    pub fn key_names<'p>(&self) -> KeyNames<'_, 'p> {
        KeyNames { ledger: self, last: None }
    }

    /// Looks at what placements that are about to be judged will ask for: `seen` has a part for
    /// each item of `places` afterwards, in order. What is no placement is `None`.
    pub fn look_at<'a>(
        &self,
        places: impl Iterator<Item = Option<PlaceRef<'a>>>,
        seen: &mut Vec<Seen>,
    ) {
        let first = self.trace_all(places, seen);
        // Nearly always all are of one item: what others ask for is not looked at.
        let Some(first) = first else { return };
        let Ok((item, _)) = self.item_named(first.name) else { return };
        if let Some(bucket) = self.buckets_of(item).next() {
            bucket.glance_at(|| seen.iter().filter_map(|seen| seen.0.as_ref()));
        }
    }

    /// Finds the traces of placements, as [`Ledger::look_at`] does, and returns the first one.
    pub(in crate::ledger) fn trace_all<'a>(
        &self,
        places: impl Iterator<Item = Option<PlaceRef<'a>>>,
        seen: &mut Vec<Seen>,
    ) -> Option<PlaceRef<'a>> {
        seen.clear();
        let mut first = None;
        for place in places {
            seen.push(Seen(place.map(|place| self.trace(place.buyer, place.key))));
            first = first.or(place);
        }
        first
    }

    /// The trace of a placing key.
    pub(in crate::ledger) fn trace(&self, buyer: Option<&str>, key: &str) -> Trace {
        self.books.tracer.trace(buyer, key)
    }
}

impl Bucket {
    /// Looks at what is known of keys and their buyers, and at where their records would be
    /// written. Each kind in a walk of its own: the fewer steps there are between two looks, the
    /// more of them memory answers at once.
    pub(crate) fn glance_at<'t, T: Iterator<Item = &'t Trace>>(&self, traces: impl Fn() -> T) {
        let slots = || traces().filter_map(|trace| Some((self.slot(trace.slot)?, trace)));
        let buyers = slots().filter(|(slot, trace)| slot.buyers.glance(trace.buyer));
        let keys = slots().filter(|(slot, trace)| slot.index.glance(trace.fragment));
        let ends = slots().map(|(slot, _)| slot.glance_behind());
        std::hint::black_box((buyers.count(), keys.count(), ends.fold(0, usize::wrapping_add)));
    }
}
