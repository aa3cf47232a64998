//! Buyers compete for a small hall under all of a seed's faults, while an operator blocks seats and
//! a watcher follows the map on changing nodes.
//!
//! Callers give up early, so many outcomes stay unknown. The final list of holds is the history.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use futures_util::future::{join_all, join3};
use holdfast::api::{Hold, HoldState};
use holdfast_server::runtime;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::{Ask, CallResult};
use super::cut::Cut;
use super::nemesis::Nemesis;
use super::phases::{self, decided};
use super::plan::{NODES, Plan};
use super::trace::Trace;
use super::verdict::Verdict;
use super::world::World;

const ITEM: &str = "/v1/items/hall";
const SECTIONS: usize = 2;
const SEATS: usize = 12;
/// With four buyers, all holds fit on one page of the list.
const ROUNDS: usize = 200;

#[derive(Debug, Deserialize)]
struct SeatHold {
    #[serde(flatten)]
    hold: Hold,
    units: Vec<String>,
}

struct Sale<'a> {
    world: &'a Arc<World>,
    stop: &'a AtomicBool,
    /// The units of each acknowledged sale for which no return was sent.
    sold: Mutex<BTreeMap<String, Value>>,
    /// The watcher's map, built from changes.
    map: Mutex<Value>,
}

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    let plan = Plan::draw(seed, &Cut::default());
    super::run_with(plan, &Cut::default(), trace, |world, stop| async move {
        decided(&world, &Ask::put(ITEM, json!({"total": 0})), &[200, 201]).await?;
        for number in 0..SECTIONS {
            decided(&world, &section(number, &[]), &[200, 201]).await?;
        }
        let map = Mutex::new(json!({"revision": "0.0.0"}));
        let sale = Sale { world: &world, stop: &stop, sold: Mutex::default(), map };
        let buyers = join_all((0..4).map(|number| sale.buy(number)));
        join3(Nemesis::new(&world, &stop).run(), buyers, sale.operate()).await;
        phases::heal(&world);
        phases::commit_everywhere(&world).await?;
        sale.check().await
    })
}

fn section(number: usize, blocked: &[String]) -> Ask {
    let body = json!({"rows": [{"numbers": [0, SEATS - 1]}], "blocked": blocked});
    Ask::put(format!("{ITEM}/sections/{number}"), body)
}

