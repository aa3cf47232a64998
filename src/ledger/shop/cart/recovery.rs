//! Brings carts and lines into agreement after `holdfast recover`, in which each shard may have
//! lost the end of its log.

use std::collections::BTreeSet;

use super::broken::{BrokenCart, broken_carts};
use super::index::CartShare;
use super::{LinePart, LineRef, LineSite, line_key};
use crate::collect::CollectTree;
use crate::shop::paid::cart_id;
use crate::{
    Answer, Batch, BucketId, Command, Confirm, Gathered, HoldId, HoldState, HoldView, Ledger,
    LogIndex, MoveLine, Precheck, RecordAddress, Release, Rule,
};

/// The key and the note of the operations that a recovery performs.
pub(crate) const RECOVERY_NOTE: &str = "holdfast recover";

/// Repeats each lost `MoveLine` that a line in bucket 0 proves. That line would otherwise look
/// lost, and be sold again. Run this first, while its cart is still gathering.
pub fn repeat_lost_moves(ledgers: &mut [Ledger]) {
    for shard in 0..ledgers.len() {
        for at in ledgers[shard].unfinished_records() {
            let Some(hold) = ledgers[shard].view_at(at) else { continue };
            let parts = hold.bundle_parts().into_iter().map(|it| (it.line.into(), it.site));
            let sites = hold.sites().enumerate().chain(parts);
            for (line, mut site) in sites.filter(|(_, site)| site.bucket.bucket != BucketId(0)) {
                site.bucket.bucket = BucketId(0);
                let buyer = hold.buyer.clone().unwrap_or_default();
                let moved = LineRef { site, buyer, key: line_key(&cart_id(&hold), line) };
                if ledgers.iter().any(|ledger| ledger.line_view(&moved).is_some()) {
                    let tenant = hold.name.tenant.clone();
                    let hold = hold.id;
                    ledgers[shard].decide_now(Command::MoveLine(MoveLine { hold, tenant, line }));
                }
            }
        }
    }
}

/// Ends every cart whose lines are no longer all held, and every line whose cart is lost or ended.
/// `ledgers` are all shards, in order. Returns the carts that remain sold only in part.
pub fn reconcile_carts(ledgers: &mut [Ledger]) -> Vec<BrokenCart> {
    let unfinished: Vec<_> = ledgers.iter().map(Ledger::unfinished_records).collect();
    let all = || {
        let shards = unfinished.iter().enumerate();
        shards.flat_map(|(shard, records)| records.iter().map(move |at| (shard, *at)))
    };
    for (shard, at) in all() {
        match end_of_cart(ledgers, &ledgers[shard], at) {
            Some(CartEnding::Commands(end)) => drop(ledgers[shard].apply_now(end)),
            Some(CartEnding::Expiry) => {
                ledgers[shard].apply_now(Vec::new());
                ledgers[shard].expire_at(at);
            }
            None => {}
        }
    }
    let open: BTreeSet<HoldId> =
        all().filter_map(|(shard, at)| ledgers[shard].cart_of_line(at)).collect_tree();
    let lines = ledgers.iter().flat_map(Ledger::sold_records);
    let carts = lines.filter_map(|(_, record)| Some(record.parts.get::<LinePart>()?.cart));
    let sold: BTreeSet<HoldId> = carts.filter(|cart| open.contains(cart)).collect_tree();
    for (shard, at) in all() {
        if let Some(end) = end_of_line(ledgers, &ledgers[shard], at, &sold) {
            ledgers[shard].apply_now(vec![end]);
        }
    }
    broken_carts(ledgers)
}

/// The way in which a recovery ends a held cart.
enum CartEnding {
    Commands(Vec<Command>),
    /// An order only lacks lines. A release would be a verdict, and would refund its payment.
    Expiry,
}

/// A sold line proves a lost confirm. A cart that lacks a line must not be sold any more.
fn end_of_cart(ledgers: &[Ledger], own: &Ledger, at: RecordAddress) -> Option<CartEnding> {
    let cart = own.view_at(at).filter(|cart| cart.state == HoldState::Held)?;
    let is_gathered = cart.cart()?.is_gathered;
    let find = |line: &LineRef| ledgers.get(usize::from(line.site.shard.0))?.line_view(line);
    let lines: Vec<_> = cart.lines().iter().filter_map(find).collect();
    let is_complete = lines.len() == cart.lines().len();
    let are_held = lines.iter().all(|line| line.state == HoldState::Held);
    if are_held && is_gathered && is_complete {
        return None;
    }
    if are_held && own.head_at(at).is_some() && own.follows(Rule::RecoveryExpiresIncompleteOrder) {
        return Some(CartEnding::Expiry);
    }
    let is_sold = |hold: &HoldView| matches!(hold.state, HoldState::Sold | HoldState::Returned);
    let hold = cart.id;
    let tenant = cart.name.tenant.clone();
    let key = RECOVERY_NOTE.to_owned();
    let note = Some(key.clone());
    if !lines.iter().any(|line| is_sold(line)) {
        let release = Release { hold, tenant, key, reason: note };
        return Some(CartEnding::Commands(vec![Command::Release(release)]));
    }
    let gathered = Gathered { cart: hold, tenant: tenant.clone(), has_all: true };
    let confirm = Confirm { hold, tenant, key, reference: note, ..Confirm::default() };
    Some(CartEnding::Commands(vec![Command::Gathered(gathered), Command::Confirm(confirm)]))
}

/// `sold` has the carts with a sold line, which proves the sale whatever is left of the cart.
fn end_of_line(
    ledgers: &[Ledger],
    own: &Ledger,
    at: RecordAddress,
    sold: &BTreeSet<HoldId>,
) -> Option<Command> {
    let record = own.buckets.get(&at.bucket)?.record(at.slot, at.sequence)?;
    let id = own.cart_of_line(at)?;
    let tenant = own.view_at(at)?.name.tenant;
    let cart = ledgers.iter().find_map(|ledger| ledger.hold_view(&id, &tenant));
    let is_sold = sold.contains(&id) || cart.map_or(Some(false), |cart| cart.sells_lines())?;
    let site = LineSite { shard: own.context.shard, bucket: at.bucket };
    Some(LineRef { site, buyer: record.buyer?.to_owned(), key: record.key.to_owned() }.end(is_sold))
}

impl Ledger {
    fn unfinished_records(&self) -> Vec<RecordAddress> {
        let buckets = self.buckets.values().filter(|bucket| bucket.unfinished_records() > 0);
        let records = buckets.flat_map(|bucket| bucket.records());
        let unfinished =
            records.filter(|(_, record)| CartShare::of(record) != CartShare::default());
        unfinished.map(|(at, _)| at).collect()
    }

    fn cart_of_line(&self, at: RecordAddress) -> Option<HoldId> {
        let record = self.buckets.get(&at.bucket)?.record(at.slot, at.sequence)?;
        Some(record.parts.get::<LinePart>()?.cart)
    }

    fn apply_now(&mut self, commands: Vec<Command>) -> Vec<Answer> {
        let next = LogIndex(self.applied().0.saturating_add(1));
        self.apply_entry(next, &Batch { stamp: self.now(), commands })
    }

    /// Answers a command, with an entry only if it needs one.
    pub(super) fn decide_now(&mut self, command: Command) -> Answer {
        match self.precheck(&command) {
            Precheck::Answer(answer) => answer,
            Precheck::Admit(_) => self.apply_now(vec![command]).pop().unwrap_or(Answer::Noted),
        }
    }
}
