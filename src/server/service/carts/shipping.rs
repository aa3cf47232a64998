//! Ships the lines of a cart and the parts of a bundle, after the hold itself.
//!
//! Every step sets a running total, so a caller repeats an interrupted shipment as a whole. A
//! part's total follows from its bundle's answer: the units that a bundle has shipped can no longer
//! be returned unshipped, so no return takes them from the part.

use futures_util::future::{join, join_all};
use holdfast_ledger::shop::cart::LineRef;
use holdfast_ledger::{Answer, Command, HoldState, HoldView, Ledger, Refusal, Rule, Ship};

use super::lines::REPLY_MARGIN;
use super::pause;
use crate::runtime::Instant;
use crate::service::gateway::Gateway;
use crate::shard::{Outcome, Reply};

/// The holds that a shipment covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ShipReach {
    /// Only the hold's own units.
    Own,
    /// The hold's units, and their parts if it is a bundle.
    Parts,
    /// A cart's requested lines too, each with its parts.
    Whole,
}

impl ShipReach {
    /// An order has no units of its own, so its shipment is always whole.
    fn of(self, hold: &HoldView) -> ShipReach {
        if hold.has_own_units() { self } else { ShipReach::Whole }
    }

    /// Returns whether a shipment of `hold` leaves out some of its lines or parts.
    pub(crate) fn leaves_lines_of(self, hold: &HoldView) -> bool {
        (self.of(hold) != ShipReach::Whole && hold.requested_lines() > 0)
            || hold.facts.as_ref().is_some_and(|facts| facts.leaves_lines)
            || (self == ShipReach::Own && !hold.bundle_parts().is_empty())
    }
}

/// Returns whether the ledger's answer to a shipment covers the hold's lines too.
fn is_decided_with_lines(hold: &HoldView) -> bool {
    hold.facts.as_ref().is_some_and(|it| it.lines.is_some() || it.changes.is_some())
}

/// The result of shipping a line. Of several results, the greatest counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum LineShipment {
    /// The line is forgotten, or its item was deleted.
    Absent,
    Returned,
    Repeated,
    Recorded,
    Unknown,
}

impl Gateway {
    /// Ships a cart with distant lines, or such an order with a `unit_count` on a shard that does
    /// not yet follow `Rule::OrderDecidesForDistantLines`. The lines are read before the shipment,
    /// and an order's again after it, when none can be cancelled any more.
    pub(crate) async fn ship_counted(&self, reply: &mut Reply, ship: &Ship, deadline: Instant) {
        let Outcome::Answered(Answer::Refused(Refusal::NotCompared { hold })) = &reply.outcome
        else {
            return;
        };
        if let Some(failure) = self.compare_units(hold, ship, deadline).await {
            reply.outcome = failure;
            return;
        }
        let plain = Command::Ship(Ship { unit_count: None, with_lines: false, ..ship.clone() });
        *reply = self.ask_leader(plain, deadline).await;
        Box::pin(self.ship_lines(reply, ShipReach::Whole, deadline)).await;
        if let Outcome::Answered(Answer::Hold { hold, .. }) = &reply.outcome
            && ship.unit_count.is_some()
            && let Some(failure) = self.compare_units(hold, ship, deadline).await
        {
            reply.outcome = failure;
        }
    }

    /// Returns whether this node's replica shows that the shelf lacks units of a sale. During a
    /// recovery's pause it lacks none, because lost shipments are repeated then.
    fn is_uncovered(&self, sale: &HoldView) -> bool {
        let name = sale.name.borrowed();
        let is_paused = |home: &Ledger| home.item_awaits_reopening(name) == Some(true);
        self.shelf_cover()(sale) > 0 && self.read_local(self.home_of(name), is_paused) != Some(true)
    }

    /// Returns whether an order's shipment takes units that a shelf on another shard lacks. Only
    /// with homes by item can the order's own ledger not see that.
    pub(super) fn exceeds_distant_shelf(&self, ship: &Ship, lines: &[HoldView]) -> bool {
        !ship.have_left
            && !self.node.homes().keeps_tenants_whole()
            && self.node.schema() >= Rule::EmptyShelfShipsNothing.since()
            && lines.iter().any(|line| self.is_uncovered(line))
    }

    /// Returns the outcome of a shipment, unless the lines fit it.
    async fn compare_units(
        &self,
        order: &HoldView,
        ship: &Ship,
        deadline: Instant,
    ) -> Option<Outcome> {
        let Some(lines) = Box::pin(self.settle_lines(order, deadline)).await else {
            return Some(Outcome::Unknown);
        };
        if ship.unit_count.is_none() {
            let choice = ship.open_choice(order, &lines, |sale| self.is_uncovered(sale))?;
            return Some(Outcome::Answered(Answer::Refused(Refusal::Undecided(choice))));
        }
        if ship.unit_count == Some(HoldView::unit_count(&lines)) {
            return None;
        }
        let refusal = Refusal::OrderChanged { hold: Box::new(order.clone()) };
        Some(Outcome::Answered(Answer::Refused(refusal)))
    }

