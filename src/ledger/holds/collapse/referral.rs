//! Decides which bucket of a collapsed item answers a key. `mod.rs` defines the words and has the
//! two rules that this file enforces.
//!
//! A key has its record in its owner if it was used before the collapse, and in bucket 0 if it was
//! used afterwards. The two buckets may be on different shards, and a shard reads only its own. So
//! the owner is asked first, and its [`Referral`] brings bucket 0 the facts that it cannot read.
//!
//! # Example
//!
//! An item has a limit of 4 units for each buyer. Ann's owner is bucket 1, which is not on the home
//! shard. She has bought 3 units there under the key `a`. Then the item was collapsed.
//!
//! | Ann sends | bucket 1 | bucket 0 |
//! |---|---|---|
//! | `a` again | finds the record, and replays it | is not asked |
//! | `b`, for 1 unit | refers it, with `sold: 3` | counts 3 + 0 units, and grants 1 |
//! | `b` again | refers it, with `sold: 3` | finds the record, and replays it |
//! | `c`, for 1 unit | refers it, with `sold: 3` | counts 3 + 1 units, and refuses |
//! | `a`, straight to the home shard | is not asked | has no record or referral: `NotOwner` |
//! | a new key, straight to the home shard | is not asked | cannot tell it from `a`: `NotOwner` |
//!
//! Without those last refusals, `a` would buy a second time.
//!
//! A referral takes three steps. The dormant bucket stores nothing in any of them.
//!
//! 1. The owner's shard finds no record ([`Ledger::locate_collapsed`]), and refuses the command
//!    with [`Refusal::Referred`] ([`Ledger::admit_key`]).
//! 2. The caller's node adds the referral to the command ([`Command::referred`]), and sends that to
//!    the home shard. It saves step 1 if its own replica can refer ([`Ledger::referral_of`]) and
//!    counts no units of the buyer. A lagging replica might count units that are released by now.
//! 3. The home shard runs the same two functions. Now `admit_key` returns a location in bucket 0
//!    that has the referral's counts, and the check of the limit adds them.
//!
//! # Special cases
//!
//! - If the owner is bucket 0, no referral is needed.
//! - If a dormant owner is on the home shard, that shard makes the referral itself, in one step.
//! - A line of a cart or order has a key that is derived from its cart's id, so it cannot repeat an
//!   older purchase. It needs a referral only for the buyer's limit, if its item has one.
//!   [`Ledger::check_referred`] asks for those of all lines at once.
//! - A few sales that are recorded after a restore stay in a dormant bucket
//!   ([`stays_in_dormant_bucket`]).

use serde::{Deserialize, Serialize};

use crate::holds::bucket::Bucket;
use crate::holds::hold::buyer_limit::BuyerUnits;
use crate::holds::hold::grant::{KeyLocation, LocatedKey};
use crate::holds::hold::substitutes::is_paid_key;
use crate::holds::item::StoredItem;
use crate::holds::item::lookup::{bucket_ref, first_bucket};
use crate::holds::key::hashes::{KeyHashes, owner_position};
use crate::shop::cart::new_lines::NewLines;
use crate::shop::cart::{CartRole, UNPLACED_LINE_KEY, WholeLine, is_line_key};
use crate::validate::{Checked, refuse};
use crate::{
    BucketId, BucketPlacement, BucketRef, Command, EndReferred, ItemRef, KeyVerdict, Ledger,
    NameRef, PlaceOptions, PlaceRef, RecordRefund, Refusal, RegionOrdinal, ScopeRef, Void,
};

/// A dormant bucket's statement that it has no record of a key, with the units that the key's buyer
/// has there. It does not name the key: it is valid only in the command that it was made for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Referral {
    /// The dormant bucket.
    pub bucket: BucketRef,
    /// The buyer's units in unexpired holds.
    pub held: u64,
    /// The buyer's sold units.
    pub sold: u64,
}

