//! Gives a draw its public random value, which fixes every buyer's number.

use super::prelude::*;
use crate::shop::draw::is_draw_text;

/// Sets the value of an item's draw, once. A repeat with the same value succeeds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrawValue {
    pub name: ItemName,
    pub value: String,
}

/// The outcome of [`DrawValue`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DrawReply {
    /// The draw has the requested value.
    Drawn,
    /// The draw already has another value.
    OtherValue,
    NoDraw,
}

impl Handler for DrawValue {
    type Plan = ItemRef;

    fn destination(set: &Self) -> Destination<'_> {
        Destination::Home(set.name.borrowed())
    }

    fn check(set: &Self, ledger: &Ledger) -> Checked<ItemRef> {
        let rule = "must be 1-256 bytes of printable ASCII without a space at either end";
        require(set.value.is_ascii() && is_draw_text(&set.value), "value", rule)?;
        let (item, _) = ledger.item_at_home(&set.name)?;
        let reply = match ledger.draw_of(item).map(|draw| draw.value()) {
            Some(None) => return Ok(item),
            Some(Some(value)) if value == set.value => DrawReply::Drawn,
            Some(Some(_)) => DrawReply::OtherValue,
            None => DrawReply::NoDraw,
        };
        answer_now(Answer::Draw(reply))
    }

    fn apply(set: &Self, item: ItemRef, ledger: &mut Ledger) -> Answer {
        ledger.store_draw(item, &set.value);
        Answer::Draw(DrawReply::Drawn)
    }
}
