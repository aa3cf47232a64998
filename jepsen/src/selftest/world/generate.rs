//! Random operations for the simulated clients.

use super::{BUYERS, KEYS_MAX, SimKey, Task, World, id};
use crate::history::{Action, Value};
use crate::model::{KeyState, Placement, Step};

impl World {
    /// Draws the next operation.
    pub(super) fn draw(&mut self) -> Task {
        let sim_item = self.rng.index(self.items.len());
        let known = self.items[sim_item].keys.len();
        let any = |world: &mut World| world.rng.index(known.max(1)).min(known.saturating_sub(1));
        let choice = self.rng.below(100);
        if known == 0 || (choice < 38 && known < KEYS_MAX) {
            return self.new_placement(sim_item, Action::Place);
        }
        let key = any(self);
        let (action, step) = match choice {
            38..=45 => (Action::Place, Step::Place(self.ask(sim_item, key))),
            46..=61 => {
                let part = self.rng.percent(25).then_some(1);
                let reacquire = self.rng.percent(20);
                (Action::Confirm, Step::Confirm { key, quantity: part, reacquire })
            }
            62..=72 => (Action::Release, Step::Release { key }),
            73..=77 => (Action::Return, Step::Return { key }),
            78..=80 => (Action::Extend, Step::Extend { key }),
            81..=84 if known < KEYS_MAX => return self.new_placement(sim_item, Action::Void),
            85..=86 => (Action::Void, Step::Void(self.ask(sim_item, key))),
            87..=89 => (Action::Receipt, Step::Receipt { key }),
            90..=91 => (Action::Hold, Step::ReadHold { key }),
            92..=93 if sim_item == 0 => {
                let number = self.items[0].adjusts;
                self.items[0].adjusts += 1;
                let delta = if self.rng.percent(50) { 2 } else { -1 };
                (Action::Adjust, Step::Adjust { number, delta })
            }
            _ => (Action::Stock, Step::Stock),
        };
        // Clients operate only on existing holds.
        let on_hold = matches!(
            action,
            Action::Confirm | Action::Release | Action::Return | Action::Extend | Action::Hold
        );
        let free =
            matches!(self.items[sim_item].model.slot(key), KeyState::Free | KeyState::Voided);
        if on_hold && free {
            return self.task(sim_item, Action::Stock, Step::Stock);
        }
        self.task(sim_item, action, step)
    }

    fn ask(&self, sim_item: usize, key: usize) -> Placement {
        let known = &self.items[sim_item].keys[key];
        Placement { key, buyer: known.buyer, quantity: known.quantity }
    }

    fn new_placement(&mut self, sim_item: usize, action: Action) -> Task {
        let key = self.items[sim_item].keys.len();
        let buyer = Some(self.rng.index(BUYERS));
        let quantity = self.rng.between(1, 2);
        let name = format!("k{sim_item}-{key}");
        self.items[sim_item].keys.push(SimKey {
            name,
            buyer,
            quantity,
            placed_at: 0,
            expires_at: 0,
            revision: 0,
            sold: 0,
        });
        let ask = Placement { key, buyer, quantity };
        let step = if action == Action::Void { Step::Void(ask) } else { Step::Place(ask) };
        self.task(sim_item, action, step)
    }

    pub(super) fn task(&self, sim_item: usize, action: Action, step: Step) -> Task {
        let item = &self.items[sim_item];
        let mut value = Value { item: Some(item.name.clone()), ..Value::default() };
        let buyer = |key: &SimKey| key.buyer.map(|buyer| format!("buyer-{buyer}"));
        match step {
            Step::Place(Placement { key, .. })
            | Step::Void(Placement { key, .. })
            | Step::Receipt { key } => {
                let key = &item.keys[key];
                value.key = Some(key.name.clone());
                value.buyer = buyer(key);
                value.quantity = (action == Action::Place).then_some(key.quantity);
            }
            Step::Confirm { key, quantity, reacquire } => {
                value.hold = Some(id(sim_item, key));
                value.key = Some(format!("pay-{key}-{quantity:?}-{reacquire}"));
                value.quantity = quantity;
                value.reacquire = reacquire.then_some(true);
            }
            Step::Release { key }
            | Step::Return { key }
            | Step::Extend { key }
            | Step::ReadHold { key } => {
                value.hold = Some(id(sim_item, key));
                value.key = Some(format!("{action:?}-{key}"));
            }
            Step::Adjust { number, delta } => {
                value.key = Some(format!("adjust-{number}"));
                value.delta = Some(delta);
            }
            Step::Stock => value.consistency = Some("linearizable".to_owned()),
            Step::Expire { .. } => unreachable!("nobody asks for it"),
        }
        let (arrives, answers) = (true, true);
        Task { action, sim_item, step, value, invoked: 0, arrives, answers, output: None }
    }
}
