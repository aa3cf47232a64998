//! One attempt to place a cart (steps 1 to 3), as a state machine without I/O.
//!
//! The caller sends [`CartDriver::pending`] and passes each answer to [`CartDriver::advance`]. An
//! unanswered command stays pending. The service and the model check run this same code.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{
    BundleRole, CONTINUED_PROBE_KEY, CartPart, CartRole, CartTerms, LinePart, LineSite, WholeLine,
    line_key,
};
use crate::collect::CollectTree;
use crate::format::page::value;
use crate::shop::order::placement::{CartLimits, OrderHash};
use crate::shop::seats::{UnitChoice, UnitIds, UnitWish};
use crate::{
    Answer, BucketId, Command, Gathered, HoldId, HoldState, HoldView, ItemName, Ledger, MoveLine,
    Place, PlaceOptions, PlaceRef, Precheck, Prefetched, Refusal, UnixMs,
};

/// The most by which another shard's clock counts as late, in ms. A larger distance means that
/// ledger time is ahead of the calendar, and that the line's sale has indeed not opened.
const CLOCK_LAG_MS_MAX: u64 = 60_000;

impl Place {
    /// Returns this placement as a step of a cart.
    fn in_role(&self, key: &str, role: CartRole) -> Place {
        let mut place = PlaceRef { key, ..self.borrowed() }.owned();
        place.options.cart = Some(Box::new(role));
        place
    }

    fn command(&self, key: &str, role: CartRole) -> Command {
        Command::Place(self.in_role(key, role))
    }

    /// Returns a command that takes nothing, and is refused if this line would be.
    pub fn probe(&self) -> Command {
        self.command(super::UNPLACED_LINE_KEY, CartRole::Probe { request: 0 })
    }

    pub fn wish(&self) -> UnitWish<'_> {
        UnitWish { choice: self.options.choice.as_ref(), quantity: self.quantity }
    }

    fn hash(&self, seed: u64) -> u64 {
        let line = (&self.name.item, &self.region, self.quantity, &self.reference);
        let mut bytes = Vec::with_capacity(64);
        value::encode(&line, &mut bytes);
        PlaceOptions { bundle: None, paid: false, ..self.options.clone() }
            .write_identity(&mut bytes);
        xxh3_64_with_seed(&bytes, seed)
    }
}

impl Ledger {
    /// Checks [`Place::probe`] without making that command.
    pub fn precheck_probe(&self, line: &Place) -> Precheck {
        let cart = Some(Box::new(CartRole::Probe { request: 0 }));
        let options = PlaceOptions { cart, ..line.options.clone() };
        let probe =
            PlaceRef { key: super::UNPLACED_LINE_KEY, options: &options, ..line.borrowed() };
        self.precheck_place(probe, Prefetched::default())
    }
}

impl PlaceRef<'_> {
    /// Returns whether this is a line of a cart that is placed already, or the probe of a line for
    /// a purchase that has begun. Neither has the options of its cart.
    pub fn continues_cart(&self) -> bool {
        match self.options.cart.as_deref() {
            Some(CartRole::Line { .. }) => true,
            Some(CartRole::Probe { .. }) => self.key == CONTINUED_PROBE_KEY,
            Some(CartRole::Cart(_) | CartRole::Whole { .. }) | None => false,
        }
    }
}

/// A request for a cart. The lines have the cart's buyer, and their keys are ignored.
#[derive(Debug, Clone)]
pub struct CartOrder {
    pub cart: Place,
    pub lines: Vec<Place>,
}

impl CartOrder {
    pub(crate) fn hash(&self) -> u64 {
        let requested = self.lines.iter().filter(|line| !line.is_part());
        if self.is_order() {
            return OrderHash::of(requested.map(|line| line.hash(0))).0;
        }
        requested.fold(0, |hash, line| line.hash(hash))
    }

    pub fn is_order(&self) -> bool {
        self.cart.borrowed().order().is_some()
    }

