//! An operator deletes, re-creates, pauses and closes items under a seed's usual faults.
//!
//! Any attempt with an unknown outcome may take effect later. So each round has its own item name,
//! deletions carry `If-Match`, and only the name's last item is paused and closed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{join, try_join};
use holdfast::api::{Hold, HoldState, Item};
use holdfast_server::runtime;
use serde_json::json;

use super::call::{Answer, Ask};
use super::cut::Cut;
use super::judge::parsed;
use super::nemesis::Nemesis;
use super::phases::decided;
use super::plan::{Kind, Plan};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

const ATTEMPTS_MAX: u32 = 300;
const RETRY_AFTER: Duration = Duration::from_millis(100);

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    let mut plan = Plan::draw(seed, &Cut::default());
    // These faults outlast the nemesis, and the operator finishes its round before the healing.
    plan.kinds
        .retain(|kind| !matches!(kind, Kind::ClockJump | Kind::ClockDrift | Kind::PagesError));
    super::run_with(plan, &Cut::default(), trace, |world, stop| async move {
        join(Nemesis::new(&world, &stop).run(), operate(&world, &stop)).await;
        Ok(())
    })
}

async fn operate(world: &Arc<World>, stop: &AtomicBool) {
    for number in 0.. {
        let buckets = 1 + number % world.plan.shards;
        let round = Round { world, path: format!("/v1/items/season-{number}"), buckets };
        if let Err(law) = round.run().await {
            // Ends the clients too, so that the trace's tail shows the violation.
            world.broken(law);
            break;
        }
        if stop.load(Ordering::Relaxed) {
            break;
        }
        runtime::sleep(Duration::from_millis(world.draw(0..1_000))).await;
    }
}

/// Two successive items of one name.
struct Round<'a> {
    world: &'a Arc<World>,
    path: String,
    buckets: u16,
}

impl Round<'_> {
    async fn run(&self) -> Result<(), String> {
        let first = self.create().await?;
        let old = self.race_deletion(&first).await?;
        self.delete().await?;
        self.world.ordered("delete", true);
        let second = self.create_in_batch().await?;
        if second.number <= first.number || second.revision <= first.revision {
            return Err(format!("a new item continues the deleted one: {first:?} {second:?}"));
        }
        // The key of the deleted item is free again, and its hold and revision match nothing.
        let hold: Hold = parsed(&self.place(&[200, 201]).await?)?;
        if let Some(old) = old {
            self.finish(&old, "confirm", &[404]).await?;
        }
        decided(self.world, &self.deletion(&first), &[412]).await?;
        self.stop_sale("pause", 503).await?;
        self.stop_sale("close", 409).await?;
        self.finish(&hold, "confirm", &[200]).await.map(drop)
    }

    async fn create(&self) -> Result<Item, String> {
        let body = json!({"total": 60, "buckets": self.buckets});
        parsed(&self.retry(&Ask::put(&self.path, body), &[200, 201], &[202, 409]).await?)
    }

    async fn create_in_batch(&self) -> Result<Item, String> {
        let (_, item) = self.path.rsplit_once('/').ok_or("a path without an item")?;
        let body = json!({"items": [{"item": item, "total": 60, "buckets": self.buckets}]});
        let batch = Ask { body: Some(body), ..Ask::new("POST", "/v1/items:batch") };
        for _ in 0..ATTEMPTS_MAX {
            let mut answer: serde_json::Value =
                parsed(&decided(self.world, &batch, &[200]).await?)?;
            let mut result = answer["results"][0].take();
            match result["status"].as_u64() {
                Some(200 | 201) => {
                    return serde_json::from_value(result["item"].take())
                        .map_err(|e| e.to_string());
                }
                Some(202 | 409 | 503 | 504) => runtime::sleep(RETRY_AFTER).await,
                Some(_) | None => return Err(format!("a definition in a batch got {result}")),
            }
        }
        Err(format!("a batch cannot create {}", self.path))
    }

    /// Races a placement with a deletion. A granted hold must survive; it is then released.
    async fn race_deletion(&self, item: &Item) -> Result<Option<Hold>, String> {
        let delete = async {
            runtime::sleep(Duration::from_micros(self.world.draw(0..8_000))).await;
            decided(self.world, &self.deletion(item), &[200, 404, 409, 412]).await
        };
        let (placed, _) = try_join(self.place(&[200, 201, 404]), delete).await?;
        if placed.status == 404 {
            return Ok(None);
        }
        let hold: Hold = parsed(&placed)?;
        let read =
            decided(self.world, &Ask::get(format!("/v1/holds/{}", hold.id)), &[200, 404]).await?;
        if read.status == 404 || parsed::<Hold>(&read)?.state != HoldState::Held {
            return Err(format!("a deletion took an open hold: {hold:?}"));
        }
        self.finish(&hold, "release", &[200, 404]).await?;
        Ok(Some(hold))
    }

    async fn delete(&self) -> Result<(), String> {
        let read = Ask::get(format!("{}?consistency=linearizable", self.path));
        for _ in 0..ATTEMPTS_MAX {
            let found = decided(self.world, &read, &[200, 404]).await?;
            if found.status == 404 {
                return Ok(());
            }
            let deletion = self.deletion(&parsed(&found)?);
            if decided(self.world, &deletion, &[200, 404, 409, 412]).await?.status == 200 {
                return Ok(());
            }
            runtime::sleep(RETRY_AFTER).await;
        }
        Err(format!("an item without holds cannot be deleted: {}", self.path))
    }

    /// Pauses or closes the item. After a 200, every bucket must refuse with `status`.
    async fn stop_sale(&self, verb: &'static str, status: u16) -> Result<(), String> {
        self.retry(&Ask::new("POST", format!("{}/{verb}", self.path)), &[200], &[202]).await?;
        self.world.ordered(verb, true);
        for buyer in 0..2 * self.buckets {
            decided(self.world, &self.placement(&format!("{verb}-{buyer}")), &[status]).await?;
        }
        Ok(())
    }

    /// Places the round's key. A bucket may refuse while it waits for stock.
    async fn place(&self, expected: &[u16]) -> Result<Answer, String> {
        self.retry(&self.placement("k"), expected, &[409]).await
    }

    async fn finish(&self, hold: &Hold, verb: &str, expected: &[u16]) -> Result<Answer, String> {
        let ask = Ask::post(format!("/v1/holds/{}/{verb}", hold.id), verb, json!({}));
        decided(self.world, &ask, expected).await
    }

    /// Repeats a request while its status is `transient`.
    async fn retry(
        &self,
        ask: &Ask,
        expected: &[u16],
        transient: &[u16],
    ) -> Result<Answer, String> {
        for _ in 0..ATTEMPTS_MAX {
            let answer = decided(self.world, ask, &[expected, transient].concat()).await?;
            if expected.contains(&answer.status) {
                return Ok(answer);
            }
            runtime::sleep(RETRY_AFTER).await;
        }
        decided(self.world, ask, expected).await
    }

    fn placement(&self, key: &str) -> Ask {
        Ask::post(format!("{}/holds", self.path), key, json!({"quantity": 1, "buyer": key}))
    }

    fn deletion(&self, item: &Item) -> Ask {
        Ask {
            if_match: Some(item.revision),
            ..Ask::new("DELETE", format!("{}?erase_sales=true", self.path))
        }
    }
}
