//! The items of the workload, each with another combination of features, and their creation.

use std::collections::BTreeSet;

use holdfast_ledger::{ItemName, home_shard};
use ring::hmac;
use serde_json::{Value, json};

use super::link::{Ask, Link};
use super::record::{HoldPhase, SeenHold};
use super::{Market, SHARDS};
use crate::draw::RANGE;
use crate::draw_number::draw_number;
use crate::harness::{SOON, wait_for};

pub(super) const PAST: &str = "2000-01-01T00:00:00.000Z";
pub(super) const FUTURE: &str = "2200-01-01T00:00:00.000Z";
/// The first items of the catalog have neither seats nor a list nor a draw. Only the very
/// first has no limit.
pub(super) const PLAIN_WARES: usize = 3;
/// The places of [`kept_wares`] in the catalog. The bundle includes one unit of the tracked item.
pub(super) const TRACKED: usize = 8;
pub(super) const BUNDLE: usize = 9;
/// A counted item has this total when its value is drawn, which admits one buyer in 5,000.
const TOTAL_AT_DRAW: u64 = 2_000;
const DRAW_VALUE: &str = "5f0c";
/// A choice is made only after this status, because the last release knows none.
const CHOICE_REQUIRED: u16 = 428;
/// The sections of a hall: name, rows, and seats in a row. Only a hall with a draw has the last,
/// which gives it a first mark like that of a counted item.
pub(super) const SECTIONS: [(&str, u64, u64); 3] = [("a", 3, 8), ("b", 1, 6), ("z", 20, 100)];

/// The form of an item's stock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Counted,
    Spread,
    Regions,
    Waiting,
    Seats,
}

/// An item and the operator's knowledge of it.
#[derive(Debug)]
pub(super) struct Ware {
    pub(super) name: String,
    pub(super) shape: Shape,
    pub(super) home: u16,
    pub(super) has_draw: bool,
    /// The unsold units that the item should have at the start of a round.
    stock: u64,
    pub(super) limit: Option<u64>,
    /// The highest limit since the last judgement.
    pub(super) loosest_limit: Option<u64>,
    /// The totals that the answers to adjustments allow. Usually there is one.
    pub(super) totals: BTreeSet<u64>,
    /// The wanted totals that a tracked item has had, the present one last.
    pub(super) wanted: Vec<i64>,
    /// The name of a bundle's part.
    part: Option<String>,
    /// The units by which a recovery has reported the item as oversold.
    pub(super) units_over: u64,
    pub(super) is_closed: bool,
    draw_key: Option<hmac::Key>,
    /// Buyers whom the first mark admits.
    pub(super) insiders: Vec<String>,
    /// The mark and the holds at the last judgement.
    pub(super) mark: u64,
    pub(super) holds: Vec<SeenHold>,
}

/// Returns the catalog. The items' home shards take turns.
pub(super) fn wares() -> Vec<Ware> {
    let table = [
        ("shirt", Shape::Counted, 24, None, false),
        ("ticket", Shape::Spread, 24, Some(4), false),
        ("pass", Shape::Regions, 24, Some(4), false),
        ("lamp", Shape::Waiting, 2, Some(4), false),
        ("sneaker", Shape::Waiting, 2, Some(4), true),
        ("console", Shape::Spread, 12, Some(3), true),
        ("hall", Shape::Seats, 12, Some(4), false),
        ("gala", Shape::Seats, 12, Some(4), true),
    ];
    let ware = |((stem, shape, stock, limit, has_draw), home)| Ware {
        has_draw,
        limit,
        loosest_limit: limit,
        ..Ware::new(stem, shape, home, stock)
    };
    table.into_iter().zip((0..SHARDS).cycle()).map(ware).collect()
}

/// Returns the items that need schema version 6.
pub(super) fn kept_wares() -> [Ware; 2] {
    let mug = Ware::new("mug", Shape::Counted, 2, 24);
    let set = Ware { part: Some(mug.name.clone()), ..Ware::new("set", Shape::Counted, 0, 24) };
    [mug, set]
}

fn name_on(stem: &str, shard: u16) -> String {
    let name = |n| ItemName { tenant: "default".to_owned(), item: format!("{stem}-{n}") };
    let found = (0..1_000).map(name).find(|name| home_shard(name.borrowed(), SHARDS).0 == shard);
    found.expect("names reach every shard").item
}

