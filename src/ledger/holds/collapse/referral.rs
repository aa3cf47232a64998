//! Referrals. A key of a collapsed item has its record in its own bucket or in bucket 0.
//!
//! Two cases need none. The home shard reads its own dormant buckets. And a line's key is new by
//! construction, so its referral serves only the buyer's limit.

use serde::{Deserialize, Serialize};

use crate::holds::bucket::Bucket;
use crate::holds::hold::grant::KeyLocation;
use crate::holds::hold::substitutes::is_paid_key;
use crate::holds::item::lookup::{bucket_ref, first_bucket};
use crate::holds::item::{ItemKey, StoredItem};
use crate::holds::key::hashes::{KeyHashes, owner_position};
use crate::shop::cart::new_lines::NewLines;
use crate::shop::cart::{CartRole, UNPLACED_LINE_KEY, WholeLine, is_line_key};
use crate::validate::{Checked, refuse};
use crate::{
    BucketId, BucketPlacement, BucketRef, Command, EndReferred, KeyVerdict, Ledger, NameRef,
    PlaceOptions, PlaceRef, RecordRefund, Refusal, RegionOrdinal, ScopeRef, Void,
};

/// A dormant bucket's word that it does not know a key, with the units of that key's buyer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Referral {
    pub bucket: BucketRef,
    pub held: u64,
    pub sold: u64,
}

type LocatedKey<'a> = (KeyLocation, &'a StoredItem, &'a Bucket);

impl StoredItem {
    /// Returns the bucket that a key is routed to.
    fn owner_of(
        &self,
        key: ItemKey,
        region: RegionOrdinal,
        scope: ScopeRef<'_>,
    ) -> BucketPlacement {
        let of_region = || self.record.layout.iter().filter(|it| it.region == region);
        let places = u16::try_from(of_region().count()).unwrap_or(u16::MAX);
        let place = owner_position(key.1, region, scope.buyer.unwrap_or(scope.key), places);
        let home = BucketPlacement { bucket: BucketId(0), shard: key.0, region };
        of_region().nth(place.into()).copied().unwrap_or(home)
    }
}

impl WholeLine {
    /// Iterates over the scopes whose referrals tell the buyer's counts for this line.
    pub fn scopes<'a>(
        &'a self,
        tenant: &'a str,
        buyer: Option<&'a str>,
    ) -> impl Iterator<Item = ScopeRef<'a>> {
        let (region, key) = (self.region.as_deref(), UNPLACED_LINE_KEY);
        self.items().map(move |item| ScopeRef {
            name: NameRef { tenant, item },
            region,
            buyer,
            key,
        })
    }
}

impl PlaceOptions {
    /// Returns whether the placement is a line that its cart expects outside bucket 0.
    pub fn is_bound_elsewhere(&self) -> bool {
        matches!(self.cart.as_deref(), Some(CartRole::Line { bucket, .. }) if bucket.bucket.0 != 0)
    }
}

impl Command {
    /// Returns the command for the home shard, unless these referrals cannot help it.
    pub fn referred(mut self, referrals: &[Referral]) -> Option<Command> {
        let add = |known: &mut Vec<Referral>| {
            let is_new = referrals.iter().all(|new| known.iter().all(|it| it.bucket != new.bucket));
            known.extend(referrals);
            is_new
        };
        let (void, verdict) = if let Command::Place(place) = &mut self {
            let options = &mut place.options;
            return (!options.is_bound_elsewhere() && add(&mut options.referrals)).then_some(self);
        } else if let Command::ChangeOrder(change) = &mut self {
            return add(&mut change.referrals).then_some(self);
        } else if let Command::RecordRefund(RecordRefund { scope }) = self {
            (Void { scope }, KeyVerdict::Refund)
        } else if let Command::FinalVoid(void) = self {
            (void, KeyVerdict::FinalVoid)
        } else if let Command::Void(void) = self {
            (void, KeyVerdict::Void)
        } else {
            return None;
        };
        Some(Command::EndReferred(EndReferred { void, verdict, referral: *referrals.first()? }))
    }
}

impl Ledger {
    /// Finds a key's record in its own bucket or in bucket 0. An unknown key gets the first of the
    /// two that this shard has, and must pass [`Ledger::admit_key`] before it is used.
    #[inline(never)]
    pub(crate) fn locate_collapsed<'a>(
        &'a self,
        (key, item): (ItemKey, &'a StoredItem),
        region: RegionOrdinal,
        (hashes, scope): (KeyHashes, ScopeRef<'_>),
    ) -> Checked<LocatedKey<'a>> {
        let locate = |id| {
            let bucket = self.buckets.get(&bucket_ref(key, id))?;
            let known = self.known_in_region(bucket, (hashes, region), scope.buyer, scope.key);
            Some((KeyLocation { region, ..bucket.location_of(hashes, known) }, item, bucket))
        };
        let found = [item.owner_of(key, region, scope).bucket, BucketId(0)].map(locate);
        let best = found.into_iter().flatten().min_by_key(|it| it.0.sequence.is_none());
        best.map_or_else(|| refuse(Refusal::NotOwner), Ok)
    }

