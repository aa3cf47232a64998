//! Places a local cart (`local.rs`) by one command, which has the effects of steps 1 to 3.
//!
//! Events and digests cannot be undone, so every line is checked before anything is inserted.

use super::attached::LineAddresses;
use super::bundle::check_size;
use super::line_check::Exemptions;
use super::new_lines::NewLines;
use super::{BundleRole, CartPart, CartRole, LinePart, WholeLine};
use crate::holds::item::StoredItem;
use crate::holds::key::hashes::KeyHashes;
use crate::validate::{Checked, require};
use crate::{Answer, CompleteCart, Ledger, PlacePlan, PlaceRef, RecordAddress, Refusal, UnixMs};

impl<'a> PlaceRef<'a> {
    /// Returns the lines of a whole cart. Any other placement has none.
    #[inline]
    pub fn whole_lines(&self) -> &'a [WholeLine] {
        let Some(CartRole::Whole { lines, .. }) = self.options.cart.as_deref() else { return &[] };
        lines
    }

    pub(super) fn new_lines(self) -> NewLines<'a> {
        let expansion = match self.options.bundle.as_deref() {
            Some(BundleRole::Cart { expansion, .. }) => Some(expansion),
            Some(BundleRole::Line { .. } | BundleRole::Part) | None => None,
        };
        let is_order = self.order().is_some();
        NewLines {
            tenant: self.name.tenant,
            buyer: self.buyer,
            reference: if is_order { self.reference } else { None },
            lines: self.whole_lines(),
            first: 0,
            expansion,
            referrals: &self.options.referrals,
            renews: self.options.renews.as_deref(),
            exemptions: if self.options.paid { Exemptions::RecordedSale } else { Exemptions::None },
        }
    }
}

impl Ledger {
    /// Adds the lines to the plan of a cart whose own item grants it.
    pub(super) fn plan_whole(
        &self,
        cart: PlaceRef<'_>,
        request: u64,
        item: &StoredItem,
        plan: &mut PlacePlan,
    ) -> Checked<()> {
        let limits = cart.name.cart_limits();
        require(cart.whole_lines().len() <= limits.lines_max, "lines", limits.lines_rule)?;
        self.check_not_split(cart)?;
        let lines = self.lines_with_part_regions(cart);
        let new = NewLines { lines: &lines, ..cart.new_lines() };
        let mut terms = self.local_terms(cart, new, request)?;
        if let Some(predecessor) = cart.options.predecessor() {
            self.plan_handover(cart, predecessor, plan)?;
        }
        self.plan_lines(new, &mut terms, plan)?;
        self.plan_cart_role(cart, &CartRole::Cart(terms), item, plan)?;
        if cart.order().is_some() {
            check_size(&plan.parts)?;
        }
        Ok(())
    }

    #[inline(never)]
    pub(crate) fn place_whole(&mut self, cart: PlaceRef<'_>, hashes: KeyHashes) -> Answer {
        let mut plan = self.check_place(cart, hashes);
        if let Ok(granted) = &plan
            && self.sweep_for(granted.needs())
        {
            plan = self.check_place(cart, hashes);
        }
        let mut plan = match plan {
            Ok(plan) => plan,
            Err(answer) => return *answer,
        };
        if let Some(answer) = self.apply_repeat(&plan) {
            return answer;
        }
        if cart.options.paid {
            self.cover_needs(plan.needs());
        }
        let inherited = plan.handover.as_mut().and_then(|handover| handover.reference.take());
        let cart = PlaceRef { reference: cart.reference.or(inherited.as_deref()), ..cart };
        let succession = plan.succession.clone();
        let location = plan.location;
        let mut lines = LineAddresses::new();
        let insert = |ledger: &mut Ledger| {
            let answer = ledger.insert_whole(cart, hashes, plan, &mut lines);
            answer.unwrap_or(Answer::Refused(Refusal::NotOwner))
        };
        if let Some(succession) = succession {
            return self.hand_over(cart, &succession, location, insert);
        }
        let mut answer = insert(self);
        if let Answer::Hold { hold, .. } = &mut answer {
            self.attach_known_lines(hold, &lines);
        }
        answer
    }

    /// Returns whether a cart can be written once, because step 3 needs no other record. The events
    /// of a successor keep the sequence of the steps, even if its predecessor is gone.
    fn is_gathered_at_once(&self, cart: PlaceRef<'_>, plan: &PlacePlan) -> bool {
        let may_outlive_lines = |item: &StoredItem| item.settings().hold_for_payment_ms.is_some();
        self.context.takes_shortcuts()
            && cart.options.predecessor().is_none()
            && plan.handover.is_none()
            && plan.repeat.is_none()
            && !self.items.get(&plan.location.item).is_some_and(may_outlive_lines)
    }

    fn insert_whole(
        &mut self,
        cart: PlaceRef<'_>,
        hashes: KeyHashes,
        mut plan: PlacePlan,
        lines: &mut LineAddresses,
    ) -> Option<Answer> {
        let (parts, life_ms) = CartPart::gathered(plan.parts.borrowed())?;
        let is_gathered = self.is_gathered_at_once(cart, &plan);
        let complete = is_gathered.then_some(CompleteCart { parts: &parts, life_ms });
        let sequence = self.insert_record(cart, hashes, &plan, complete)?.sequence;
        let at = RecordAddress { bucket: plan.location.bucket, slot: plan.location.slot, sequence };
        let now = self.now().0;
        let id = self.id_of(self.buckets.get(&at.bucket)?, at.slot, at.sequence, now);
        let link = LinePart { cart: id, latest: UnixMs(now.saturating_add(life_ms)) };
        self.insert_lines(cart.new_lines(), link, &mut plan.lines, |_, at| lines.push(at))?;
        if let Some(life) = plan.inherited_life() {
            return Some(self.change_deadline(at, &parts, |record| {
                record.expires_at = life.expires_at;
                record.rules.hold.lifetime_ms_max =
                    link.latest.0.saturating_sub(life.held_since).min(life.longest_ms);
            }));
        }
        if is_gathered && self.context.unanswered {
            return Some(Answer::Settled);
        }
        if is_gathered {
            return Some(self.answer_at(at, false));
        }
        Some(self.complete_cart(at, &parts, life_ms))
    }
}
