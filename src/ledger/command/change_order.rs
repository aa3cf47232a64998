//! Changes a paid order. `shop/order/change.rs` has the effect, and this file the receipt.
//!
//! A plain refusal stores nothing, so an earlier attempt with the same key may still act after it.
//! A *final* change stores its refusal as a void in the book, so any number of refusals leaves the
//! order its room for changes. The void has no cause, so a repeat shows the present one.
//!
//! A line at a dry bucket that has no pool must borrow first. Its refusal is stored only once the
//! node repeats the change with the finding that no other bucket can help.

use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

use super::prelude::*;
use crate::format::page::tagged::is_default;
use crate::format::page::value;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::record::order_parts::RefusedChange;
use crate::holds::record::unit_ids::UnitIds;
use crate::holds::record::{HoldOperation, OperationReceipt};
use crate::shop::cart::WholeLine;
use crate::shop::order::change::{OrderChangePlan, SECOND_ORDER};
use crate::shop::order::typed::{HoldKind, OrderRef};
use crate::shop::order::{Carried, ORDER_LINES_MAX};

/// Returns units of an order's lines and appends further lines: all of it, or nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeOrder {
    pub order: HoldId,
    /// The requesting tenant. Another tenant's order is not found.
    pub tenant: String,
    /// The idempotency key, scope (tenant, order, key).
    pub key: String,
    pub returns: Vec<ChangedUnits>,
    /// The requested lines. The ledger adds the parts of bundles.
    pub lines: Vec<WholeLine>,
    /// Whether a refusal is stored under the key.
    pub is_final: bool,
    /// Whether the caller may record sales, and so repeat a lost change in a paused book.
    pub may_record: bool,
    /// The facts of other shards (`shop/order/carried.rs`).
    #[serde(default, skip_serializing_if = "is_default")]
    pub carried: Option<Box<Carried>>,
    /// The referrals of the new lines (`holds/collapse/referral.rs`).
    #[serde(default, skip_serializing_if = "is_default")]
    pub referrals: Vec<Referral>,
    /// A line for which all of its item's buckets together have too little.
    #[serde(default, skip_serializing_if = "is_default")]
    pub exhausted: Option<DryLine>,
}

/// The sold units that a change gives back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangedUnits {
    pub line: LineSelector,
    pub quantity: u64,
    /// The units by name. `quantity` must be their number.
    pub units: Option<UnitIds>,
    pub write_off: bool,
    pub after_shipment: bool,
}

/// Names a line of an order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LineSelector {
    Item(String),
    Hold(HoldId),
}

/// The effect of a change under a new key.
enum ChangeVerdict {
    Acts {
        plan: Box<OrderChangePlan>,
        receipt: OperationReceipt,
    },
    /// The refusal is stored.
    Ends {
        why: Box<Refusal>,
        receipt: OperationReceipt,
    },
}

impl Handler<Box<ChangeOrder>> for ChangeOrder {
    /// The effect is planned again, once the order is settled.
    type Plan = ();

    fn since(change: &Box<Self>) -> SchemaVersion {
        if change.exhausted.is_some() {
            return SchemaVersion(10);
        }
        let has_facts = change.carried.is_some() || !change.referrals.is_empty();
        if has_facts { SchemaVersion(9) } else { SchemaVersion(8) }
    }

    fn destination(change: &Box<Self>) -> Destination<'_> {
        Destination::of_hold(&change.order, &change.tenant)
    }

    fn scope(change: &Box<Self>) -> Scope<'_> {
        Scope::Hold { hold: &change.order, key: &change.key }
    }

    fn check(change: &Box<Self>, ledger: &Ledger) -> Checked<()> {
        validate::name("tenant", &change.tenant)?;
        validate::key(&change.key)?;
        change.check_lists()?;
        let head = ledger.hold(&change.order, &change.tenant)?;
        if let Some(order) = head.order()
            && order.acts_at_once(ledger)
            && order.settles_first(ledger)
        {
            return Ok(());
        }
        change.decide(ledger).map(drop)
    }

    fn apply(change: &Box<Self>, (): (), ledger: &mut Ledger) -> Answer {
        let at = change.order.address();
        ledger.settle_order(at);
        let mut decided = change.decide(ledger);
        if let Ok(ChangeVerdict::Acts { plan, .. }) = &decided
            && ledger.sweep_for(plan.needs())
        {
            decided = change.decide(ledger);
        }
        match decided {
            Ok(ChangeVerdict::Acts { plan, receipt }) => {
                ledger.change_order(change, *plan, receipt)
            }
            Ok(ChangeVerdict::Ends { why, receipt }) => {
                change.store_refusal(receipt, ledger);
                Answer::Refused(Refusal::Final { why })
            }
            Err(answer) => *answer,
        }
    }
}

impl ChangeOrder {
    fn check_lists(&self) -> Checked<()> {
        let rule = "must have at most 100 elements";
        require(self.returns.len() <= ORDER_LINES_MAX, "returns", rule)?;
        require(self.lines.len() <= ORDER_LINES_MAX, "lines", rule)?;
        let is_empty = self.returns.is_empty() && self.lines.is_empty();
        require(!is_empty, "lines", "must have an element, unless `returns` has one")
    }

    /// Returns the hash by which retries are compared. The sequence of a list does not count.
    fn fingerprint(&self) -> u64 {
        let returns = self.returns.iter().map(|returned| {
            let ChangedUnits { line, quantity, units, write_off, after_shipment } = returned;
            let names = units.as_ref().map(UnitIds::sorted);
            let fields = (line, *quantity, names, *write_off, *after_shipment);
            xxh3_64(&value::to_bytes(&fields).unwrap_or_default())
        });
        returns.chain(self.lines.iter().map(WholeLine::fingerprint)).fold(0, u64::wrapping_add)
    }

