//! The year of a `--shop` cluster, which here files its sales after two days and forgets none.

use serde_json::json;

use super::checkout::Sale;
use super::{DAY, Year};
use crate::harness::{SOON, wait_for};
use crate::workload::laws::agrees;

const RETENTION: u64 = 2 * DAY;
/// The hours after which an untouched sale has left memory, even in a short volume.
const FILED_AFTER: u64 = RETENTION + 2 * DAY;

impl Year {
    pub(crate) fn has_history(&self) -> bool {
        self.history > 0
    }

    pub(super) async fn shorten_retention(&mut self) {
        let limits = json!({"sold_retention_ms": RETENTION * 3_600_000});
        self.link.enforce(&self.request("PUT", "/admin/v1/limits".to_owned(), limits)).await;
    }

    pub(super) async fn choose_to_forget(&mut self) {
        let limits = json!({"history_ms": 0});
        self.link.enforce(&self.request("PUT", "/admin/v1/limits".to_owned(), limits)).await;
        self.keeps_every_sale = false;
    }

    /// Returns the last hour at which the cluster must know a record of the present hour.
    pub(super) fn kept_until(&self, retention: u64) -> u64 {
        let lasting = if self.keeps_every_sale { 3_660 * DAY } else { self.history };
        self.hour + retention.max(lasting)
    }

    /// Returns whether an old call is left out, so that its sale stays filed for a chore.
    pub(super) fn spares_call(&mut self) -> bool {
        self.has_history() && self.dice.chance(80)
    }

    /// After a long pause, waits until only the purchases with a seat or a parcel are in memory.
    pub(super) async fn await_filing(&mut self, paused: u64) {
        if !self.has_history() || paused < FILED_AFTER {
            return;
        }
        let is_due = |it: &&Sale| !it.awaits_parcel() && !it.good.is_named();
        let rows = self.purchases.iter().map(|it| self.lines_of(it));
        let due = rows.filter(|lines| lines.iter().all(is_due)).flatten();
        let due = Vec::from_iter(due.map(|sale| sale.hold.id.clone()));
        for good in self.goods(|_| true) {
            wait_for("the old sales are filed", SOON, async || {
                let mut holds = self.link.holds(&format!("item={}", good.name())).await;
                holds.retain(|hold| due.contains(&hold.id));
                agrees(holds.is_empty(), || format!("{holds:?}"))
            })
            .await;
        }
    }
}
