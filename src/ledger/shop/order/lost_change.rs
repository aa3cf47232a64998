//! The changes that a restore has lost. The operator repeats them, and so do the shop's callbacks.
//!
//! A shop refunds the surcharge of a refused change, so no repeat may be refused:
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
use crate::holds::record::HoldOperation;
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
        self.known_operation(&head.record, &change.key).1.is_none().then_some(head)
    }

    /// Returns the obstacle of a change. A pause of the book is none.
    #[doc(hidden)]
    pub fn obstacle_of(&self, change: &ChangeOrder) -> Option<ChangeObstacle> {
        let head = self.order_without(change)?;
        let order = head.order()?;
        let choice = change.lines.iter().position(|line| self.leaves_choice(&change.tenant, line));
        let refusal = self.plan_change(order, change).err();
        if refusal.as_ref().is_some_and(|it| it.lacks_facts()) {
            return None;
        }
        // A refusal that is not final is no verdict, and says more.
        let choice = choice.filter(|_| change.is_final || refusal.is_none());
        if self.is_sold_by_substitute(&head) {
            return Some(ChangeObstacle::OtherId);
        } else if let Some(line) = choice.filter(|_| head.item.record.mode == Mode::Paused) {
            return Some(ChangeObstacle::LostChoice { line });
        }
        let Answer::Refused(why) = *refusal? else { return None };
        let is_pause = matches!(why.without_line(), Refusal::ItemPaused { .. });
        if !is_pause {
            return Some(ChangeObstacle::Refused(why));
        }
        let is_open = head.item.record.mode == Mode::Open;
        (is_open && self.tenant_awaits_reopening(&change.tenant))
            .then_some(ChangeObstacle::Reopened)
    }

    fn leaves_choice(&self, tenant: &str, line: &WholeLine) -> bool {
        let item = self.named(NameRef { tenant, item: &line.item });
        let is_hall = item.is_some_and(|(key, _)| self.buckets_of(key).any(|it| it.hall.is_some()));
        line.items().count() > 1 || (is_hall && !matches!(line.choice, Some(UnitChoice::Named(_))))
    }

    /// Returns whether `change` is another form of the change that has acted under its `key`.
    pub(crate) fn repeats_change(
        &self,
        order: OrderRef<'_>,
        change: &ChangeOrder,
        key: u128,
    ) -> bool {
        let HoldRef { record, item: book, .. } = order.head;
        let is_old = self.recovered_at().is_some_and(|at| record.placed_at <= at.0);
        let has_lost_id = change.returns.iter().any(|returned| {
            let LineSelector::Hold(id) = &returned.line else { return false };
            self.hold(id, &change.tenant).is_err()
        });
        let has_choice = change.lines.iter().any(|line| self.leaves_choice(&change.tenant, line));
        let has_two_forms = has_lost_id || has_choice || book.record.mode == Mode::Paused;
        if !(has_two_forms && (is_old || record.is_recorded_sale())) {
            return false;
        }
        // An order keeps the receipts of all its changes, in their sequence.
        let acted = record.operations.iter().filter(|receipt| {
            matches!(receipt.arguments, HoldOperation::Change { is_refused: false, .. })
        });
        let Some((number, _)) = (1..).zip(acted).find(|(_, it)| it.key == key) else {
            return false;
        };
        let mut lines = Vec::from_iter(order.holds(self));
        let is_whole = lines.len() == order.line_count();
        lines.retain(|HoldRef { record, .. }| {
            !record.is_part() && record.parts.get().is_some_and(|AddedBy(it)| it == number)
        });
        let is_requested = |HoldRef { record, item, .. }: &HoldRef<'_>| {
            let mut alike = change.lines.iter().filter(|line| line.quantity == record.quantity);
            alike.any(|line| line.items().any(|name| name == item.record.name.item))
        };
        lines.iter().all(is_requested) && (lines.len() == change.lines.len() || !is_whole)
    }
}
