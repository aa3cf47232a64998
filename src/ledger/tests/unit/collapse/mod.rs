//! Collapsed items: their keys and limits.
//!
//! `orders.rs` has carts and orders, `stock.rs` the stock and the settings, and `counts.rs` the
//! shelf. `model.rs` tries every sequence of a few calls, and `shelf_model.rs` random counts.
//! `cancellation.rs` calls off spread items, collapsed or not.

#[cfg(test)]
mod cancellation;
#[cfg(test)]
mod counts;
#[cfg(test)]
mod model;
#[cfg(test)]
mod orders;
#[cfg(test)]
mod shelf_model;
#[cfg(test)]
mod stock;

use super::cart_shop::{PARCEL, RESTOCK, START, extend, ship};
use super::spread_shop::*;
use super::*;
use crate::HoldState::{Expired, Held, Sold, Waiting};
use crate::Refusal::{BuyerLimit, HoldConfirmed, InsufficientStock, KeyVoided, NotOwner, Referred};
use crate::events::{EntryEvents, EventData, EventFilter, EventKinds};
use crate::shop::history::FetchedRows;
use crate::shop::paid::WantedRows;

/// A time in which every hold expires, in ms.
const HOUR: u64 = 3_600_000;

fn limited(limit: u64) -> SpreadShop {
    SpreadShop { has_follower: true, ..SpreadShop::new(HomeRule::Tenant, Some(limit), START) }
}

fn placing(place: &Place) -> Command {
    Command::Place(place.clone())
}

fn void(place: &Place) -> Command {
    Command::Void(Void { scope: scope_of(place) })
}

fn replacing(place: &Place, old: HoldId) -> Command {
    let options = PlaceOptions { replaces: Some(old), ..PlaceOptions::default() };
    Command::Place(Place { options, ..place.clone() })
}

/// Returns every command that can use a key up.
fn uses_of(place: &Place) -> [Command; 4] {
    let scope = scope_of(place);
    let refund = Command::RecordRefund(RecordRefund { scope: scope.clone() });
    [placing(place), void(place), Command::FinalVoid(Void { scope }), refund]
}

impl SpreadShop {
    /// Returns one buyer's placements of a shoe, each with a key of its own.
    fn shoes<const N: usize>(&self, region: &str) -> [Place; N] {
        std::array::from_fn(|key| self.one("shoe", region, "ann", &format!("k{key}")))
    }

    /// Returns the command that changes or adds a region of the shoe.
    fn with_region(&self, region: &str, plan: RegionPlan) -> Command {
        let ItemView { name, number: item, revision, mut regions, .. } = self.item("shoe");
        regions.insert(region.into(), plan);
        let shards = BTreeMap::from([(region.into(), vec![self.other()])]);
        Command::SetLayout(SetLayout { name, item, if_revision: revision, regions, shards })
    }

    fn set_history(&mut self, history_ms: u64) {
        for shard in [self.home(), self.other()] {
            let change = LimitChange { history_ms: Some(history_ms), ..Default::default() };
            self.accept(Command::SetLimits(SetLimits { shard, change }));
        }
    }

    fn file_all_sales(&mut self) {
        self.set_history(999 * kit::DAY_MS);
        [92 * kit::DAY_MS, 1].into_iter().for_each(|ms| self.wait(ms));
        for shard in [self.home(), self.other()] {
            let (archive, _) = self.at(shard).due_sales(Default::default());
            self.enter(shard, Command::Archive(archive.expect("due sales")));
            assert_eq!(self.at(shard).figures().holds_sold, 0);
        }
    }

    /// Recalls a filed key, as both gates would. Returns the number of rows.
    fn recall(&mut self, place: &Place) -> usize {
        let recalls = Vec::from_iter(self.ledgers.iter().filter_map(|ledger| {
            let (history, mut rows) = (ledger.history(), FetchedRows::default());
            let wanted = WantedRows::new(history.use_by_placement(place.borrowed()).absent, &[]);
            history.unsaved().for_each(|volume| rows.pick(history, volume, &wanted));
            rows.recall_for(ledger, place.borrowed())
        }));
        recalls.iter().for_each(|recall| self.accept(recall.clone()));
        recalls.len()
    }
}

#[test]
fn dormant_bucket_answers_its_keys_and_refers_all_others() {
    let mut shop = limited(9);
    let [sold, held, voided, new, next] = shop.shoes("us");
    let (sale, hold) = (shop.sell(&sold), shop.hold(&held));
    shop.accept(void(&voided));
    shop.collapse();
    let referral = Referral { bucket: shop.bucket("shoe", 3), held: 1, sold: 1 };
    // The first two placements would be a run.
    let commands = [&[placing(&next)], &uses_of(&new)[..], &[replacing(&new, hold.id)]].concat();
    assert_eq!(shop.apply(shop.other(), commands), vec![Answer::Refused(Referred(referral)); 6]);
    let receipt = shop.at(shop.other()).run_query(&Query::Receipt(scope_of(&new)));
    assert_eq!(receipt, Found::Referred(referral));
    assert_eq!(shop.refusal(placing(&sold)), HoldConfirmed { hold: sale.into() });
    assert_eq!(shop.hold(&Place { key: format!("\"{}\"", held.key), ..held }), hold);
    assert_eq!(shop.refusal(placing(&voided)), KeyVoided);
}

