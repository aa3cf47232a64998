//! Uses up each counted limit at each door, and then through all doors together.

use serde_json::{Value, json};

use super::door::{Door, SPREAD_SPARE, Way};
use super::shop::{Shop, Step};
use super::{Cell, Difference, Expectation, agrees, limit_table};

/// The size of a limit at one door. It is odd, so that a cart's line meets the limit on holds.
const SIZE: u64 = 3;

/// A rule that allows a number of requests.
#[derive(Debug, Clone)]
pub(super) struct Limit {
    pub(super) name: &'static str,
    pub(super) item: &'static str,
    /// Creates the item. Afterwards, the reacquires get their expired holds.
    pub(super) setup: Vec<Step>,
    /// Leaves room for this many requests.
    pub(super) rule: fn(u64) -> Vec<Step>,
    /// The changes to the usual wish, used in turn.
    pub(super) wishes: Vec<Value>,
    pub(super) expectation: Expectation,
}

impl Limit {
    /// Sets the answer to a request within the limit.
    pub(super) fn answering(mut self, allowed: Value) -> Limit {
        self.expectation.allowed = allowed;
        self
    }

    pub(super) fn except(mut self, ways: &[Way], how: Difference, why: &'static str) -> Limit {
        self.expectation.differences.push((ways.to_vec(), how, why));
        self
    }

    async fn check(&self, shop: &mut Shop) {
        let (mut cells, is_sole_shard) = (self.expectation.cells(), shop.shards() == 1);
        // A hold counts on the shard of its bucket.
        cells.retain(|it| is_sole_shard || it.cost < 2 || it.door.spare != SPREAD_SPARE);
        // A tenant for each door takes long, so a shop tries the doors only together.
        for cell in cells.iter().filter(|_| is_sole_shard) {
            // A run has the allowed wishes and the first forbidden one in the same batch.
            let count = SIZE / cell.cost.max(1) + 1;
            self.use_up(shop, SIZE, &[(cell, count as usize)]).await;
        }
        let once: Vec<_> = cells.iter().map(|cell| (cell, cell.door.width())).collect();
        let size = once.iter().map(|(cell, count)| cell.cost * *count as u64).sum();
        self.use_up(shop, size, &once.repeat(2)).await;
    }

    /// Sets a limit for a new tenant, and sends a number of wishes through each door in turn.
    async fn use_up(&self, shop: &mut Shop, size: u64, turns: &[(&Cell, usize)]) {
        let tenant = format!("t{}", shop.next_serial());
        shop.open_tenant(&tenant).await;
        shop.apply(self.item, &self.setup).await;
        let (mut changes, mut prepared) = (self.wishes.iter().cycle(), Vec::new());
        for (cell, count) in turns {
            let mut wishes = Vec::new();
            for changes in changes.by_ref().take(*count) {
                wishes.push(shop.wish_at(cell.door, self.item, changes).await);
            }
            prepared.push((cell, wishes));
        }
        shop.apply(self.item, &(self.rule)(size)).await;
        let mut used = 0;
        for (cell, wishes) in prepared {
            for verdict in shop.pass(cell.door, &wishes).await {
                used += cell.cost;
                let fits = used <= size || cell.cost == 0;
                let rule = format!("{} at {used} of {size}", self.name);
                let expected = if fits { &cell.allowed } else { &cell.forbidden };
                shop.compare(&rule, cell, expected, &[verdict]);
            }
        }
    }
}

async fn check_all(mut shop: Shop, limits: Vec<Limit>) {
    for limit in limits {
        Box::pin(limit.check(&mut shop)).await;
        shop.report().await;
    }
    shop.close().await;
}

#[tokio::test]
async fn limits_of_an_item_count_alike_at_every_door() {
    for plan in Shop::plans() {
        check_all(Shop::secured(plan).await, limit_table::of_items()).await;
    }
}

#[tokio::test]
async fn limits_of_a_tenant_count_alike_at_every_door() {
    for plan in Shop::plans() {
        let mut shop = Shop::secured(plan).await;
        if shop.shards() == 1 {
            line_above_the_limit_uses_up_the_key(&mut shop).await;
        }
        check_all(shop, limit_table::of_tenants()).await;
    }
}

/// The one difference in a refusal's advice: the cart was placed before its line met the limit.
async fn line_above_the_limit_uses_up_the_key(shop: &mut Shop) {
    shop.open_tenant("full").await;
    shop.apply("same key", &[Step::Define(json!({})), Step::HoldsLeft(1)]).await;
    let wish = shop.wish("same key", &json!({}));
    let door = Door { way: Way::Line, is_forwarded: true, spare: SPREAD_SPARE };
    let verdict = shop.pass(door, &[wish]).await.remove(0);
    let detail = "Line 0 (`same key`): The limit of 1 remembered holds on this shard is reached; \
                  nothing was taken. The cart was released; a new attempt needs a fresh key.";
    assert!(agrees(&verdict, &json!({"detail": detail, "retry_same_key": false})), "{verdict}");
}
