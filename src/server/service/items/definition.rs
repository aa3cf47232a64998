//! Defines an item, and waits until a change has reached all the item's shards.

use holdfast_ledger::{Answer, ItemName, ItemView};

use super::{ItemError, ItemSteps, answer_in};
use crate::service::gateway::{FailedReply, Origin};
use crate::shard::Statement;

impl ItemSteps<'_> {
    /// Proposes the definition of the item `name`. Returns the item and whether it is new.
    ///
    /// Each attempt calls `definition`, because the choice of shards depends on their leaders, and
    /// those may change while a deletion is awaited.
    pub(crate) async fn define<E: From<ItemError>, F: Future<Output = Result<Statement, E>>>(
        &self,
        name: &ItemName,
        definition: impl Fn() -> F,
    ) -> Result<(Box<ItemView>, bool, Origin), E> {
        loop {
            let statement = definition().await?;
            let reply = FailedReply::check(self.ask(statement).await);
            // A definition applied during a deletion would vanish. Wait, then create the item anew.
            let deleted = match reply.map_err(ItemError::Command).and_then(answer_in) {
                Ok((Answer::Item { item, .. }, _)) if item.deleting => item,
                Ok((Answer::Item { item, created, .. }, origin)) => {
                    return Ok((item, created, origin));
                }
                Ok(other) => return Err(ItemError::of_answer(other).into()),
                Err(refused) => match self.read(name).await {
                    Ok(Some(item)) if item.deleting => item,
                    Ok(_) | Err(_) => return Err(refused.into()),
                },
            };
            self.await_deletion(&deleted).await?;
        }
    }

    /// Waits for an item's last change to reach all its shards. Returns the item, and whether the
    /// change arrived before the deadline.
    pub(crate) async fn await_propagation(&self, mut item: Box<ItemView>) -> (Box<ItemView>, bool) {
        let wanted = item.config;
        while item.copies.iter().any(|copy| copy.revision < wanted) {
            if self.pause().await.is_err() {
                return (item, false);
            }
            match self.read(&item.name).await {
                // An item recreated under the same name has a different number.
                Ok(Some(now)) if now.number == item.number => item = now,
                Ok(Some(_) | None) => return (item, false),
                // The change is committed, so a failed read must not be reported as a refusal.
                Err(_) => {}
            }
        }
        (item, true)
    }
}
