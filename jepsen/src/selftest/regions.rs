//! A valid script of a sale in two regions, and falsifications of it.

use serde_json::json;

use super::mutations::{Mutation, invented};
use super::stock_keeping::lies;
use super::verbs::{edit, push};
use crate::check::index::FINAL;
use crate::history::Kind::{Fail, Info, Ok};
use crate::history::{
    Action, BucketRow, Event, History, HoldRow, HoldState, Kind, LayoutRow, MS, RegionRow, Value,
};
use crate::workload::Workload;

pub(super) const FLOOR_MUTATIONS: &[Mutation] = lies! {
    "a floor is lent": edit("eu is dry", |e| bucket(e, 2).available = 3);
    "a part of a floor is lent": edit("still arriving", |e| bucket(e, 2).available = 1);
    "the floor of two buckets is lent": edit("spread", |e| bucket(e, 2).available = 26);
    "the floors are lost": edit("spread", |e| shown(e).regions.clear());
    "a refused change lowers a floor": edit("lower", |e| e.kind = Fail);
    "an outdated change lowers a floor": edit("lower", |e| e.value.revision = Some(0));
};

pub(super) const CLOSING_MUTATIONS: &[Mutation] = lies! {
    "a closed region grants": edit("closed", |e| e.value.row = Some(hold("closed", "us", 1)));
    "a closing is lost": edit("closed everywhere", |e| _ = shown(e).regions.remove("us"));
    "an open region refuses": edit("late", |e| e.error = Some("region-closed".to_owned()));
    "a shard lags unreported": edit("close", |e| shown(e).behind.clear());
    "a refused change opens a region": edit("open", |e| e.kind = Fail);
};

pub(super) const TRANSIT_MUTATIONS: &[Mutation] = lies! {
    "more than 5 % moves": edit("arriving", |e| bucket(e, 0).in_transit = 3);
    "more moves than anybody needs": edit("pulling", |e| bucket(e, 2).in_transit = 26);
};

pub(super) const VERDICT_MUTATIONS: &[Mutation] = lies! {
    "a verdict is too old": edit("late", sold_out);
    "a unit above the floors counts as gone": edit("most", |e| e.value.quantity = Some(24));
    "a refused hold counts as gone": edit("one", |e| e.kind = Fail);
};

pub(super) const REST_MUTATIONS: &[Mutation] = lies! {
    "a unit above a floor stays": edit("rest of eu", |e| bucket(e, 0).held = 26);
    "a shard stays behind": edit("rest of us", |e| shown(e).behind.push(1));
    "a region cannot buy its floor": edit("rest of us", |e| bucket(e, 2).held = 2);
};

pub(super) fn shown(event: &mut Event) -> &mut LayoutRow {
    event.value.layout.as_mut().expect("a reading")
}

pub(super) fn bucket(event: &mut Event, at: usize) -> &mut BucketRow {
    &mut shown(event).buckets[at]
}

pub(super) fn sold_out(event: &mut Event) {
    event.error = Some("sold-out".to_owned());
}

pub(super) fn hold(key: &str, region: &str, quantity: u64) -> HoldRow {
    HoldRow { region: region.to_owned(), quantity, ..invented("fair", key) }
}

pub(super) fn place(key: &str, region: &str, quantity: u64, kind: Kind) -> (Action, Kind, Value) {
    let value = Value {
        key: Some(key.to_owned()),
        region: Some(region.to_owned()),
        quantity: Some(quantity),
        status: Some(if kind == Ok { 201 } else { 409 }),
        row: (kind == Ok).then(|| hold(key, region, quantity)),
        ..Value::default()
    };
    (Action::Place, kind, value)
}

/// Returns a reading. The figures are available, held and in transit. The second bucket of `eu`
/// stays empty, and a floor of 0 means that `us` is closed.
pub(super) fn read(
    revision: u64,
    eu: [u64; 3],
    us: [u64; 3],
    us_floor: u64,
) -> (Action, Kind, Value) {
    let mut layout = LayoutRow::default();
    let buckets = [("eu", eu, 5), ("eu", [0; 3], 0), ("us", us, us_floor)];
    for (region, [available, held, in_transit], floor) in buckets {
        let region = region.to_owned();
        layout.regions.entry(region.clone()).or_insert(RegionRow { floor, closed: floor == 0 });
        layout.buckets.push(BucketRow { region, available, held, sold: 0, in_transit, floor });
    }
    let layout = Some(Box::new(layout));
    (Action::Layout, Ok, Value { revision: Some(revision), layout, ..Value::default() })
}

