//! A crowd meets two draws under faults: one of a spread item, and one of an item with a list.
//!
//! The scene computes each buyer's number by the formula of `docs/reference/draws.md`. At the entry
//! that makes a hold, on any shard, that number must be below a mark that some replica has applied.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{try_join, try_join_all};
use holdfast::api::Timestamp;
use holdfast_ledger::{HoldId, Ledger, ShardId, home_shard};
use holdfast_server::clock::WallClock;
use holdfast_server::runtime::now;
use parking_lot::Mutex;
use ring::{digest, hmac};
use serde_json::{Value, json};

use super::call::{Answer, Ask, CallResult};
use super::cut::Cut;
use super::draw_number::draw_number;
use super::phases::decided;
use super::plan::Plan;
use super::side_sale::{self, attempt, holds_in, insist, name_of, pause, within};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

/// The first mark then admits 7 % of the buyers, and four raises admit all.
const TOTAL: u64 = 700_000;
/// The item with the list keeps this many units once its first mark is set.
const SCARCE: u64 = 4;
const EVERYBODY: u64 = 1 << 52;
const VALUE: &str = "5f0c";
const SHOPPERS: usize = 5;
const ROUNDS: usize = 400;

/// One item's draw, as far as any replica has applied it.
#[derive(Default)]
struct DrawModel {
    /// Known from the moment at which the value is first sent.
    key: Option<hmac::Key>,
    /// The mark after each entry of the home shard.
    marks: BTreeMap<u64, u64>,
    /// The newest index of each shard.
    seen: BTreeMap<ShardId, u64>,
    holds: BTreeSet<HoldId>,
}

impl DrawModel {
    fn mark(&self) -> u64 {
        self.marks.values().next_back().copied().unwrap_or(0)
    }

    fn number(&self, buyer: &str) -> Option<u64> {
        Some(draw_number(self.key.as_ref()?, VALUE, buyer))
    }

    fn admits(&self, buyer: &str) -> bool {
        self.number(buyer).is_some_and(|number| number < self.mark())
    }

    fn see(
        &mut self,
        world: &World,
        item: &str,
        shard: ShardId,
        ledger: &Ledger,
    ) -> Result<(), String> {
        let (name, index) = (name_of(item), ledger.applied().0);
        let Some(mark) = ledger.mark_for_test(name.borrowed()) else { return Ok(()) };
        let is_home = shard == home_shard(name.borrowed(), world.plan.shards);
        if is_home {
            let before = self.mark();
            let known = *self.marks.entry(index).or_insert(mark);
            if known != mark || self.mark() < before {
                return Err(format!("the mark falls or differs: {before}, {known}, {mark}"));
            } else if before > 0 && self.mark() > before {
                world.ordered("raise", true);
            }
        }
        let seen = self.seen.entry(shard).or_default();
        if index <= *seen {
            return Ok(());
        }
        *seen = index;
        for hold in holds_in(ledger, item) {
            let buyer = hold.buyer.as_deref().unwrap_or_default();
            if !self.holds.insert(hold.id) {
                continue;
            } else if !self.admits(buyer) {
                let (number, mark) = (self.number(buyer), self.mark());
                return Err(format!("a grant is above the mark: {buyer}, {number:?}, {mark}"));
            }
            world.ordered(if is_home { "grant at home" } else { "grant on a copy" }, true);
        }
        Ok(())
    }

    /// Checks the `number` and `mark` of a response. A replica may lag, and then knows no number.
    fn check_response(&self, buyer: &str, body: &Value, least_mark: u64) -> Result<(), String> {
        let (number, mark) = (body["number"].as_u64(), body["mark"].as_u64().unwrap_or(u64::MAX));
        let expected = self.number(buyer).filter(|_| mark > 0);
        let is_turned_away = body["admitted"] != true;
        if number == expected
            && (least_mark..=self.mark()).contains(&mark)
            && is_turned_away == number.is_none_or(|number| number >= mark)
        {
            return Ok(());
        }
        let marks = least_mark..=self.mark();
        Err(format!("a response contradicts the draw: {expected:?}, {marks:?}, {body}"))
    }
}

