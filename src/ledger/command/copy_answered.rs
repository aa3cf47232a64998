//! Records a copy's state on the home shard. Stale and repeated reports change nothing.

use super::prelude::*;

/// Reports a copy's state (home shard).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyAnswered {
    /// The item.
    pub item: ItemRef,
    /// The copy's shard.
    pub shard: ShardId,
    /// The reported state.
    pub state: CopyState,
}

/// The state of a shard's copy of an item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyState {
    /// The copy exists.
    Applied {
        /// The revision.
        revision: u64,
        /// Whether the item is open, paused or closed.
        mode: Mode,
        /// The units on the copy's shard that prevent a deletion (`holds/item/deletion.rs`).
        held: u64,
        /// Whether a broken invariant has paused the copy.
        broken: bool,
    },
    /// The copy is deleted.
    Erased,
}

impl Handler for CopyAnswered {
    type Plan = (ItemRef, usize);

    fn destination(answered: &Self) -> Destination<'_> {
        Destination::Item(answered.item)
    }

    fn check(answered: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let key = answered.item;
        if ledger.homes().rule.is_implied() {
            ledger.check_shard(key.home)?;
        }
        let noted = || answer_now(Answer::Noted);
        let Some(item) = ledger.items.get(&key) else { return noted() };
        let Some(home) = &item.record.home else { return refuse(Refusal::NotOwner) };
        let found = home.copies.iter().enumerate().find(|(_, copy)| copy.shard == answered.shard);
        let Some((at, copy)) = found else { return noted() };
        let is_newer = match answered.state {
            CopyState::Erased => item.record.retired,
            CopyState::Applied { revision, held, broken, .. } => {
                let differs = held != copy.held || broken != copy.broken;
                let newer = revision > copy.revision || (revision == copy.revision && differs);
                newer && revision <= home.config && !item.record.retired
            }
        };
        if is_newer { Ok((key, at)) } else { noted() }
    }

    fn apply(answered: &Self, (key, at): Self::Plan, ledger: &mut Ledger) -> Answer {
        let Some(item) = ledger.touch_item(key) else { return Answer::Noted };
        let Some(home) = &mut item.record.home else { return Answer::Noted };
        match answered.state {
            CopyState::Erased => drop(home.copies.remove(at)),
            CopyState::Applied { revision, held, broken, .. } => {
                home.copies[at] = CopyView { shard: answered.shard, revision, held, broken };
            }
        }
        let gone = item.record.retired && home.copies.is_empty();
        if gone && ledger.buckets_of(key).next().is_none() {
            ledger.erase_item(key);
        }
        Answer::Noted
    }
}
