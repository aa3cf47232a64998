//! Rows whose sales are older than the retention.

use holdfast_ledger::{
    Command, Confirm, Define, Definition, HoldState, ItemSettings, SchemaVersion,
};

use super::paid::shop;
use super::sales::{Shop, item, place};
use crate::clock::WallClock;
use crate::offline::recover::reconciliation::reconcile_shards;
use crate::offline::recover::{PaidSale, RecoveryOptions};

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

fn keep_sales_for_a_year(shop: &mut Shop) {
    let settings = ItemSettings { sold_retention_ms: Some(365 * DAY_MS), ..Default::default() };
    let definition = Definition { settings, ..Definition::default() };
    shop.send(0, Command::Define(Define { name: item(0), definition, ..Define::default() }));
}

/// The payment is late, so it is younger than the retention when its sale is forgotten.
#[test]
fn forgotten_sale_is_listed_even_after_the_retention_has_grown() {
    for grows in [false, true] {
        let (mut shop, paid) = (shop(9, SchemaVersion(7)), place(0, "ann", 3));
        let (hold, tenant, key) = (shop.hold(&paid), "t".to_owned(), "pay".to_owned());
        shop.pass(20 * HOUR_MS);
        shop.send(
            0,
            Command::Confirm(Confirm { hold, tenant, key, reacquire: true, ..Confirm::default() }),
        );
        let mut sale = PaidSale::new(0, paid.borrowed().key_scope().owned(), 3, Vec::new());
        sale.paid_at = Some(shop.0[0].now());
        shop.pass(90 * DAY_MS - 12 * HOUR_MS);
        if grows {
            keep_sales_for_a_year(&mut shop);
        }
        let options = RecoveryOptions {
            sales: Some((vec![sale], WallClock::system())),
            ..Default::default()
        };
        let report =
            reconcile_shards(&mut shop.0, &options, &Default::default()).expect("paused").sales;
        assert_eq!((report.unfit.len(), shop.sold(0)), (1, String::new()), "{report:?}");
    }
}

#[test]
fn line_that_its_sold_cart_has_outlived_is_known() {
    let (mut shop, rows) = (shop(9, SchemaVersion(7)), [place(0, "ann", 1), place(1, "ann", 2)]);
    keep_sales_for_a_year(&mut shop);
    shop.cart("ann", 3);
    shop.recover(&rows);
    let cart = shop.holds(&item(0), HoldState::Sold).remove(0);
    shop.send(0, cart.lines_ended(cart.id.home));
    shop.pass(100 * DAY_MS);
    assert_eq!((shop.recover(&rows).sales.known, shop.sold(1)), (2, String::new()));
}