#[test]
fn bucket_0_takes_a_dormant_key_only_with_the_referral_of_its_bucket() {
    let mut shop = limited(9);
    let [place] = shop.shoes("default");
    shop.hold(&place);
    shop.collapse();
    for bucket in [shop.bucket("shoe", 3), shop.bucket("set", 1)] {
        for plain in uses_of(&place) {
            let wrong = plain.clone().referred(&[Referral { bucket, held: 0, sold: 0 }]);
            let commands = vec![plain.clone(), plain, wrong.expect("a new fact")];
            assert_eq!(shop.apply(shop.home(), commands), vec![Answer::Refused(NotOwner); 3]);
        }
    }
    assert_eq!(shop.at(shop.home()).run_query(&Query::Receipt(scope_of(&place))), Found::NotFound);
}

/// The leader may have granted the key after the replica's last entry.
#[test]
fn replica_refers_no_key_until_it_shows_the_collapse() {
    let mut shop = limited(9);
    let ([old, new], start) = (shop.shoes("default"), shop.log.len());
    shop.begin_collapse();
    assert_eq!(shop.hold(&old).id.bucket, BucketId(1));
    shop.collapse();
    for end in start..=shop.log.len() {
        let lagging = shop.cut(end, end);
        let replica = lagging.at(shop.other());
        let refers = |it: &Place| replica.referral_of(it.borrowed().key_scope()).is_some();
        assert_eq!([&old, &new].map(refers), [false, replica.is_collapsed(new.name.borrowed())]);
    }
}

#[test]
fn referred_void_stops_a_delayed_replacement_and_lasts() {
    for region in REGIONS {
        let mut shop = limited(9);
        let places @ [first, ended @ ..] = &shop.shoes::<4>(region);
        let old = shop.hold(first);
        shop.collapse();
        for (at, place) in places.iter().enumerate().skip(1) {
            for replayed in [false, true] {
                assert_eq!(shop.send(uses_of(place)[at].clone()), Answer::Voided { replayed });
            }
            assert_eq!(shop.refusal(replacing(place, old.id)), KeyVoided);
        }
        shop.wait(9 * kit::DAY_MS);
        let is_void = |it| shop.send(placing(it)) == Answer::Refused(KeyVoided);
        assert_eq!(ended.each_ref().map(is_void), [true; 3]);
    }
}

#[test]
fn limit_counts_both_buckets_and_keeps_the_regions_apart() {
    let mut shop = limited(2);
    let old = REGIONS.map(|region| shop.hold(&shop.shoes::<1>(region)[0]));
    shop.collapse();
    for old in old {
        let [_, second, third] = shop.shoes(&old.region);
        assert_eq!(shop.sell(&second).id.bucket, BucketId(0));
        assert_eq!(shop.refusal(placing(&third)), BuyerLimit { limit: 2, held: 1, sold: 1 });
        shop.accept(release(old.id, "r"));
        shop.sell(&third);
    }
    shop.wait(9 * kit::DAY_MS);
    for region in REGIONS {
        let [.., fourth] = shop.shoes::<4>(region);
        assert_eq!(shop.refusal(placing(&fourth)), BuyerLimit { limit: 2, held: 0, sold: 2 });
    }
}

#[test]
fn key_buys_once_in_each_region_in_both_spellings_even_when_it_is_filed() {
    let (mut shop, mut sales) = (limited(9), Vec::new());
    for key in ["old", "new"] {
        for place in REGIONS.map(|region| shop.one("shoe", region, "ann", key)) {
            sales.push((shop.sell(&place).id, place));
        }
        shop.collapse();
    }
    for rows in [0, 1] {
        if rows > 0 {
            shop.file_all_sales();
        }
        for (id, place) in &sales {
            assert_eq!(shop.recall(place), rows, "{place:?}");
            for key in [place.key.clone(), format!("\"{}\"", place.key)] {
                let repeat = shop.refusal(placing(&Place { key, ..place.clone() }));
                assert!(matches!(repeat, HoldConfirmed { hold } if hold.id == *id));
            }
        }
    }
    assert_eq!(shop.each("shoe", |it| it.sold), [3, 1, 1, 1]);
}