    /// Returns the place of a located key's record, even if it is still to be made.
    #[inline]
    pub(crate) fn admit_key<'a>(
        &'a self,
        found @ (location, item, bucket): LocatedKey<'a>,
        scope: ScopeRef<'_>,
        referrals: &[Referral],
    ) -> Checked<LocatedKey<'a>> {
        if !item.is_collapsed() || location.sequence.is_some() {
            return Ok(found);
        }
        let owner = item.owner_of(location.item, location.region, scope).bucket;
        let referral = match bucket_ref(location.item, owner) {
            owner if !item.is_dormant(owner) => return Ok(found),
            owner if owner == bucket.key => Some(self.referral_at(found, scope)),
            owner => referrals.iter().find(|it| it.bucket == owner).copied(),
        };
        match (referral, self.buckets.get(&first_bucket(location.item))) {
            (Some(Referral { held, sold, .. }), Some(home)) => Ok((
                KeyLocation { bucket: home.key, referred: (held, sold), ..location },
                item,
                home,
            )),
            (Some(referral), None) => refuse(Refusal::Referred(referral)),
            (None, _) => refuse(Refusal::NotOwner),
        }
    }

    #[inline]
    pub(crate) fn locate_placement(
        &self,
        hashes: KeyHashes,
        place: PlaceRef<'_>,
    ) -> Checked<LocatedKey<'_>> {
        let (scope, options) = (place.key_scope(), place.options);
        let found @ (location, item, bucket) = self.locate(hashes, scope)?;
        if !item.is_collapsed() || location.sequence.is_some() {
            return Ok(found);
        }
        let is_dormant = item.is_dormant(bucket.key);
        if options.is_bound_elsewhere() {
            let referred = is_dormant.then(|| Refusal::Referred(self.referral_at(found, scope)));
            return refuse(referred.unwrap_or(Refusal::NotOwner));
        }
        // A lapsed hold must find its substitute, and a lost exchange its sale.
        let has_origin_here = || {
            (is_paid_key(scope.key) && item.record.home.is_none())
                || options.returns.as_ref().is_some_and(|it| it.hold.address().0 == bucket.key)
        };
        let stays = match is_dormant {
            true => options.paid && has_origin_here(),
            false => (options.paid || item.rules.limit.is_none()) && is_line_key(scope.key),
        };
        if stays { Ok(found) } else { self.admit_key(found, scope, &options.referrals) }
    }

    fn referral_at(&self, (at, _, bucket): LocatedKey<'_>, scope: ScopeRef<'_>) -> Referral {
        let usage = |buyer| bucket.usage(at.slot, buyer, self.now().0, &self.context.hasher);
        let (held, sold) = scope.buyer.map_or((0, 0), usage);
        Referral { bucket: bucket.key, held, sold }
    }

    /// Returns this replica's referral of a key, which history may still have. A replica that shows
    /// the collapse has every key of its bucket, but its counts may be too high.
    #[doc(hidden)]
    pub fn referral_of(&self, scope: ScopeRef<'_>) -> Option<Referral> {
        let found @ (at, item, _) = self.locate(self.hashes(scope.buyer, scope.key), scope).ok()?;
        (item.is_collapsed() && item.record.home.is_none() && at.sequence.is_none())
            .then(|| self.referral_at(found, scope))
    }

    /// Returns the bucket whose stock a placement takes, if this shard decides it.
    #[doc(hidden)]
    pub fn bucket_for(&self, place: PlaceRef<'_>) -> Option<BucketRef> {
        let paid = place.options.paid.then(|| self.resolve_paid(place).ok()).flatten();
        let place = paid.as_ref().map_or(place, |(stored, ..)| stored.borrowed());
        Some(self.locate_placement(self.hashes(place.buyer, place.key), place).ok()?.0.bucket)
    }

    /// Asks for all referrals that the lines of one command lack.
    pub(crate) fn check_referred(&self, new: NewLines<'_>) -> Checked<()> {
        let scopes = new.lines.iter().flat_map(|line| line.scopes(new.tenant, new.buyer));
        let scopes = Vec::from_iter(scopes.filter_map(|scope| {
            let found @ (at, item, _) =
                self.locate(self.hashes(new.buyer, scope.key), scope).ok()?;
            item.rules.limit.and(self.admit_key(found, scope, new.referrals).err())?;
            Some((item.owner_of(at.item, at.region, scope).shard, scope.owned()))
        }));
        if scopes.is_empty() { Ok(()) } else { refuse(Refusal::Unreferred { scopes }) }
    }
}
