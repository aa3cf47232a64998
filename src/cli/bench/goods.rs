//! The goods of a load (counted units, seats or carts), and the halls that seats are in.

use futures_util::{StreamExt, TryStreamExt, stream};
use http::Method;
use serde_json::{Value, json};

use crate::cli::CliError;
use crate::cli::hall::section_path;
use crate::client::Client;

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
    /// One unit of every item.
    Carts,
}

impl Goods {
    pub(super) fn hall_seats(self) -> Option<u64> {
        match self {
            Goods::NamedSeats(seats) | Goods::BestSeats(seats) => Some(seats),
            Goods::Counted | Goods::Carts => None,
        }
    }
}

/// Returns the seat of operation `number`. Consecutive operations get seats that lie far apart.
pub(super) fn seat_id(number: u64, seats: u64) -> String {
    let seat = number % seats * STRIDE % seats;
    let (section, within) = (seat / SECTION_SEATS, seat % SECTION_SEATS);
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