impl StoredItem {
    /// Returns the bucket that a key is routed to. A collapse does not change it.
    fn owner_of(
        &self,
        item: ItemRef,
        region: RegionOrdinal,
        scope: ScopeRef<'_>,
    ) -> BucketPlacement {
        let region_buckets = || self.record.layout.iter().filter(|it| it.region == region);
        let bucket_count = u16::try_from(region_buckets().count()).unwrap_or(u16::MAX);
        let buyer_or_key = scope.buyer.unwrap_or(scope.key);
        let position = owner_position(item.item, region, buyer_or_key, bucket_count);
        match region_buckets().nth(position.into()) {
            Some(owner) => *owner,
            None => BucketPlacement { bucket: BucketId(0), shard: item.home, region },
        }
    }
}

impl WholeLine {
    /// Iterates over the scopes whose referrals tell the buyer's counts for this line: one for each
    /// item that the line may take. The line has no key yet, so they have one that no record has.
    pub fn scopes<'a>(
        &'a self,
        tenant: &'a str,
        buyer: Option<&'a str>,
    ) -> impl Iterator<Item = ScopeRef<'a>> {
        let region = self.region.as_deref();
        self.items().map(move |item| ScopeRef {
            name: NameRef { tenant, item },
            region,
            buyer,
            key: UNPLACED_LINE_KEY,
        })
    }
}

impl PlaceOptions {
    /// Returns whether the placement is a line that its cart expects in another bucket than 0.
    pub fn is_bound_elsewhere(&self) -> bool {
        let Some(CartRole::Line { bucket: expected, .. }) = self.cart.as_deref() else {
            return false;
        };
        expected.bucket != BucketId(0)
    }
}

impl Command {
    /// Returns this command with the `referrals`, to be sent to the home shard. Returns `None` if
    /// they cannot help it.
    pub fn referred(mut self, referrals: &[Referral]) -> Option<Command> {
        if let Command::Place(place) = &mut self {
            // The line's cart must first be told to expect it in bucket 0 (`MoveLine`).
            if place.options.is_bound_elsewhere() {
                return None;
            }
            let are_new = add_referrals(&mut place.options.referrals, referrals);
            return are_new.then_some(self);
        }
        if let Command::ChangeOrder(change) = &mut self {
            let are_new = add_referrals(&mut change.referrals, referrals);
            return are_new.then_some(self);
        }
        self.into_referred_end(*referrals.first()?)
    }

    /// Wraps a command that ends a key, because its stored form has no field for a referral.
    /// Returns `None` for any other command.
    fn into_referred_end(self, referral: Referral) -> Option<Command> {
        let end = |void, verdict| Command::EndReferred(EndReferred { void, verdict, referral });
        if let Command::Void(void) = self {
            Some(end(void, KeyVerdict::Void))
        } else if let Command::FinalVoid(void) = self {
            Some(end(void, KeyVerdict::FinalVoid))
        } else if let Command::RecordRefund(RecordRefund { scope }) = self {
            Some(end(Void { scope }, KeyVerdict::Refund))
        } else {
            None
        }
    }
}

/// Adds referrals to those of a command. Returns false if the command already had one from the same
/// bucket: it was refused in spite of that, and would be sent round for ever.
fn add_referrals(known: &mut Vec<Referral>, new: &[Referral]) -> bool {
    let is_known = |referral: &Referral| known.iter().any(|it| it.bucket == referral.bucket);
    let are_new = !new.iter().any(is_known);
    known.extend(new);
    are_new
}

