//! The responses that show holds.

use holdfast_client::api::{ReceiptState, Timestamp};
use holdfast_ledger::shop::sales::SaleFigures;
use holdfast_ledger::{HoldFacts, HoldState, HoldView};
use serde::ser::Error as _;
use serde::{Serialize, Serializer};
use utoipa::ToSchema;

use crate::http::access::positions::{Position, Positions};
use crate::http::request::HttpCall;
use crate::http::response::time;
use crate::http::state::HttpState;

/// The state of a hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = HoldState)]
pub(crate) enum HoldStateName {
    Held,
    Sold,
    Released,
    Expired,
    Returned,
    Waiting,
}

/// A hold.
#[derive(Debug, Clone, PartialEq, Serialize, ToSchema)]
#[serde(remote = "Self")]
#[schema(as = Hold)]
pub(crate) struct HoldBody {
    /// The hold's opaque id.
    pub id: String,
    /// The item; empty for an order.
    item: String,
    /// True for an order. Its `quantity`, `sold` and `shipped` count the order itself, not units.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub order: bool,
    /// The state, which is `expired` from the deadline on.
    pub state: HoldStateName,
    /// The units originally reserved.
    quantity: u64,
    /// Units sold now: confirmed and not returned.
    sold: u64,
    /// The buyer, when one was named.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    buyer: Option<String>,
    /// The region.
    region: String,
    /// The time of the placement.
    placed_at: Timestamp,
    #[doc = "The hold's deadline. While the hold is `waiting`, the end of its wait. A line has its \
             order's deadline; in an event or a cart, the latest one that it can get."]
    expires_at: Timestamp,
    /// The ledger time left until the deadline, in ms; 0 unless the hold is `held` or `waiting`.
    expires_in_ms: u64,
    /// How many extensions are left.
    #[schema(format = Int64)]
    extends_left: u32,
    /// The log index of the hold's last change.
    #[schema(value_type = u64)]
    pub revision: Position,
    /// The `reference` of the placement or, if that had none, of the confirm.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    reference: Option<String>,
    #[doc = "The `reference` of the confirm that sold the hold. Stored from schema version 4 on. \
             Omitted inside a problem."]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    confirm_reference: Option<String>,
    #[doc = "The `reason` of the release that ended the hold. Stored from schema version 4 on. \
             Omitted inside a problem."]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    release_reason: Option<String>,
    /// The id of the hold that the placement named in `replaces` or `returns`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    replaces: Option<String>,
    /// The id of the latest hold that named this one in `replaces` or `returns`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    replaced_by: Option<String>,
    /// For a renewed order: the id that it had when it expired. That id is now unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    renews: Option<String>,
    /// For a held or expired order: the deadline that `pay_within_ms` has given its payment.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pay_by: Option<Timestamp>,
    /// With `pay_by`: the ledger time left until then, in ms; 0 once it is over.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pay_in_ms: Option<u64>,
    /// For a line: the id of its cart or order.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    cart: Option<String>,
    #[doc = "True within `lines` for each line that `stayed_sold` lists. Prefer it to those \
             indexes: `lines` omits a line that is forgotten, or whose item was deleted."]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    kept_units: bool,
    /// True while a cart does not have all its lines.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    gathering: bool,
    /// For a cart: the number of its lines.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = isize)]
    line_count: Option<usize>,
    /// For a paid order with its `lines`: the units that have shipped or are to ship.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    unit_count: Option<u64>,
    #[doc = "A cart's lines, in the order of the request, and then the parts of its bundles. \
             Each change of an order appends its own likewise. Omitted in lists of holds, receipts \
             and most problems, in a batch except for a placement or a change, and if a \
             line's shard did not answer in time."]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, max_items = 100, no_recursion)]
    pub(crate) lines: Option<Vec<HoldBody>>,
    /// True for a line that the server added, because a bundle of the cart includes its item.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    included: bool,
    /// True until a return of this bundle or whole cart has reached all its lines.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    returning: bool,
    #[doc = "The indexes of the cart's lines that have kept units in such a return: shipped or \
             exchanged units, or forgotten sales. Before schema version 9, also units of a spread \
             item that were not to be restocked."]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false, max_items = 100)]
    stayed_sold: Vec<usize>,
    /// The named units. A sold hold lists those that it still has.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, min_items = 1, max_items = 64)]
    units: Option<Vec<String>>,
    /// With `units`: whether they lie side by side.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    adjacent: Option<bool>,
    /// While the hold is `waiting`: the number of holds that have waited longer.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = usize)]
    ahead: Option<u64>,
    /// The `wait_ms` of the placement. Omitted inside a problem.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = usize)]
    wait_ms: Option<u64>,
    /// With `wait_ms`: the time at which the hold got its units, if it did.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String, format = DateTime)]
    offered_at: Option<Timestamp>,
    /// The units that have shipped, including those that came back; absent while there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    shipped: Option<u64>,
    /// The shipped units that were returned; absent while there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    came_back: Option<u64>,
    #[doc = "True in the answer to a shipment that left out the hold's lines or parts, or the \
             buyer's exchange. Ship them too, or a count takes their units for missing."]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lines_not_shipped: bool,
    /// For a changed order: the number of its changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    changes: Option<u8>,
    /// For a line that a change has added: the number of that change, from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    change: Option<u8>,
    /// False for a line that is never sent; otherwise absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    ships: Option<bool>,
    /// Within the `lines` of a paid order: the units that are to be sent now.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    to_ship: Option<u64>,
    #[doc = "Within an order's `lines`: the units that the buyer pays for now. They include \
             exchanged units, and no part that its bundle pays for. Absent if an exchange from \
             before schema version 9 leaves them unknown."]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    billable: Option<u64>,
    #[doc = "In the lists of orders and of unshipped sales: the units that cannot be sent yet, \
             because the shelf covers only older sales, or because a deletion has broken their \
             bundle. It is 1 for an order that should therefore wait. Absent for none."]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    short: Option<u64>,
    /// The number of an order's lines that `lines` omits: forgotten ones, or of deleted items.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    missing_lines: Option<usize>,
    /// An order's paid units whose item was deleted before they shipped.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false, max_items = 100)]
    undeliverable: Vec<UndeliverableBody>,
    /// Only in the answer to an order's return: an effect that the caller may not have meant.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub warning: Option<&'static str>,
    /// For a released hold: the cancellation that has ended it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    cancelled: Option<CancellationBody>,
    /// The units that the bulk return of the hold's cancelled item has taken back, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    returned_in_bulk: Option<u64>,
    /// In a list of orders by item or by time: the time of the sale.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    sold_at: Option<Timestamp>,
    /// True if that time is unknown, so that `sold_at` is the time of the placement.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    undated: bool,
}