impl Ware {
    fn new(stem: &str, shape: Shape, home: u16, stock: u64) -> Ware {
        Ware {
            name: name_on(stem, home),
            shape,
            home,
            has_draw: false,
            stock,
            limit: None,
            loosest_limit: None,
            totals: BTreeSet::new(),
            wanted: Vec::new(),
            part: None,
            units_over: 0,
            is_closed: false,
            draw_key: None,
            insiders: Vec::new(),
            mark: 0,
            holds: Vec::new(),
        }
    }

    pub(super) fn is_spread(&self) -> bool {
        matches!(self.shape, Shape::Spread | Shape::Regions)
    }

    pub(super) fn sections(&self) -> &'static [(&'static str, u64, u64)] {
        if self.shape == Shape::Seats { &SECTIONS[..2 + usize::from(self.has_draw)] } else { &[] }
    }

    pub(super) fn total(&self) -> u64 {
        *self.totals.last().expect("the item exists")
    }

    /// Computes a buyer's number in the item's draw, if it has one.
    pub(super) fn number(&self, buyer: &str) -> Option<u64> {
        Some(draw_number(self.draw_key.as_ref()?, DRAW_VALUE, buyer))
    }

    /// Returns the `PUT` of the item's present rules with this sale window.
    pub(super) fn definition(&self, sale: &Value) -> Ask {
        let sale = json!({"opens_at": sale["opens_at"], "closes_at": sale["closes_at"]});
        let mut body = json!({"limit_per_buyer": self.limit, "buyer_required": true, "sale": sale});
        if self.shape == Shape::Waiting {
            body["waiting"] = json!({"max": 8});
        }
        if self.has_draw {
            body["draw"] = json!({"source": "dice"});
        }
        if let Some(part) = &self.part {
            body["includes"] = json!([{"item": part}]);
        }
        Ask::new("PUT", format!("/v1/items/{}", self.name), "define", Some(body))
    }

    /// Returns the `PUT` that creates the item with its sale still ahead, and the total in it.
    fn creation(&self) -> (Ask, u64) {
        let mut ask = self.definition(&json!({"opens_at": FUTURE}));
        let body = ask.body.as_mut().expect("a definition");
        let counted = if self.has_draw { TOTAL_AT_DRAW } else { self.stock };
        let total = if self.shape == Shape::Seats { 0 } else { counted };
        body["total"] = json!(total);
        if self.shape == Shape::Spread {
            body["buckets"] = json!(SHARDS);
        } else if self.shape == Shape::Regions {
            let eu = json!({"quota": total - 8, "floor": 4, "buckets": 2});
            body["regions"] = json!({"eu": eu, "us": {"quota": 8, "floor": 2}});
        }
        (ask, total)
    }
}

impl Market {
    /// Creates an item, draws its value if it has a draw, and opens its sale.
    pub(super) async fn create(&self, at: usize) {
        let (mut link, name) = (self.link(), self.name(at));
        let (mut creation, mut total) = self.wares[at].borrow().creation();
        if link.insist(&creation).await.status == CHOICE_REQUIRED {
            creation.body.as_mut().expect("a definition")["limit_per_region"] = json!(true);
        }
        link.enforce(&creation).await;
        let sections = self.wares[at].borrow().sections();
        for (section, rows, seats) in sections {
            let rank = if *section == "z" { 100 } else { 0 };
            let row =
                |n: u64| json!({"row": n.to_string(), "numbers": [1, seats], "rank": rank + n});
            let plan: Vec<_> = (1..=*rows).map(row).collect();
            let body = json!({"rows": plan, "resale": *section != "b"});
            let path = format!("/v1/items/{name}/sections/{section}");
            link.enforce(&Ask::new("PUT", path, "plan", Some(body))).await;
            total += rows * seats;
        }
        let (has_draw, stock) = {
            let mut ware = self.wares[at].borrow_mut();
            (ware.totals, ware.holds) = (BTreeSet::from([total]), Vec::new());
            (ware.is_closed, ware.units_over) = (false, 0);
            (ware.has_draw, ware.stock)
        };
        if at == TRACKED {
            self.count(&mut link, stock.cast_signed(), 0).await;
        }
        if has_draw {
            self.draw(&mut link, at).await;
        }
        if has_draw && sections.is_empty() {
            wait_for("the total is lowered", SOON, async || {
                let total = link.read(&format!("/v1/items/{name}")).await.number_of("total");
                self.wares[at].borrow_mut().totals = BTreeSet::from([total]);
                if total == stock {
                    return Ok(());
                }
                Err(self.adjust(&mut link, at, stock as i64 - total as i64).await.text)
            })
            .await;
        }
        self.define(&mut link, at, &json!({})).await;
    }

