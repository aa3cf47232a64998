//! Stock that an operator moves by hand: once per key.
//!
//! The running totals of a pair say how much ever moved, and not whether one move was among it: a
//! pull in between looks the same. So a move by hand leaves a receipt. The giving bucket's ledger
//! remembers the key in the entry that sends the units; an item's home, when that is another
//! ledger, has remembered before what the key stands for, so that the key cannot stand for another
//! move from another bucket. Promises: the total stays; a refusal of the giving bucket leaves no
//! receipt there.

use super::move_stock::MoveStock;
use super::prelude::*;
use super::send_stock::SendPlan;

/// The prefix of a move's key in its stored receipt.
const MOVES: &str = "move/";
/// Its prefix in the index of keys. An adjustment's key may begin with [`MOVES`], but not with NUL.
pub(crate) const MOVES_INDEXED: &str = "\0move/";

impl AdjustmentRecord {
    /// Returns the key under which its item finds it in memory.
    pub(crate) fn index_key(&self) -> String {
        match move_of(&self.change).and(self.key.strip_prefix(MOVES)) {
            Some(key) => [MOVES_INDEXED, key].concat(),
            None => self.key.clone(),
        }
    }
}

/// The move that a change stands for.
pub(crate) fn move_of(change: &Change) -> Option<&SendStock> {
    if let Change::Claim(send) | Change::Move(send) = change { Some(send) } else { None }
}

/// The first field in which a move, asked again, differs from what its key stands for.
fn differs(send: &SendStock, known: &AdjustmentRecord) -> Option<&'static str> {
    let Some(was) = move_of(&known.change) else { return Some("from") };
    let fields = [
        ("from", send.from.bucket != was.from.bucket),
        ("to", send.to != was.to),
        ("quantity", send.quantity != was.quantity),
    ];
    fields.into_iter().find(|(_, differs)| *differs).map(|(field, _)| field)
}

impl Ledger {
    /// What is known of a move's key here: `None` nothing; its receipt when it is the same move.
    fn known_move<'a>(
        &self,
        item: &'a StoredItem,
        key: &str,
        send: &SendStock,
    ) -> Checked<Option<&'a AdjustmentRecord>> {
        let Some(known) = self.known_adjustment(item, MOVES_INDEXED, key) else {
            return Ok(None);
        };
        check_retry(differs(send, known))?;
        Ok(Some(known))
    }

    pub(in crate::ledger) fn check_claim(&self, adjust: &Adjust, send: &SendStock) -> Checked<()> {
        validate::key(&adjust.key)?;
        validate::quantity("quantity", send.quantity)?;
        let (key, item) = self.item_at_home(&adjust.name)?;
        if (send.from.home, send.from.item) != key || item.placement(send.from.bucket).is_none() {
            return refuse(Refusal::ItemNotFound);
        }
        match self.known_move(item, &adjust.key, send)? {
            Some(_) => answer_now(Answer::Noted),
            None => Ok(()),
        }
    }

    /// Judges a move at the giving bucket; the send as it will be done, with what the pair has sent
    /// until now.
    pub(in crate::ledger) fn check_manual_move(
        &self,
        adjust: &Adjust,
        send: &SendStock,
    ) -> Checked<(SendStock, SendPlan)> {
        validate::key(&adjust.key)?;
        validate::quantity("quantity", send.quantity)?;
        let Some(bucket) = self.buckets.get(&send.from) else { return refuse(Refusal::NotOwner) };
        let key: ItemKey = (send.from.home, send.from.item);
        let item = self.items.get(&key).filter(|item| !item.record.retired);
        let Some(item) = item.filter(|item| item.record.name == adjust.name) else {
            return refuse(Refusal::NotOwner);
        };
        let pair = bucket.pair(send.to);
        let known = self.known_move(item, &adjust.key, send)?;
        if let Some(AdjustmentRecord { change: Change::Move(was), .. }) = known {
            return Err(Box::new(Answer::Moved {
                sent: was.if_sent.saturating_add(was.quantity),
                sent_in_all: pair.sent,
                floor_sent: pair.floor_sent,
                replayed: true,
            }));
        }
        let send = SendStock { if_sent: pair.sent, ..*send };
        let check = if self.is_local_transfer(&send) { MoveStock::check } else { SendStock::check };
        Ok((send, check(&send, self)?))
    }

    /// Sends stock at an operator's word, and remembers the key in the same entry.
    pub(in crate::ledger) fn apply_manual_move(
        &mut self,
        adjust: &Adjust,
        send: SendStock,
        plan: SendPlan,
    ) -> Answer {
        let apply = if self.is_local_transfer(&send) { MoveStock::apply } else { SendStock::apply };
        let sent = apply(&send, plan, self);
        let Answer::Sent { sent, floor_sent } = sent else { return sent };
        self.remember_move(adjust, Change::Move(send));
        Answer::Moved { sent, sent_in_all: sent, floor_sent, replayed: false }
    }

    pub(in crate::ledger) fn remember_move(&mut self, adjust: &Adjust, change: Change) {
        let Some(send) = move_of(&change) else { return };
        let key: ItemKey = (send.from.home, send.from.item);
        self.touch_item(key);
        let receipt = Adjust { key: [MOVES, &adjust.key].concat(), change, ..adjust.clone() };
        self.remember_adjustment(key, &receipt, None);
    }

    /// Whether the receiver lives here too: all three steps are one entry then.
    fn is_local_transfer(&self, send: &SendStock) -> bool {
        self.buckets.contains_key(&BucketRef { bucket: send.to, ..send.from })
    }
}