    pub fn limits(&self) -> &'static CartLimits {
        self.cart.name.borrowed().cart_limits()
    }

    /// Names the ability for which an order cannot take the steps.
    pub fn sole_command_for(&self) -> Option<&'static str> {
        let has_from = self.lines.iter().any(|line| line.options.alternatives.is_some());
        self.cart.borrowed().sole_command_for(self.lines.len(), has_from)
    }

    /// Makes the item that has refused a line with `from` its first one, for the caller's message.
    pub fn prefer(&mut self, line: usize, item: &str) {
        if let Some(Place { name, options, .. }) = self.lines.get_mut(line)
            && let Some(other) = options.alternatives.iter_mut().flatten().find(|it| *it == item)
        {
            std::mem::swap(&mut name.item, other);
        }
    }

    /// Covers the cart's own request too, because its record shows only the units chosen for it.
    fn seated_hash(&self) -> u64 {
        self.cart.hash(self.hash())
    }

    /// Returns the cart's own placement and its lines, each with its number if it is a line.
    pub fn parts(&self) -> impl Iterator<Item = (Option<usize>, &Place)> {
        let lines = self.lines.iter().enumerate().map(|(at, line)| (Some(at), line));
        std::iter::once((None, &self.cart)).chain(lines)
    }

    /// Returns the command that places the whole cart, if it is local.
    pub fn whole(&self) -> Command {
        Command::Place(Place { options: self.whole_options(), ..self.cart.clone() })
    }

    /// Returns the options of [`CartOrder::whole`].
    pub fn whole_options(&self) -> PlaceOptions {
        let lines = self.lines.iter().map(WholeLine::of).collect();
        let cart = Some(Box::new(CartRole::Whole { request: self.hash(), lines }));
        PlaceOptions { cart, ..self.cart.options.clone() }
    }

    /// Returns the items of which one part could take the units that another needs.
    pub fn contested_items(&self) -> BTreeSet<&ItemName> {
        let count = |name: &ItemName| self.parts().filter(|(_, it)| it.name == *name).count();
        let choosing = self.parts().filter(|(_, part)| part.options.choice.is_some());
        choosing.map(|(_, part)| &part.name).filter(|name| count(name) > 1).collect_tree()
    }

    /// Returns whether [`CartDriver::seat`] placed `cart` for this order.
    pub fn was_seated_as(&self, cart: &HoldView) -> bool {
        cart.cart().is_some_and(|part| part.terms.request == self.seated_hash())
    }

    /// Returns a command that takes nothing, and is noted unless the cart's key is known or its own
    /// item refuses.
    pub fn key_probe(&self) -> Command {
        self.cart.command(&self.cart.key, CartRole::Probe { request: self.hash() })
    }

    /// Returns a probe of a line that, unlike [`Place::probe`], is the buyer's attempt on the
    /// line's item if it is refused. It avoids the caller's key, which may have a receipt there.
    pub fn attempt(&self, line: usize) -> Command {
        let request = self.hash();
        let key = format!("attempt-{request:016x}");
        self.lines[line].command(&key, CartRole::Probe { request })
    }
}

/// A line's number and its refusal.
pub type LineRefusal = (usize, Refusal);

/// The driving node's knowledge of the lines before anything is taken. It may be stale.
#[derive(Debug, Clone)]
pub struct CartSurvey {
    /// Each line's bucket. It must have been opened, or step 5 could not void the line's key.
    pub sites: Vec<LineSite>,
    /// The longest life that all lines allow, in ms.
    pub life_ms: u64,
    /// The lines that will probably be refused. Probing them first saves the key and the entries.
    pub doubtful: Vec<usize>,
    /// A definite refusal. With one, `sites` may be incomplete.
    pub refused: Option<LineRefusal>,
    /// A time that the cart's shard should have reached if it grants the cart.
    pub open_by: UnixMs,
}

/// Identifies a pending command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CartStep {
    Probe(usize),
    Cart,
    Line(usize),
    /// The `MoveLine` in the cart, or in the bundle with this number.
    Move(Option<usize>),
    Decision,
}

/// The result of an attempt.
#[derive(Debug, Clone)]
pub enum CartOutcome {
    /// This attempt completed the cart.
    Gathered { cart: Box<HoldView>, lines: Vec<HoldView> },
    /// The cart was already complete, or has ended.
    Known(Box<HoldView>),
    /// A line was refused. If a cart was placed, it has ended and the key is used up.
    LineRefused { refused: LineRefusal, cart: Option<Box<HoldView>> },
    /// The cart's own shard refused.
    Refused(Refusal),
    /// The key has a gathering cart with other added lines. See [`CartDriver::resume`].
    OtherParts(Box<HoldView>),
}