/// The cause of the release of a hold or an order with a cancelled item.
#[derive(Debug, Clone, PartialEq, Serialize, ToSchema)]
#[schema(as = Cancellation)]
pub(crate) struct CancellationBody {
    /// The cancelled item.
    item: String,
    /// The index of the requested line that has the item, or a bundle with it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    line: Option<u8>,
}

/// The unshipped units of a line whose item was deleted.
#[derive(Debug, Clone, PartialEq, Serialize, ToSchema)]
#[schema(as = Undeliverable)]
pub(crate) struct UndeliverableBody {
    /// The name that the item had.
    item: String,
    /// The units that had not shipped.
    quantity: u64,
}

impl HoldBody {
    pub(crate) fn new(mut view: HoldView, positions: Positions) -> HoldBody {
        let (pay_by, pay_in_ms) = view.open_payment().unzip();
        let line_count = view.cart().map(|_| view.sites().count());
        let note = view.note.clone();
        let facts = view.facts.take();
        let mut body = HoldBody::basic(view, facts.as_deref(), positions);
        body.pay_by = pay_by.map(time);
        body.pay_in_ms = pay_in_ms;
        if body.state == HoldStateName::Released {
            body.release_reason = note;
        } else {
            body.confirm_reference = note;
        }
        if let Some(facts) = facts {
            body.cart = facts.line.map(|line| line.cart.to_string());
            body.gathering = facts.is_gathering;
            body.renews = facts.renews.map(|id| id.to_string());
            body.line_count = line_count;
            body.ships = facts.never_ships.then_some(false);
            body.changes = facts.changes.map(|it| it.count);
            body.change = facts.added_by;
            body.wait_ms = facts.wait.map(|wait| wait.wait_ms);
            body.offered_at = facts.wait.and_then(|wait| wait.offered_at).map(Timestamp);
            body.adjacent = facts.adjacent;
            body.ahead = facts.ahead;
            body.units = facts.units;
            let goods = facts.erased.into_iter().flat_map(|it| it.goods);
            body.undeliverable
                .extend(goods.map(|(item, quantity)| UndeliverableBody { item, quantity }));
            if let Some(bundle) = facts.bundle {
                body.included = bundle.is_part();
                body.returning = bundle.is_returning();
                body.stayed_sold = bundle.stayed_sold();
            }
        }
        body
    }

