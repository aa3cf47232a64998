//! The release writes data of an old schema version, and today's build migrates it.

use serde_json::json;

use super::Build;
use crate::changes::clerk::Clerk;
use crate::formats::NEWEST;
use crate::harness::{Fleet, Plan, place_line};
use crate::shipments::item_on;

/// Prepares nodes of the release that write this schema version.
pub(crate) fn prepare_at(schema: u16, plan: Plan) -> Fleet {
    let mut fleet = Fleet::prepare(plan);
    for node in fleet.ids() {
        fleet.binary_on(node, Build::Released.binary());
        fleet.set_on(node, "node.schema_max", schema);
    }
    fleet
}

pub(crate) async fn start_at(schema: u16, plan: Plan) -> Fleet {
    let mut fleet = prepare_at(schema, plan);
    fleet.unite().await;
    fleet
}

/// Restarts all nodes with today's build, which then waits for the upgrade.
pub(crate) async fn install_today(fleet: &mut Fleet) {
    fleet.stop_all().await;
    fleet.allow_migration();
    for node in fleet.ids() {
        fleet.binary_on(node, Build::Today.binary());
        fleet.set_on(node, "node.schema_max", NEWEST);
        fleet.start_node(node);
    }
    fleet.leader_of_shard(0).await;
}

pub(crate) async fn migrate(fleet: &mut Fleet) {
    install_today(fleet).await;
    fleet.upgrade().await;
}

/// The upgrade is an entry of shard 0, so the other shard's ledger still has the old rules.
#[tokio::test]
#[ignore = "needs the last released binary: run `make test-released`"]
async fn idle_shard_exchanges_a_line_right_after_a_migration() {
    let mut fleet = start_at(6, Plan::new(1, 2).by_item()).await;
    let mug = item_on(1, "mug");
    fleet.put_units(&mug, 9).await;
    let clerk = Clerk::of(&fleet, "default");
    let order = json!({"buyer": "ann", "quantity": 1, "lines": [{"item": mug, "quantity": 1}]});
    let cart = clerk.grant(&place_line(&mug), order).await;
    clerk.does(&cart, "confirm", json!({})).await;

    migrate(&mut fleet).await;
    let returns = json!({"hold": cart["lines"][0]["id"], "quantity": 1});
    let gift = json!({"quantity": 1, "returns": returns, "confirm": true});
    assert_eq!(fleet.place(1, &mug, "gift", &gift).await.status, 201);
}