impl CartOutcome {
    /// Reads the answer to [`CartOrder::whole`]. Returns `None` if the cart needs the steps, also
    /// if an earlier attempt has left it gathering.
    pub fn of_whole(answer: Answer) -> Option<CartOutcome> {
        use Refusal::{HoldConfirmed, HoldExpired, HoldReleased};
        if let Answer::Hold { hold, .. }
        | Answer::Refused(
            HoldConfirmed { hold } | HoldExpired { hold } | HoldReleased { hold },
        ) = answer
        {
            if let Some(lines) = hold.attached_lines() {
                return Some(CartOutcome::Gathered { cart: hold, lines });
            }
            if hold.is_gathering() {
                return None;
            }
            return Some(CartOutcome::Known(hold));
        }
        let Answer::Refused(refusal) = answer else { return None };
        if let Refusal::Line { line, why, .. } = refusal {
            return Some(CartOutcome::LineRefused { refused: (line, *why), cart: None });
        }
        if refusal == Refusal::NotLocal {
            return None;
        }
        Some(CartOutcome::Refused(refusal))
    }
}

/// A line that a cart or a bundle still expects in a dormant bucket.
struct OutdatedSite {
    /// The number of the bundle's line, or `None` for the cart.
    bundle: Option<usize>,
    /// The cart or the bundle.
    hold: HoldId,
    line: usize,
}

#[derive(Debug, Clone)]
pub struct CartDriver<'a> {
    order: &'a CartOrder,
    survey: CartSurvey,
    /// The cart's own placement with the units that were chosen for it, if any were.
    seated: Option<Place>,
    /// The lines' numbers in the order of sending, in which a shard serves them.
    turns: Vec<usize>,
    /// The gathering cart, once it is placed.
    cart: Option<Box<HoldView>>,
    lines: Vec<Option<HoldView>>,
    /// A line whose bucket has become dormant.
    referred: Option<usize>,
    /// Whether the buyer has held units for this purchase before.
    continues_purchase: bool,
}

impl<'a> CartDriver<'a> {
    pub fn new(order: &'a CartOrder, survey: CartSurvey) -> CartDriver<'a> {
        let turns = (0..order.lines.len()).collect();
        let lines = vec![None; order.lines.len()];
        let continues_purchase = order.cart.borrowed().continues_purchase();
        CartDriver {
            order,
            survey,
            seated: None,
            turns,
            cart: None,
            lines,
            referred: None,
            continues_purchase,
        }
    }

    /// Continues a gathering cart. `refused` is the result of [`CartOrder::expand_as`].
    pub fn resume(
        order: &'a CartOrder,
        cart: Box<HoldView>,
        refused: Option<LineRefusal>,
    ) -> CartDriver<'a> {
        let sites = Vec::new();
        let doubtful = Vec::new();
        let survey = CartSurvey { sites, life_ms: 0, doubtful, refused, open_by: cart.now };
        CartDriver { cart: Some(cart), ..CartDriver::new(order, survey) }
    }

    /// Sends these lines in this order, after the others.
    pub fn reorder(&mut self, lines: &[usize]) {
        self.turns.retain(|at| !lines.contains(at));
        self.turns.extend(lines);
    }

    /// Makes the cart itself ask for these units instead of the best ones.
    pub fn seat(&mut self, units: UnitIds) {
        let mut own = self.order.cart.clone();
        own.options.choice = Some(UnitChoice::Named(units));
        self.seated = Some(own);
    }

    /// Notes that the cart's key has a record, so that the attempt may renew an order.
    pub fn note_known_key(&mut self) {
        self.continues_purchase = true;
    }

    /// Returns the commands to send now, in parallel.
    pub fn pending(&self) -> Vec<(CartStep, Command)> {
        let CartDriver { order, survey, .. } = self;
        if let Some(cart) = &self.cart {
            return self.pending_for(cart);
        }
        let (own, request) = match &self.seated {
            Some(own) => (own, order.seated_hash()),
            None => (&order.cart, order.hash()),
        };
        let role = if survey.refused.is_some() || order.lines.is_empty() {
            // An earlier attempt may hold the line's units, so the key is checked after the line.
            CartRole::Probe { request }
        } else if survey.doubtful.is_empty() {
            let life_ms = survey.life_ms;
            let sites = survey.sites.clone();
            CartRole::Cart(CartTerms { request, life_ms, sites })
        } else {
            let probe = |at: &usize| (CartStep::Probe(*at), self.probe_of(&order.lines[*at]));
            return survey.doubtful.iter().map(probe).collect();
        };
        vec![(CartStep::Cart, own.command(&own.key, role))]
    }

