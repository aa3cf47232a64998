//! Bundles: items whose every unit includes units of other items, their *parts*.
//!
//! A hold on a bundle is a cart or a line, and its parts are further lines of that cart. The node
//! that takes the call adds them (`expansion.rs`). The bundle's shard grants a placement only if
//! it was expanded from the present `includes`, so a lagging node cannot pass a part's capacity.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::returns::{ReturnDebt, ReturnTotals};
use super::{CartPart, CartRole, LINES_MAX, LineSite};
use crate::format::page::tagged::is_default;
use crate::format::page::value;
use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::holds::item::lookup::first_bucket;
use crate::holds::record::HoldRecord;
pub(crate) use crate::holds::record::cart_parts::BundleLine;
pub(crate) use crate::holds::record::cart_parts::PartSite;
use crate::holds::record::parts::{OwnedParts, PartTag, RecordPart};
use crate::shop::order::distant::{DistantLines, SeenTotals};
use crate::validate::{Checked, invalid, is_wide_name, refuse, require};
use crate::{
    Answer, Define, HoldView, ItemRef, ItemSettings, Ledger, NameRef, PlaceRef, Refusal, Rule,
};

/// The most units of one part in one unit of a bundle. A record stores that number in five bytes.
pub const PART_UNITS_MAX: u64 = 1_000_000;
/// The most bytes of record parts at a placement. The rest of the 1,100 is for those that
/// shipments, returns and exchanges add.
const PLACED_PARTS_BYTES_MAX: usize = 920;

/// An item that a bundle includes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundlePart {
    /// The name of an item of the bundle's tenant.
    pub item: String,
    /// The part's units in one unit of the bundle.
    pub quantity: u64,
}

/// Identifies a value of `includes`. An ordinary item has none.
pub(super) fn fingerprint(includes: &[BundlePart]) -> Option<u64> {
    let parts: Vec<_> = includes.iter().map(|part| (&part.item, part.quantity)).collect();
    (!parts.is_empty()).then(|| xxh3_64(&value::to_bytes(&parts).unwrap_or_default()))
}

/// The role of a placement in a cart that has a bundle.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BundleRole {
    /// The cart's own placement, with the fingerprint of its item's `includes`.
    Cart { includes: Option<u64>, expansion: Expansion },
    /// A requested line whose item is a bundle. Its parts are known once the cart is placed.
    Line { includes: u64, parts: Vec<PartSite> },
    /// A line that was added for a bundle.
    Part,
}

/// The record part of a cart with added lines. They follow the requested ones.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expansion {
    /// A hash of the bundles' fingerprints. The lines' items have no room in a record.
    pub(super) identity: u64,
    pub(super) lines: Vec<AddedLine>,
}

impl RecordPart for Expansion {
    const TAG: PartTag = PartTag::Expansion;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AddedLine {
    /// The bundle's line, or `None` if the bundle is the cart's own item.
    pub(super) of: Option<u8>,
    /// The line's units for one unit of the bundle.
    pub(super) each: u64,
}

impl Expansion {
    /// Adds the fingerprint of the cart's own item, or of its next requested line.
    pub(super) fn identify(&mut self, print: Option<u64>) {
        self.identity = xxh3_64_with_seed(&print.unwrap_or(0).to_le_bytes(), self.identity);
    }

    /// Gives the refusal of a part the index of its bundle, among `requested` lines.
    pub(crate) fn blame_bundle(&self, mut answer: Box<Answer>, requested: usize) -> Box<Answer> {
        if let Answer::Refused(Refusal::Line { line, .. }) = &mut *answer
            && let Some(bundle) = line.checked_sub(requested).and_then(|at| self.lines.get(at)?.of)
        {
            *line = bundle.into();
        }
        answer
    }

    /// Returns the requested line that has brought the line `number`, among `all` lines. Returns
    /// `None` for a part of the cart's own item.
    pub(crate) fn requested_line_of(&self, number: u8, all: usize) -> Option<u8> {
        let requested = all.saturating_sub(self.lines.len());
        let Some(added) = usize::from(number).checked_sub(requested) else { return Some(number) };
        self.lines.get(added)?.of
    }

    /// Returns the lines that were added for the bundle `of`, given the sites of all lines.
    pub(super) fn parts_of(&self, of: Option<u8>, sites: &[LineSite]) -> Vec<PartSite> {
        let first = sites.len().saturating_sub(self.lines.len());
        let added_sites = (0..=u8::MAX).zip(sites).skip(first);
        let mut parts = Vec::new();
        for ((line, site), added) in added_sites.zip(&self.lines) {
            if added.of == of {
                parts.push(PartSite { line, site: *site, each: added.each });
            }
        }
        parts
    }
}

/// The facts that bundles, and the returns that reach lines, add to a hold.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BundleFacts {
    pub(super) expansion: Option<Expansion>,
    pub(crate) line: Option<BundleLine>,
    pub(super) returns: Option<ReturnDebt>,
    /// The hold's returns after shipment.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) came_back: ReturnTotals,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) distant: Option<DistantLines>,
    /// See [`SeenTotals::has_missed`].
    #[serde(skip_serializing_if = "is_default")]
    pub(super) has_missed: bool,
}

