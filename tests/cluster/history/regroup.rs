//! A regroup gives a cluster with homes by item the history of a shop.

use super::OldShop;
use crate::changes::clerk::says;
use crate::harness::{Fleet, Plan};

#[tokio::test]
async fn regrouped_cluster_remembers_an_order_for_as_long_as_a_founded_shop() {
    let history_of =
        async |it: &Fleet| it.read(1, "/admin/v1/limits").await.number_of("history_ms");
    let founded = history_of(&Fleet::start(super::plan(1)).await).await;
    let Some(mut shop) = OldShop::start(Plan::new(1, 2).by_item()).await else { return };
    shop.sell(1).await;
    shop.fleet.stop_all().await;
    shop.exits("regroup n1/data --to new --yes", 0);
    crate::homes::reopen(&mut shop.fleet, "new").await;
    assert_eq!(history_of(&shop.fleet).await, founded);
    shop.file_after(100).await;
    shop.finds_all(1).await;
    says(shop.clerk(1).place("o0", "mug cap").await, "409 hold-confirmed");
}
