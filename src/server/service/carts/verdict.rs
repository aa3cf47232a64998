//! Refuses an order for a sold-out spread item without asking the leader of its bucket.
//!
//! This node's kept verdict (`transfer/verdict_reader.rs`) takes the place of the line's probe. The
//! key is checked afterwards, as in the steps: an earlier attempt may hold the very units that are
//! missing. Only the book's leader can check it, behind its fence and beside its entries in flight.
//!
//! This path only ever says "sold out", and leaves every other order and every doubt to the steps.

use holdfast_ledger::shop::cart::CartOrder;
use holdfast_ledger::{Answer, Ledger, Place, Refusal};

use super::survey::would_grant;
use super::whole::may_be_split;
use super::{CartDecision, RefusedLine};
use crate::runtime::Instant;
use crate::service::gateway::{Gateway, Origin};
use crate::shard::{Consistency, Outcome};
use crate::transfer::{SoldOutFinding, VerdictReader};

/// The line that a kept verdict refuses, before the order's key is checked.
pub(crate) struct SoldOutLine {
    verdicts: VerdictReader,
    at: usize,
    finding: SoldOutFinding,
}

impl Gateway {
    /// Returns the line at which the steps would refuse an order, if a kept verdict shows it.
    pub(crate) fn sold_out_line(&self, order: &CartOrder) -> Option<SoldOutLine> {
        // The refusal of a purchase that has begun costs money, and needs new readings.
        if !order.is_order() || order.cart.borrowed().continues_purchase() {
            return None;
        }
        let verdicts = self.node.verdicts()?;
        let mut lines = order.lines.iter().enumerate();
        let (at, finding) = lines.find_map(|(at, line)| Some((at, verdicts.find(line)?)))?;
        let is_decided =
            self.takes_plain_steps(order, &finding) && self.is_first_refusal(order, at);
        is_decided.then_some(SoldOutLine { verdicts, at, finding })
    }

    /// Checks the order's key, and returns the refusal unless the key is known or anything fails.
    pub(crate) async fn refuse_sold_out(
        &self,
        order: &CartOrder,
        line: SoldOutLine,
        deadline: Instant,
    ) -> Option<(CartDecision, Origin)> {
        let SoldOutLine { verdicts, at, mut finding } = line;
        let reply = self.forward(order.key_probe().into(), Consistency::Leader, deadline).await;
        if !matches!(reply.outcome, Outcome::Answered(Answer::Noted)) {
            return None;
        }
        let checked = Origin::of(&reply);
        if checked.commit?.index > finding.home_index {
            // The entries that this node lacked may have paused the item, or added stock.
            if Box::pin(self.still_lags(&checked, deadline)).await {
                return None;
            }
            finding = self.sold_out_line(order).filter(|again| again.at == at)?.finding;
        }
        verdicts.count(&finding);
        let refused = (at, Refusal::SoldOut { may_return: finding.may_return });
        let decision = CartDecision::LineRefused(RefusedLine { refused, is_cart_released: false });
        Some((decision, Origin { commit: Some(finding.commit), leader: checked.leader }))
    }

    /// Asks for a verdict on a line that its bucket has refused as sold out.
    pub(super) fn keep_verdict(&self, order: &CartOrder, at: usize) {
        if order.is_order()
            && let Some(verdicts) = self.node.verdicts()
        {
            verdicts.keep(&order.lines[at]);
        }
    }

    /// Returns whether the steps would do nothing but probe the lines and then the key.
    fn takes_plain_steps(&self, order: &CartOrder, finding: &SoldOutFinding) -> bool {
        // The key's check must also show whether this node knows the item's newest rules.
        if self.home_of(order.cart.name.borrowed()) != finding.home {
            return false;
        }
        if order.sole_command_for().is_some() || order.excess_line().is_some() {
            return false;
        }
        // Only a line's leader counts the buyer's attempts.
        if self.access.limits_attempts(&order.cart.name.tenant) {
            return false;
        }
        if self.read_local(finding.home, Ledger::is_recovered) == Some(false) {
            return true;
        }
        !self.awaits_reopening(order)
            && self.read_local(finding.home, |home| may_be_split(order, home)) == Some(false)
    }

    /// Returns whether the replicas grant each line before `at`, and know each line after it.
    fn is_first_refusal(&self, order: &CartOrder, at: usize) -> bool {
        if order.lines.len() == 1 {
            return true;
        }
        if !order.contested_items().is_empty() {
            return false;
        }
        let shards = self.node.shards();
        let site_of = |line: &Place| {
            let is_bundle = !self.local_includes(line.name.borrowed()).is_empty();
            self.local_site(&shards, line).filter(|_| !is_bundle).map(|found| found.site)
        };
        let is_granted = |line: &Place| {
            let Some(site) = site_of(line) else { return false };
            self.read_local(site.shard, |ledger| would_grant(ledger, line)) == Some(true)
        };
        order.lines[..at].iter().all(is_granted)
            && order.lines[at + 1..].iter().all(|line| site_of(line).is_some())
    }
}