impl BundleFacts {
    pub(crate) fn of(record: &HoldRecord<'_>) -> Option<Box<BundleFacts>> {
        let parts = record.parts;
        let expansion = parts.get();
        let line = parts.get();
        let returns = parts.get();
        let distant = parts.get();
        let SeenTotals { has_missed, .. } = parts.get().unwrap_or_default();
        let facts =
            BundleFacts { expansion, line, returns, distant, has_missed, ..BundleFacts::default() };
        if facts == BundleFacts::default() {
            return None;
        }
        Some(Box::new(BundleFacts { came_back: record.parcel_totals(), ..facts }))
    }

    /// Returns whether the hold is a line that was added for a bundle.
    pub fn is_part(&self) -> bool {
        matches!(self.line, Some(BundleLine::Part(_)))
    }
}

impl HoldView {
    pub fn bundle(&self) -> Option<&BundleFacts> {
        self.facts.as_ref()?.bundle.as_deref()
    }

    pub(super) fn expansion(&self) -> Option<&Expansion> {
        self.bundle()?.expansion.as_ref()
    }

    pub(crate) fn has_requested(&self, number: usize) -> bool {
        if number < self.requested_lines() {
            return true;
        }
        let Some(at) = number.checked_sub(self.placed_lines()) else { return false };
        self.appended_lines().get(at).is_some_and(|line| !line.is_part)
    }

    /// Returns the number of a cart's lines that its placement named.
    pub fn requested_lines(&self) -> usize {
        let added = self.expansion().map_or(0, |added| added.lines.len());
        self.cart().map_or(0, |cart| cart.terms.sites.len().saturating_sub(added))
    }

    /// Returns whether the hold is a line that was added for a bundle.
    pub fn is_part(&self) -> bool {
        self.bundle().is_some_and(BundleFacts::is_part)
    }

    /// Returns the lines that hold the parts, if the hold is one of a bundle.
    pub fn bundle_parts(&self) -> Vec<PartSite> {
        match self.bundle().and_then(|facts| facts.line.as_ref()) {
            Some(BundleLine::Bundle(parts)) => parts.clone(),
            Some(BundleLine::Part(_)) | None => self.parts_of(None),
        }
    }

    /// Returns a cart's lines that were added for its own item, or for the line `of`.
    pub fn parts_of(&self, of: Option<u8>) -> Vec<PartSite> {
        let Some(expansion) = self.expansion() else { return Vec::new() };
        let Some(cart) = self.cart() else { return Vec::new() };
        expansion.parts_of(of, &cart.terms.sites)
    }
}

impl HoldRecord<'_> {
    pub(crate) fn has_requested_lines(&self) -> bool {
        let added = self.parts.get::<Expansion>().map_or(0, |added| added.lines.len());
        self.parts.get::<CartPart>().is_some_and(|cart| cart.terms.sites.len() > added)
    }

    /// Returns whether the record is a line that was added for a bundle.
    pub(crate) fn is_part(&self) -> bool {
        matches!(self.parts.get(), Some(BundleLine::Part(_)))
    }

    /// Returns whether the record is a hold on a bundle, or on a part of one.
    pub(crate) fn is_bundled(&self) -> bool {
        self.has_bundle_parts() || self.parts.has::<BundleLine>()
    }

    /// Returns whether the record is a hold on a bundle, as its item was when it was placed.
    pub(crate) fn has_bundle_parts(&self) -> bool {
        let is_own = |line: &AddedLine| line.of.is_none();
        self.parts.get::<Expansion>().is_some_and(|added| added.lines.iter().any(is_own))
            || matches!(self.parts.get(), Some(BundleLine::Bundle(_)))
    }
}

impl ItemSettings {
    /// Returns the parts of a bundle. An ordinary item has none.
    #[inline]
    pub fn parts(&self) -> &[BundlePart] {
        self.includes.as_deref().unwrap_or_default()
    }

    /// Returns whether the item includes exactly these parts, in any sequence.
    pub(crate) fn has_parts(&self, parts: &[BundlePart]) -> bool {
        let own = self.parts();
        own.len() == parts.len() && own.iter().all(|part| parts.contains(part))
    }
}

impl StoredItem {
    #[inline]
    pub(crate) fn is_bundle(&self) -> bool {
        self.settings().includes.is_some()
    }
}

/// Refuses a new placement on a bundle, unless it was expanded from `includes`,
/// and a part on an item that cannot be one.
#[inline]
pub(crate) fn check_expanded(
    place: PlaceRef<'_>,
    includes: &[BundlePart],
    bucket: &Bucket,
) -> Checked<()> {
    let role = place.options.bundle.as_deref();
    if role.is_none() && includes.is_empty() {
        return Ok(());
    }
    let expanded_from = match role {
        None => None,
        Some(BundleRole::Cart { includes, .. }) => *includes,
        Some(BundleRole::Line { includes, .. }) => Some(*includes),
        Some(BundleRole::Part) => {
            require(includes.is_empty(), "item", "is a bundle, so it cannot be a part")?;
            let rule = "has sections, so it cannot be a part of a bundle";
            return require(bucket.hall.is_none(), "item", rule);
        }
    };
    require(place.buyer.is_some(), "buyer", "is required, because the item is a bundle")?;
    require(place.options.wait_ms.is_none(), "wait_ms", "cannot be used on a bundle")?;
    let is_current = expanded_from == fingerprint(includes);
    if is_current && place.options.cart.is_some() {
        return Ok(());
    }
    refuse(Refusal::Unexpanded { includes: includes.to_vec() })
}