struct DrawSale<'a> {
    world: &'a Arc<World>,
    item: &'static str,
    model: Arc<Mutex<DrawModel>>,
}

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    let plan = side_sale::plan(seed);
    let plan = Plan { shards: plan.shards.max(2), ..plan };
    super::run_with(plan, &Cut::default(), trace, |world, stop| async move {
        let sales =
            ["sneaker", "gig"].map(|item| DrawSale { world: &world, item, model: Arc::default() });
        let models = sales.each_ref().map(|sale| (sale.item, Arc::clone(&sale.model)));
        side_sale::observe(&world, move |world, shard, ledger| {
            models.iter().try_for_each(|(item, model)| model.lock().see(world, item, shard, ledger))
        });
        let [spread, listed] = &sales;
        decided(&world, &Ask::put("/v1/items/bag", json!({"total": 9_999})), &[200, 201]).await?;
        let key = listed.create(json!({"waiting": {}})).await?;
        decided(&world, &listed.value(key), &[200]).await?;
        let delta = -(TOTAL - SCARCE).cast_signed();
        let lower = listed.post("adjustments", json!({"delta": delta, "reason": "simulated"}));
        decided(&world, &lower, &[200]).await?;
        let key = spread.create(json!({"buckets": world.plan.shards})).await?;
        // In most seeds the sale opens before the value is known.
        let draw = async {
            pause(&world, 0..4_000).await;
            insist(&world, &stop, spread.value(key.clone())).await;
            Ok(())
        };
        let crowd = try_join_all((0..SHOPPERS).map(|number| shop(&sales, number, &stop)));
        let work = async { try_join(crowd, draw).await.map(drop) };
        side_sale::under_faults(&world, &stop, Box::pin(work)).await?;
        decided(&world, &spread.value(key), &[200]).await?;
        listed.serve("early").await?;
        spread.serve("early").await?;
        within(Duration::from_secs(30), || match spread.model.lock().mark() {
            EVERYBODY => Ok(()),
            mark => Err(format!("the mark stops rising beside free units: {mark}")),
        })
        .await?;
        spread.serve("late").await
    })
}

async fn shop(sales: &[DrawSale<'_>; 2], number: usize, stop: &AtomicBool) -> Result<(), String> {
    let world = sales[0].world;
    for round in (0..ROUNDS).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let sale = &sales[usize::from(world.pick(4) == 0)];
        let buyer = sale.buyer(&format!("{number}-{round}"), world.pick(5) == 0);
        match world.pick(8) {
            0 => sale.read(&buyer).await?,
            door => sale.buy(&buyer, door).await?,
        }
        pause(world, 0..150).await;
    }
    Ok(())
}

