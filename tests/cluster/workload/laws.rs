//! The laws of items and carts, judged from lists of holds and from the record.
//!
//! A broken law panics. Holds still expire and lines still follow their carts while the lists are
//! read, so a disagreement that time can mend is an `Err`, and everything is read again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::Market;
use super::catalog::{FUTURE, PAST, Shape, Ware};
use super::link::Link;
use super::record::{Effect, Fate, HoldPhase, Order, Record, SeenHold};
use super::stock_keeping::judge_successors;
use crate::harness::{Answer, SOON, wait_for};

/// The conditions under which an item has given out units for some time.
#[derive(Debug, Default)]
pub(super) struct Restrictions {
    pub(super) limit: Option<u64>,
    /// The ledger times at which the item was off sale.
    pub(super) shut: Option<Range<String>>,
    pub(super) blocked: BTreeSet<String>,
}

impl Restrictions {
    pub(super) fn is_always_shut(&self) -> bool {
        self.shut.as_ref().is_some_and(|shut| shut.start == PAST && shut.end == FUTURE)
    }

    /// Checks every placement, offer and reacquisition between two lists of an item's holds.
    pub(super) fn check(&self, before: &[SeenHold], after: &[SeenHold]) {
        let (before, listed) = (by_id(before), by_id(after));
        let is_shut = |at: &String| self.shut.as_ref().is_some_and(|shut| shut.contains(at));
        for hold in after {
            let known = before.get(hold.id.as_str());
            if hold.offered_at.as_ref().is_some_and(is_shut) {
                let is_old = known.is_some_and(|known| known.offered_at.is_some());
                assert!(is_old, "an offer outside the sale: {hold:?} under {self:?}");
            }
            let is_reacquired =
                hold.was_sold() && known.is_some_and(|known| known.state == HoldPhase::Expired);
            // A successor that needs no further unit passes all but a pause, and keeps its seats.
            let old = hold.replaces.as_deref().and_then(|id| listed.get(id));
            let is_covered = old.is_some_and(|old| old.quantity >= hold.quantity);
            if (known.is_some() || is_covered) && !is_reacquired {
                continue;
            }
            let is_late =
                if is_reacquired { self.is_always_shut() } else { is_shut(&hold.placed_at) };
            assert!(!is_late, "a grant outside the sale: {hold:?} under {self:?}");
            let is_blocked = hold.seats().iter().any(|seat| self.blocked.contains(seat));
            assert!(
                !is_blocked || old.is_some(),
                "a blocked seat was granted: {hold:?} under {self:?}"
            );
            // A buyer's usage rises only by a grant, so it is at most that after the last grant.
            let is_same = |it: &&SeenHold| it.buyer == hold.buyer && it.region == hold.region;
            let own: Vec<_> = after.iter().filter(is_same).filter(|it| usage(it) > 0).collect();
            let used: u64 = own.iter().map(|it| usage(it)).sum();
            let is_within = self.limit.is_none_or(|limit| used <= limit);
            assert!(is_within, "a buyer is above the limit of {:?}: {own:?}", self.limit);
        }
    }
}

fn usage(hold: &SeenHold) -> u64 {
    if hold.state == HoldPhase::Waiting { hold.quantity } else { hold.taken() }
}

pub(super) fn by_id(holds: &[SeenHold]) -> BTreeMap<&str, &SeenHold> {
    holds.iter().map(|hold| (hold.id.as_str(), hold)).collect()
}

pub(super) fn agrees(is_so: bool, complaint: impl FnOnce() -> String) -> Result<(), String> {
    if is_so { Ok(()) } else { Err(complaint()) }
}

impl Market {
    /// Lists all holds of an item.
    pub(super) async fn list(&self, link: &mut Link, at: usize) -> Vec<SeenHold> {
        link.holds(&format!("item={}", self.name(at))).await
    }