impl BundleRole {
    /// Adds the record part of this role to those of a new cart or line.
    pub(super) fn add_part(&self, role: &CartRole, parts: &mut OwnedParts) -> Checked<()> {
        match (self, role) {
            (BundleRole::Cart { expansion, .. }, CartRole::Cart(terms))
                if expansion.lines.len() <= terms.sites.len() =>
            {
                parts.set(expansion);
            }
            (BundleRole::Line { parts: lines, .. }, CartRole::Line { .. })
                if (1..=LINES_MAX).contains(&lines.len()) =>
            {
                parts.set(&BundleLine::Bundle(lines.clone()));
            }
            (BundleRole::Part, CartRole::Line { .. }) => {
                parts.set(&BundleLine::Part(ReturnTotals::default()));
            }
            (_, _) => return invalid("lines", "must have the parts of their bundles"),
        }
        check_size(parts)
    }
}

/// Refuses a new record whose parts leave no room for later ones.
pub(crate) fn check_size(parts: &OwnedParts) -> Checked<()> {
    let fits = parts.borrowed().bytes().len() <= PLACED_PARTS_BYTES_MAX;
    require(fits, "lines", "must be fewer: with its seats and parts, the cart is too large")
}

impl Ledger {
    pub(crate) fn check_includes(
        &self,
        define: &Define,
        existing: Option<(ItemRef, &StoredItem)>,
    ) -> Checked<()> {
        let settings = &define.definition.settings;
        let was_bundle = existing.is_some_and(|(_, item)| item.is_bundle());
        // A caller that does not know bundles would otherwise sell without the parts.
        let rule = "is required, because the item is a bundle: send it again, or send [] to make \
                    the item an ordinary one";
        require(!was_bundle || settings.includes.is_some(), "includes", rule)?;
        let parts = settings.parts();
        if parts.is_empty() {
            return Ok(());
        }
        require(parts.len() <= LINES_MAX, "includes", "must have at most 32 elements")?;
        let mut names = BTreeSet::from([&define.name.item]);
        for (at, BundlePart { item, quantity }) in parts.iter().enumerate() {
            let field = format!("includes.{at}.item");
            let rule = "must be the name of an item";
            require(is_wide_name(item), &field, rule)?;
            require(names.insert(item), &field, "must differ from the bundle and its other parts")?;
            let field = format!("includes.{at}.quantity");
            let rule = "must be from 1 to 1000000";
            require((1..=PART_UNITS_MAX).contains(quantity), &field, rule)?;
        }
        require(settings.waiting.is_none(), "waiting", "cannot be used with `includes`")?;
        if was_bundle {
            return Ok(());
        }
        let Some((key, item)) = existing else { return Ok(()) };
        // The home shard does not know the holds of the other shards.
        let rule = "cannot be added to an item of several buckets: create the item with it";
        require(item.record.layout.len() == 1, "includes", rule)?;
        let is_unused =
            !self.has_taken_units(key) && self.context.waiting.totals(first_bucket(key)).units == 0;
        require(is_unused, "includes", "cannot be added while units are held, sold or waited for")
    }

    /// Returns whether a definition gives a bundle other parts than its held and sold units have.
    /// Such units take no capacity of a new part, which would therefore sell again.
    pub(crate) fn changes_sold_parts(
        &self,
        define: &Define,
        key: ItemRef,
        item: &StoredItem,
    ) -> bool {
        if !item.is_bundle() || !self.follows(Rule::SoldBundlesGuardTheirParts) {
            return false;
        }
        let has_same_parts = item.settings().has_parts(define.definition.settings.parts());
        // The home shard does not know the holds of the other shards.
        !has_same_parts && (self.has_taken_units(key) || !self.has_all_buckets(item))
    }

    /// Returns whether units of an item are held or sold on this shard.
    fn has_taken_units(&self, key: ItemRef) -> bool {
        let now = self.now().0;
        self.buckets_of(key).any(|bucket| bucket.live(now) != 0 || bucket.stock.sold() != 0)
    }

    /// Returns the parts of a bundle, if this shard has one of this name.
    pub fn includes_of(&self, name: NameRef<'_>) -> Option<&[BundlePart]> {
        self.named(name)?.1.settings().includes.as_deref()
    }

    /// Returns the names of a tenant's bundles at home here. Visits no other kind of item.
    pub fn bundles_at_home(&self, tenant: &str) -> Vec<String> {
        let items = self.context.totals.bundles.iter().filter_map(|key| self.items.get(key));
        let names = items.map(|item| &item.record.name).filter(|name| name.tenant == tenant);
        names.map(|name| name.item.clone()).collect()
    }
}