    /// Sends the item's present rules with this sale window.
    pub(super) async fn define(&self, link: &mut Link, at: usize, sale: &Value) {
        let definition = self.wares[at].borrow().definition(sale);
        link.enforce(&definition).await;
    }

    async fn draw(&self, link: &mut Link, at: usize) {
        let path = format!("/v1/items/{}/draw", self.name(at));
        let key = link.enforce(&Ask::post(format!("{path}/key"), "key", json!({}))).await;
        let byte = |at: usize| u8::from_str_radix(&key.text_of("key")[2 * at..][..2], 16);
        let key: [u8; 32] = std::array::from_fn(|at| byte(at).expect("hexadecimal"));
        let drawn = link.enforce(&Ask::post(path, "draw", json!({"value": DRAW_VALUE}))).await;
        let mut ware = self.wares[at].borrow_mut();
        ware.draw_key = Some(hmac::Key::new(hmac::HMAC_SHA256, &key));
        ware.mark = drawn.number_of("mark");
        let buyers = (0..10_000_000).map(|n| format!("fan-{n}"));
        ware.insiders = buyers.filter(|it| ware.number(it) < Some(ware.mark)).take(6).collect();
    }

    /// Prepares an item for the next round: restores its stock, or replaces it if that cannot help.
    pub(super) async fn maintain(&self, at: usize) {
        let (is_used_up, delta) = {
            let ware = self.wares[at].borrow();
            let sold: u64 = ware.holds.iter().map(|hold| hold.sold).sum();
            let taken: u64 = ware.holds.iter().map(SeenHold::taken).sum();
            let total = match ware.shape {
                Shape::Seats => ware.total(),
                // A list forms only while units are scarce.
                Shape::Waiting => taken.max(sold + ware.stock),
                Shape::Counted | Shape::Spread | Shape::Regions => {
                    ware.total().max(sold + ware.stock)
                }
            };
            // Sales also use up the limits of a draw's insiders.
            let is_sold = (ware.shape == Shape::Seats || ware.has_draw) && sold > 18;
            let is_used_up = ware.is_closed || is_sold || ware.mark > RANGE / 4;
            let present = ware.wanted.last().copied().unwrap_or(ware.total() as i64);
            (is_used_up, total as i64 - present)
        };
        if is_used_up {
            Box::pin(self.replace(at)).await;
        } else if delta != 0 {
            self.adjust(&mut self.link(), at, delta).await;
        }
    }

    /// Releases an item's open holds, deletes it and creates it again. Only for a judged item.
    pub(super) async fn replace(&self, at: usize) {
        let (mut link, path) = (self.link(), format!("/v1/items/{}", self.name(at)));
        let holds = self.wares[at].borrow().holds.clone();
        let is_open = |hold: &&SeenHold| matches!(hold.state, HoldPhase::Held | HoldPhase::Waiting);
        for hold in holds.iter().filter(is_open) {
            let id = hold.cart.as_ref().unwrap_or(&hold.id);
            // The deletion of another item may have removed the line's cart.
            if self.record.borrow().holds.contains_key(id) {
                self.release(&mut link, id).await;
            }
        }
        wait_for("the item is deleted", SOON, async || {
            let deletion = |query| Ask::new("DELETE", format!("{path}{query}"), "delete", None);
            let mut answer = link.insist(&deletion("")).await;
            if answer.status == CHOICE_REQUIRED {
                answer = link.insist(&deletion("?erase_sales=true")).await;
            }
            if matches!(answer.status, 200 | 404) { Ok(()) } else { Err(answer.text) }
        })
        .await;
        if matches!(at, TRACKED | BUNDLE) {
            let carts = holds.iter().map(|hold| hold.cart_id().to_owned());
            self.record.borrow_mut().parted.extend(carts);
        }
        self.record.borrow_mut().erase(at, &self.name(at));
        self.create(at).await;
        self.note("delete and create");
    }
}