    fn probe_of(&self, line: &Place) -> Command {
        if self.continues_purchase {
            return line.command(CONTINUED_PROBE_KEY, CartRole::Probe { request: 0 });
        }
        line.probe()
    }

    fn pending_for(&self, cart: &HoldView) -> Vec<(CartStep, Command)> {
        if let Some(OutdatedSite { bundle, hold, line }) = self.outdated_site(cart) {
            let moved = MoveLine { hold, tenant: cart.name.tenant.clone(), line };
            return vec![(CartStep::Move(bundle), Command::MoveLine(moved))];
        }
        let has_all = self.lines.iter().all(Option::is_some);
        if has_all || self.survey.refused.is_some() {
            let decision = Gathered { cart: cart.id, tenant: cart.name.tenant.clone(), has_all };
            return vec![(CartStep::Decision, Command::Gathered(decision))];
        }
        // The stored terms count: step 5 goes to their buckets.
        let Some(CartPart { terms, .. }) = cart.cart() else { return Vec::new() };
        let missing = self.turns.iter().copied().filter(|at| self.lines[*at].is_none());
        missing
            .filter_map(|at| Some((CartStep::Line(at), self.line_command(cart, terms, at)?)))
            .collect()
    }

    /// Returns the command of step 2 for the line with the number `at`.
    fn line_command(&self, cart: &HoldView, terms: &CartTerms, at: usize) -> Option<Command> {
        let life_ms = terms.life_ms;
        let latest = UnixMs(cart.placed_at.0.saturating_add(life_ms));
        let part = LinePart { cart: cart.id, latest };
        let role = CartRole::Line { part, bucket: terms.sites.get(at)?.bucket, life_ms };
        let mut place = self.order.lines[at].in_role(&line_key(&cart.id, at), role);
        if let Some(BundleRole::Line { parts, .. }) = place.options.bundle.as_deref_mut() {
            *parts = cart.parts_of(Some(u8::try_from(at).ok()?));
        }
        if cart.is_order() {
            place.reference = place.reference.or_else(|| cart.reference.clone());
            place.options.renews = cart.facts.as_ref()?.renews.map(Box::new);
        }
        Some(Command::Place(place))
    }

    /// Returns the next line that must be moved, the cart's before those of its bundles.
    fn outdated_site(&self, cart: &HoldView) -> Option<OutdatedSite> {
        if let Some(line) = self.referred {
            return Some(OutdatedSite { bundle: None, hold: cart.id, line });
        }
        if self.survey.refused.is_some() {
            return None;
        }
        for (at, bundle) in self.lines.iter().enumerate() {
            let Some(bundle) = bundle else { continue };
            for part in bundle.bundle_parts() {
                let line = usize::from(part.line);
                let is_in_first_bucket = part.site.bucket.bucket == BucketId(0);
                if !is_in_first_bucket && cart.sites().nth(line) != Some(part.site) {
                    return Some(OutdatedSite { bundle: Some(at), hold: bundle.id, line });
                }
            }
        }
        None
    }

    /// Takes the answer to a pending command. Returns the outcome if the attempt is over.
    pub fn advance(&mut self, step: CartStep, answer: Answer) -> Option<CartOutcome> {
        match step {
            CartStep::Cart => return self.cart_answered(answer),
            CartStep::Decision => return self.decided(answer),
            CartStep::Probe(at) => {
                self.survey.doubtful.retain(|other| *other != at);
                self.note_refusal(at, answer);
            }
            CartStep::Move(None) => {
                let Answer::Hold { hold, .. } = answer else { return self.decided(answer) };
                if !hold.is_gathering() {
                    return Some(CartOutcome::Known(hold));
                }
                self.cart = Some(hold);
                self.referred = None;
            }
            CartStep::Line(at) if matches!(answer, Answer::Refused(Refusal::Referred(_))) => {
                self.referred = Some(at);
            }
            CartStep::Line(at) | CartStep::Move(Some(at)) => {
                if let Answer::Hold { hold, .. } = answer {
                    // A line that is no longer held proves that the decision is already made.
                    self.lines[at] = Some(*hold);
                } else {
                    self.note_refusal(at, answer);
                }
            }
        }
        None
    }