pub(super) fn plan(revision: u64, us: u64, us_floor: u64) -> Value {
    let eu = json!({"quota": 30 - us, "floor": 5, "buckets": 2});
    let regions = Some(json!({"eu": eu, "us": {"quota": us, "floor": us_floor}}));
    Value { total: Some(30), revision: Some(revision), regions, ..Value::default() }
}

/// Plays a script, and ends it with a list of its holds. Other steps show those of `unlisted`.
pub(super) fn play_sale(
    workload: Workload,
    script: &[(&str, (Action, Kind, Value))],
    unlisted: [&str; 2],
) -> History {
    let rows = script.iter().filter(|it| !unlisted.contains(&it.0));
    let rows = Some(rows.filter_map(|(_, (.., value))| value.row.clone()).collect());
    let end = [
        ("end", (Action::Note, Info, Value { note: Some(FINAL.to_owned()), ..Value::default() })),
        ("list", (Action::Holds, Ok, Value { rows, ..Value::default() })),
    ];
    let mut history = History::default();
    for (label, (action, kind, mut value)) in script.iter().cloned().chain(end) {
        value.item = Some("fair".to_owned());
        value.workload = Some(workload.name().to_owned());
        value.region = label.strip_prefix("rest of ").map(str::to_owned).or(value.region);
        push(&mut history, action, kind, Value { proof: Some(label.to_owned()), ..value });
        if label == "late" {
            edit(&mut history, label, |e| e.time += 100 * MS);
        }
    }
    history
}

/// `eu` buys all but the floor of `us`, which is then lowered, closed and opened again.
pub(super) fn history() -> History {
    let released = HoldRow { state: HoldState::Released, revision: 99, ..hold("one", "eu", 1) };
    let release =
        Value { hold: Some(released.id.clone()), row: Some(released), ..Value::default() };
    let script = [
        ("create", (Action::Create, Ok, plan(0, 10, 4))),
        ("arriving", read(1, [26, 0, 2], [2, 0, 0], 4)),
        ("still arriving", read(1, [26, 0, 2], [2, 0, 0], 4)),
        ("spread", read(1, [20, 0, 0], [10, 0, 0], 4)),
        ("most", place("most", "eu", 25, Ok)),
        ("pulling", read(1, [0, 25, 0], [5, 0, 5], 4)),
        ("one", place("one", "eu", 1, Ok)),
        ("eu is dry", read(1, [0, 26, 0], [4, 0, 0], 4)),
        ("release", (Action::Release, Ok, release)),
        ("at once", place("at once", "eu", 1, Fail)),
        ("late", place("late", "eu", 1, Fail)),
        ("lower", (Action::Relayout, Info, plan(1, 10, 3))),
        ("lowered", read(2, [2, 25, 0], [3, 0, 0], 3)),
        ("closing", (Action::Relayout, Info, plan(2, 0, 0))),
        ("close", read(3, [2, 25, 0], [3, 0, 0], 0)),
        ("lagging", place("lagging", "us", 1, Ok)),
        ("closed everywhere", read(3, [2, 25, 0], [2, 1, 0], 0)),
        ("retry", place("lagging", "us", 1, Ok)),
        ("closed", place("closed", "us", 1, Fail)),
        ("open", (Action::Relayout, Info, plan(3, 10, 3))),
        ("opened", place("opened", "us", 1, Ok)),
        ("last of eu", place("last of eu", "eu", 2, Ok)),
        ("rest of eu", read(4, [0, 27, 0], [1, 2, 0], 3)),
        ("last of us", place("last of us", "us", 1, Ok)),
        ("rest of us", read(4, [0, 27, 0], [0, 3, 0], 3)),
    ];
    let mut history = play_sale(Workload::ReLayout, &script, ["one", "retry"]);
    edit(&mut history, "at once", sold_out);
    edit(&mut history, "spread", |e| e.value.rest_round = Some(0));
    edit(&mut history, "close", |e| shown(e).behind.push(1));
    history
}
