//! The shop's items, and their creation by the manual's recipes.

use serde_json::json;

use super::warehouse::Stock;
use super::{DAY, Year};

/// The cluster's retention of sales, and that of the items that are booked long ahead, in hours.
pub(super) const USUAL_RETENTION: u64 = 90 * DAY;
const LONG_RETENTION: u64 = 400 * DAY;
pub(super) const WAIT_MS: u64 = 600_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Good {
    Mug,
    Cup,
    /// The cups of a second warehouse.
    FarCup,
    /// Has a waiting list.
    Lamp,
    /// Numbered units that ship.
    Print,
    Seat,
    Night,
    /// Spread over all shards.
    Ticket,
    /// Has `"ships": false`.
    Voucher,
    GiftSet,
    Trip,
}

impl Good {
    /// Every item, with the parts before their bundles.
    pub(crate) const ALL: [Good; 11] = {
        use Good::{Cup, FarCup, GiftSet, Lamp, Mug, Night, Print, Seat, Ticket, Trip, Voucher};
        [Mug, Cup, FarCup, Lamp, Print, Seat, Night, Ticket, Voucher, GiftSet, Trip]
    };

    pub(super) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// Returns the item's path with `rest` appended.
    pub(super) fn path(self, rest: &str) -> String {
        format!("/v1/items/{}{rest}", self.name())
    }

    /// Returns the parts of one unit of a bundle.
    pub(super) fn parts(self) -> &'static [(Good, u64)] {
        if self == Good::GiftSet {
            &[(Good::Mug, 2), (Good::Cup, 1)]
        } else if self == Good::Trip {
            &[(Good::Night, 1), (Good::Ticket, 1)]
        } else {
            &[]
        }
    }

    /// Returns the units of each item that one unit takes, including itself.
    pub(super) fn contents(self) -> impl Iterator<Item = (Good, u64)> {
        self.parts().iter().copied().chain([(self, 1)])
    }

    /// Returns the units of `part` that one unit takes.
    pub(super) fn share_of(self, part: Good) -> u64 {
        self.contents().find(|it| it.0 == part).map_or(0, |it| it.1)
    }

    pub(super) fn is_tracked(self) -> bool {
        matches!(self, Good::Mug | Good::Cup | Good::FarCup | Good::Lamp)
    }

    pub(super) fn is_named(self) -> bool {
        matches!(self, Good::Print | Good::Seat)
    }

    pub(super) fn ships(self) -> bool {
        self.is_tracked() || matches!(self, Good::Print | Good::GiftSet)
    }

    fn is_booked_ahead(self) -> bool {
        matches!(self, Good::Night | Good::Ticket | Good::Voucher | Good::Trip)
    }

    pub(super) fn limit(self) -> Option<u64> {
        matches!(self, Good::Lamp | Good::Print).then_some(6)
    }

    /// Returns the hours for which the cluster must remember a sale, as far as a year can tell.
    pub(super) fn retention(self) -> u64 {
        if self.is_booked_ahead() || self.is_named() { LONG_RETENTION } else { USUAL_RETENTION }
    }

    fn first_stock(self) -> u64 {
        match self {
            Good::Lamp => 3,
            Good::Mug | Good::Cup | Good::FarCup | Good::Night | Good::Ticket => 20,
            Good::Print | Good::Seat | Good::Voucher => 40,
            Good::GiftSet | Good::Trip => 1_000,
        }
    }
}

impl Year {
    pub(super) async fn create(&mut self, good: Good) {
        let units = good.first_stock();
        let part = |(part, each): &(Good, u64)| json!({"item": part.name(), "quantity": each});
        let parts: Vec<_> = good.parts().iter().map(part).collect();
        let has_own_retention = good.is_booked_ahead() && !self.has_history();
        let definition = json!({
            "total": if good.is_named() { 0 } else { units },
            "limit_per_buyer": good.limit(),
            "buckets": (good == Good::Ticket).then_some(self.shards),
            "waiting": (good == Good::Lamp).then(|| json!({"longest_ms": WAIT_MS})),
            "ships": (good == Good::Voucher).then_some(false),
            "includes": (!parts.is_empty()).then_some(parts),
            "sold_retention_ms": has_own_retention.then_some(LONG_RETENTION * 3_600_000),
        });
        self.link.enforce(&self.request("PUT", good.path(""), definition)).await;
        self.stock.insert(good, Stock { shelf: units, ..Stock::default() });
        if good.is_named() {
            let plan = json!({"rows": [{"numbers": [1, units]}]});
            self.link.enforce(&self.request("PUT", good.path("/sections/a"), plan)).await;
        } else if good.is_tracked() {
            self.count(good).await;
        }
    }

    /// Picks named units that no buyer has.
    pub(super) fn pick_free_seats(&mut self, good: Good, units: u64) -> Vec<String> {
        let mut seats: Vec<_> = (1..=good.first_stock()).map(|seat| format!("a.{seat}")).collect();
        for sale in self.sales.iter().filter(|sale| sale.good == good) {
            seats.retain(|seat| !sale.hold.seats().contains(seat));
        }
        seats.sort_by_cached_key(|_| self.dice.roll());
        seats.truncate(units as usize);
        seats
    }

    /// Returns the shop's items that pass a test.
    pub(super) fn goods(&self, fits: impl Fn(Good) -> bool) -> Vec<Good> {
        self.stock.keys().copied().filter(|good| fits(*good)).collect()
    }
}
