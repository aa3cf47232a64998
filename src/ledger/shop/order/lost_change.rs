//! The changes that a restore has lost. The operator repeats them, and so do the shop's callbacks.
//!
//! A shop refunds the surcharge of a change that is refused for good. The buyer has paid for a lost
//! change, so its repeat must get an answer that allows no refund:
//!
//! | the repeat | gets |
//! |---|---|
//! | has the old id of a lost order | `order-lost`, which is no verdict |
//! | would choose its item or seats again, in a paused book | `item-paused` |
//! | would get a final refusal, while the restore's pause lasts | `item-paused` |
//! | has a key that has acted with the chosen units or the new ids | a replay |

use super::change::AddedBy;
use super::typed::OrderRef;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::record::{HoldOperation, HoldRecord};
use crate::shop::cart::WholeLine;
use crate::shop::seats::UnitChoice;
use crate::{Answer, ChangeOrder, Ledger, LineSelector, Mode, NameRef, Refusal};

/// The reason why a change under an unused key cannot act on a restored cluster.
#[derive(Debug, PartialEq, Eq)]
pub enum ChangeObstacle {
    /// The order was recorded under another id.
    OtherId,
    /// Only the shop knows the item or the seats that this line had got.
    LostChoice {
        line: usize,
    },
    /// The orders were resumed, while an item of the change is still paused.
    Reopened,
    Refused(Refusal),
}

impl Ledger {
    /// Returns the order of a change, unless it has a receipt of the change's key.
    pub(crate) fn order_without(&self, change: &ChangeOrder) -> Option<HoldRef<'_>> {
        let head = self.hold(&change.order, &change.tenant).ok()?;
        let (_, receipt) = self.known_operation(&head.record, &change.key);
        receipt.is_none().then_some(head)
    }

    /// Returns the obstacle of a change. A pause of the book is not an obstacle.
    pub fn obstacle_of(&self, change: &ChangeOrder) -> Option<ChangeObstacle> {
        let head = self.order_without(change)?;
        let refusal = self.plan_change(head.order()?, change).err();
        if refusal.as_ref().is_some_and(|answer| answer.lacks_facts()) {
            return None;
        }
        if self.is_sold_by_substitute(&head) {
            return Some(ChangeObstacle::OtherId);
        }

        // A refusal that is not final is no verdict, and tells the caller more than `LostChoice`.
        let prefers_refusal = refusal.is_some() && !change.is_final;
        let book_mode = head.item.record.mode;
        if book_mode == Mode::Paused
            && !prefers_refusal
            && let Some(line) = self.first_line_with_choice(change)
        {
            return Some(ChangeObstacle::LostChoice { line });
        }

        let refusal = refusal.filter(|answer| !change.may_borrow(answer, self));
        let Answer::Refused(why) = *refusal? else { return None };
        if !matches!(why.without_line(), Refusal::ItemPaused { .. }) {
            return Some(ChangeObstacle::Refused(why));
        }
        if book_mode == Mode::Open && self.tenant_awaits_reopening(&change.tenant) {
            return Some(ChangeObstacle::Reopened);
        }
        None
    }

    fn first_line_with_choice(&self, change: &ChangeOrder) -> Option<usize> {
        change.lines.iter().position(|line| self.leaves_choice(&change.tenant, line))
    }

    /// Returns whether a line lets the ledger choose its item or its seats.
    fn leaves_choice(&self, tenant: &str, line: &WholeLine) -> bool {
        if line.items().count() > 1 {
            return true;
        }
        let Some((item, _)) = self.named(NameRef { tenant, item: &line.item }) else {
            return false;
        };
        let has_seats = self.buckets_of(item).any(|bucket| bucket.hall.is_some());
        let names_seats = matches!(line.choice, Some(UnitChoice::Named(_)));
        has_seats && !names_seats
    }

    /// Returns whether `change` is another form of the change that has acted under its `key`.
    ///
    /// After a restore, the operator may repeat a change with the chosen units and the new ids,
    /// while the shop repeats its first request. The two differ, but append the same lines.
    pub(crate) fn repeats_change(
        &self,
        order: OrderRef<'_>,
        change: &ChangeOrder,
        key: u128,
    ) -> bool {
        let record = &order.head.record;
        let predates_restore = self.recovered_at().is_some_and(|at| record.placed_at <= at.0);
        if !predates_restore && !record.is_recorded_sale() {
            return false;
        }
        if !self.may_have_two_forms(order, change) {
            return false;
        }
        let Some(number) = number_of_change(record, key) else { return false };

        let mut lines = Vec::from_iter(order.holds(self));
        let lacks_line = lines.len() != order.line_count();
        lines.retain(|line| was_requested_by(&line.record, number));
        if !lines.iter().all(|line| asks_for(change, line)) {
            return false;
        }
        // A line that this shard lacks may be one of the change's.
        lacks_line || lines.len() == change.lines.len()
    }

    /// Returns whether the operator's and the shop's request for this change can differ.
    fn may_have_two_forms(&self, order: OrderRef<'_>, change: &ChangeOrder) -> bool {
        let has_lost_id = change.returns.iter().any(|returned| {
            let LineSelector::Hold(id) = &returned.line else { return false };
            self.hold(id, &change.tenant).is_err()
        });
        let has_choice = self.first_line_with_choice(change).is_some();
        let is_book_paused = order.head.item.record.mode == Mode::Paused;
        has_lost_id || has_choice || is_book_paused
    }
}

/// Returns the number of the change that has acted under `key`, as [`AddedBy`] stores it.
fn number_of_change(head: &HoldRecord<'_>, key: u128) -> Option<u8> {
    // An order keeps the receipts of all its changes, in their sequence.
    let acted = head.operations.iter().filter(|receipt| {
        matches!(receipt.arguments, HoldOperation::Change { is_refused: false, .. })
    });
    let (number, _) = (1..).zip(acted).find(|(_, receipt)| receipt.key == key)?;
    Some(number)
}

/// Returns whether the change with this number has added a line, other than as a bundle's part.
fn was_requested_by(line: &HoldRecord<'_>, number: u8) -> bool {
    !line.is_part() && line.parts.get().is_some_and(|AddedBy(change)| change == number)
}

/// Returns whether one of a change's lines has the quantity of `line`, and allows its item.
fn asks_for(change: &ChangeOrder, line: &HoldRef<'_>) -> bool {
    change.lines.iter().any(|requested| {
        requested.quantity == line.record.quantity
            && requested.items().any(|item| item == line.item.record.name.item)
    })
}
