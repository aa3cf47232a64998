//! Brings carts and lines into agreement after `holdfast recover`, in which each shard may have
//! lost the end of its log.

use super::index::CartShare;
use super::{LinePart, LineRef, LineSite, RecordAddress, wrapped};
use crate::ledger::{
    Batch, Command, Confirm, Gathered, HoldState, HoldView, Ledger, LogIndex, Release,
};

/// The key and the note of the operations that a recovery performs.
const RECOVERY: &str = "holdfast recover";

/// Ends every cart whose lines are no longer all held, and every line whose cart is lost or ended.
/// `ledgers` are all shards, in order. Returns the sold carts that turn out to lack a line.
pub(crate) fn reconcile_carts(ledgers: &mut [Ledger]) -> Vec<HoldView> {
    let unfinished: Vec<_> = ledgers.iter().map(Ledger::unfinished_records).collect();
    let all = || {
        let shards = unfinished.iter().enumerate();
        shards.flat_map(|(shard, records)| records.iter().map(move |at| (shard, *at)))
    };
    let doubts = all().filter_map(|(shard, at)| decide_cart(ledgers, shard, at)).collect();
    for (shard, at) in all() {
        if let Some(end) = end_of_line(ledgers, &ledgers[shard], at) {
            ledgers[shard].apply_now(vec![end]);
        }
    }
    doubts
}

/// A sold line proves a lost confirm. A cart that lacks a line must not be sold any more.
fn decide_cart(ledgers: &mut [Ledger], shard: usize, at: RecordAddress) -> Option<HoldView> {
    let cart = ledgers[shard].view_at(at)?;
    let is_gathered = cart.cart()?.is_gathered;
    let find = |line: &LineRef| ledgers.get(usize::from(line.site.shard.0))?.line_view(line);
    let lines: Vec<_> = cart.lines().iter().filter_map(find).collect();
    let is_complete = lines.len() == cart.lines().len();
    let is_sold = |hold: &HoldView| matches!(hold.state, HoldState::Sold | HoldState::Returned);
    let was_sold = is_sold(&cart) || lines.iter().any(|line| is_sold(line));
    let is_whole =
        is_gathered && is_complete && lines.iter().all(|line| line.state == HoldState::Held);
    if cart.state == HoldState::Held && !is_whole {
        let (hold, tenant, key) = (cart.id, cart.name.tenant.clone(), RECOVERY.to_owned());
        let note = Some(key.clone());
        ledgers[shard].apply_now(if was_sold {
            let gathered = wrapped(&Gathered { cart: hold, tenant: tenant.clone(), has_all: true });
            let confirm =
                Confirm { hold, tenant, key, quantity: None, reacquire: false, reference: note };
            vec![gathered, Command::Confirm(confirm)]
        } else {
            vec![Command::Release(Release { hold, tenant, key, reason: note })]
        });
    }
    (was_sold && !is_complete).then_some(*cart)
}

fn end_of_line(ledgers: &[Ledger], own: &Ledger, at: RecordAddress) -> Option<Command> {
    let record = own.buckets.get(&at.0)?.record(at.1, at.2)?;
    let (part, tenant) = (record.parts.get::<LinePart>()?, own.view_at(at)?.name.tenant);
    let cart = ledgers.iter().find_map(|ledger| ledger.hold_view(&part.cart, &tenant));
    let is_sold = cart.map_or(Some(false), |cart| cart.sells_lines())?;
    let site = LineSite { shard: own.books.shard, bucket: at.0 };
    Some(LineRef { site, buyer: record.buyer?.to_owned(), key: record.key.to_owned() }.end(is_sold))
}

impl Ledger {
    fn unfinished_records(&self) -> Vec<RecordAddress> {
        let mut keys: Vec<_> = self.books.carts.unfinished.keys().map(|(key, _)| *key).collect();
        keys.dedup();
        let mut found = Vec::new();
        for bucket in keys.iter().filter_map(|key| self.buckets.get(key)) {
            for slot in 0..self.books.settings.slots {
                let records = bucket.slot(slot).into_iter().flat_map(|slot| slot.records_from(0));
                let records = records.filter(|(_, it)| CartShare::of(it) != CartShare::default());
                found.extend(records.map(|(sequence, _)| (bucket.key, slot, sequence)));
            }
        }
        found
    }

    fn apply_now(&mut self, commands: Vec<Command>) {
        let next = LogIndex(self.applied().0.saturating_add(1));
        self.apply(next, &Batch { stamp: self.now(), commands });
    }
}