/// The buyer was referred without the expired hold.
#[test]
fn dormant_bucket_refuses_a_late_confirm() {
    for region in REGIONS {
        let mut shop = limited(1);
        let [first, second] = shop.shoes(region);
        let old = shop.hold(&first);
        shop.wait(HOUR);
        shop.collapse();
        shop.sell(&second);
        assert_eq!(shop.refusal(pay(&old)), InsufficientStock { available: 0 });
    }
}

#[test]
fn late_confirm_of_a_referred_hold_counts_the_dormant_units() {
    for region in REGIONS {
        let mut shop = limited(2);
        let [first, second, third] = shop.shoes(region);
        shop.sell(&first);
        shop.collapse();
        let late = shop.hold(&second);
        shop.wait(HOUR);
        let rival = shop.hold(&third);
        assert_eq!(shop.refusal(pay(&late)), BuyerLimit { limit: 2, held: 1, sold: 1 });
        shop.accept(release(rival.id, "r"));
        assert_eq!(shop.grant(pay(&late)).state, Sold);
    }
}

#[test]
fn old_hold_lives_on_in_its_bucket_and_only_a_new_one_is_replaced() {
    let other_bucket =
        |hold| Refusal::NotReplaceable { hold, obstacle: ReplaceObstacle::OtherBucket };
    for (region, abroad) in [("default", "eu"), ("eu", "us"), ("us", "default")] {
        let mut shop = limited(2);
        let ([first, second, third], [foreign]) = (shop.shoes(region), shop.shoes(abroad));
        let old = shop.hold(&first);
        shop.collapse();
        assert_eq!(shop.refusal(replacing(&second, old.id)), other_bucket(old.id));
        let new = shop.hold(&second);
        assert_eq!(shop.refusal(replacing(&foreign, new.id)), other_bucket(new.id));
        assert_eq!(shop.grant(replacing(&third, new.id)).region, region);
        for call in [extend(old.id, 1_000), pay(&old), ship(old.id, 1), return_one(&old, PARCEL)] {
            assert_eq!(shop.grant(call).id, old.id);
        }
        assert_eq!(shop.each("shoe", |it| it.free), [5, 6, 6, 6]);
    }
}

#[test]
fn closed_region_stays_closed_and_bucket_0_serves_the_others() {
    let mut shop = limited(9);
    let closed = |buckets| RegionPlan { quota: 0, floor: 0, buckets };
    shop.accept(shop.with_region("default", closed(2)));
    shop.collapse();
    let [[shut], [eu], [us]] = REGIONS.map(|region| shop.shoes(region));
    assert_eq!(shop.refusal(placing(&shut)), Refusal::RegionClosed);
    let [eu, us] = [eu, us].map(|place| shop.hold(&place));
    shop.wait(HOUR);
    shop.accept(shop.with_region("us", closed(1)));
    assert_eq!(shop.refusal(pay(&us)), Refusal::RegionClosed);
    assert_eq!(shop.grant(pay(&eu)).state, Sold);
}

#[test]
fn referred_hold_shows_its_region_in_answers_receipts_and_events() {
    let mut shop = limited(9);
    shop.collapse();
    let ([place], home, mut notes) = (shop.shoes("us"), usize::from(shop.home().0), Vec::new());
    shop.ledgers[home].record_events();
    let hold = shop.hold(&place);
    shop.ledgers[home].take_events(&mut notes);
    let filter = EventFilter { tenant: "t".into(), item: None, kinds: EventKinds::ALL };
    let key = kit::settings(2).tag_key;
    let entry = EntryEvents::parse(hold.revision, &notes, &filter, &key).expect("valid notes");
    let shown = entry.events(0).flatten().filter_map(|event| match event.data {
        EventData::Hold { view, .. } => Some((view.id, view.region.clone())),
        _ => None,
    });
    assert_eq!((Vec::from_iter(shown), &*hold.region), (vec![(hold.id, "us".into())], "us"));
    let known = shop.grant(void(&place));
    assert_eq!(HoldView { facts: None, ..known.clone() }, hold);
    let receipt = shop.ledgers[home].run_query(&Query::Receipt(scope_of(&place)));
    assert_eq!(receipt, Found::Receipt(Receipt::Committed(known.into())));
}

/// Only a real substitute may stay in a dormant bucket, whatever the form of the key.
#[test]
fn recorded_sale_finds_its_key_in_bucket_0() {
    let mut shop = limited(9);
    shop.collapse();
    let places = ["k", &paid_key("k")].map(|key| shop.one("shoe", "us", "ann", key));
    let holds = places.each_ref().map(|place| shop.hold(place));
    shop.accept(Command::SetMode(SetMode { name: named("shoe"), mode: Mode::Paused }));
    shop.collapse();
    for (mut place, hold) in places.into_iter().zip(holds) {
        place.options.paid = true;
        assert_eq!(shop.hold(&place).id, hold.id);
    }
}