    /// Judges every item and every order. No request may be under way.
    pub(super) async fn judge(&self) {
        let link = &mut self.link();
        wait_for("the cluster agrees with the record", SOON, async || {
            self.judge_book(link).await;
            for at in 0..self.wares.len() {
                let holds = self.list(link, at).await;
                self.judge_holds(at, &holds);
                self.judge_draw(link, at, &holds).await;
                self.wares[at].borrow_mut().holds = holds;
                self.judge_sums(link, at).await?;
            }
            if self.keeps_stock() {
                self.judge_stock_keeping(link).await?;
            }
            let record = self.record.borrow();
            record.orders.iter().try_for_each(|(key, order)| judge_order(&record, key, order))
        })
        .await;
        for ware in &self.wares {
            let mut ware = ware.borrow_mut();
            ware.loosest_limit = ware.limit;
        }
    }

    fn judge_holds(&self, at: usize, holds: &[SeenHold]) {
        let (ware, mut record) = (self.wares[at].borrow(), self.record.borrow_mut());
        let listed = by_id(holds);
        for known in record.holds.values().filter(|hold| hold.item == ware.name) {
            let hold = listed.get(&*known.id);
            assert!(hold.is_some(), "an acknowledged hold is gone: {known:?}");
            let has_shipments = hold.is_some_and(|hold| hold.shipped == known.shipped);
            assert!(has_shipments, "other units have shipped: {hold:?}, not {known:?}");
        }
        judge_successors(&listed);
        for hold in holds.iter().filter(|hold| !hold.is_part()) {
            let (key, part) = hold.origin();
            let ordered = record.orders.get(key).and_then(|order| *order.wares.get(part)?);
            assert_eq!(ordered, Some(at), "nobody has ordered {hold:?}");
            record.observe(hold.clone(), &Effect::Nothing);
        }
        let taken: u64 = holds.iter().map(SeenHold::taken).sum();
        assert!(taken <= ware.total() + ware.units_over, "oversold, {taken} units: {ware:?}");
        let mut holders = BTreeMap::new();
        for hold in holds.iter().filter(|_| ware.shape == Shape::Seats) {
            assert_eq!(hold.seats().len() as u64, hold.taken(), "{hold:?}");
            for seat in hold.seats() {
                let other = holders.insert(seat, hold);
                assert!(other.is_none(), "seat {seat} is in two holds: {other:?} and {hold:?}");
            }
        }
        for waiting in holds.iter().filter(|hold| hold.state == HoldPhase::Waiting) {
            let passes = |it: &&SeenHold| {
                it.taken() > 0
                    && it.replaces.is_none()
                    && it.quantity >= waiting.quantity
                    && it.placed_at > waiting.placed_at
            };
            // A wait that has run out can be reacquired in part.
            let later = holds.iter().filter(passes).find(|it| it.taken() >= waiting.quantity);
            assert!(later.is_none(), "{later:?} was served before {waiting:?}");
        }
        Restrictions { limit: ware.loosest_limit, ..Restrictions::default() }
            .check(&ware.holds, holds);
    }

    /// Checks that the mark has not fallen, and that it admits the buyers of all new holds.
    async fn judge_draw(&self, link: &mut Link, at: usize, holds: &[SeenHold]) {
        if !self.wares[at].borrow().has_draw {
            return;
        }
        let mark = link.read(&format!("/v1/items/{}/draw", self.name(at))).await.number_of("mark");
        let mut ware = self.wares[at].borrow_mut();
        assert!(mark >= ware.mark, "the mark of {} fell from {} to {mark}", ware.name, ware.mark);
        if std::mem::replace(&mut ware.mark, mark) < mark {
            self.note("raise of a mark");
        }
        let known = by_id(&ware.holds);
        for hold in holds.iter().filter(|hold| !known.contains_key(&*hold.id)) {
            let number = ware.number(&hold.buyer);
            assert!(number < Some(mark), "a grant above the mark {mark}, at {number:?}: {hold:?}");
        }
    }

