//! The scenes and laws of bundles, and of returns that reach further lines.
//!
//! The ticket is the bundle. The laws take its parts from the item's definition at the moment of
//! the placement, and never from the cart's record.

use super::*;
use crate::shop::cart::BundlePart;

/// Sales are forgotten by then.
const AFTER_SALES: u64 = 20_000_000;
const ONCE: Parts = &[(PARKING, 1)];
const TWICE: Parts = &[(PARKING, 2)];

pub(super) fn scenes() -> Vec<CartScene> {
    use Happening::{Delete, Include, OnItem, Operation, Whole};
    let changing = |items: &[usize], new: Parts, more: &[Happening]| CartScene {
        includes: ONCE,
        orders: [ONCE, new].map(|parts| expanded(order("ann", items), parts)).into(),
        attempts: vec![0, 1],
        events: [&[Include(new)], more].concat(),
        ..CartScene::default()
    };
    let selling = |items: &[usize], events: &[Happening]| CartScene {
        includes: TWICE,
        orders: vec![expanded(two_tickets(order("ann", items)), TWICE)],
        is_gathered: true,
        events: [&[Operation(0, CONFIRM)], events].concat(),
        ..CartScene::default()
    };
    let one_back = OnItem(TICKET, |hold| take_back(hold, Some(1), RESTOCK));
    let one_damaged = OnItem(TICKET, |hold| take_back(hold, Some(1), WRITE_OFF));
    let (part_ships, one_ships) =
        (OnItem(PARKING, |hold| ship(hold, 3)), OnItem(TICKET, |hold| ship(hold, 1)));
    let (all_ship, parcel) = (
        OnItem(TICKET, |hold| ship(hold, 2)),
        OnItem(TICKET, |hold| take_back(hold, Some(1), PARCEL)),
    );
    let damaged_parcel = OnItem(TICKET, |hold| take_back(hold, Some(1), DAMAGED_PARCEL));
    let late_part = OnItem(PARKING, |hold| ship(hold, 2));
    let ends = [Clock(0, AFTER_SALES), Clock(1, AFTER_SALES), Delete(TICKET), Delete(PARKING)];
    vec![
        changing(&[TICKET], TWICE, &[Rival(TICKET)]),
        changing(&[TICKET], &[(SHIRT, 1)], &[Delete(PARKING)]),
        changing(&[SHIRT, TICKET], TWICE, &[]),
        selling(&[TICKET], &[one_back, one_damaged, part_ships]),
        selling(&[TICKET], &[&[Operation(0, give_back)], &ends[..]].concat()),
        selling(&[SHIRT, TICKET], &[Whole, one_ships, one_back]),
        selling(&[TICKET], &[one_ships, late_part, parcel, one_back]),
        selling(&[TICKET], &[all_ship, parcel, damaged_parcel]),
    ]
}

/// The facts of one shard's state that these laws need.
pub(super) struct BundleImage {
    holds: Vec<HoldView>,
    /// The ticket's parts, on its shard.
    includes: Vec<BundlePart>,
    /// By item.
    written_off: [u64; 3],
    /// Each hold that owes a return, with its delivery and the messages of step 2.
    debts: Vec<(HoldId, ReturnDelivery, Vec<usize>)>,
}

/// Returns the units that a hold keeps from other buyers.
fn taken(hold: &HoldView) -> u64 {
    if hold.state == Held { hold.quantity } else { hold.sold }
}

/// Returns the shipped units that have not come back.
fn shipped(hold: &HoldView) -> u64 {
    hold.shipped() - hold.came_back()
}

fn cart_id(hold: &HoldView) -> Option<HoldId> {
    let line = hold.facts.as_ref()?.line;
    line.map(|line| line.cart).or(hold.cart().map(|_| hold.id))
}

