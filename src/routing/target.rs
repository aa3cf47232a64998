//! Maps a question to its shard.

use super::directory::Directory;
use crate::ledger::{
    BucketRef, Change, CommandOf, HoldId, ItemName, NameRef, PlaceRef, Placement, Query,
    ROSTER_SHARD, ScopeRef, ShardId, home_shard,
};
use crate::raft::{PackedCommand, PackedPlace};
use crate::shard::Question;

/// The part of a question that determines its shard.
enum Target<'a> {
    /// A shard.
    Shard(ShardId),
    /// An item's home shard.
    Home(NameRef<'a>),
    /// The bucket that owns a buyer or key.
    Owner(ScopeRef<'a>),
    /// A bucket.
    Bucket(BucketRef),
    /// The caller must choose the shard.
    Nothing,
}

fn home(name: &ItemName) -> Target<'_> {
    Target::Home(name.borrowed())
}

fn of_place(place: PlaceRef<'_>) -> Target<'_> {
    let PlaceRef { name, region, buyer, key, .. } = place;
    Target::Owner(ScopeRef { name, region, buyer, key })
}

fn of_hold<'a>(hold: &HoldId) -> Target<'a> {
    Target::Bucket(BucketRef { home: hold.home, item: hold.item, bucket: hold.bucket })
}

fn named(question: &Question) -> Target<'_> {
    match question {
        Question::Query { shard: Some(shard), .. } => Target::Shard(*shard),
        Question::Query { query, shard: None } => match &**query {
            Query::Hold { id, .. } => of_hold(id),
            Query::Receipt(scope) => Target::Owner(scope.borrowed()),
            Query::Item(name)
            | Query::Availability(name)
            | Query::Audit(name)
            | Query::Sums(name)
            | Query::Recount { name, .. }
            | Query::Holds { name, .. } => home(name),
            Query::Levels(item) | Query::Copy { item, .. } => Target::Shard(item.home),
            Query::Items { .. } | Query::SoldOut { .. } | Query::Duties { .. } => Target::Nothing,
            Query::Roster => Target::Shard(ROSTER_SHARD),
        },
        Question::Command(PackedCommand::Place(place)) => of_place(place.asked()),
        Question::Command(PackedCommand::Other(command)) => match &**command {
            CommandOf::Define(define) => home(&define.name),
            CommandOf::DefineSpread(spread) => home(&spread.define.name),
            CommandOf::Adjust(adjust) => match &adjust.change {
                Change::Move(send) => Target::Bucket(send.from),
                Change::Raise(_)
                | Change::Lower(_)
                | Change::Set { .. }
                | Change::RaiseIn { .. }
                | Change::LowerIn { .. }
                | Change::Claim(_) => home(&adjust.name),
            },
            CommandOf::SetMode(mode) => home(&mode.name),
            CommandOf::Retire(retire) => home(&retire.name),
            CommandOf::SetLayout(layout) => home(&layout.name),
            CommandOf::LowerBegin(lower) => home(&lower.name),
            CommandOf::LowerCommit(lower) | CommandOf::LowerAbort(lower) => home(&lower.name),
            CommandOf::DeleteBegin(delete)
            | CommandOf::DeleteAbort(delete)
            | CommandOf::DeleteCommit(delete) => home(&delete.name),
            CommandOf::CopyAnswered(answered) => Target::Shard(answered.item.home),
            CommandOf::Place(place) => of_place(place.asked()),
            CommandOf::Void(void) => Target::Owner(void.scope.borrowed()),
            CommandOf::Extend(op) => of_hold(&op.hold),
            CommandOf::Confirm(op) => of_hold(&op.hold),
            CommandOf::Release(op) => of_hold(&op.hold),
            CommandOf::Return(op) => of_hold(&op.hold),
            CommandOf::OpenBucket(open) => Target::Bucket(open.bucket),
            CommandOf::SendStock(send) | CommandOf::MoveStock(send) => Target::Bucket(send.from),
            CommandOf::AcceptStock(accept) => Target::Bucket(accept.to),
            CommandOf::SettleStock(settle) => Target::Bucket(settle.from),
            // The proposer chooses the shard for these commands.
            CommandOf::Configure(_) | CommandOf::EraseCopy(_) | CommandOf::Advance => {
                Target::Nothing
            }
            CommandOf::SetRoster(_) | CommandOf::SetSchema(_) => Target::Shard(ROSTER_SHARD),
        },
    }
}

/// Returns a question's shard. Returns `None` if the question has no target, or targets a bucket
/// whose layout is not cached.
pub(crate) fn shard_of(question: &Question, shards: u16, directory: &Directory) -> Option<ShardId> {
    match named(question) {
        Target::Shard(shard) => Some(shard),
        Target::Home(name) => Some(home_shard(name, shards)),
        Target::Owner(scope) => {
            let name = scope.name;
            let owner = directory.named(name).and_then(|layout| layout.owner(scope));
            // The home shard answers for single-bucket items and unknown regions. Otherwise it
            // replies `not-owner`.
            Some(owner.map_or_else(|| home_shard(name, shards), |place| place.shard))
        }
        Target::Bucket(bucket) => directory.shard_of_bucket(bucket),
        Target::Nothing => None,
    }
}

/// Caches the last placement's shard, since neighbours in a batch usually name the same item.
#[derive(Debug, Default)]
pub(crate) struct LastRoute(Option<(PackedPlace, ShardId)>);

impl LastRoute {
    /// Calls [`shard_of`] unless the cached shard applies.
    pub(crate) fn shard_of(
        &mut self,
        question: &Question,
        shards: u16,
        directory: &Directory,
    ) -> Option<ShardId> {
        let Question::Command(PackedCommand::Place(place)) = question else {
            return shard_of(question, shards, directory);
        };
        if let Some((last, home)) = &self.0
            && place.is_beside(last)
        {
            return Some(*home);
        }
        let shard = shard_of(question, shards, directory)?;
        // For a spread item, the shard depends on the buyer.
        let is_spread = directory.named(place.asked().name).is_some();
        self.0 = (!is_spread).then(|| (place.clone(), shard));
        Some(shard)
    }
}

/// Returns the bucket that a question targets, if its shard is not cached.
pub(crate) fn unlocated_bucket(question: &Question, directory: &Directory) -> Option<BucketRef> {
    if is_place(question) {
        return None;
    }
    let Target::Bucket(bucket) = named(question) else { return None };
    directory.shard_of_bucket(bucket).is_none().then_some(bucket)
}

fn is_place(question: &Question) -> bool {
    matches!(question, Question::Command(command) if command.is_place())
}

/// Returns the item of a void or a receipt query.
pub(crate) fn item_of_key_lookup(question: &Question) -> Option<NameRef<'_>> {
    if is_place(question) { None } else { item_routed_by_buyer(question) }
}

/// Returns the item of a question that is routed by its buyer or key.
pub(crate) fn item_routed_by_buyer(question: &Question) -> Option<NameRef<'_>> {
    match named(question) {
        Target::Owner(scope) => Some(scope.name),
        Target::Shard(_) | Target::Home(_) | Target::Bucket(_) | Target::Nothing => None,
    }
}