    /// Compares the audit and the map of seats with the holds.
    async fn judge_sums(&self, link: &mut Link, at: usize) -> Result<(), String> {
        let item = format!("/v1/items/{}", self.name(at));
        let audit = link.read(&format!("{item}/audit")).await;
        if self.wares[at].borrow().shape == Shape::Seats {
            let map = link.read(&format!("{item}/units")).await;
            judge_map(&self.wares[at].borrow(), &map)?;
        }
        let mut ware = self.wares[at].borrow_mut();
        let buckets = audit.body["buckets"].as_array().expect("a list");
        let due: u64 = buckets.iter().filter_map(|bucket| bucket["due"].as_u64()).sum();
        let [total, available, held, sold] =
            ["total", "available", "held", "sold"].map(|name| audit.number_of(name));
        let listed_sold: u64 = ware.holds.iter().map(|hold| hold.sold).sum();
        let listed_held = ware.holds.iter().map(SeenHold::taken).sum::<u64>() - listed_sold;
        let listed_shipped: u64 = ware.holds.iter().map(|hold| hold.shipped).sum();
        let is_balanced = audit.body["conserved"] == true && available + held + sold == total;
        let is_right = (held - due, sold) == (listed_held, listed_sold)
            && audit.body["shipped"].as_u64().unwrap_or(0) == listed_shipped
            && ware.totals.contains(&total)
            && (is_balanced || ware.units_over > 0);
        agrees(is_right, || {
            format!("{listed_held} held, {listed_sold} sold of {:?}: {}", ware.totals, audit.text)
        })?;
        ware.totals = BTreeSet::from([total]);
        let is_idle = |it: &&SeenHold| it.state == HoldPhase::Waiting && it.quantity <= available;
        let idle = ware.holds.iter().find(is_idle).filter(|_| !self.is_paused.get());
        agrees(idle.is_none(), || format!("{available} units are free beside {idle:?}"))
    }
}

fn judge_map(ware: &Ware, map: &Answer) -> Result<(), String> {
    let mut view = BTreeMap::new();
    for (section, rows, seats) in ware.sections() {
        let text = map.body["sections"][section].as_str().expect("a section");
        let bytes = URL_SAFE_NO_PAD.decode(text).expect("base64url");
        for at in 0..rows * seats {
            if let state @ (1 | 2) = (bytes[at as usize / 4] >> (6 - 2 * (at % 4))) & 3 {
                view.insert(format!("{section}.{}.{}", 1 + at / seats, 1 + at % seats), state);
            }
        }
    }
    let mut listed = BTreeMap::new();
    for hold in &ware.holds {
        listed.extend(hold.seats().iter().map(|it| (it.clone(), 1 + u8::from(hold.was_sold()))));
    }
    agrees(view == listed, || format!("the map of {} has {view:?}, not {listed:?}", ware.name))
}

/// Checks that a refused order has taken nothing, and that a cart has all its parts or none.
fn judge_order(record: &Record, key: &str, order: &Order) -> Result<(), String> {
    let ordered = (0..order.wares.len()).filter(|part| order.has_part(*part));
    let parts: Vec<_> = ordered.map(|part| record.hold_of(key, part)).collect();
    let found: Vec<&SeenHold> = parts.iter().flatten().copied().collect();
    let own = record.hold_of(key, 0);
    let is_unwanted = matches!(order.fate, Fate::Refused | Fate::Voided);
    // A cart that a line has refused leaves ended holds.
    let is_harmless = |own: &SeenHold| order.is_cart() && own.taken() == 0;
    assert!(!is_unwanted || own.is_none_or(is_harmless), "{order:?} has made {found:?}");
    let is_held = |hold: &&SeenHold| hold.state == HoldPhase::Held;
    let is_whole = found.len() == parts.len();
    let has_sale = found.iter().any(|hold| hold.was_sold());
    if order.has_part(0) && !record.broken.contains(key) {
        assert!(own.is_some() || !found.iter().any(is_held), "a line lacks its cart: {found:?}");
        let is_live = has_sale || own.as_ref().is_some_and(is_held);
        assert!(is_whole || !is_live, "cart {key} lacks a part: {found:?}");
        let has_end = found.iter().any(|hold| !hold.was_sold() && !is_held(hold));
        assert!(!(has_sale && has_end), "cart {key} is sold in part: {found:?}");
    }
    let follows = |hold: &&SeenHold| is_held(hold) == own.as_ref().is_some_and(is_held);
    agrees(found.iter().all(follows), || format!("a line has not followed its cart: {found:?}"))
}
