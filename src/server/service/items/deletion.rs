//! Deletes an item. A spread item is first paused on all its shards.

use holdfast_ledger::{
    Answer, AtRevision, CancelItem, Choice, Command, Delete, DeleteAtRevision, DeleteUnsold,
    DoomedItem, Found, ItemName, ItemNumber, ItemView, Query, Refusal, Retire, StateChange,
};

use super::{ItemError, ItemSteps};
use crate::service::gateway::Origin;

impl ItemSteps<'_> {
    /// Deletes an item if it has `revision`.
    pub(crate) async fn delete_at_revision(
        &self,
        name: ItemName,
        revision: u64,
    ) -> Result<(ItemNumber, Origin), ItemError> {
        self.run_deletion(Command::DeleteAtRevision(DeleteAtRevision { name, revision })).await
    }

    /// Cancels or deletes an item of a deleted tenant, unless it has changed since it was read.
    pub(crate) async fn wind_up(&self, item: DoomedItem) -> Result<(), ItemError> {
        let DoomedItem { name, revision, must_cancel } = item;
        if !must_cancel {
            return self.delete_at_revision(name, revision).await.map(drop);
        }
        let change = StateChange::Cancel(CancelItem { name });
        self.propose(Command::AtRevision(AtRevision { revision, change })).await.map(drop)
    }

    /// Deletes an item unless it has sales that have not shipped.
    pub(crate) async fn delete_unsold(
        &self,
        name: ItemName,
        if_revision: Option<u64>,
    ) -> Result<(ItemNumber, Origin), ItemError> {
        let delete = DeleteUnsold { name: name.clone(), if_revision };
        let result = self.run_deletion(Command::DeleteUnsold(delete)).await;
        // The copies report their holds and their sales in one sum.
        if let Err(ItemError::Refused(why, origin)) = &result
            && matches!(**why, Refusal::OpenHolds { .. })
            && self.has_only_sales(&name).await
        {
            let why = Refusal::Undecided(Choice::EraseSales);
            return Err(ItemError::Refused(Box::new(why), *origin));
        }
        result
    }

    /// Returns whether an item on several shards is known to have sold units, and no held ones.
    async fn has_only_sales(&self, name: &ItemName) -> bool {
        let Ok(item) = self.read_existing(name).await else { return false };
        let Ok(all) = self.read_shards(&item, Query::Levels(item.item_ref())).await else {
            return false;
        };
        let mut has_sales = false;
        for found in all {
            let Found::Levels(levels) = found else { return false };
            if levels.buckets.iter().any(|bucket| bucket.held > 0) {
                return false;
            }
            has_sales |= levels.buckets.iter().any(|bucket| bucket.sold > 0);
        }
        has_sales && !item.copies.is_empty()
    }

    /// Deletes an item, whatever its revision.
    pub(crate) async fn delete(&self, name: ItemName) -> Result<(ItemNumber, Origin), ItemError> {
        match self.propose(Command::Retire(Retire { name: name.clone() })).await? {
            (Answer::Retired { item }, origin) => return Ok((item, origin)),
            // An item of several buckets is deleted in steps.
            (Answer::Refused(Refusal::Invalid { field, .. }), _) if field == "item" => {}
            other => return Err(ItemError::of_answer(other)),
        }
        let item = self.read_existing(&name).await?;
        self.run_deletion(Command::DeleteBegin(Delete { name, item: item.number })).await
    }

    /// Begins a deletion and waits for its end.
    async fn run_deletion(&self, delete: Command) -> Result<(ItemNumber, Origin), ItemError> {
        let (item, origin) = match self.propose(delete).await? {
            (Answer::Retired { item }, origin) => return Ok((item, origin)),
            (Answer::Item { item, .. }, origin) => (item, origin),
            other => return Err(ItemError::of_answer(other)),
        };
        match self.await_deletion(&item).await? {
            None => Ok((item.number, origin)),
            Some(now) => {
                let held = now.copies.iter().fold(0_u64, |sum, copy| sum.saturating_add(copy.held));
                Err(ItemError::Refused(Box::new(Refusal::OpenHolds { held: held.max(1) }), origin))
            }
        }
    }

    /// Waits for a deletion to end. Returns the item if the deletion was aborted.
    ///
    /// # Errors
    ///
    /// [`ItemError::Unknown`] if the deadline comes first.
    pub(super) async fn await_deletion(
        &self,
        item: &ItemView,
    ) -> Result<Option<Box<ItemView>>, ItemError> {
        loop {
            match self.read(&item.name).await {
                Ok(Some(now)) if now.number == item.number => {
                    if !now.deleting {
                        return Ok(Some(now));
                    }
                }
                Ok(_) if self.is_erased_everywhere(item).await => return Ok(None),
                // A failed read does not mean that the deletion failed.
                Ok(_) | Err(_) => {}
            }
            self.pause().await?;
        }
    }

    /// Returns whether every shard has erased a deleted item. Until then a node with the old
    /// layout routes the keys of a new item of that name to the old item's receipts.
    async fn is_erased_everywhere(&self, item: &ItemView) -> bool {
        let query = Query::Levels(item.item_ref());
        self.read_shards(item, query).await.is_ok_and(|all| all.is_empty())
    }
}
