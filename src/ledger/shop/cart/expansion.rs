//! Adds the parts of an order's bundles to its lines.
//!
//! Added lines follow the requested ones, and do not count when a retry is compared. An attempt
//! that meets a gathering cart with other added lines takes them from that cart's record.

use super::bundle::{AddedLine, BundlePart, BundleRole, Expansion, PartSite, fingerprint};
use super::driver::{CartOrder, CartOutcome, LineRefusal};
use super::{LINES_MAX, LineSite};
use crate::holds::hold::transitions::HoldRef;
use crate::{HoldView, ItemName, Place, PlaceOptions, Refusal};

impl Place {
    /// Returns whether this is a line that was added for a bundle.
    pub fn is_part(&self) -> bool {
        self.options.bundle.as_deref() == Some(&BundleRole::Part)
    }

    /// Returns whether this is a line whose item was expanded as a bundle.
    pub fn is_bundle_line(&self) -> bool {
        matches!(self.options.bundle.as_deref(), Some(BundleRole::Line { .. }))
    }

    /// Returns the line for one part of this placement's bundle. `part_regions.rs` adds its region.
    fn line_for(&self, part: &BundlePart) -> Place {
        let bundle = Some(Box::new(BundleRole::Part));
        Place {
            name: ItemName { tenant: self.name.tenant.clone(), item: part.item.clone() },
            buyer: self.buyer.clone(),
            key: self.key.clone(),
            quantity: self.quantity.saturating_mul(part.quantity),
            options: PlaceOptions { bundle, paid: self.options.paid, ..PlaceOptions::default() },
            ..Place::default()
        }
    }
}

impl HoldRef<'_> {
    /// Returns whether a cart with these lines would get the same parts today.
    pub(crate) fn is_expanded_like(&self, lines: &[HoldRef<'_>]) -> bool {
        let is_plain = |line: &HoldRef<'_>| !line.item.is_bundle();
        let Some(then) = self.record.parts.get::<Expansion>() else {
            return lines.iter().all(is_plain);
        };
        let (requested, parts) = lines.split_at(lines.len().saturating_sub(then.lines.len()));
        let mut today = Expansion::default();
        for hold in std::iter::once(self).chain(requested) {
            today.identify(fingerprint(hold.item.settings().parts()));
        }
        today.identity == then.identity && parts.iter().all(is_plain)
    }
}

impl CartOrder {
    /// Replaces the added lines. `includes` gets the cart's own placement and each requested line,
    /// as [`CartOrder::parts`] numbers them. Stops adding when the cart has one line too many.
    pub fn expand(&mut self, mut includes: impl FnMut(Option<u8>, &Place) -> Vec<BundlePart>) {
        self.lines.retain(|line| !line.is_part());
        let room = self.limits().lines_max.saturating_add(1).saturating_sub(self.lines.len());
        let mut added = Vec::new();
        let mut expansion = Expansion::default();
        let mut own = None;
        let lines = (0..=u8::MAX).map(Some).zip(&mut self.lines);
        for (of, place) in std::iter::once((None, &mut self.cart)).chain(lines) {
            let parts = includes(of, place);
            let print = fingerprint(&parts);
            expansion.identify(print);
            for part in parts.iter().take(room.saturating_sub(added.len())) {
                added.push(place.line_for(part));
                expansion.lines.push(AddedLine { of, each: part.quantity });
            }
            let role = print.map(|includes| BundleRole::Line { includes, parts: Vec::new() });
            match of {
                Some(_) => place.options.bundle = role.map(Box::new),
                None => own = print,
            }
        }
        let role = (!added.is_empty()).then_some(BundleRole::Cart { includes: own, expansion });
        self.cart.options.bundle = role.map(Box::new);
        self.lines.append(&mut added);
    }

    /// Expands the order as `cart` was expanded. `item_at` names the item of an added line, unless
    /// it was deleted. Returns the refusal of the first such line.
    pub fn expand_as(
        &mut self,
        cart: &HoldView,
        item_at: impl Fn(LineSite) -> Option<String>,
    ) -> Option<LineRefusal> {
        let mut refused = None;
        self.expand(|of, _| {
            let part = |PartSite { line, site, each }| {
                let item = item_at(site).unwrap_or_else(|| {
                    refused.get_or_insert((usize::from(line), Refusal::ItemNotFound));
                    String::new()
                });
                BundlePart { item, quantity: each }
            };
            cart.parts_of(of).into_iter().map(part).collect()
        });
        refused
    }

    /// Returns whether `cart` has the same added lines as this order.
    pub(super) fn is_expanded_as(&self, cart: &HoldView) -> bool {
        let own = match self.cart.options.bundle.as_deref() {
            Some(BundleRole::Cart { expansion, .. }) => Some(expansion),
            Some(BundleRole::Line { .. } | BundleRole::Part) | None => None,
        };
        own == cart.expansion()
    }

    /// Returns an item and its `includes` if an attempt took nothing because it had other ones.
    pub fn outdated_by<'a>(
        &'a self,
        outcome: &'a CartOutcome,
    ) -> Option<(&'a ItemName, &'a [BundlePart])> {
        let (place, refusal) = match outcome {
            CartOutcome::Refused(refusal) => (&self.cart, refusal),
            CartOutcome::LineRefused { refused: (at, refusal), cart: None } => {
                (self.lines.get(*at)?, refusal)
            }
            CartOutcome::LineRefused { .. }
            | CartOutcome::Gathered { .. }
            | CartOutcome::Known(_)
            | CartOutcome::OtherParts(_) => return None,
        };
        let Refusal::Unexpanded { includes } = refusal else { return None };
        Some((&place.name, includes))
    }

    /// Refuses the last requested line if the parts have made the cart too long.
    pub fn excess_line(&self) -> Option<LineRefusal> {
        if self.lines.len() <= LINES_MAX {
            return None;
        }
        let rule = self.limits().steps_rule;
        Some((self.lines.iter().rposition(|it| !it.is_part())?, Refusal::invalid("item", rule)))
    }
}
