//! The lines that travel with their cart in an answer, so that its caller need not read them.

use serde::{Deserialize, Serialize};

use super::LinePart;
use super::RecordAddress;
use crate::server::ledger::hold::transitions::HoldRef;
use crate::server::ledger::page::tagged::is_default;
use crate::server::ledger::{
    Answer, HoldFacts, HoldId, HoldState, HoldView, ItemName, Ledger, Refusal, UnixMs,
};

/// The view of a line, without the fields that follow from its cart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AttachedLine {
    id: HoldId,
    item: String,
    region: String,
    state: HoldState,
    quantity: u64,
    sold: u64,
    placed_at: UnixMs,
    revision: u64,
    #[serde(skip_serializing_if = "is_default")]
    reference: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    note: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    facts: Option<Box<HoldFacts>>,
}

impl AttachedLine {
    fn of(line: HoldView) -> AttachedLine {
        // Exhaustive, so that a new field must travel here or follow from the cart.
        let HoldView {
            id,
            name: ItemName { item, tenant: _ },
            region,
            buyer: _,
            state,
            quantity,
            sold,
            placed_at,
            expires_at: _,
            now: _,
            extends_left: _,
            revision,
            reference,
            note,
            mut facts,
        } = line;
        facts.take_if(|facts| {
            facts.line = None;
            is_default(&**facts)
        });
        AttachedLine {
            id,
            item,
            region,
            state,
            quantity,
            sold,
            placed_at,
            revision,
            reference,
            note,
            facts,
        }
    }

    fn view(&self, cart: &HoldView, part: LinePart) -> HoldView {
        let mut view = HoldView {
            id: self.id,
            name: ItemName { tenant: cart.name.tenant.clone(), item: self.item.clone() },
            region: self.region.clone(),
            buyer: cart.buyer.clone(),
            state: self.state,
            quantity: self.quantity,
            sold: self.sold,
            placed_at: self.placed_at,
            now: cart.now,
            revision: self.revision,
            reference: self.reference.clone(),
            note: self.note.clone(),
            ..HoldView::default()
        };
        let facts = self.facts.as_deref().cloned().unwrap_or_default();
        view.set_facts(HoldFacts { line: Some(part), ..facts });
        view
    }
}

impl HoldView {
    /// Returns the lines that existed when a cart's answer was made, if it has them.
    pub(crate) fn attached_lines(&self) -> Option<Vec<HoldView>> {
        let lines = self.facts.as_ref()?.lines.as_ref()?;
        let latest = UnixMs(self.placed_at.0.saturating_add(self.cart()?.terms.life_ms));
        Some(lines.iter().map(|line| line.view(self, LinePart { cart: self.id, latest })).collect())
    }
}

impl Ledger {
    /// Answers with the cart that a command has changed.
    pub(in crate::server::ledger) fn answer_with_lines(&self, cart: RecordAddress) -> Answer {
        let Some(mut hold) = self.view_at(cart) else {
            return Answer::Refused(Refusal::HoldNotFound);
        };
        self.attach_lines(&mut hold);
        Answer::Hold { hold, replayed: false }
    }

    /// Returns the view of a cart with its lines.
    pub(in crate::server::ledger) fn view_with_lines(&self, cart: &HoldRef<'_>) -> Box<HoldView> {
        let mut view = self.view_of(cart);
        self.attach_lines(&mut view);
        view
    }

    /// Adds a cart's lines to its view, if all are on this shard and have followed the cart.
    pub(in crate::server::ledger) fn attach_lines(&self, cart: &mut HoldView) {
        if !cart.cart().is_some_and(|part| self.has_all_lines(part))
            || cart.owed_end().is_some()
            || cart.owed_returns().is_some()
        {
            return;
        }
        let views = cart.lines().into_iter().filter_map(|line| self.line_view(&line));
        let lines = views.map(|view| AttachedLine::of(*view)).collect();
        cart.facts.get_or_insert_default().lines = Some(lines);
    }
}
