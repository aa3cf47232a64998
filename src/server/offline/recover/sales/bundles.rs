//! Takes the units of a paid bundle again, with its parts, as a cart that can later be returned.

use holdfast_ledger::cart::{BundlePart, CartDriver, CartOrder, CartOutcome, CartStep, CartSurvey};
use holdfast_ledger::{Answer, Command, HoldId, HoldView, Ledger, Place, Refusal, ShardId, UnixMs};

use super::placing::SalePlacer;
use super::{decide, describe};

impl SalePlacer<'_> {
    /// Sells a bundle and all its parts, or nothing.
    pub(super) fn sell_bundle(
        &mut self,
        place: Place,
        includes: &[BundlePart],
    ) -> Result<HoldId, String> {
        let mut order = CartOrder { cart: place, lines: Vec::new() };
        order.expand(|_, _| includes.to_vec());
        let own = self.make_room(&order.cart, &order.cart.probe())?;
        for part in &order.lines {
            let of_part = |why| format!("its part {:?} does not fit: {why}", part.name.item);
            self.make_room(part, &part.probe()).map_err(of_part)?;
        }
        self.sell_by_steps(own, &order).map(|cart| cart.id)
    }

    /// Places and confirms a cart on the shard `own`. Its lines must have room.
    pub(super) fn sell_by_steps(
        &mut self,
        own: ShardId,
        order: &CartOrder,
    ) -> Result<Box<HoldView>, String> {
        let (mut sites, mut life_ms) = (Vec::new(), u64::MAX);
        for line in &order.lines {
            let (_, bucket) = self.owner(&line.borrowed().key_scope().owned())?;
            let site = self.ledgers[usize::from(bucket.shard.0)].site_of(line);
            let (site, longest_ms) = site.ok_or_else(|| describe(Refusal::NotOwner))?;
            sites.push(site);
            life_ms = life_ms.min(longest_ms);
        }
        let (doubtful, open_by) = (Vec::new(), UnixMs(0));
        let survey = CartSurvey { sites, life_ms, doubtful, refused: None, open_by };
        let cart = gather(self.ledgers, own, order, &survey).map_err(describe)?;
        decide(self.ledgers, own, Command::Confirm(cart.paid_confirm())).map_err(describe)?;
        for line in cart.lines() {
            decide(self.ledgers, line.site.shard, line.end(true)).map_err(describe)?;
        }
        decide(self.ledgers, own, cart.lines_ended(own)).map(|_| cart).map_err(describe)
    }
}

/// Places a cart on the shard `own`, and its lines.
fn gather(
    ledgers: &mut [Ledger],
    own: ShardId,
    order: &CartOrder,
    survey: &CartSurvey,
) -> Result<Box<HoldView>, Refusal> {
    let mut driver = CartDriver::new(order, survey.clone());
    // The cart, its lines, and the decision.
    for _ in 0..3 {
        for (step, command) in driver.pending() {
            let shard = if let CartStep::Line(at) = step { survey.sites[at].shard } else { own };
            let answer = decide(ledgers, shard, command).unwrap_or_else(Answer::Refused);
            match driver.advance(step, answer) {
                None => {}
                Some(CartOutcome::Gathered { cart, .. }) => return Ok(cart),
                Some(
                    CartOutcome::Refused(refusal)
                    | CartOutcome::LineRefused { refused: (_, refusal), .. },
                ) => return Err(refusal),
                Some(CartOutcome::Known(_) | CartOutcome::OtherParts(_)) => {
                    return Err(Refusal::KeyReused { field: "lines".to_owned() });
                }
            }
        }
    }
    Err(Refusal::Gathering)
}
