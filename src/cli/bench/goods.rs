//! The goods of a load (counted units, seats, carts or orders), and the halls that seats are in.

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::Client;
use http::Method;
use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_64;

use crate::CliError;
use crate::hall::section_path;

pub(super) const CART_ITEMS: u64 = 3;
pub(super) const ROW_SEATS: u64 = 100;
const SECTION_SEATS: u64 = 4_000;
/// The seats of the largest hall: an item has at most 1,024 sections.
pub(super) const HALL_SEATS_MAX: u64 = 1_024 * SECTION_SEATS;
/// A prime above every hall's size, so that its multiples visit each seat once.
const STRIDE: u64 = 1_000_000_007;

/// The content of each placement.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Goods {
    #[default]
    Counted,
    /// One seat by its name, in a hall of this many.
    NamedSeats(u64),
    /// The best seat, in a hall of this many.
    BestSeats(u64),
    /// One unit each of [`CART_ITEMS`] items.
    Carts,
    /// One unit of a popular item, or in every third placement of [`CART_ITEMS`] such items.
    HoldsAndCarts,
    /// The same units, as the lines of an order.
    Orders,
    /// One unit, as the only line of an order.
    OneLine,
}

impl Goods {
    pub(super) fn hall_seats(self) -> Option<u64> {
        let (Goods::NamedSeats(seats) | Goods::BestSeats(seats)) = self else { return None };
        Some(seats)
    }

    pub(super) fn uses_orders(self) -> bool {
        matches!(self, Goods::Orders | Goods::OneLine)
    }

    fn is_shop_mix(self) -> bool {
        matches!(self, Goods::HoldsAndCarts | Goods::Orders)
    }

    /// Returns the index of the first item of placement `number`.
    pub(super) fn item(self, number: u64, items: u64) -> u64 {
        if !self.is_shop_mix() {
            return number % items;
        }
        // Zipf's law: item k sells about 1/k as often as the first.
        let share = xxh3_64(&number.to_le_bytes()) as f64 / u64::MAX as f64;
        ((items as f64 + 1.0).powf(share) as u64).clamp(1, items) - 1
    }

    /// Returns the number of its further items.
    pub(super) fn line_count(self, number: u64) -> u64 {
        let is_cart = self == Goods::Carts || (self.is_shop_mix() && number.is_multiple_of(3));
        if is_cart { CART_ITEMS - 1 } else { 0 }
    }

    /// Returns the indexes of its further items. A cart needs [`CART_ITEMS`] `items`.
    pub(super) fn lines(self, number: u64, items: u64) -> Vec<u64> {
        if self.line_count(number) == 0 {
            return Vec::new();
        }
        let mut all = vec![self.item(number, items)];
        for line in 1..CART_ITEMS {
            let wanted = self.item(number + line, items);
            all.extend((wanted..items).chain(0..wanted).find(|item| !all.contains(item)));
        }
        all.split_off(1)
    }
}

/// Returns the seat of operation `number`. Consecutive operations get seats that lie far apart.
pub(super) fn seat_id(number: u64, seats: u64) -> String {
    let seat = number % seats * STRIDE % seats;
    let section = seat / SECTION_SEATS;
    let within = seat % SECTION_SEATS;
    format!("{section}.{}.{}", within / ROW_SEATS, within % ROW_SEATS + 1)
}

/// Gives an empty item `seats` seats, a multiple of [`ROW_SEATS`].
pub(super) async fn build_hall(client: &Client, item: &str, seats: u64) -> Result<(), CliError> {
    let sections = seats.div_ceil(SECTION_SEATS);
    let add = |section: u64| async move {
        let rows = (seats - section * SECTION_SEATS).min(SECTION_SEATS) / ROW_SEATS;
        let row = |row: u64| json!({"row": row.to_string(), "numbers": [1, ROW_SEATS]});
        let body = json!({"rows": (0..rows).map(row).collect::<Value>()});
        let path = section_path(item, &section.to_string());
        client.send(Method::PUT, &path, Some(&body), None, client.deadline()).await?;
        Ok::<(), CliError>(())
    };
    // Small halls are built many at a time, so only a large one adds concurrency of its own.
    let concurrency = sections.div_ceil(16) as usize;
    stream::iter(0..sections).map(Ok).try_for_each_concurrent(concurrency, add).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_favour_the_first_items_and_a_third_are_carts_of_different_ones() {
        let (mut sold, mut carts) = ([0_u32; 1_000], 0);
        for number in 0..30_000 {
            let (own, lines) =
                (Goods::Orders.item(number, 1_000), Goods::Orders.lines(number, 1_000));
            sold[own as usize] += 1;
            if let [first, second] = lines[..] {
                assert!(first != second && !lines.contains(&own), "{own} {lines:?}");
                carts += 1;
            }
        }
        assert_eq!(carts, 10_000);
        // The first tenth of the items has ln(101) / ln(1,001) of the orders.
        assert!((19_500..20_500).contains(&sold[..100].iter().sum::<u32>()));
        assert!(sold[900..].iter().sum::<u32>() > 0);
    }
}