impl CartModel<'_> {
    pub(super) fn bundle_image(&mut self, ledger: &Ledger) -> BundleImage {
        let mut debts = Vec::new();
        for (_, hold) in ledger.owing_carts(None) {
            let Some(delivery) = hold.owed_returns() else { continue };
            let messages = delivery.messages().map(|(_, it)| self.message(it)).collect();
            debts.push((hold.id, delivery, messages));
        }
        BundleImage {
            holds: (0..3).flat_map(|number| holds_of(ledger, number)).collect(),
            includes: ledger.includes_of(item(TICKET).borrowed()).unwrap_or_default().to_vec(),
            written_off: [TICKET, PARKING, SHIRT].map(|number| written_off(ledger, number)),
            debts,
        }
    }

    fn bundle_images(&self, state: &ModelState) -> [&BundleImage; 2] {
        state.shards.map(|image| &self.images[image].bundles)
    }

    /// Returns Ann's hold on an item.
    pub(super) fn hold_on(&self, state: &ModelState, number: usize) -> Option<HoldId> {
        let (holds, name) = (&self.bundle_images(state)[number % 2].holds, item(number));
        holds.iter().find(|hold| hold.name == name).map(|hold| hold.id)
    }

    /// Notes a line's answer to a return.
    pub(super) fn note_receipt(
        &self,
        state: &mut ModelState,
        entry: (usize, usize),
    ) -> Result<(), &'static str> {
        let Command::ReturnLine(command) = &self.messages[entry.1].2 else { return Ok(()) };
        let receipt = command.receipt(&self.entries[&entry].1);
        state.receipts.insert(entry.1, receipt.ok_or("a line does not acknowledge a return")?);
        Ok(())
    }

    /// Sends the messages that the leaders owe for returns.
    pub(super) fn send_returns(&mut self, state: &mut ModelState) {
        let mut conclusions = Vec::new();
        for (_, delivery, messages) in self.bundle_images(state).iter().flat_map(|it| &it.debts) {
            state.sent.extend(messages);
            conclusions
                .extend(delivery.conclusion(|at, _| state.receipts.get(&messages[at]).copied()));
        }
        state.sent.extend(conclusions.into_iter().map(|it| self.message(it)));
    }

    pub(super) fn check_bundles(
        &self,
        before: &ModelState,
        state: &mut ModelState,
    ) -> Result<(), &'static str> {
        let images = self.bundle_images(state);
        let holds = || images.iter().flat_map(|image| &image.holds);
        let owes = |id| images.iter().flat_map(|image| &image.debts).any(|debt| debt.0 == id);
        for (id, ..) in self.bundle_images(before).iter().flat_map(|image| &image.debts) {
            law(holds().any(|hold| hold.id == *id), "a hold is gone before its return arrives")?;
        }
        let whole = self.events.iter().position(|event| matches!(event, Happening::Whole));
        if whole.is_some_and(|at| state.happened & (1 << at) != 0) {
            for line in holds().filter(|it| !it.is_part() && !cart_id(it).is_some_and(owes)) {
                law(taken(line) == shipped(line), "a cart is returned, but not all its lines")?;
            }
        }
        let (ticket, includes) = (item(TICKET), &images[0].includes);
        for bundle in holds().filter(|hold| hold.name == ticket && !includes.is_empty()) {
            let cart = cart_id(bundle).ok_or("a bundle is held without its parts")?;
            let now = includes.iter().map(|part| (part.item.clone(), part.quantity));
            for (name, each) in state.bought.entry(bundle.id).or_insert_with(|| now.collect()) {
                let part = holds().find(|it| it.name.item == *name && cart_id(it) == Some(cart));
                if state.gathered.contains_key(&cart) && !before.gathered.contains_key(&cart) {
                    let is_whole = part.is_some_and(|it| it.quantity == bundle.quantity * *each);
                    law(is_whole, "a bundle is granted with other parts than it includes")?;
                }
                let Some(part) = part.filter(|_| matches!(bundle.state, Sold | Returned)) else {
                    continue;
                };
                let due = bundle.sold * *each;
                law(taken(part) >= due, "a part is free while its bundle is sold")?;
                if owes(bundle.id) {
                    continue;
                }
                law(taken(part) == due.max(shipped(part)), "a returned bundle keeps a part")?;
                let is_shown = bundle.bundle().is_some_and(|it| !it.stayed_sold().is_empty());
                law(is_shown == (taken(part) > due), "a bundle hides what stayed sold")?;
                let (own, of_part) =
                    (images[0].written_off[TICKET], images[1].written_off[PARKING]);
                law(shipped(part) > 0 || of_part == own * *each, "a part is written off wrongly")?;
            }
        }
        Ok(())
    }
}
