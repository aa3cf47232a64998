//! Takes the units of a paid bundle again, with its parts, as a cart that can later be returned.

use holdfast_ledger::shop::cart::{CartDriver, CartOrder, CartOutcome, CartStep, CartSurvey};
use holdfast_ledger::shop::paid::{Shards, add_parts};
use holdfast_ledger::{Answer, Command, HoldId, HoldView, Place, Refusal, ShardId, UnixMs};

use super::placing::SalePlacer;
use super::room::NoRoom;
use super::{decide, describe_refusal};
use crate::offline::recover::pause::apply_command;

impl SalePlacer<'_> {
    /// Sells a bundle and all its parts, or nothing.
    pub(super) fn sell_bundle(&mut self, place: Place) -> Result<HoldId, String> {
        let mut order = CartOrder { cart: place, lines: Vec::new() };
        add_parts(Shards::Offline(self.ledgers), &mut order);
        // After a collapse, the cart's own key decides its bucket.
        let mut probe = order.cart.probe();
        if let Command::Place(place) = &mut probe {
            place.key.clone_from(&order.cart.key);
        }
        let of_part = |item: &str, why| format!("its part {item:?} does not fit: {why}");
        let mut claims = vec![self.claim(&order.cart, probe)?];
        for part in &order.lines {
            let claim = self.claim(part, part.probe());
            claims.push(claim.map_err(|why| of_part(&part.name.item, why))?);
        }
        if let Err(NoRoom { claim, why }) = self.make_room(&claims) {
            return Err(if claim == 0 { why } else { of_part(&claims[claim].name.item, why) });
        }
        self.sell_cart(claims[0].shard, &order).map(|cart| cart.id)
    }

    /// Places and confirms a cart on the shard `own`. Its lines must have room.
    pub(super) fn sell_cart(&mut self, own: ShardId, cart: &CartOrder) -> Result<HoldView, String> {
        let cart = self.gather(own, cart)?;
        decide(self.ledgers, own, Command::Confirm(cart.paid_confirm()))?;
        for line in cart.lines() {
            decide(self.ledgers, line.site.shard, line.end(true))?;
        }
        decide(self.ledgers, own, cart.lines_ended(own)).map(|_| cart)
    }

    fn gather(&mut self, own: ShardId, order: &CartOrder) -> Result<HoldView, String> {
        let mut sites = Vec::new();
        let mut life_ms = u64::MAX;
        for line in &order.lines {
            let (_, bucket) = self.owner(&line.borrowed().key_scope().owned())?;
            let site = self.ledgers[usize::from(bucket.shard.0)].site_of(line);
            let (site, longest_ms) = site.ok_or_else(|| describe_refusal(Refusal::NotOwner))?;
            sites.push(site);
            life_ms = life_ms.min(longest_ms);
        }
        let doubtful = Vec::new();
        let open_by = UnixMs(0);
        let survey = CartSurvey { sites, life_ms, doubtful, refused: None, open_by };
        let mut driver = CartDriver::new(order, survey.clone());
        // The driver takes three rounds: the cart, its lines, and the decision.
        for _ in 0..3 {
            for (step, command) in driver.pending() {
                let shard =
                    if let CartStep::Line(at) = step { survey.sites[at].shard } else { own };
                let answer = apply_command(self.ledgers, shard, command);
                let answer = answer.unwrap_or(Answer::Refused(Refusal::NotOwner));
                let Some(outcome) = driver.advance(step, answer) else { continue };
                return Err(describe_refusal(match outcome {
                    CartOutcome::Gathered { cart, .. } => return Ok(*cart),
                    CartOutcome::Refused(it)
                    | CartOutcome::LineRefused { refused: (_, it), .. } => it,
                    CartOutcome::Known(_) | CartOutcome::OtherParts(_) => {
                        Refusal::KeyReused { field: "lines".to_owned() }
                    }
                }));
            }
        }
        Err(describe_refusal(Refusal::Gathering))
    }
}