    /// Keeps the first definite refusal. A line whose shard has a late clock is asked again.
    fn note_refusal(&mut self, at: usize, answer: Answer) {
        let Answer::Refused(refusal) = answer else { return };
        if matches!(refusal, Refusal::NotOwner | Refusal::Referred(_)) {
            return;
        }
        let now = self.cart.as_ref().map_or(self.survey.open_by, |cart| cart.now);
        if let Refusal::SaleNotOpen { opens_at: Some(opens), .. } = refusal
            && now.0.checked_sub(opens.0).is_some_and(|late_ms| late_ms <= CLOCK_LAG_MS_MAX)
        {
            return;
        }
        self.survey.refused.get_or_insert((at, refusal));
    }

    fn line_refused(&mut self, cart: Option<Box<HoldView>>) -> Option<CartOutcome> {
        Some(CartOutcome::LineRefused { refused: self.survey.refused.take()?, cart })
    }

    /// Ends an attempt whose refused line leaves the key with an expired order.
    fn not_renewed(&mut self, expired: Box<HoldView>) -> Option<CartOutcome> {
        let Some((line, why)) = self.survey.refused.take_if(|(_, why)| why.stops_renewal()) else {
            return self.line_refused(None);
        };
        let item = self.order.lines.get(line).map(|it| it.name.item.clone()).unwrap_or_default();
        let why = Refusal::Line { line, item, why: Box::new(why) };
        Some(CartOutcome::Refused(why.of_renewal(expired)))
    }

    fn cart_answered(&mut self, answer: Answer) -> Option<CartOutcome> {
        use Refusal::{HoldConfirmed, HoldExpired, HoldReleased};
        if let Answer::Hold { hold, .. }
        | Answer::Refused(
            HoldConfirmed { hold } | HoldExpired { hold } | HoldReleased { hold },
        ) = answer
        {
            if !hold.is_gathering() {
                return Some(CartOutcome::Known(hold));
            }
            if !self.order.is_expanded_as(&hold) {
                return Some(CartOutcome::OtherParts(hold));
            }
            self.cart = Some(hold);
            self.survey.refused = None;
            return None;
        }
        if let Answer::Refused(Refusal::Renewable { hold }) = answer {
            // A renewal must repeat its first request, so it has no choice left to make.
            if self
                .survey
                .refused
                .take_if(|(_, why)| matches!(why, Refusal::Undecided(_)))
                .is_some()
            {
                return None;
            }
            return self.not_renewed(hold);
        }
        if let Answer::Refused(refusal) = answer {
            return Some(CartOutcome::Refused(refusal));
        }
        if self.order.lines.is_empty() {
            // The item was a bundle when the placement was first sent, and is none now.
            return Some(CartOutcome::Refused(Refusal::Unexpanded { includes: Vec::new() }));
        }
        self.line_refused(None)
    }

    fn decided(&mut self, answer: Answer) -> Option<CartOutcome> {
        use Refusal::{HoldReleased, KeyVoided};
        if let Answer::Refused(refusal) = answer {
            return Some(CartOutcome::Refused(refusal));
        }
        let Answer::Hold { hold: cart, replayed } = answer else { return None };
        if cart.state == HoldState::Held && !replayed {
            let lines = self.lines.drain(..).flatten().collect();
            return Some(CartOutcome::Gathered { cart, lines });
        }
        // These two refusals of a line are an effect of the cart's end, not its cause.
        let has_cause =
            !matches!(self.survey.refused, None | Some((_, KeyVoided | HoldReleased { .. })));
        if has_cause && cart.cart().is_some_and(|part| !part.is_gathered) {
            let is_open = cart.state == HoldState::Expired && cart.facts.as_ref()?.renews.is_some();
            return if is_open { self.not_renewed(cart) } else { self.line_refused(Some(cart)) };
        }
        Some(CartOutcome::Known(cart))
    }
}
