//! Operators who cancel items, return their sales, and delete tenants.

use super::*;
use crate::tests::kit::cursor;

impl Market {
    pub(super) fn wind_down(&mut self) {
        match self.below(8) {
            0 => self.cancel_item_of(HoldState::Held),
            1 => self.cancel_item_of(HoldState::Sold),
            2..4 => self.pay_too_late(),
            4..6 => self.return_in_bulk(),
            _ => self.remove_tenant(),
        }
    }

    /// Returns whether a hold is held, and has a line that any shard knows to be cancelled.
    pub(super) fn is_doomed(&self, hold: &HoldView) -> bool {
        let is_cancelled = |item| self.shards.iter().any(|it| is_cancelled_in(&it.running, item));
        hold.state == HoldState::Held && hold.sites().any(|it| is_cancelled(it.bucket.item_ref()))
    }

    /// Picks one of the wanted holds, as it is now.
    fn pick_hold(
        &mut self,
        is_wanted: impl Fn(&Ledger, &HoldView) -> bool,
    ) -> Option<(ShardId, HoldView)> {
        let wanted = Vec::from_iter(self.holds.iter().filter_map(|(shard, placed)| {
            let ledger = self.ledger(*shard);
            let hold = ledger.hold_view(&placed.id, &placed.name.tenant)?;
            is_wanted(ledger, &hold).then_some((*shard, *hold))
        }));
        (!wanted.is_empty()).then(|| self.pick(&wanted))
    }

    fn cancel_item_of(&mut self, state: HoldState) {
        let Some((_, hold)) = self.pick_hold(|_, hold| hold.state == state) else { return };
        self.send(self.home(&hold.name), cancel_item(hold.name));
    }

    /// Confirms a hold of a cancelled item, which must sell nothing.
    fn pay_too_late(&mut self) {
        let is_unpaid = |ledger: &Ledger, hold: &HoldView| {
            let is_open = matches!(hold.state, HoldState::Held | HoldState::Expired);
            is_open && is_cancelled_in(ledger, hold.id.item_ref())
        };
        let Some((shard, hold)) = self.pick_hold(is_unpaid) else { return };
        self.operate_on(shard, &hold, 7);
        let after = self.ledger(shard).hold_view(&hold.id, &hold.name.tenant);
        assert_eq!(after.map_or(0, |it| it.sold), 0, "{hold:?}");
    }

    fn return_in_bulk(&mut self) {
        let is_due = |ledger: &Ledger, hold: &HoldView| {
            hold.sold > 0 && is_cancelled_in(ledger, hold.id.item_ref())
        };
        let Some((shard, sale)) = self.pick_hold(is_due) else { return };
        let takes_shipped = self.chance(2);
        let tenant = sale.name.tenant.clone();
        let returned = ReturnCancelled { hold: sale.id, tenant, takes_shipped };
        // The entry's clean-up may forget the sale first.
        if let Answer::Hold { hold, .. } = self.send(shard, Command::ReturnCancelled(returned)) {
            assert_eq!(hold.sold, if takes_shipped { 0 } else { sale.with_buyer() }, "{sale:?}");
        }
    }

    /// Takes any step for the owner of the tokens, of the webhook, or of some limits.
    fn remove_tenant(&mut self) {
        use TenantStep::{Block, Delete, Free, Unblock};
        let tenant = self.pick(&["t", "shop", "0000000001"]).to_owned();
        let step = self.pick(&[Block, Block, Unblock, Delete, Delete, Free(cursor(&[self.now]))]);
        self.send(ShardId(0), Command::RemoveTenant(RemoveTenant { tenant, step }));
    }
}

fn is_cancelled_in(ledger: &Ledger, item: ItemRef) -> bool {
    ledger.live_item(item).is_some_and(StoredItem::is_cancelled)
}
