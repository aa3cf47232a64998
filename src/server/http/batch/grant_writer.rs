//! Serialises the grants of a batch directly into the response body.
//!
//! A batch holds up to a thousand grants that share most of their fields. A test checks that the
//! hold equals the serialisation of its `HoldBody` byte for byte.

use std::sync::Arc;

use holdfast_ledger::{CommitPoint, HoldTerms, PlaceRef, Placed};

use crate::http::access::positions::Positions;
use crate::http::holds::{HoldAction, HoldResult};
use crate::http::response::raw_json::{number, text, time};

/// Serialises grants and caches the fragments that consecutive grants share.
#[derive(Debug)]
pub(crate) struct GrantWriter {
    positions: Positions,
    item: (String, Vec<u8>),
    /// By shard, because a batch over many items alternates between their log entries.
    entries: [CachedEntry; 16],
}

#[derive(Debug, Default)]
struct CachedEntry {
    terms: Option<CachedTerms>,
    commit: (Option<CommitPoint>, Vec<u8>),
}

/// The serialised terms of the previous hold.
#[derive(Debug)]
struct CachedTerms {
    of: Arc<HoldTerms>,
    written: Vec<u8>,
}

impl CachedTerms {
    fn new(of: &Arc<HoldTerms>, positions: Positions) -> CachedTerms {
        let mut out = b",\"region\":".to_vec();
        text(&of.region, &mut out);
        out.extend_from_slice(b",\"placed_at\":");
        time(of.placed_at, &mut out);
        out.extend_from_slice(b",\"expires_at\":");
        time(of.expires_at, &mut out);
        out.extend_from_slice(b",\"expires_in_ms\":");
        number(of.expires_at.0.saturating_sub(of.placed_at.0), &mut out);
        out.extend_from_slice(b",\"extends_left\":");
        number(u64::from(of.extends_left), &mut out);
        out.extend_from_slice(b",\"revision\":");
        number(positions.index(of.revision).visible(), &mut out);
        CachedTerms { of: Arc::clone(of), written: out }
    }

    fn matches(&self, terms: &Arc<HoldTerms>) -> bool {
        Arc::ptr_eq(&self.of, terms) || self.of == *terms
    }
}

impl GrantWriter {
    pub(crate) fn new(positions: Positions) -> GrantWriter {
        GrantWriter { positions, item: Default::default(), entries: Default::default() }
    }

    /// Writes the result of a placement that made a hold.
    pub(crate) fn write(
        &mut self,
        place: PlaceRef<'_>,
        placed: &Placed,
        commit: Option<&CommitPoint>,
        out: &mut Vec<u8>,
    ) {
        let (item, written) = &mut self.item;
        if item != place.name.item {
            place.name.item.clone_into(item);
            written.clear();
            written.extend_from_slice(b"\",\"item\":");
            text(item, written);
            written.extend_from_slice(b",\"state\":\"held\",\"quantity\":");
        }
        out.extend_from_slice(b"{\"status\":201,\"hold\":{\"id\":\"");
        out.extend_from_slice(placed.id.text().as_bytes());
        out.extend_from_slice(written);
        number(place.quantity, out);
        out.extend_from_slice(b",\"sold\":0");
        if let Some(buyer) = place.buyer {
            out.extend_from_slice(b",\"buyer\":");
            text(buyer, out);
        }
        let shard = commit.map_or(0, |commit| usize::from(commit.shard.0)) % self.entries.len();
        let entry = &mut self.entries[shard];
        let known = entry.terms.take().filter(|terms| terms.matches(&placed.terms));
        let terms = known.unwrap_or_else(|| CachedTerms::new(&placed.terms, self.positions));
        let terms = entry.terms.insert(terms);
        out.extend_from_slice(&terms.written);
        if let Some(reference) = place.reference {
            out.extend_from_slice(b",\"reference\":");
            text(reference, out);
        }
        out.push(b'}');
        self.write_commit(commit.copied(), out);
        out.push(b'}');
    }

    /// Writes the result of a placed or confirmed cart. Returns false if it is no usual one.
    pub(crate) fn write_cart(
        &mut self,
        done: &HoldResult,
        commit: Option<CommitPoint>,
        out: &mut Vec<u8>,
    ) -> bool {
        let Some(cart) = done.cart_writer(self.positions) else {
            return false;
        };
        out.extend_from_slice(b"{\"status\":");
        number(done.status.as_u16().into(), out);
        self.write_commit(commit, out);
        out.extend_from_slice(b",\"hold\":");
        cart.write(done.action == HoldAction::Place, out);
        out.push(b'}');
        true
    }

    #[inline]
    fn write_commit(&mut self, commit: Option<CommitPoint>, out: &mut Vec<u8>) {
        let Some(commit) = self.positions.commit(commit) else { return };
        let entry = &mut self.entries[usize::from(commit.shard.0) % self.entries.len()];
        if entry.commit.0 != Some(commit) {
            entry.commit = (Some(commit), format!(",\"commit\":\"{commit}\"").into_bytes());
        }
        out.extend_from_slice(&entry.commit.1);
    }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::PlaceOptions;
    use holdfast_ledger::{HoldId, LeaderId, LogIndex, NameRef, NodeId, ShardId, UnixMs};

    use super::*;
    use crate::http::holds::bodies::HoldBody;

    #[test]
    fn a_grant_is_written_as_its_result_serialises() {
        let name = NameRef { tenant: "t", item: "say \"ticket\\1\"" };
        let plain = PlaceRef {
            name,
            region: None,
            buyer: None,
            key: "k",
            quantity: 1,
            ttl_ms: None,
            reference: None,
            options: PlaceOptions::none(),
        };
        let escaped = PlaceRef {
            quantity: (1 << 53) - 1,
            buyer: Some("b\\\""),
            reference: Some("für Ännchen \u{1f3ab} \"q\""),
            ..plain
        };
        let terms = HoldTerms {
            region: "eu \"west\"".into(),
            placed_at: UnixMs(1_777_628_800_123),
            expires_at: UnixMs(1_777_629_400_123),
            extends_left: 12,
            revision: 10,
        };
        let id = HoldId { sequence: 17, ..HoldId::default() };
        let later = HoldTerms { expires_at: UnixMs(1_777_629_400_124), ..terms.clone() };
        let [placed, later] = [terms, later].map(|terms| Placed { id, terms: Arc::new(terms) });
        let leader = LeaderId { term: 7, node: NodeId(3) };
        let commit = CommitPoint { shard: ShardId(2), leader, index: LogIndex(99) };
        for positions in [Positions::Visible, Positions::Hidden] {
            let mut writer = GrantWriter::new(positions);
            for (place, placed, commit) in [
                (plain, &placed, Some(commit)),
                (escaped, &later, None),
                (escaped, &placed, Some(commit)),
            ] {
                let hold = HoldBody::new(placed.expand(place), positions);
                let hold = serde_json::to_string(&hold).expect("our own types serialise");
                let end = positions.commit(commit).map(|at| format!(r#","commit":"{at}""#));
                let mut written = Vec::new();
                writer.write(place, placed, commit.as_ref(), &mut written);
                assert_eq!(
                    String::from_utf8(written).expect("JSON is UTF-8"),
                    format!(r#"{{"status":201,"hold":{hold}{}}}"#, end.unwrap_or_default())
                );
            }
        }
    }
}