    /// Returns the holds of a list, in which a line stands without its order.
    pub(crate) fn of_each(
        state: &HttpState,
        call: &HttpCall,
        holds: Vec<HoldView>,
    ) -> Vec<HoldBody> {
        let show = |mut hold| {
            state.gateway.align_deadline(&mut hold);
            HoldBody::new(hold, call.positions())
        };
        holds.into_iter().map(show).collect()
    }

    /// Sets the time at which the sale counts.
    pub(crate) fn mark_sale(&mut self, sale: &SaleFigures) {
        self.sold_at = Some(time(sale.position.time));
        self.undated = !sale.is_dated;
    }

    /// Sets the units that cannot be sent yet.
    pub(crate) fn mark_short(&mut self, units: u64) {
        self.short = (units > 0).then_some(units);
    }

    /// Returns the short form of a hold inside a problem. A waiting hold is `held` there, so that
    /// every problem decodes as [`holdfast_client::api::Problem`].
    pub(crate) fn in_problem(mut view: HoldView) -> HoldBody {
        let facts = view.facts.take();
        let mut body = HoldBody::basic(view, facts.as_deref(), Positions::Hidden);
        if body.state == HoldStateName::Waiting {
            body.state = HoldStateName::Held;
        }
        body
    }

    /// As [`HoldBody::new`], with a cart's lines, which come from their own shards.
    pub(crate) fn with_lines(
        view: HoldView,
        lines: Option<Vec<HoldView>>,
        positions: Positions,
    ) -> HoldBody {
        let is_paid_order = !view.has_own_units() && view.sells_lines() == Some(true);
        let is_sold = view.state == HoldState::Sold;
        let of_order = lines.as_deref().filter(|_| !view.has_own_units());
        let show = |mut line: HoldView| {
            let to_ship = is_paid_order.then(|| if is_sold { line.units_to_ship() } else { 0 });
            let mut billable = None;
            if !view.has_own_units() {
                billable = view.billable(&line);
                line.expires_at = view.expires_at;
            }
            HoldBody { to_ship, billable, ..HoldBody::new(line, positions) }
        };
        let missing = of_order.map(|lines| view.sites().count().saturating_sub(lines.len()));
        let may_have_kept = lines.as_deref().filter(|_| view.bundle().is_some());
        let numbers = may_have_kept.map(|lines| view.numbers_of(lines)).unwrap_or_default();
        let unit_count = lines.as_deref().filter(|_| is_paid_order).map(HoldView::unit_count);
        let lines = lines.map(|lines| lines.into_iter().map(show).collect());
        let mut body = HoldBody { unit_count, lines, ..HoldBody::new(view, positions) };
        body.missing_lines = missing.filter(|count| *count > 0 && !body.gathering);
        // A line that is a bundle passes a return on by itself.
        for line in body.lines.iter().flatten() {
            body.returning |= line.returning;
            body.stayed_sold.extend(&line.stayed_sold);
        }
        body.stayed_sold.sort_unstable();
        for (line, number) in body.lines.iter_mut().flatten().zip(numbers) {
            line.kept_units = body.stayed_sold.contains(&number);
        }
        body
    }