impl Ledger {
    /// Looks for a key's record in its owner and then in bucket 0, as far as this shard has them.
    ///
    /// A key without a record gets a location in the owner, or in bucket 0 if the owner is on
    /// another shard. That location must pass [`Ledger::admit_key`] before a record is made there.
    ///
    /// # Errors
    ///
    /// `NotOwner` if this shard has neither bucket.
    #[inline(never)]
    pub(crate) fn locate_collapsed<'a>(
        &'a self,
        item_ref: ItemRef,
        item: &'a StoredItem,
        region: RegionOrdinal,
        hashes: KeyHashes,
        scope: ScopeRef<'_>,
    ) -> Checked<LocatedKey<'a>> {
        let owner = item.owner_of(item_ref, region, scope).bucket;
        let mut without_record = None;
        for id in [owner, BucketId(0)] {
            let Some(bucket) = self.buckets.get(&bucket_ref(item_ref, id)) else { continue };
            let record = self.known_in_region(bucket, hashes, region, scope.buyer, scope.key);
            // Bucket 0 serves all regions now, so the key's region may differ from the bucket's.
            let location = KeyLocation { region, ..bucket.location_of(hashes, record) };
            if record.is_some() {
                return Ok((location, item, bucket));
            }
            without_record.get_or_insert((location, item, bucket));
        }
        match without_record {
            Some(found) => Ok(found),
            None => refuse(Refusal::NotOwner),
        }
    }

    /// Returns the location at which a located key has its record, or may get one. `referrals` are
    /// those that the command has brought.
    ///
    /// # Errors
    ///
    /// Only a key that has no record here and a dormant owner is refused:
    ///
    /// - `Referred` if this shard has the owner, but not bucket 0.
    /// - `NotOwner` if this shard has only bucket 0, and the owner's referral is missing.
    #[inline]
    pub(crate) fn admit_key<'a>(
        &'a self,
        found: LocatedKey<'a>,
        scope: ScopeRef<'_>,
        referrals: &[Referral],
    ) -> Checked<LocatedKey<'a>> {
        let (location, item, bucket) = found;
        let has_record = location.sequence.is_some();
        if !item.is_collapsed() || has_record {
            return Ok(found);
        }
        let owner_id = item.owner_of(location.item, location.region, scope).bucket;
        let owner = bucket_ref(location.item, owner_id);
        if !item.is_dormant(owner) {
            return Ok(found);
        }

        let is_owner_here = owner == bucket.key;
        let referral = if is_owner_here {
            self.referral_from(bucket, location.slot, scope.buyer)
        } else if let Some(brought) = referrals.iter().find(|it| it.bucket == owner) {
            *brought
        } else {
            // Rule 2: the owner may have a record of this key, and units of this buyer.
            return refuse(Refusal::NotOwner);
        };
        let Some(bucket_zero) = self.buckets.get(&first_bucket(location.item)) else {
            // Rule 1: the dormant owner takes no new key.
            return refuse(Refusal::Referred(referral));
        };
        let referred = BuyerUnits { held: referral.held, sold: referral.sold };
        Ok((KeyLocation { bucket: bucket_zero.key, referred, ..location }, item, bucket_zero))
    }

    /// Locates and admits the key of a placement on any item. This adds the special cases of lines
    /// and recorded sales to [`Ledger::admit_key`].
    #[inline]
    pub(crate) fn locate_placement(
        &self,
        hashes: KeyHashes,
        place: PlaceRef<'_>,
    ) -> Checked<LocatedKey<'_>> {
        let scope = self.in_expected_region(place).key_scope();
        let found = self.locate(hashes, scope)?;
        let (location, item, bucket) = found;
        let has_record = location.sequence.is_some();
        if !item.is_collapsed() || has_record {
            return Ok(found);
        }

        let is_dormant = item.is_dormant(bucket.key);
        if place.options.is_bound_elsewhere() {
            // A cart ends each line in the bucket where it expects it. So even the home shard
            // refuses, and the cart is first told to expect the line in bucket 0 (`MoveLine`).
            if is_dormant {
                let referral = self.referral_from(bucket, location.slot, scope.buyer);
                return refuse(Refusal::Referred(referral));
            }
            return refuse(Refusal::NotOwner);
        }
        if is_dormant && stays_in_dormant_bucket(place, item, bucket) {
            return Ok(found);
        }
        if !is_dormant && is_line_without_limit(place, item) {
            return Ok(found);
        }
        self.admit_key(found, scope, &place.options.referrals)
    }

    /// Makes a bucket's referral for a key that has no record there. `slot` is the key's slot,
    /// which has all records of its buyer.
    fn referral_from(&self, bucket: &Bucket, slot: u16, buyer: Option<&str>) -> Referral {
        let BuyerUnits { held, sold } = match buyer {
            Some(buyer) => {
                let in_memory = bucket.usage(slot, buyer, self.now().0, &self.context.hasher);
                self.counted_units(bucket, slot, bucket.region, buyer, in_memory)
            }
            None => BuyerUnits::NONE,
        };
        Referral { bucket: bucket.key, held, sold }
    }

    /// Returns the referral of a key as this replica sees it. Returns `None` if the key has a
    /// record here, or if this is the home shard, which needs no referral from itself.
    ///
    /// The replica may lag behind its leader. Once it has applied the collapse, it has also applied
    /// every key that its bucket has taken (rule 1), and its counts can only be too high. Before
    /// that, it refers nothing.
    ///
    /// This reads only memory. The caller must check that the key was not filed in the history.
    pub fn referral_of(&self, scope: ScopeRef<'_>) -> Option<Referral> {
        let hashes = self.hashes(scope.buyer, scope.key);
        let (location, item, bucket) = self.locate(hashes, scope).ok()?;
        let is_home_shard = item.record.home.is_some();
        let has_record = location.sequence.is_some();
        if !item.is_collapsed() || is_home_shard || has_record {
            return None;
        }
        Some(self.referral_from(bucket, location.slot, scope.buyer))
    }

    /// Returns the bucket whose stock a placement takes, if this shard decides it.
    pub fn bucket_for(&self, place: PlaceRef<'_>) -> Option<BucketRef> {
        // A recorded sale may be stored under another key than it names.
        let resolved = if place.options.paid { self.resolve_paid(place).ok() } else { None };
        let place = match &resolved {
            Some(sale) => sale.place.borrowed(),
            None => place,
        };
        let hashes = self.hashes(place.buyer, place.key);
        let (location, _, _) = self.locate_placement(hashes, place).ok()?;
        Some(location.bucket)
    }

    /// Checks that a command has the referrals for all its new lines.
    ///
    /// # Errors
    ///
    /// `Unreferred` lists every missing referral with the shard that can give it, so that the
    /// caller's node fetches them all before it repeats the command.
    pub(crate) fn check_referred(&self, new: NewLines<'_>) -> Checked<()> {
        let mut missing = Vec::new();
        for scope in new.lines.iter().flat_map(|line| line.scopes(new.tenant, new.buyer)) {
            let hashes = self.hashes(new.buyer, scope.key);
            let Ok(found) = self.locate(hashes, scope) else { continue };
            let (location, item, _) = found;
            let has_limit = item.rules.limit.is_some();
            if has_limit && self.admit_key(found, scope, new.referrals).is_err() {
                let owner = item.owner_of(location.item, location.region, scope);
                missing.push((owner.shard, scope.owned()));
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        refuse(Refusal::Unreferred { scopes: missing })
    }
}

/// Returns whether a new key gets its record in a dormant bucket, as the exception to rule 1.
///
/// A restore can lose paid sales, which are then *recorded* again (`options.paid`) while the item
/// is paused. Such a sale stays if it belongs with an older record of the dormant bucket.
fn stays_in_dormant_bucket(place: PlaceRef<'_>, item: &StoredItem, dormant: &Bucket) -> bool {
    if !place.options.paid {
        return false;
    }
    // A substitute is sold in place of a hold that has ended (`holds/hold/substitutes.rs`). Calls
    // for that hold look for it on their own shard, and only the home shard has bucket 0.
    let is_substitute = is_paid_key(place.key);
    let is_home_shard = item.record.home.is_some();
    if is_substitute && !is_home_shard {
        return true;
    }
    // An exchange returns units of an older sale in the same command, and so in the same bucket.
    let Some(returned) = &place.options.returns else { return false };
    returned.hold.address().bucket == dormant.key
}

/// Returns whether a placement is a line to which no buyer's limit applies, so that it needs no
/// referral. A recorded sale is exempt from the limit.
fn is_line_without_limit(place: PlaceRef<'_>, item: &StoredItem) -> bool {
    let has_no_limit = place.options.paid || item.rules.limit.is_none();
    has_no_limit && is_line_key(place.key)
}
