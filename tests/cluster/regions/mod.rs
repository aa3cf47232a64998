//! Items with several regions: their floors, and regions on the item's home shard.
//!
//! The cases share the cluster of `spread/`, and `promises/quota.rs` runs them.

mod choices;
mod figures;
mod floor_model;
mod floors;
mod kits;
mod lasting;
mod local;
mod shelf;

use serde_json::{Value, json};

use crate::changes::clerk::{Clerk, says, units};
use crate::changes::{OrderCase, cases};
use crate::harness::Answer;
use crate::homes::Till;
use crate::orders::with;

pub(crate) const FLOOR_CASES: &[(&str, OrderCase)] = cases![
    floors::moved_quota_reaches_the_first_region,
    floors::only_a_protected_delivery_stays_in_its_region,
    choices::floor_is_protected_when_its_call_returns,
    floors::unknown_region_is_refused_with_advice,
];

/// These cases need `--shop`.
pub(crate) const LOCAL_CASES: &[(&str, OrderCase)] = cases![
    choices::new_regions_are_local_unless_the_item_says_otherwise,
    choices::local_regions_have_one_limit_through_every_door,
    choices::limit_on_several_shards_must_count_by_region,
    choices::line_names_its_region_unless_the_item_has_a_default,
    choices::bundle_takes_no_part_from_the_floor_of_another_region,
    local::all_buckets_stay_at_home,
    local::line_borrows_through_every_door,
    local::final_change_is_refused_only_at_the_other_floor,
    local::late_payment_borrows,
    local::two_regions_of_one_order_share_the_last_units,
    local::choice_borrows_before_it_passes_over_an_item,
    local::limit_counts_in_each_region_on_request_and_a_part_across_all,
    local::orders_stay_editable_through_a_collapse,
    shelf::cancellations_cover_a_counted_shortage_first,
    shelf::item_that_was_counted_gets_regions_and_pre_orders,
    shelf::late_payment_and_paid_change_get_a_unit_just_after_a_refusal,
    shelf::order_borrows_for_two_regions_and_the_item_is_listed_as_sold_out,
    shelf::write_offs_spare_the_floor_of_another_region,
    kits::part_takes_the_region_of_its_line_through_every_door,
    kits::late_and_recorded_payments_take_the_region,
    kits::stock_of_a_bundle_counts_the_floors_that_it_can_sell,
    kits::limit_of_a_part_counts_in_each_region_also_after_its_collapse,
];

/// The reads with a `region`. These cases need `--shop`.
pub(crate) const FIGURE_CASES: &[(&str, OrderCase)] = cases![
    figures::figure_is_the_largest_order_of_a_region,
    figures::region_of_two_buckets_lends_and_buys_as_one,
    figures::held_units_return_only_above_their_floor,
    figures::count_lowers_the_figure_and_a_shortage_keeps_held_units,
    figures::page_mixes_items_with_and_without_the_region,
    figures::collapsed_item_has_one_stock_for_its_open_regions,
    figures::bundle_without_regions_takes_the_default_ones,
    figures::part_on_other_shards_stays_in_its_default_region,
    figures::local_part_counts_in_the_region_of_its_line,
];

/// Turns `cam@us=2 cap` into a list of lines.
pub(crate) fn lines_in(words: &str) -> Vec<Value> {
    let with_region = |line: Value| match line["item"].as_str().and_then(|it| it.split_once('@')) {
        Some((item, region)) => with(line.clone(), json!({"item": item, "region": region})),
        None => line,
    };
    units(words).into_iter().map(with_region).collect()
}

/// Returns the regions `eu` and `us` with their own leaders, each from its quota and its floor.
pub(crate) fn markets(plans: [(u64, u64); 2]) -> Value {
    with(plain_markets(plans), json!({"local_regions": false}))
}

/// As [`markets`], and leaves their shards to the default.
fn plain_markets([eu, us]: [(u64, u64); 2]) -> Value {
    let plan = |(quota, floor)| json!({"quota": quota, "floor": floor});
    json!({"total": eu.0 + us.0, "regions": {"eu": plan(eu), "us": plan(us)}})
}

fn ann_orders(lines: &str) -> Value {
    json!({"buyer": "ann", "lines": lines_in(lines)})
}

impl Clerk<'_> {
    pub(crate) async fn define_local(self, item: &str, plans: [(u64, u64); 2], rules: Value) {
        let local = with(markets(plans), json!({"local_regions": true}));
        self.define(item, with(local, rules)).await;
    }

    pub(crate) async fn set_regions(self, item: &str, regions: Value) -> Answer {
        let put = Till::of(self.fleet, self.tenant).call(&format!("PUT /v1/items/{item}/layout"));
        let put = put.header("If-Match", "*").json(json!({"regions": regions}));
        Box::pin(put.to(self.fleet, self.node)).await
    }

    pub(crate) async fn sell_in(self, key: &str, lines: &str) -> Value {
        let order = says(self.order(key, ann_orders(lines)).await, "201");
        self.does(&order, "confirm", json!({})).await
    }
}
