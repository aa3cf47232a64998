//! Maps a statement to its shard.

use holdfast_ledger::{
    BucketId, BucketRef, Destination, Homes, NameRef, Query, ROSTER_SHARD, ShardId,
};

use super::directory::Directory;
use crate::raft::{PackedCommand, PackedPlace};
use crate::shard::Statement;

fn named(statement: &Statement) -> Destination<'_> {
    match statement {
        Statement::Query { shard: Some(shard), .. } => Destination::Shard(*shard),
        Statement::Query { query, shard: None } => match &**query {
            Query::Hold { id, tenant } => Destination::of_hold(id, tenant),
            Query::Receipt(scope) => Destination::Owner(scope.borrowed()),
            Query::Item(name)
            | Query::Availability(name)
            | Query::Stock(name)
            | Query::Links(name)
            | Query::Audit(name)
            | Query::Sums(name)
            | Query::Recount { name, .. }
            | Query::Holds { name, .. } => Destination::Home(name.borrowed()),
            Query::Levels(item) | Query::Copy { item, .. } => Destination::Item(*item),
            Query::Items { .. } | Query::SoldOut { .. } | Query::Duties { .. } => {
                Destination::Unspecified
            }
            Query::Roster => Destination::Shard(ROSTER_SHARD),
        },
        Statement::Command(PackedCommand::Place(place)) => {
            let place = place.borrowed();
            match place.options.referrals.is_empty() {
                true => Destination::Owner(place.key_scope()),
                false => Destination::Home(place.name),
            }
        }
        Statement::Command(PackedCommand::Other(command)) => command.destination(),
    }
}

/// Returns a statement's shard. Returns `None` if the statement has no target, or targets a bucket
/// whose layout is not cached.
pub(crate) fn shard_of(
    statement: &Statement,
    homes: Homes,
    directory: &Directory,
) -> Option<ShardId> {
    match named(statement) {
        Destination::Shard(shard) => Some(shard),
        Destination::Home(name) => Some(homes.of(name)),
        Destination::Owner(scope) => {
            let name = scope.name;
            let owner = directory.named(name).and_then(|layout| layout.owner(scope));
            // The home shard answers for single-bucket items and unknown regions. Otherwise it
            // replies `not-owner`.
            Some(owner.map_or_else(|| homes.of(name), |place| place.shard))
        }
        Destination::Item(item) => Some(directory.home_of(item)),
        Destination::Bucket(BucketRef { home, bucket: BucketId(0), .. }, Some(tenant)) => {
            Some(homes.of_item(tenant, home))
        }
        Destination::Bucket(bucket, _) => directory.shard_of_bucket(bucket),
        Destination::Unspecified => None,
    }
}

/// Caches the last placement's shard, since neighbours in a batch usually name the same item.
#[derive(Debug, Default)]
pub(crate) struct LastRoute(Option<(PackedPlace, ShardId)>);

impl LastRoute {
    /// Calls [`shard_of`] unless the cached shard applies.
    pub(crate) fn shard_of(
        &mut self,
        statement: &Statement,
        homes: Homes,
        directory: &Directory,
    ) -> Option<ShardId> {
        let Statement::Command(PackedCommand::Place(place)) = statement else {
            return shard_of(statement, homes, directory);
        };
        if let Some((last, home)) = &self.0
            && place.is_beside(last)
        {
            return Some(*home);
        }
        let shard = shard_of(statement, homes, directory)?;
        // For a spread item, the shard depends on the buyer.
        let is_spread = directory.named(place.borrowed().name).is_some();
        self.0 = (!is_spread).then(|| (place.clone(), shard));
        Some(shard)
    }
}

/// Returns the bucket that a statement targets and its tenant, if its shard is not cached.
pub(crate) fn unlocated_bucket<'a>(
    statement: &'a Statement,
    directory: &Directory,
) -> Option<(BucketRef, Option<&'a str>)> {
    if is_place(statement) {
        return None;
    }
    let Destination::Bucket(bucket, tenant) = named(statement) else { return None };
    let is_located = bucket.bucket == BucketId(0) || directory.shard_of_bucket(bucket).is_some();
    (!is_located).then_some((bucket, tenant))
}

fn is_place(statement: &Statement) -> bool {
    matches!(statement, Statement::Command(command) if command.is_place())
}

/// Returns the item of a void or a receipt query.
pub(crate) fn item_of_key_lookup(statement: &Statement) -> Option<NameRef<'_>> {
    if is_place(statement) { None } else { item_routed_by_buyer(statement) }
}

/// Returns the item of a statement that is routed by its buyer or key.
pub(crate) fn item_routed_by_buyer(statement: &Statement) -> Option<NameRef<'_>> {
    if let Destination::Owner(scope) = named(statement) { Some(scope.name) } else { None }
}
