//! Adds a buyer's filed holds to the steps of a search of memory (`query/search.rs`).
//!
//! A large catalogue takes many steps, and one lookup serves them all. Its result stays complete
//! until the next volume is made, because a row can otherwise only leave history.

use super::{FiledHit, HistoryView, IndexRange, RowStatus};
use crate::{BucketId, FoundHolds, HoldSearch, HoldState, SearchPoint};

/// The candidates of a search, from the position of their lookup on.
#[derive(Debug)]
pub struct FiledHolds {
    /// The number of the next volume at the lookup.
    end: u32,
    hits: Vec<(SearchPoint, FiledHit)>,
    /// The position of the first candidate that is left out.
    next: Option<SearchPoint>,
}

impl FiledHolds {
    /// Begins a lookup in this state of history.
    pub fn new(history: HistoryView<'_>) -> FiledHolds {
        FiledHolds { end: history.end(), hits: Vec::new(), next: None }
    }

    /// Keeps `limit` of the lookup's first `limit + 1` candidates.
    pub fn with(self, hits: &[FiledHit], limit: usize) -> FiledHolds {
        let point = |hit: &FiledHit| Some(hit.decode()?.0.search_point());
        let kept = hits.iter().take(limit).filter_map(|hit| Some((point(hit)?, hit.clone())));
        FiledHolds { hits: kept.collect(), next: hits.get(limit).and_then(point), ..self }
    }

    /// Returns the candidates for a later step, unless that needs a new lookup.
    pub fn reused(&self, history: HistoryView<'_>, from: &SearchPoint) -> Option<Self> {
        let is_filed = |(_, hit): &&(SearchPoint, FiledHit)| {
            matches!(history.status_of(hit.place.row, history.point()), RowStatus::Filed(_))
        };
        let hits = self.hits.iter().filter(|(point, _)| from <= point).filter(is_filed);
        (self.end == history.end() && self.next.as_ref().is_none_or(|next| from < next)).then(
            || FiledHolds { end: self.end, hits: hits.cloned().collect(), next: self.next.clone() },
        )
    }
}

impl HistoryView<'_> {
    /// Returns the candidates for the rest of a search, unless it can find no filed hold.
    pub fn range_of_search(self, search: HoldSearch<'_>, from: &SearchPoint) -> Option<IndexRange> {
        let is_open = matches!(search.state, Some(HoldState::Held | HoldState::Waiting));
        let buyer = search.buyer.filter(|_| !is_open && !search.only_unshipped)?;
        let first = search.item.map(|it| SearchPoint { item: it.into(), ..SearchPoint::default() });
        let end = first.clone().map(|first| SearchPoint { bucket: BucketId(u16::MAX), ..first });
        let from = first.as_ref().map_or(from, |first| first.max(from));
        Some(self.terms().holds((search.tenant, buyer), from, end.as_ref()))
    }

    /// Completes a step with its candidates. It ends where either source does.
    pub fn merge_step(
        self,
        search: HoldSearch<'_>,
        FoundHolds { mut holds, next }: FoundHolds,
        filed: &FiledHolds,
    ) -> FoundHolds {
        let next = next.into_iter().chain(filed.next.clone()).min();
        let is_in_step = |point: &SearchPoint| next.as_ref().is_none_or(|next| point < next);
        holds.retain(|hold| is_in_step(&search.point_of(hold)));
        let hits = filed.hits.iter().filter(|(point, _)| is_in_step(point));
        let views = hits.filter_map(|(_, hit)| Some(*self.ledger.view_of(&self.record_of(hit)?)));
        holds.extend(views.filter(|hold| {
            (&*hold.name.tenant, hold.buyer.as_deref()) == (search.tenant, search.buyer)
                && search.item.is_none_or(|item| item == hold.name.item)
                && search.state.is_none_or(|state| state == hold.state)
        }));
        holds.sort_by_cached_key(|hold| search.point_of(hold));
        FoundHolds { holds, next }
    }
}