    /// Ships the lines of the hold in `reply`, which answers its own shipment. The outcome becomes
    /// unknown unless every line answers in time.
    pub(crate) async fn ship_lines(&self, reply: &mut Reply, reach: ShipReach, deadline: Instant) {
        use LineShipment::{Absent, Recorded, Repeated, Returned, Unknown};
        let Outcome::Answered(answer) = &reply.outcome else { return };
        let (hold, own) = if let Answer::Hold { hold, replayed } = answer {
            (hold, if *replayed { Repeated } else { Recorded })
        } else if let Answer::Refused(Refusal::HoldReleased { hold }) = answer
            && hold.is_returned_cart()
        {
            (hold, Returned)
        } else {
            return;
        };
        if is_decided_with_lines(hold) {
            return;
        }
        let deadline = deadline - REPLY_MARGIN;
        let count = if reach.of(hold) == ShipReach::Whole { hold.requested_lines() } else { 0 };
        let requested = (0..=u8::MAX).zip(hold.lines()).take(count);
        let lines = join_all(
            requested.map(|(number, line)| self.ship_requested(hold, number, line, deadline)),
        );
        let (parts, lines) = join(self.ship_parts(hold, hold.shipped(), deadline), lines).await;
        let overall = lines.into_iter().fold(own.max(parts), Ord::max);
        reply.outcome = match overall {
            Absent | Returned => return,
            Unknown => Outcome::Unknown,
            Repeated | Recorded => {
                let replayed = overall == Repeated;
                Outcome::Answered(Answer::Hold { hold: hold.clone(), replayed })
            }
        };
    }

    /// Ships all units of one of a cart's requested lines, and its parts.
    async fn ship_requested(
        &self,
        cart: &HoldView,
        number: u8,
        line: LineRef,
        deadline: Instant,
    ) -> LineShipment {
        match self.ship_line(line, u64::MAX, deadline).await {
            (own, Some(line)) => {
                let units = if line.ships() { line.shipped() } else { line.shippable() };
                own.max(self.ship_parts(&line, units, deadline).await)
            }
            (LineShipment::Absent, None) => {
                // The parts of a pre-order can outlive their bundle.
                let parts = cart.parts_of(Some(number)).into_iter();
                let totals = parts.map(|part| (cart.line_of(part), u64::MAX));
                self.ship_all(totals.collect(), deadline).await
            }
            (own, None) => own,
        }
    }

    /// Brings the parts of a bundle up to this many of its units.
    async fn ship_parts(&self, bundle: &HoldView, units: u64, deadline: Instant) -> LineShipment {
        if units == 0 {
            return LineShipment::Absent;
        }
        let parts = bundle.bundle_parts().into_iter();
        let totals = parts.map(|part| (bundle.line_of(part), units.saturating_mul(part.each)));
        self.ship_all(totals.collect(), deadline).await
    }

    /// Raises each line to its total, in parallel, and returns the greatest result.
    async fn ship_all(&self, totals: Vec<(LineRef, u64)>, deadline: Instant) -> LineShipment {
        let work = totals.into_iter().map(|(line, most)| self.ship_line(line, most, deadline));
        let results = join_all(work).await.into_iter().map(|(result, _)| result);
        results.max().unwrap_or(LineShipment::Absent)
    }

    /// Raises the running total of a sold cart's line to `most`, or to all its units if they are
    /// fewer. Returns the line too, if it has shipped or never ships.
    async fn ship_line(
        &self,
        line: LineRef,
        most: u64,
        deadline: Instant,
    ) -> (LineShipment, Option<Box<HoldView>>) {
        let mut command = line.clone().read();
        let mut result = LineShipment::Repeated;
        loop {
            let mut reply = self.ask_leader(command.clone(), deadline).await;
            if let Command::Ship(ship) = &command {
                Box::pin(self.ship_by_order(ship, &mut reply, deadline)).await;
            }
            command = match reply.into_answer() {
                Some(Answer::Noted) => return (LineShipment::Absent, None),
                Some(Answer::Hold { hold, .. }) if hold.state == HoldState::Held => {
                    line.clone().end(true)
                }
                Some(Answer::Hold { hold, .. }) => {
                    let total = most.min(hold.shippable());
                    if total == 0 {
                        return (LineShipment::Returned, None);
                    }
                    if hold.shipped() >= total || !hold.ships() {
                        return (result, Some(hold));
                    }
                    result = LineShipment::Recorded;
                    let tenant = hold.name.tenant;
                    let shipped = Some(total);
                    Command::Ship(Ship { hold: hold.id, tenant, shipped, ..Ship::default() })
                }
                // A refusal means that the line has changed since it was read.
                Some(_) | None if pause(deadline).await => line.clone().read(),
                Some(_) | None => return (LineShipment::Unknown, None),
            };
        }
    }
}
