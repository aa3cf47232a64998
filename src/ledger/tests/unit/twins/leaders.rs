//! The work of the shards' leaders. Some of it waits and some answers are lost, so that loads meet
//! every state between two steps.

use super::*;
use crate::tests::kit::carry_duty;

impl Market {
    pub(super) fn do_duties(&mut self) {
        let shard = self.any_shard();
        self.send(shard, Command::Advance);
        for duty in self.ledger(shard).next_duties(DutyCursor::default(), 100).0 {
            if !self.chance(3) {
                self.do_duty(shard, duty);
            }
        }
        let carts: Vec<_> = self.ledger(shard).owing_carts(None).collect();
        for (_, cart) in carts {
            self.deliver_returns(shard, &cart);
            let Some(is_sold) = cart.owed_end().filter(|_| !self.chance(3)) else { continue };
            for line in cart.lines() {
                self.send(line.site.shard, line.end(is_sold));
            }
            self.send(shard, cart.lines_ended(shard));
        }
        let draws = self.ledger(shard).draws_after(None);
        let marks: Vec<_> = draws.map(|draw| (draw.item, draw.mark())).collect();
        for (item, mark) in marks {
            let raise = SetMark { item, from: mark.level, to: mark.ceiling(), taken: 0 };
            self.send(shard, Command::from(raise));
        }
    }

    fn do_duty(&mut self, own: ShardId, duty: Duty) {
        match duty {
            Duty::Deliver { .. }
            | Duty::Configure { .. }
            | Duty::Erase { .. }
            | Duty::ReportWriteOffs { .. } => {
                if let Some(answer) = carry_duty(own, duty, |shard, it| self.send(shard, it))
                    && !(matches!(answer, Command::SettleStock(_)) && self.chance(5))
                {
                    self.send(own, answer);
                }
            }
            Duty::Drain(from) => {
                let ledger = self.ledger(own);
                let Some(bucket) = ledger.buckets.get(&from) else { return };
                let (to, quantity) = (BucketId(0), bucket.stock.available());
                let (if_sent, same_region) = (bucket.stock.pair(to).sent, bucket.region.0 == 0);
                let send =
                    SendStock { from, to, quantity, acked: 0, if_sent, same_region, bound: 90 };
                self.send(own, Command::SendStock(send));
            }
            Duty::CallOff { bucket, .. } => {
                let calls = self.ledger(own).calls_to_end(bucket, 0, 4);
                for call in calls.into_iter().flat_map(|(_, calls)| calls) {
                    let decides = |shard: &ShardId| {
                        self.ledger(*shard).has_bucket(call.hold.address().bucket)
                    };
                    let decider = [own, call.hold.home].into_iter().find(decides).unwrap_or(own);
                    self.send(decider, Command::CallOff(call));
                }
            }
            Duty::TellOrders { bucket, home } => {
                let notes = (0..).map_while(|slot| self.ledger(own).notes_of_erasure(bucket, slot));
                for note in Vec::from_iter(notes.flatten()) {
                    self.send(home, note);
                }
                self.send(own, Command::OrdersTold(OrdersTold(bucket)));
            }
            Duty::Lower { item, begun, earmarked, needed } => {
                let end = LowerEnd { name: begun.name, item: item.item, key: begun.key };
                let ending =
                    if earmarked < needed { Command::LowerAbort } else { Command::LowerCommit };
                self.send(own, ending(end));
            }
            Duty::Delete { item, name, held } => {
                let gives_up = held > 0 && self.chance(4);
                let ending = if gives_up { Command::DeleteAbort } else { Command::DeleteCommit };
                self.send(own, ending(Delete { name, item: item.item }));
            }
        }
    }

    /// Brings all copies of an item up to date.
    pub(super) fn configure_copies(&mut self, view: &ItemView) {
        let item = view.item_ref();
        for shard in view.copies.iter().map(|copy| copy.shard) {
            let configure =
                self.ledger(view.home_shard()).desired_copy(item, shard).expect("a copy");
            self.do_duty(
                view.home_shard(),
                Duty::Configure { shard, configure: Box::new(configure) },
            );
        }
    }

    /// Gives each bucket of a new item some stock.
    pub(super) fn distribute(&mut self, item: &ItemView) {
        for to in &item.buckets[1..] {
            self.move_units(item, (item.buckets[0], *to), 15, None);
        }
        for duty in self.ledger(item.home_shard()).next_duties(DutyCursor::default(), 100).0 {
            if matches!(duty, Duty::Deliver { .. }) {
                self.do_duty(item.home_shard(), duty);
            }
        }
    }

    /// Moves stock between two buckets, as a leader or as an operator.
    pub(super) fn transfer(&mut self) {
        let goods = self.pick(&Goods::SPREAD);
        let Some(item) = self.view(goods) else { return };
        let (from, to) = (self.pick(&item.buckets), self.pick(&item.buckets));
        let key = self.chance(2).then(|| format!("m{}", self.below(12)));
        let quantity = 1 + self.below(3);
        self.move_units(&item, (from, to), quantity, key);
    }

    /// Sends units. Only an operator's transfer has a key.
    fn move_units(
        &mut self,
        item: &ItemView,
        (donor, receiver): (BucketPlacement, BucketPlacement),
        quantity: u64,
        key: Option<String>,
    ) {
        let from = item.bucket_ref(donor.bucket);
        let Some(bucket) = self.ledger(donor.shard).buckets.get(&from) else { return };
        let (to, same_region) = (receiver.bucket, donor.region == receiver.region);
        let if_sent = bucket.stock.pair(to).sent;
        let send = SendStock { from, to, quantity, acked: 0, if_sent, same_region, bound: 90 };
        let command = match key {
            Some(key) => {
                let by_hand = |change| {
                    let (name, key, reason) = (item.name.clone(), key.clone(), String::new());
                    Command::Adjust(Adjust {
                        name,
                        key,
                        change,
                        reason,
                        only_free: false,
                        protect: None,
                    })
                };
                if donor.shard != item.home_shard() {
                    self.send(item.home_shard(), by_hand(Change::Claim(send)));
                }
                by_hand(Change::Move(send))
            }
            None if donor.shard == receiver.shard => Command::MoveStock(send),
            None => Command::SendStock(send),
        };
        self.send(donor.shard, command);
    }
}