    /// Answers a known key or a plain refusal. Otherwise returns the effect and its receipt.
    fn decide(&self, ledger: &Ledger) -> Checked<ChangeVerdict> {
        let head = ledger.hold(&self.order, &self.tenant)?;
        let request = self.fingerprint();
        let order = match head.kind() {
            HoldKind::Order(order) => order,
            HoldKind::Line(cart) => {
                return self.never(&format!("must be that of an order, and is a line of {cart}"));
            }
            HoldKind::Single | HoldKind::Cart => {
                return self.never("must be that of an order, not of a single hold or a cart");
            }
        };
        let (key, known) = ledger.known_operation(&head.record, &self.key);
        let receipt = |is_refused| OperationReceipt {
            key,
            arguments: HoldOperation::Change { request, is_refused },
            units: 0,
        };
        let acts = receipt(false);
        let ends = receipt(true);
        if let Some(known) = &known {
            if known.arguments == acts.arguments || ledger.repeats_change(order, self, known.key) {
                let hold = ledger.view_with_lines(&head);
                return answer_now(Answer::Hold { hold, replayed: true });
            }
            check_retry(ledger.operation_conflict(acts.arguments, known, &head.record))?;
            return self.repeat_refusal(order, ledger);
        }
        if ledger.follows(Rule::RefusedChangeIsVoid)
            && ledger.hold_of_key(self.void_scope().borrowed())?.is_some()
        {
            return self.repeat_refusal(order, ledger);
        }
        if !head.record.has_room_for_change() {
            return self.never(&format!(
                "names an order with no room for more of its 40 receipts. {SECOND_ORDER}"
            ));
        }
        match ledger.plan_change(order, self) {
            Ok(plan) => Ok(ChangeVerdict::Acts { plan: Box::new(plan), receipt: acts }),
            Err(answer) if self.may_borrow(&answer, ledger) => Err(answer),
            Err(answer) => match lasting(&answer) {
                Some(why) if self.is_final => Ok(ChangeVerdict::Ends { why, receipt: ends }),
                Some(_) | None => Err(answer),
            },
        }
    }

    /// Returns the key in the book that a final refusal voids. Stored data has its form.
    pub(crate) fn void_scope(&self) -> KeyScope {
        let hash = xxh3_128(unquoted(&self.key).unwrap_or(&self.key).as_bytes());
        KeyScope {
            name: OrderBook::of(&self.tenant).owned(),
            region: None,
            buyer: None,
            key: format!("holdfast-change-{}-{hash:032x}", self.order),
        }
    }

    fn store_refusal(&self, receipt: OperationReceipt, ledger: &mut Ledger) {
        if !ledger.follows(Rule::RefusedChangeIsVoid) {
            let RecordAddress { bucket, slot, sequence } = self.order.address();
            if let Some(book) = ledger.buckets.get_mut(&bucket) {
                book.update(slot, sequence, None, &mut ledger.context, |record| {
                    record.remember_change(receipt)
                });
            }
            return;
        }
        let void = Void { scope: self.void_scope() };
        Void::execute(&void, ledger);
        if let Ok(Some(stored)) = ledger.hold_of_key(void.scope.borrowed()) {
            let parts = stored.record.parts.with(&RefusedChange(self.order));
            ledger.set_parts(stored.address(), Some(&parts));
        }
    }

    /// Answers a key whose refusal is stored, with the present cause if there is one.
    fn repeat_refusal<T>(&self, order: OrderRef<'_>, ledger: &Ledger) -> Checked<T> {
        let cause = match ledger.plan_change(order, self) {
            Ok(_) => None,
            Err(answer) if answer.lacks_facts() => return Err(answer),
            Err(answer) => lasting(&answer),
        };
        refuse(Refusal::Final { why: cause.unwrap_or(Box::new(Refusal::KeyVoided)) })
    }

    /// Returns whether a line is refused for units that another bucket may have.
    pub(crate) fn may_borrow(&self, answer: &Answer, ledger: &Ledger) -> bool {
        let Answer::Refused(why) = answer else { return false };
        if !ledger.follows(Rule::FinalChangeBorrowsFirst) {
            return false;
        }
        let Some(dry) = why.dry_line() else { return false };
        let item = ledger.named(NameRef { tenant: &self.tenant, item: &dry.item });
        let Some((key, item)) = item else { return false };
        item.record.layout.len() > 1 && !ledger.has_pool(key) && self.exhausted != Some(dry)
    }

    /// Refuses an id that no later attempt can change, so that the refusal needs no receipt.
    fn never<T>(&self, rule: &str) -> Checked<T> {
        let why = Refusal::invalid("id", rule);
        refuse(if self.is_final { Refusal::Final { why: Box::new(why) } } else { why })
    }

    /// Returns the buyer who competes for the lines. The repeat of a lost change has none.
    pub fn buyer<'a>(&self, ledger: &'a Ledger) -> Option<&'a str> {
        let HoldRef { record, item, .. } = ledger.hold(&self.order, &self.tenant).ok()?;
        if item.record.mode == Mode::Paused { None } else { record.buyer }
    }
}

/// Returns a refusal, unless it asks for a retry.
fn lasting(answer: &Answer) -> Option<Box<Refusal>> {
    use Refusal::{ItemPaused, LinesEnding, NotOwner, Undecided};
    let Answer::Refused(why) = answer else { return None };
    let is_passing =
        matches!(why.without_line(), ItemPaused { .. } | LinesEnding | NotOwner | Undecided(_));
    if is_passing || answer.lacks_facts() {
        return None;
    }
    Some(Box::new(why.clone()))
}
