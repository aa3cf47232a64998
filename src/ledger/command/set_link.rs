//! Raises one running total of a link to another cluster. `shop/link/mod.rs` has the protocol.

use super::prelude::*;
use crate::events::MovementKind;
use crate::holds::item::lookup::first_bucket;
use crate::holds::item::total::TotalDelta;
use crate::shop::link::{LINKS_MAX, LinkCounter, StockId};

/// Raises a counter to at least the given value, and changes the item's total by the difference.
/// The first command for a peer links the item, also with a value of 0.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetLink {
    pub name: ItemName,
    /// The item's own id, as the caller read it.
    pub stock_id: StockId,
    pub peer: StockId,
    pub counter: LinkCounter,
}

pub(crate) struct LinkPlan {
    item: ItemRef,
    /// `None` if the command only creates the link.
    delta: Option<TotalDelta>,
    demand: Demand,
}

impl Handler for SetLink {
    type Plan = LinkPlan;

    fn destination(set: &Self) -> Destination<'_> {
        Destination::Home(set.name.borrowed())
    }

    fn check(set: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let (LinkCounter::Sent(value) | LinkCounter::Accepted(value)) = set.counter;
        validate::stock(set.counter.field(), value)?;
        let (key, item) = ledger.item_at_home(&set.name)?;
        let Some(home) = &item.record.home else { return refuse(Refusal::NotOwner) };
        if set.stock_id != ledger.stock_id(key, item) {
            return refuse(Refusal::OtherStock);
        }
        require(set.peer != set.stock_id, "peer", "must be the item of another cluster")?;
        let known = ledger.peer_links(key).iter().find(|link| link.peer == set.peer).copied();
        if known.is_none() {
            ledger.check_linkable(key, item, home)?;
        }
        let sent = known.map_or(0, |link| link.sent);
        let accepted = known.map_or(0, |link| link.accepted);
        let change = match set.counter {
            LinkCounter::Sent(value) if value > sent => {
                // The closed copy of a restore drill has the original's id.
                if item.record.mode == Mode::Closed {
                    return refuse(Refusal::ItemClosed);
                }
                Change::Lower(value.saturating_sub(sent))
            }
            LinkCounter::Accepted(value) if value > accepted => {
                Change::Raise(value.saturating_sub(accepted))
            }
            LinkCounter::Sent(_) | LinkCounter::Accepted(_) => {
                if known.is_some() {
                    return answer_now(ledger.answer_links(key));
                }
                return Ok(LinkPlan { item: key, delta: None, demand: Demand::default() });
            }
        };
        let (delta, demand) = ledger.check_total_change(key, item, home, change)?;
        Ok(LinkPlan { item: key, delta: Some(delta), demand })
    }

    fn demand(plan: &Self::Plan) -> Demand {
        plan.demand
    }

    fn apply(set: &Self, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        let key = plan.item;
        ledger.raise_link(key, set.peer, set.counter);
        if let Some(delta) = plan.delta {
            if let Some(item) = ledger.touch_item(key) {
                item.revise();
            }
            ledger.note_adjustment(key, MovementKind::Link, delta.units(), "");
            let rest = ledger.pay_deficit(key, delta);
            ledger.shift_total(key, rest);
        }
        ledger.answer_links(key)
    }
}

impl Ledger {
    /// Refuses a new link unless the item's units are a plain number in one bucket.
    pub(crate) fn check_linkable(
        &self,
        key: ItemRef,
        item: &StoredItem,
        home: &HomeRecord,
    ) -> Checked<()> {
        self.check_counted(key)?;
        let bucket = self.live_bucket(first_bucket(key))?;
        require(item.has_only(bucket), "item", "must have one region and one bucket to be linked")?;
        // The next count would replace the units that were sent.
        let is_tracked = bucket.is_tracked();
        require(!is_tracked, "item", "cannot have both links and `on_hand` or `allowance`")?;
        self.check_idle(home)?;
        if self.peer_links(key).len() >= LINKS_MAX {
            return invalid(
                "peer",
                &format!("is one too many: an item has {LINKS_MAX} links at most"),
            );
        }
        Ok(())
    }
}