    /// Returns a hold without its note, and with only the facts that a problem shows.
    fn basic(view: HoldView, facts: Option<&HoldFacts>, positions: Positions) -> HoldBody {
        let left_ms = view.expires_at.0.saturating_sub(view.now.0);
        let (state, expires_in_ms) = match view.state {
            HoldState::Waiting => (HoldStateName::Waiting, left_ms),
            HoldState::Held => (HoldStateName::Held, left_ms),
            HoldState::Sold => (HoldStateName::Sold, 0),
            HoldState::Released => (HoldStateName::Released, 0),
            HoldState::Expired => (HoldStateName::Expired, 0),
            HoldState::Returned => (HoldStateName::Returned, 0),
        };
        let order = !view.has_own_units();
        let of_confirm = view.note.filter(|_| view.state != HoldState::Released);
        let reference = view.reference.or(of_confirm);
        let cause = facts.and_then(|it| it.called_off.as_deref());
        HoldBody {
            id: view.id.to_string(),
            item: if order { String::new() } else { view.name.item },
            order,
            state,
            quantity: view.quantity,
            sold: view.sold,
            buyer: view.buyer,
            region: view.region,
            placed_at: time(view.placed_at),
            expires_at: time(view.expires_at),
            expires_in_ms,
            extends_left: view.extends_left,
            revision: positions.index(view.revision),
            reference,
            confirm_reference: None,
            release_reason: None,
            replaces: facts.and_then(|it| it.replaces).map(|id| id.to_string()),
            replaced_by: facts.and_then(|it| it.replaced_by).map(|id| id.to_string()),
            renews: None,
            pay_by: None,
            pay_in_ms: None,
            cart: None,
            kept_units: false,
            gathering: false,
            line_count: None,
            unit_count: None,
            lines: None,
            included: false,
            returning: false,
            stayed_sold: Vec::new(),
            units: None,
            adjacent: None,
            ahead: None,
            wait_ms: None,
            offered_at: None,
            shipped: facts.map(|it| it.shipped).filter(|units| *units > 0),
            came_back: facts.map(|it| it.came_back).filter(|units| *units > 0),
            lines_not_shipped: false,
            changes: None,
            change: None,
            ships: None,
            to_ship: None,
            billable: None,
            short: None,
            missing_lines: None,
            undeliverable: Vec::new(),
            warning: None,
            cancelled: cause.map(|it| CancellationBody { item: it.item.clone(), line: it.line }),
            returned_in_bulk: facts.map(|it| it.returned_in_bulk).filter(|units| *units > 0),
            sold_at: None,
            undated: false,
        }
    }
}

impl Serialize for HoldBody {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // `remote = "Self"` makes the derived code an inherent function, which these calls reach.
        if self.state != HoldStateName::Waiting {
            return HoldBody::serialize(self, serializer);
        }
        // Releases send the members of a waiting hold in alphabetical order.
        let sorted = HoldBody::serialize(self, serde_json::value::Serializer);
        sorted.map_err(S::Error::custom)?.serialize(serializer)
    }
}

/// A page of holds.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = HoldList)]
pub(crate) struct HoldPage {
    /// An item's holds in the order of their ids, or a buyer's in the order of their items.
    pub holds: Vec<HoldBody>,
    #[doc = "The cursor of the next page; absent on the last. Without `item`, or with `unshipped`, \
             an empty page may have one."]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub next_cursor: Option<String>,
    /// Present if an item's list leaves out sales that are past their retention. Filed ones are
    /// listed for a `buyer`. The item's movements name the buyers, as far back as events are kept.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    pub omits_old_sales: bool,
}

/// The receipt of a placing key (`GET /v1/receipts/{key}`).
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Receipt)]
pub(crate) struct ReceiptBody {
    /// The outcome of a placing key.
    pub state: ReceiptState,
    /// The hold that the key made.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub hold: Option<HoldBody>,
    /// With `voided`: a sentence on the limits of a void.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub detail: Option<&'static str>,
}