impl Sale<'_> {
    /// Tries up to three nodes, and returns the body of a success.
    async fn ask(&self, ask: Ask) -> Option<Value> {
        let ask = Ask { deadline_ms: 400, ..ask };
        for pause_ms in [20, 100, 200] {
            runtime::sleep(Duration::from_millis(self.world.draw(1..pause_ms))).await;
            match self.world.call(self.world.pick(NODES), ask.clone()).await {
                CallResult::Answer(answer) if answer.status < 500 => {
                    return (answer.status < 300).then_some(answer.body);
                }
                CallResult::Answer(_) | CallResult::Refused | CallResult::Lost => {}
            }
        }
        None
    }

    async fn buy(&self, buyer: usize) {
        for round in 0..ROUNDS {
            self.order(&format!("{buyer}-{round}")).await;
            if self.stop.load(Ordering::Relaxed) {
                break;
            }
        }
    }

    async fn order(&self, key: &str) -> Option<()> {
        let pick = |bound| self.world.pick(bound);
        let mut body = match pick(2) {
            0 => json!({"units": [format!("0.{}", pick(SEATS)), format!("1.{}", pick(SEATS))]}),
            _ => json!({"quantity": 1 + pick(3), "adjacent": pick(2) == 0}),
        };
        body["ttl_ms"] = json!(self.world.draw(50..1_500));
        let hold = self.ask(Ask::post(format!("{ITEM}/holds"), key, body)).await?;
        let id = hold["id"].as_str()?;
        let finish =
            |verb: &str, body| self.ask(Ask::post(format!("/v1/holds/{id}/{verb}"), verb, body));
        match pick(10) {
            0 => {
                let sold = finish("confirm", json!({"units": [hold["units"][0]]})).await?;
                self.sold.lock().insert(id.to_owned(), sold["units"].clone());
            }
            1..=3 => {
                finish("confirm", json!({})).await?;
                finish("return", json!({"units": hold["units"]})).await?;
            }
            4..=6 => drop(finish("release", json!({})).await),
            _ => {}
        }
        Some(())
    }

    async fn operate(&self) {
        while !self.stop.load(Ordering::Relaxed) {
            if let Some(changes) = self.ask(self.changes("local")).await {
                self.merge(&changes);
            }
            if let Some(read) = self.ask(Ask::get(format!("{ITEM}/sections/0"))).await {
                let block = section(0, &[self.world.pick(SEATS).to_string()]);
                self.ask(Ask { if_match: read["revision"].as_u64(), ..block }).await;
            }
        }
    }

    fn changes(&self, consistency: &str) -> Ask {
        let map = self.map.lock();
        let since = map["revision"].as_str().unwrap_or_default();
        Ask::get(format!("{ITEM}/units?since={since}&consistency={consistency}"))
    }

    fn merge(&self, changes: &Value) {
        let mut map = self.map.lock();
        map["revision"] = changes["revision"].clone();
        for (name, bits) in changes["sections"].as_object().into_iter().flatten() {
            map[name] = bits.clone();
        }
    }

    /// Returns a seat's two bits in the watcher's map.
    fn map_bits(&self, section: usize, seat: usize) -> Option<u8> {
        let bits = BASE64_URL_SAFE_NO_PAD.decode(self.map.lock()[section.to_string()].as_str()?);
        Some((bits.ok()?.get(seat / 4)? >> (6 - 2 * (seat % 4))) & 3)
    }

    async fn check(&self) -> Result<(), String> {
        // A request is at most 6 s late, and its hold lasts at most 1.5 s.
        runtime::sleep(Duration::from_secs(12)).await;
        let list = Ask::get("/v1/holds?item=hall&limit=1000&consistency=linearizable");
        let list = decided(self.world, &list, &[200]).await?;
        self.merge(&decided(self.world, &self.changes("linearizable"), &[200]).await?.body);
        let holds = Vec::<SeatHold>::deserialize(&list.body["holds"]).map_err(|e| e.to_string())?;
        let shard = list.commit.ok_or("a list without its commit")?.shard;
        let (mut tenures, mut sold) = (BTreeMap::<_, Vec<_>>::new(), self.sold.lock().clone());
        for SeatHold { hold, units } in &holds {
            let changed = self.world.judge.time_from(shard, hold.revision).unwrap_or(u64::MAX);
            let end = match hold.state {
                HoldState::Held => return Err(format!("a seat is held for too long: {hold:?}")),
                HoldState::Sold => u64::MAX,
                HoldState::Returned => changed,
                HoldState::Released => changed.min(hold.expires_at.0),
                HoldState::Expired => hold.expires_at.0,
            };
            if hold.state == HoldState::Sold && sold.get(&hold.id) == Some(&json!(units)) {
                sold.remove(&hold.id);
            }
            for unit in units {
                tenures.entry(unit).or_default().push((hold.placed_at.0, end));
            }
            self.world.ordered("seats", true);
        }
        for (section, seat) in (0..SECTIONS * SEATS).map(|at| (at / SEATS, at % SEATS)) {
            let unit = format!("{section}.{seat}");
            let mut times = tenures.get(&unit).cloned().unwrap_or_default();
            times.sort_unstable();
            if times.windows(2).any(|pair| pair[0].1 > pair[1].0) {
                return Err(format!("a seat had two holders: {unit}, {times:?}"));
            }
            let is_sold = times.last().is_some_and(|last| last.1 == u64::MAX);
            if !matches!(
                (self.map_bits(section, seat), is_sold),
                (Some(2), true) | (Some(0 | 3), false)
            ) {
                return Err(format!("the map contradicts the holds: {unit}, {times:?}"));
            }
        }
        if sold.is_empty() { Ok(()) } else { Err(format!("a sale of seats is lost: {sold:?}")) }
    }
}
