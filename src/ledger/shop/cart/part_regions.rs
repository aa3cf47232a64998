//! The region in which a bundle takes its parts.
//!
//! A part takes the region of its bundle's line if its item has that region, and all its buckets
//! on its home shard. Any other part takes its default region, and its line names none. A bundle's
//! line that names no region is in the bundle's default one.
//!
//! | the part is placed by | its region is decided by |
//! |---|---|
//! | the one command of a local cart, or a change | the ledger, when it applies the entry |
//! | the steps (`mod.rs`) | the node of step 1, which stores the part's bucket in the cart |
//!
//! Retries are compared without their parts, and a cart finds its lines by their stored buckets.
//! An order from before [`Rule::PartTakesRegionOfLine`] therefore keeps the lines that it has.

use std::borrow::Cow;

use super::new_lines::NewLines;
use super::{BundleRole, CartOrder, CartRole, WholeLine};
use crate::{BucketId, BucketRef, Ledger, NameRef, PlaceRef, Rule};

/// A read of a region's name from a ledger.
type RegionRead<'a> = &'a dyn Fn(&Ledger) -> Option<String>;

impl CartOrder {
    /// Gives each part of an expanded order its region. `at_home` reads an item's home shard. Call
    /// this only if the cluster writes the version of [`Rule::PartTakesRegionOfLine`].
    pub fn name_part_regions(
        &mut self,
        at_home: impl Fn(NameRef<'_>, RegionRead<'_>) -> Option<String>,
    ) {
        let Some(BundleRole::Cart { expansion, .. }) = self.cart.options.bundle.as_deref() else {
            return;
        };
        let first_part = self.lines.len().saturating_sub(expansion.lines.len());
        let (requested, parts) = self.lines.split_at_mut(first_part);
        for (part, added) in parts.iter_mut().zip(&expansion.lines) {
            let bundle = added.of.map_or(&self.cart, |number| &requested[usize::from(number)]);
            let bundle_name = bundle.name.borrowed();
            let default_region = |home: &Ledger| Some(home.default_region(bundle_name)?.to_owned());
            let of_bundle = bundle.region.clone().or_else(|| at_home(bundle_name, &default_region));
            let name = part.name.borrowed();
            part.region = at_home(name, &|home| home.region_for_part(name, of_bundle.as_deref()?));
        }
    }
}

impl Ledger {
    /// Returns the region that a part's line names if its bundle's line is in `of_bundle`, or
    /// `None` for the part's default region. Only the part's home shard can tell.
    pub fn region_for_part(&self, part: NameRef<'_>, of_bundle: &str) -> Option<String> {
        let (_, item) = self.named(part)?;
        let region = item.region(Some(of_bundle))?;
        (self.has_all_buckets(item) && !region.default).then(|| of_bundle.to_owned())
    }

    /// As [`Ledger::region_for_part`], for a bundle of this shard whose line names `region`.
    pub(super) fn region_for_local_part(
        &self,
        bundle: NameRef<'_>,
        region: Option<&str>,
        part: &str,
    ) -> Option<String> {
        if !self.follows(Rule::PartTakesRegionOfLine) {
            return None;
        }
        let of_bundle = region.or_else(|| self.default_region(bundle))?;
        self.region_for_part(NameRef { item: part, ..bundle }, of_bundle)
    }

    /// Returns the lines of a whole cart, each part with its region. The node that has added the
    /// parts may not have known the rule or the regions yet.
    pub(super) fn lines_with_part_regions<'a>(&self, cart: PlaceRef<'a>) -> Cow<'a, [WholeLine]> {
        let NewLines { lines, expansion, .. } = cart.new_lines();
        let mut corrected = Cow::Borrowed(lines);
        let Some(expansion) = expansion else { return corrected };
        if !self.follows(Rule::PartTakesRegionOfLine) {
            return corrected;
        }
        let first_part = lines.len().saturating_sub(expansion.lines.len());
        for ((at, part), added) in lines.iter().enumerate().skip(first_part).zip(&expansion.lines) {
            let (bundle, named) = match added.of.and_then(|number| lines.get(usize::from(number))) {
                Some(line) => (NameRef { item: &line.item, ..cart.name }, line.region.as_deref()),
                None => (cart.name, cart.region),
            };
            let region = self.region_for_local_part(bundle, named, &part.item);
            if region != part.region {
                corrected.to_mut()[at].region = region;
            }
        }
        corrected
    }

    /// Gives a part's placement of step 2 the region of the bucket in which its cart expects it.
    /// The attempt that continues a gathering cart may name another region than the first one did.
    #[inline]
    pub(crate) fn in_expected_region<'a>(&'a self, place: PlaceRef<'a>) -> PlaceRef<'a> {
        if place.options.bundle.as_deref() != Some(&BundleRole::Part) {
            return place;
        }
        let Some(CartRole::Line { bucket, .. }) = place.options.cart.as_deref() else {
            return place;
        };
        if !self.follows(Rule::PartTakesRegionOfLine) || !self.is_bucket_of(place.name, *bucket) {
            return place;
        }
        PlaceRef { region: self.sole_region_of(*bucket).or(place.region), ..place }
    }

    /// Returns the region of all lines in a bucket. Bucket 0 of a collapsed item has none: it takes
    /// the lines of every region, and finds a line's key in any of them.
    pub(crate) fn sole_region_of(&self, bucket: BucketRef) -> Option<&str> {
        let item = self.live_item(bucket.item_ref())?;
        if item.is_collapsed() && bucket.bucket == BucketId(0) {
            return None;
        }
        let ordinal = item.placement(bucket.bucket)?.region;
        Some(&item.region_of(ordinal)?.name)
    }
}
