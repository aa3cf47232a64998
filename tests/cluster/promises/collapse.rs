//! A shop spreads an item for a sale and collapses it afterwards, and its orders, keys and limits
//! stay valid. The cases are in `spread/`, and `drills/collapse.rs` collapses an item in its rush.

use crate::spread::{CASES, SHOP_CASES, orders, plan, run_cases};

#[tokio::test]
async fn shop_keeps_every_ability_with_spread_and_collapsed_items() {
    let fleet = run_cases(plan().shop(), &[(SHOP_CASES, 2, false), (CASES, 1, true)]).await;
    Box::pin(orders::decision_is_unknown_until_its_line_has_it(&fleet)).await;
}
