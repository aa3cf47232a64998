//! Works out how far back the members' events reach together.

use holdfast_ledger::NodeId;
use holdfast_ledger::events::EventCursor;

use super::peers::KeptSpans;
use crate::storage::events::EntrySpan;

/// Returns the index after which the members have every event of a shard, up to the newest. Returns
/// `None` if no member records events.
pub(super) fn complete_after<'a>(
    members: impl IntoIterator<Item = &'a KeptSpans>,
    shard: usize,
) -> Option<u64> {
    let spans = members.into_iter().filter_map(|kept| kept.get(shard)).flatten();
    EntrySpan::merged(spans.copied().collect()).last().map(|span| span.after)
}

/// Returns the index after which each member alone has every event of a shard.
pub(super) fn kept_by_each(members: &[(NodeId, Option<KeptSpans>)], shard: usize) -> u64 {
    let starts = members.iter().filter_map(|(_, spans)| complete_after(spans, shard));
    starts.max().unwrap_or(0)
}

/// The positions, by shard, that the members can serve only with one of them.
#[derive(Debug)]
pub(super) struct EventLoss(Vec<LostPositions>);

#[derive(Debug)]
struct LostPositions {
    from: u64,
    /// `None` while no other member has applied an entry: its checkpoint is not known yet.
    until: Option<u64>,
}

impl EventLoss {
    /// The loss is empty if no other member records events: no cursor can avoid it then.
    pub(super) fn without(
        members: &[(NodeId, Option<KeptSpans>)],
        leaving: NodeId,
        shards: usize,
    ) -> EventLoss {
        let others = members.iter().filter(|(node, _)| *node != leaving).map(|(_, spans)| spans);
        if others.clone().all(|spans| spans.as_ref().is_some_and(Vec::is_empty)) {
            return EventLoss(Vec::new());
        }
        let lost = |shard: usize| {
            let has_begun = |spans: &&KeptSpans| {
                spans.get(shard).and_then(|kept| kept.last()).is_some_and(|span| span.through > 0)
            };
            let from = complete_after(members.iter().flat_map(|(_, spans)| spans), shard);
            let until = complete_after(others.clone().flatten().filter(has_begun), shard);
            LostPositions { from: from.unwrap_or(0), until }
        };
        EventLoss((0..shards).map(lost).collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(|lost| !lost.contains(lost.from))
    }

    pub(super) fn is_known(&self) -> bool {
        self.0.iter().all(|lost| lost.until.is_some())
    }

    /// Returns whether the loss makes a cursor expire.
    pub(super) fn expires(&self, cursor: &EventCursor) -> bool {
        self.0.iter().zip(&cursor.shards).any(|(lost, position)| lost.contains(position.index))
    }
}

impl LostPositions {
    fn contains(&self, index: u64) -> bool {
        index >= self.from && self.until.is_none_or(|until| index < until)
    }
}

/// Returns a warning if the cluster keeps fewer events without `leaving`, or may do so.
pub(super) fn loss_warning(
    members: &[(NodeId, Option<KeptSpans>)],
    leaving: NodeId,
    shards: usize,
) -> Option<String> {
    let (_, own) = members.iter().find(|(node, _)| *node == leaving)?;
    let others = members.iter().filter(|(node, _)| *node != leaving);
    let others = others.filter_map(|(_, spans)| spans.as_ref());
    let is_shortened = |shard: &usize| {
        let remaining = complete_after(others.clone(), *shard);
        match own {
            Some(own) => complete_after(others.clone().chain([own]), *shard)
                .is_some_and(|now| remaining.is_none_or(|then| now < then)),
            None => remaining.is_some_and(|after| after > 0),
        }
    };
    let shortened: Vec<_> = (0..shards).filter(is_shortened).map(|at| at.to_string()).collect();
    let has = if own.is_some() { "has" } else { "does not answer and may have" };
    let noun = if shortened.len() == 1 { "shard" } else { "shards" };
    (!shortened.is_empty()).then(|| {
        format!(
            "node {leaving} {has} older events of {noun} {} than the other nodes: a consumer that \
             has not read them will get 410 and need a snapshot",
            shortened.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(spans: &[(u64, u64)]) -> KeptSpans {
        vec![spans.iter().map(|&(after, through)| EntrySpan { after, through }).collect()]
    }

    #[test]
    fn members_fill_each_others_holes() {
        let (one, two) = (kept(&[(0, 10), (20, 50)]), kept(&[(5, 30), (40, 49)]));
        assert_eq!(complete_after([&one], 0), Some(20));
        assert_eq!(complete_after([&one, &two], 0), Some(0));
        assert_eq!(complete_after([&Vec::new()], 0), None);
    }

    #[test]
    fn cursors_before_the_start_of_a_new_member_expire_without_the_old_one() {
        let expired = |newcomer: (u64, u64)| {
            let members =
                [(NodeId(1), Some(kept(&[(5, 50)]))), (NodeId(2), Some(kept(&[newcomer])))];
            let loss = EventLoss::without(&members, NodeId(1), 1);
            let expires = |at| loss.expires(&format!("c1.00009f2c.{at}").parse().expect("valid"));
            (kept_by_each(&members, 0), [4, 19, 20].map(expires), loss.is_empty())
        };
        assert_eq!(expired((20, 50)), (20, [false, true, false], false));
        assert_eq!(expired((0, 50)), (5, [false, false, false], true));
        assert_eq!(expired((0, 0)), (5, [false, true, true], false));
    }

    #[test]
    fn only_a_node_with_events_of_its_own_is_missed() {
        let mut members =
            [(NodeId(1), Some(kept(&[(0, 50)]))), (NodeId(2), Some(kept(&[(20, 51)])))];
        assert_eq!(loss_warning(&members, NodeId(2), 1), None);
        assert!(loss_warning(&members, NodeId(1), 1).is_some_and(|it| it.contains("1 has older")));
        members[0].1 = None;
        assert!(loss_warning(&members, NodeId(1), 1).is_some_and(|it| it.contains("may have")));
    }
}
