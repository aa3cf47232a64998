//! Finds items and their buckets on this shard.

use super::{HomeRecord, StoredItem};
use crate::holds::bucket::Bucket;
use crate::validate::{Checked, refuse};
use crate::{
    Answer, BucketId, BucketRef, ItemName, ItemNumber, ItemRef, ItemView, Ledger, NameRef, Refusal,
    ShardId, validate,
};

impl Ledger {
    pub(crate) fn named(&self, name: NameRef<'_>) -> Option<(ItemRef, &StoredItem)> {
        self.names.candidates(self.names.hash(name)).find_map(|key| {
            let item = self.items.get(&key)?;
            (item.record.name.borrowed() == name).then_some((key, item))
        })
    }

    pub(crate) fn live_item(&self, key: ItemRef) -> Option<&StoredItem> {
        self.items.get(&key).filter(|item| !item.record.retired)
    }

    /// Refuses a command that belongs to another shard.
    pub(crate) fn check_shard(&self, shard: ShardId) -> Checked<()> {
        if shard == self.context.shard { Ok(()) } else { refuse(Refusal::NotOwner) }
    }

    /// Returns whether `bucket` belongs to the item that now has this name on this shard.
    pub fn is_bucket_of(&self, name: NameRef<'_>, bucket: BucketRef) -> bool {
        self.named(name).is_some_and(|(key, _)| key == bucket.item_ref())
    }

    pub(crate) fn item_named(&self, name: NameRef<'_>) -> Checked<(ItemRef, &StoredItem)> {
        if let Some(found) = self.named(name) {
            return Ok(found);
        }
        if self.homes().of(name) == self.context.shard {
            refuse(Refusal::ItemNotFound)
        } else {
            refuse(Refusal::NotOwner)
        }
    }

    pub(crate) fn item_at_home(&self, name: &ItemName) -> Checked<(ItemRef, &StoredItem)> {
        let name = name.borrowed();
        validate::item_name(name)?;
        self.check_shard(self.homes().of(name))?;
        self.item_named(name)
    }

    pub(crate) fn buckets_of(&self, item: ItemRef) -> impl Iterator<Item = &Bucket> {
        self.buckets.of_item(item).iter()
    }

    pub(crate) fn item_of_number(
        &self,
        name: &ItemName,
        number: ItemNumber,
    ) -> Checked<(ItemRef, &StoredItem, &HomeRecord)> {
        let (key, item) = self.item_at_home(name)?;
        let Some(home) = &item.record.home else { return refuse(Refusal::NotOwner) };
        if key.item != number {
            return refuse(Refusal::ItemNotFound);
        }
        Ok((key, item, home))
    }

    pub(crate) fn answer_item(&self, key: ItemRef, created: bool, replayed: bool) -> Answer {
        match self.items.get(&key).and_then(|item| item.view(key)) {
            Some(item) => {
                let shelf = self.shelf_of(key);
                let untracked_short = self.untracked_short(key);
                let item = Box::new(ItemView { shelf, untracked_short, ..item });
                Answer::Item { item, created, replayed }
            }
            None => Answer::Refused(Refusal::ItemNotFound),
        }
    }

    pub(crate) fn item_unchanged<T>(&self, key: ItemRef) -> Checked<T> {
        Err(Box::new(self.answer_item(key, false, true)))
    }

    /// Returns the units of an item's unexpired holds on this shard. The result is positive as long
    /// as a cart on the item owes its lines an end.
    pub(crate) fn held_here(&self, key: ItemRef) -> u64 {
        let held = |bucket: &Bucket| bucket.live(self.now().0).max(bucket.unfinished_records());
        self.buckets_of(key).map(held).fold(0, u64::saturating_add)
    }
}

pub(crate) fn bucket_ref(key: ItemRef, bucket: BucketId) -> BucketRef {
    BucketRef { home: key.home, item: key.item, bucket }
}

pub(crate) fn first_bucket(item: ItemRef) -> BucketRef {
    bucket_ref(item, BucketId(0))
}
