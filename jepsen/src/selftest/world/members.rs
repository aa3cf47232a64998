//! Membership changes in the simulated cluster, after its clients finish.

use super::{MS, NODES, SHARDS, World, sent_to};
use crate::history::{Action, Kind, Process, Value};
use crate::recorder::EventDetails;

impl World {
    /// Drains and undrains a node, then adds and removes another and sends requests to it.
    pub(super) fn change_members(&mut self) {
        let (drained, joined) = (self.rng.between(1, NODES), NODES + 1);
        for (label, stays) in [("drain", true), ("undrain", false)] {
            let value = Value {
                nodes: Some(vec![drained]),
                leads: Some(0),
                drained: Some(stays),
                ..Value::default()
            };
            if stays {
                self.operation(label, drained);
                self.record_info(Action::Drained, value, Some(drained));
                self.fill_in(drained);
                self.now += self.rng.between(1_000, 3_000) * MS;
            } else {
                self.record_info(Action::Drained, value, Some(drained));
                self.operation(label, drained);
            }
        }
        let rest: Vec<u64> = (1..=NODES).collect();
        let all: Vec<u64> = (1..=joined).collect();
        for (label, voters) in [("add", &all), ("remove", &rest)] {
            self.operation(label, joined);
            for node in voters {
                let value = Value {
                    voters: Some(voters.clone()),
                    wanted: Some(voters.clone()),
                    ..Value::default()
                };
                self.record_info(Action::Members, value, Some(*node));
            }
        }
        let value = Value {
            nodes: Some(vec![joined]),
            stayed_out: Some(true),
            proof: Some("not ready - node 4 was removed".to_owned()),
            ..Value::default()
        };
        self.record_info(Action::Removed, value, Some(joined));
        for _ in 0..self.rng.between(1, 4) {
            let input = Value { item: Some(self.items[0].name.clone()), ..Value::default() };
            let output = Value { status: Some(503), ..input.clone() };
            let process = Process::Client(2_000_000);
            self.note(Kind::Invoke, process.clone(), Action::Stock, input, sent_to(joined));
            let details = EventDetails { error: Some("not-serving".to_owned()), ..sent_to(joined) };
            self.note(Kind::Fail, process, Action::Stock, output, details);
        }
    }

    fn operation(&mut self, label: &str, node: u64) {
        let ms = self.rng.between(40, 4_000);
        self.now += ms * MS;
        let value = Value {
            operation: Some(label.to_owned()),
            nodes: Some(vec![node]),
            recovery_ms: Some(ms),
            ..Value::default()
        };
        self.record_info(Action::Operation, value, Some(node));
    }

    /// Now and then a shard has no leader for so long that a drained node leads it, and hands it
    /// over.
    fn fill_in(&mut self, drained: u64) {
        if self.rng.percent(50) {
            return;
        }
        let shard = self.rng.below(SHARDS);
        self.now += self.rng.between(2_400, 4_000) * MS;
        self.lead(shard, drained);
        self.now += self.rng.between(100, 1_400) * MS;
        self.lead(shard, drained % NODES + 1);
    }
}
