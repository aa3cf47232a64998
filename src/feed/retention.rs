//! Works out how far back the members' events reach together.

use super::peers::KeptSpans;
use crate::ledger::NodeId;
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
    fn only_a_node_with_events_of_its_own_is_missed() {
        let mut members =
            [(NodeId(1), Some(kept(&[(0, 50)]))), (NodeId(2), Some(kept(&[(20, 51)])))];
        assert_eq!(loss_warning(&members, NodeId(2), 1), None);
        assert!(loss_warning(&members, NodeId(1), 1).is_some_and(|it| it.contains("1 has older")));
        members[0].1 = None;
        assert!(loss_warning(&members, NodeId(1), 1).is_some_and(|it| it.contains("may have")));
    }
}
