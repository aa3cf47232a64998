//! The steps that a node takes for one call, one at a time, so that other calls can come between.

use super::*;
use crate::shop::order::Carried;

#[derive(Debug, Clone)]
enum NodeStep {
    Send,
    /// Asks a line's order for its shipment.
    Ask(Command),
    /// Sends the messages that the hold owes, or else reads its lines.
    Settle(Box<HoldView>),
    Conclude(Command),
}

#[derive(Debug, Clone)]
pub(super) struct NodeCall {
    command: Command,
    next: Option<NodeStep>,
    has_asked: bool,
    pub(super) answer: Option<Answer>,
}

impl NodeCall {
    pub(super) fn new(command: Command) -> NodeCall {
        NodeCall { command, next: Some(NodeStep::Send), has_asked: false, answer: None }
    }

    pub(super) fn is_done(&self) -> bool {
        self.next.is_none()
    }

    pub(super) fn step(&mut self, shop: &mut DistantShop) {
        self.next = self.next.take().and_then(|step| match step {
            NodeStep::Send => self.send(shop),
            NodeStep::Settle(hold) => self.settle(shop, hold),
            NodeStep::Ask(note) | NodeStep::Conclude(note) => match shop.send(note) {
                Answer::Hold { hold, .. } => Some(NodeStep::Settle(hold)),
                other => {
                    assert_eq!((other, self.has_asked), (Answer::Noted, true));
                    self.command.carry(Carried::Nothing);
                    Some(NodeStep::Send)
                }
            },
        });
    }

    fn send(&mut self, shop: &mut DistantShop) -> Option<NodeStep> {
        match shop.send(self.command.clone()) {
            Answer::Refused(Refusal::LinesUnread { hold }) => Some(NodeStep::Settle(hold)),
            Answer::Refused(Refusal::OrderDecides(note)) => {
                self.has_asked = true;
                Some(NodeStep::Ask(Command::NoteLines(*note)))
            }
            answer => {
                let Answer::Hold { hold, replayed } = self.answer.insert(answer) else {
                    return None;
                };
                *replayed &= !self.has_asked;
                (hold.is_order() || hold.bundle().is_some()).then(|| NodeStep::Settle(hold.clone()))
            }
        }
    }

    fn settle(&mut self, shop: &mut DistantShop, settled: Box<HoldView>) -> Option<NodeStep> {
        if let Some(last) = shop.deliver(&settled) {
            return Some(NodeStep::Conclude(last));
        } else if self.has_asked && self.answer.is_none() {
            return self.send(shop);
        }
        shop.end_lines(&settled);
        for bundle in shop.lines(&settled) {
            shop.deliver(&bundle).into_iter().for_each(|last| _ = shop.send(last));
        }
        let lines = shop.lines(&settled);
        let Some(Answer::Hold { hold, .. }) = &mut self.answer else {
            self.command.carry(Carried::of(&settled, &lines));
            return Some(NodeStep::Send);
        };
        if matches!(&self.command, Command::Ship(ship) if !ship.matches(hold, &lines)) {
            self.answer = Some(Answer::Refused(Refusal::OrderChanged { hold: settled }));
        } else {
            hold.facts.as_mut()?.bundle = settled.facts?.bundle;
        }
        None
    }
}

impl DistantShop {
    /// Takes the first steps of a call. An order's call has read its lines after two, and is
    /// decided after three.
    pub(super) fn begin(&mut self, command: Command, steps: usize) -> NodeCall {
        let mut call = NodeCall::new(command);
        (0..steps).for_each(|_| call.step(self));
        call
    }

    pub(super) fn finish(&mut self, mut call: NodeCall) -> Answer {
        (0..20).for_each(|_| call.step(self));
        assert!(call.is_done(), "{call:?}");
        call.answer.expect("a finished call has its answer")
    }

    /// Takes all steps of a call, and does the duties that follow.
    pub(super) fn call(&mut self, command: Command) -> Answer {
        let answer = self.finish(NodeCall::new(command));
        self.do_duties();
        answer
    }

    /// As [`DistantShop::call`], and restarts.
    #[track_caller]
    pub(super) fn grant(&mut self, command: Command) -> HoldView {
        let answer = self.call(command);
        *self = self.restarted();
        granted(answer)
    }
}
