//! An operator's transfer between buckets, applied once per key.
//!
//! Cumulative counters cannot distinguish a manual transfer from an automatic one, so a manual
//! transfer leaves a receipt. [`Change::Move`] stores it on the donor's shard, in the entry that
//! sends the units. If the home shard is another one, [`Change::Claim`] first binds the key there,
//! so the key cannot be reused with another donor. The total never changes. A refusal leaves no
//! receipt at the donor.

use super::move_stock::MoveStock;
use super::prelude::*;
use super::send_stock::SendPlan;
use crate::holds::item::adjustments::RecordedChange;

/// The prefix of a move's key in its stored receipt.
const MOVES: &str = "move/";
/// The prefix in the index of keys. An adjustment's key may begin with [`MOVES`], but not with NUL.
pub(crate) const MOVES_INDEXED: &str = "\0move/";

impl AdjustmentRecord {
    /// Returns the receipt's key in the item's in-memory index.
    pub(crate) fn index_key(&self) -> String {
        if self.transfer().is_some()
            && let Some(key) = self.key.strip_prefix(MOVES)
        {
            return [MOVES_INDEXED, key].concat();
        }
        self.key.clone()
    }

    fn transfer(&self) -> Option<&SendStock> {
        let RecordedChange::Total(change) = &self.change else { return None };
        move_of(change)
    }
}

pub(crate) fn move_of(change: &Change) -> Option<&SendStock> {
    if let Change::Claim(send) | Change::Move(send) = change { Some(send) } else { None }
}

/// Returns the first field in which a retry differs from its receipt.
fn differs(send: &SendStock, known: &AdjustmentRecord) -> Option<&'static str> {
    let Some(was) = known.transfer() else { return Some("from") };
    let fields = [
        ("from", send.from.bucket != was.from.bucket),
        ("to", send.to != was.to),
        ("quantity", send.quantity != was.quantity),
    ];
    fields.into_iter().find(|(_, differs)| *differs).map(|(field, _)| field)
}

impl Ledger {
    /// Finds the receipt for `key`. Refuses if the receipt is for a different transfer.
    fn known_move<'a>(
        &self,
        item: &'a StoredItem,
        key: &str,
        send: &SendStock,
    ) -> Checked<Option<&'a AdjustmentRecord>> {
        let known = self.known_adjustment(item, MOVES_INDEXED, key);
        check_retry(known.and_then(|known| differs(send, known)))?;
        Ok(known)
    }

    pub(crate) fn check_claim(&self, adjust: &Adjust, send: &SendStock) -> Checked<()> {
        validate::quantity("quantity", send.quantity)?;
        let (key, item) = self.item_at_home(&adjust.name)?;
        if send.from.item_ref() != key || item.placement(send.from.bucket).is_none() {
            return refuse(Refusal::ItemNotFound);
        }
        match self.known_move(item, &adjust.key, send)? {
            Some(_) => answer_now(Answer::Noted),
            None => {
                let is_dormant = item.is_dormant(BucketRef { bucket: send.to, ..send.from });
                require(!is_dormant, "to", "must be 0, because the item is collapsed")
            }
        }
    }

    /// Checks a manual transfer at the donor. Returns the send, with `if_sent` filled in.
    pub(crate) fn check_manual_move(
        &self,
        adjust: &Adjust,
        send: &SendStock,
    ) -> Checked<(SendStock, SendPlan)> {
        validate::quantity("quantity", send.quantity)?;
        let Some(bucket) = self.buckets.get(&send.from) else { return refuse(Refusal::NotOwner) };
        let item = self.live_item(send.from.item_ref());
        let Some(item) = item.filter(|item| item.record.name == adjust.name) else {
            return refuse(Refusal::NotOwner);
        };
        let pair = bucket.stock.pair(send.to);
        let known = self.known_move(item, &adjust.key, send)?;
        if let Some(RecordedChange::Total(Change::Move(was))) = known.map(|it| &it.change) {
            return answer_now(Answer::Moved {
                sent: was.if_sent.saturating_add(was.quantity),
                sent_in_all: pair.sent,
                floor_sent: pair.floor_sent,
                replayed: true,
            });
        }
        let send = SendStock { if_sent: pair.sent, ..*send };
        let check = if self.is_local_transfer(&send) { MoveStock::check } else { SendStock::check };
        Ok((send, check(&send, self)?))
    }

    /// Sends the units and stores the receipt.
    pub(crate) fn apply_manual_move(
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

    pub(crate) fn remember_move(&mut self, adjust: &Adjust, change: Change) {
        let Some(send) = move_of(&change) else { return };
        let key = send.from.item_ref();
        self.touch_item(key);
        let receipt = Adjust { key: [MOVES, &adjust.key].concat(), change, ..adjust.clone() };
        self.remember_adjustment(key, &receipt, None);
    }

    /// Returns whether the receiver is on this shard, so one entry can complete the transfer.
    fn is_local_transfer(&self, send: &SendStock) -> bool {
        self.buckets.contains_key(&BucketRef { bucket: send.to, ..send.from })
    }
}
