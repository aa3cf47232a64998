//! Brings an order and its lines on other shards together for a shipment, a return or a change.
//! `ledger/shop/order/distant.rs` has the protocol.

use futures_util::future::join_all;
use holdfast_ledger::shop::order::Carried;
use holdfast_ledger::{Answer, Choice, Command, HoldView, Refusal, Ship};

use super::lines::{REPLY_MARGIN, settle_deadline};
use super::pause;
use crate::runtime::{self, Instant, time_between};
use crate::service::gateway::Gateway;
use crate::shard::{Consistency, Outcome, Reply};

impl Gateway {
    /// Repeats a command while its reply asks for the order's lines. A shipment or a change
    /// is then delivered, and its outcome is unknown unless every line answers in time.
    pub(crate) async fn decide_with_lines(
        &self,
        command: &mut Command,
        reply: &mut Reply,
        deadline: Instant,
    ) {
        let deadline = deadline - REPLY_MARGIN;
        let is_return = matches!(command, Command::Return(_));
        let mut is_repeat = false;
        while let Outcome::Answered(Answer::Refused(Refusal::LinesUnread { hold })) =
            &mut reply.outcome
        {
            // A return keeps half of its time, because it goes on without a silent line.
            let half = deadline - time_between(runtime::now(), deadline) / 2;
            let until = if is_return { settle_deadline(half) } else { deadline };
            let has_time = !is_repeat || pause(deadline).await;
            is_repeat = true;
            let lines = self.settled_lines(hold, until).await;
            if let (Command::Ship(ship), Some(lines)) = (&*command, &lines)
                && self.exceeds_distant_shelf(ship, lines)
            {
                let refusal = Refusal::Undecided(Choice::HaveLeft);
                reply.outcome = Outcome::Answered(Answer::Refused(refusal));
                return;
            }
            match lines {
                Some(lines) if has_time => command.carry(Carried::of(hold, &lines)),
                // A whole return takes whatever the lines have, and its leader delivers it later.
                Some(_) | None if is_return => command.carry(Carried::Nothing),
                Some(_) | None => {
                    reply.outcome = Outcome::Unknown;
                    return;
                }
            }
            *reply = self.ask_leader(command.clone(), deadline).await;
        }
        let Outcome::Answered(Answer::Hold { hold, .. }) = &mut reply.outcome else { return };
        if is_return {
            return;
        }
        let Some(lines) = self.settled_lines(hold, deadline).await else {
            reply.outcome = Outcome::Unknown;
            return;
        };
        if hold.facts.as_ref().is_none_or(|facts| facts.lines.is_none()) {
            hold.attach(&lines);
        }
        // A line may have been cancelled by its own id since the reading. Now none can be.
        if let Command::Ship(ship) = command
            && !ship.matches(hold, &lines)
        {
            let refusal = Refusal::OrderChanged { hold: hold.clone() };
            reply.outcome = Outcome::Answered(Answer::Refused(refusal));
        }
    }

    /// Completes the shipment of a line whose reply leaves the decision to its order.
    pub(crate) async fn ship_by_order(&self, ship: &Ship, reply: &mut Reply, deadline: Instant) {
        let mut command = Command::Ship(ship.clone());
        let mut has_acted = false;
        while let Outcome::Answered(Answer::Refused(Refusal::OrderDecides(note))) = &reply.outcome {
            *reply = self.ask_leader(Command::NoteLines((**note).clone()), deadline).await;
            if let Outcome::Answered(Answer::Hold { hold, replayed }) = &mut reply.outcome {
                has_acted |= !*replayed;
                let is_delivered = self.deliver_returns(hold, deadline).await.is_some();
                if !is_delivered || (*replayed && !pause(deadline).await) {
                    reply.outcome = Outcome::Unknown;
                    return;
                }
            } else if reply.outcome == Outcome::Answered(Answer::Noted) {
                command.carry(Carried::Nothing);
            } else {
                break;
            }
            *reply = self.ask_leader(command.clone(), deadline).await;
        }
        if let Outcome::Answered(Answer::Hold { replayed, .. }) = &mut reply.outcome {
            *replayed &= !has_acted;
        } else if has_acted && !matches!(reply.outcome, Outcome::Answered(_)) {
            reply.outcome = Outcome::Unknown;
        }
    }

    /// Takes the orders whose distant lines have nothing left to ship off a page, and tells them.
    pub(crate) async fn drop_shipped(
        &self,
        page: &mut Vec<(HoldView, Option<Vec<HoldView>>)>,
        deadline: Instant,
    ) {
        let mut notes = Vec::new();
        page.retain(|(order, lines)| {
            let note = lines.as_ref().and_then(|lines| order.note_if_shipped(lines));
            let Some(note) = note else { return true };
            notes.push(note);
            false
        });
        if !notes.is_empty() {
            self.send(notes, Consistency::Leader, settle_deadline(deadline)).await;
        }
    }

    /// Delivers all that an order and its bundles owe, and then reads the lines that exist.
    async fn settled_lines(
        &self,
        order: &mut HoldView,
        deadline: Instant,
    ) -> Option<Vec<HoldView>> {
        self.deliver_returns(order, deadline).await?;
        loop {
            let mut lines = self.lines_until(order, deadline).await?;
            if lines.iter().all(|line| line.owed_returns().is_none()) {
                return Some(lines);
            }
            order.facts.as_mut()?.lines = None;
            let onward = lines.iter_mut().map(|line| self.deliver_returns(line, deadline));
            if join_all(onward).await.iter().any(Option::is_none) {
                return None;
            }
        }
    }

    pub(super) async fn ask_leader(&self, command: Command, deadline: Instant) -> Reply {
        Box::pin(self.forward(command.into(), Consistency::Leader, deadline)).await
    }
}