impl DrawSale<'_> {
    fn post(&self, tail: &str, body: Value) -> Ask {
        Ask::post(format!("/v1/items/{}/{tail}", self.item), "k", body)
    }

    /// Creates the item, and returns the key that its commitment vouches for.
    async fn create(&self, mut body: Value) -> Result<hmac::Key, String> {
        (body["total"], body["limit_per_buyer"]) = (json!(TOTAL), json!(2));
        (body["draw"], body["hold"]) = (json!({"source": "dice"}), json!({"ttl_ms": 1_500}));
        // A delayed attempt finds that its opening has passed.
        for _ in 0..20 {
            body["sale"] = json!({"opens_at": Timestamp(WallClock::system().now().0 + 1_000)});
            let put = Ask::put(format!("/v1/items/{}", self.item), body.clone());
            if decided(self.world, &put, &[200, 201, 202, 409, 422]).await?.status < 202 {
                break;
            }
        }
        let reveal = Ask::new("POST", format!("/v1/items/{}/draw/key", self.item));
        let view = decided(self.world, &reveal, &[200]).await?.body;
        let text = view["key"].as_str().unwrap_or_default();
        let byte = |at: usize| u8::from_str_radix(text.get(2 * at..2 * at + 2)?, 16).ok();
        let key: Vec<u8> = (0..32).filter_map(byte).collect();
        let hash = digest::digest(&digest::SHA256, &key);
        let hash: Vec<_> = hash.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        if view["commitment"] != format!("sha256:{}", hash.concat()) {
            return Err(format!("the commitment is not that of the key: {view}"));
        }
        Ok(hmac::Key::new(hmac::HMAC_SHA256, &key))
    }

    /// Returns the request that draws. Until now the model has admitted nobody.
    fn value(&self, key: hmac::Key) -> Ask {
        self.model.lock().key = Some(key);
        self.post("draw", json!({"value": VALUE}))
    }

    /// Returns a new buyer, if possible on the wanted side of the mark. Of those above it, half
    /// would be admitted by the next raise.
    fn buyer(&self, stem: &str, is_admitted: bool) -> String {
        let model = self.model.lock();
        let wanted = match (is_admitted, self.world.pick(2)) {
            (true, _) => 0..model.mark(),
            (false, 0) => model.mark()..2 * model.mark(),
            (false, _) => model.mark()..EVERYBODY,
        };
        let mut names = (0..400).map(|at| format!("{stem}-{at}"));
        let found = names.find(|name| model.number(name).is_some_and(|it| wanted.contains(&it)));
        found.unwrap_or_else(|| stem.to_owned())
    }

    fn placement(&self, buyer: &str) -> Ask {
        let mut body = json!({"buyer": buyer, "quantity": 1});
        if self.item == "gig" {
            body["wait_ms"] = json!(2_000);
        }
        self.post("holds", body)
    }

    async fn buy(&self, buyer: &str, door: usize) -> Result<(), String> {
        let ask = match door {
            1 => {
                let place = json!({
                    "op": "place", "key": "k", "item": self.item, "buyer": buyer, "quantity": 1,
                });
                let body = Some(json!({"operations": [place]}));
                Ask { body, ..Ask::new("POST", "/v1/holds:batch") }
            }
            2 => {
                let lines = json!([{"item": self.item, "quantity": 1}]);
                let body = json!({"buyer": buyer, "quantity": 1, "ttl_ms": 1_000, "lines": lines});
                Ask::post("/v1/items/bag/holds", "k", body)
            }
            _ => self.placement(buyer),
        };
        let Some(Answer { body, .. }) = attempt(self.world, ask).await else { return Ok(()) };
        let problem = if door == 1 { &body["results"][0]["problem"] } else { &body };
        if problem["type"] != "/problems/not-admitted" {
            return Ok(());
        }
        self.world.ordered(
            if problem["mark"] == 0 { "before the value" } else { "above the mark" },
            true,
        );
        self.model.lock().check_response(buyer, problem, 0)
    }

    async fn read(&self, buyer: &str) -> Result<(), String> {
        let (consistency, least_mark) = match self.world.pick(2) {
            0 => ("local", 0),
            _ => ("linearizable", self.model.lock().mark()),
        };
        let path = format!("/v1/items/{}/draw?buyer={buyer}&consistency={consistency}", self.item);
        let read = attempt(self.world, Ask::get(path)).await.filter(|read| read.status == 200);
        read.map_or(Ok(()), |read| self.model.lock().check_response(buyer, &read.body, least_mark))
    }

    /// Checks that every member serves admitted buyers, who are many enough to meet each bucket.
    async fn serve(&self, stem: &str) -> Result<(), String> {
        for number in 0..12 {
            let ask = self.placement(&self.buyer(&format!("{stem}-{number}"), true));
            let until = now() + Duration::from_secs(10);
            loop {
                // A damaged node may leave the members even after the healing.
                let members = self.world.members_at();
                match self.world.call(members[number % members.len()], ask.clone()).await {
                    CallResult::Answer(answer) if answer.status < 300 => break,
                    result if now() > until => {
                        return Err(format!(
                            "an admitted buyer is not served: {ask:?}: {result:?}"
                        ));
                    }
                    CallResult::Answer(_) | CallResult::Refused | CallResult::Lost => {
                        pause(self.world, 50..100).await
                    }
                }
            }
        }
        Ok(())
    }
}
