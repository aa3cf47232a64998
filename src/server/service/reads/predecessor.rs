//! Tells a predecessor of another item from one that does not exist.
//!
//! A ledger cannot see the tenant of a hold on another shard, and must not reveal that the hold
//! exists. It therefore answers "not found", and the hold's own leader is asked afterwards.

use holdfast_ledger::{Answer, Found, PlaceRef, Query, Refusal, ReplaceObstacle};

use crate::runtime::Instant;
use crate::service::gateway::Gateway;
use crate::shard::{Consistency, Outcome, Reply, Statement};

impl Gateway {
    /// Corrects the reply to a placement whose predecessor is the tenant's hold of another item.
    /// In doubt the reply stays as it is.
    pub(crate) async fn review_predecessor(
        &self,
        place: PlaceRef<'_>,
        reply: &mut Reply,
        deadline: Instant,
    ) {
        if let Outcome::Answered(Answer::Refused(refusal @ Refusal::HoldNotFound)) =
            &mut reply.outcome
            && let Some(id) = place.options.predecessor()
        {
            let query = Query::Hold { id, tenant: place.name.tenant.to_owned() };
            let read = self.forward(Statement::query(query, None), Consistency::Leader, deadline);
            if let Outcome::Found(Found::Hold(hold)) = Box::pin(read).await.outcome
                && hold.name.item != place.name.item
            {
                *refusal =
                    Refusal::NotReplaceable { hold: id, obstacle: ReplaceObstacle::OtherItem };
            }
        }
    }
}
