//! Asks both ledgers of a shard everything that the code above the ledger can ask.
//!
//! Six results differ by design, and only their other parts are compared:
//!
//! | result | after a load |
//! |---|---|
//! | the counts of expiries, offers, lapses, runs and dirty pages | start at 0 |
//! | the age of a cart's debt | starts at 0 |
//! | the order of the busiest items | ignores earlier activity |
//! | the recent sales | begin at the checkpoint |
//! | a seat map's revision | counts every section as changed |
//! | `key_use` of a key that several holds share | may find another of the holds |

use std::collections::BTreeSet;

use super::history::{BUYERS, operation_key};
use super::*;
use crate::holds::recent_sales::SalesRate;
use crate::shop::draw::DrawRef;
use crate::shop::sales::{SalePosition, SaleSearch};
use crate::shop::seats::UnitWish;
use crate::{Demand, Place, RegionOrdinal, Rule};

/// How many of the newest commands and holds are asked about.
const RECENT: usize = 24;

impl Twins {
    pub(super) fn compare_reads(&self, holds: &[(ShardId, HoldView)]) {
        self.compare_shard();
        ["t", "u"].into_iter().for_each(|tenant| self.compare_tenant(tenant));
        Goods::ALL.into_iter().for_each(|goods| self.compare_name(&goods.name()));
        for (ItemRef { home, item }, _) in self.running.items.iter() {
            self.compare_item(ItemRef { home, item });
        }
        self.compare_hall(Goods::Hall.name().borrowed());
        let old = holds.iter().step_by(holds.len() / 8 + 1);
        for (shard, hold) in holds.iter().rev().take(RECENT).chain(old) {
            for line in hold.lines() {
                self.agree(&line, |it| (it.has_ended(&line), it.line_view(&line)));
            }
            if *shard == self.shard() {
                self.compare_hold(hold);
            }
        }
        self.compare_retries();
    }

    /// Compares a query. A new variant belongs into the function that its arm names.
    #[track_caller]
    fn compare_query(&self, query: Query) {
        let compared_in = match query {
            Query::Duties { .. } | Query::Roster => "compare_shard",
            Query::Items { .. } | Query::SoldOut { .. } => "compare_tenant",
            Query::Item(_)
            | Query::Stock(_)
            | Query::Links(_)
            | Query::Availability(_)
            | Query::Audit(_)
            | Query::Sums(_)
            | Query::Recount { .. }
            | Query::Holds { .. } => "compare_name",
            Query::Levels(_) | Query::Copy { .. } => "compare_item",
            Query::Hold { .. } => "compare_hold",
            Query::Receipt(_) => "compare_retries",
        };
        self.agree((compared_in, &query), |it| it.run_query(&query));
    }

    fn compare_shard(&self) {
        self.compare_query(Query::Roster);
        self.compare_query(Query::Duties { after: None, limit: 100 });
        self.agree("position", |it| (it.now(), it.applied(), it.digest(), it.cluster_key()));
        self.agree("calendar", |it| (it.calendar_offset_ms(), it.settled_time()));
        self.agree("versions", |it| {
            (
                it.schema(),
                it.follows(Rule::EntryCarriesBudget),
                it.follows(Rule::LastChangeIsStored),
                it.follows(Rule::MovementsHaveCauses),
                it.roster(),
            )
        });
        self.agree("limits", |it| (it.capacity(), it.sales_older_than(0, it.now())));
        self.agree("kept sales", |it| (it.sales_beyond_retention(), it.now()));
        self.agree("effects of a shorter retention", |it| {
            let items = it.limits_shortened_by(0).chain(it.unshipped_older_than(0, it.now()));
            Vec::from_iter(items.cloned())
        });
        self.agree("sales due soon", |it| it.unshipped_due_soon(Default::default(), it.now()));
        self.agree("links and leftovers", |it| (it.linked_items(), it.has_records_to_forget()));
        self.agree("the next rules", |it| it.next_rules_version());
        self.agree("erasures", |it| {
            (it.follows(Rule::ErasedLineTellsOrder), it.is_erasing_unshipped())
        });
        self.agree("deficits", |it| (Vec::from_iter(it.deficits()), it.tracked_items()));
        self.agree("opening balance", |it| {
            let sales = it.sales_by_bucket().map(|(key, gone, kept)| (key, gone, kept.count()));
            (it.rules_version(), Vec::from_iter(sales))
        });
        self.agree("rows", |it| {
            (
                it.follows(Rule::SalesAreRetainedAlone),
                it.retained_records(),
                it.due_sales(Default::default()),
            )
        });
        self.agree("history", |it| (it.history().version(), it.history().figures()));
        self.agree("grace period", |it| it.grace_warning(it.keeps_tenants_whole()));
        self.agree("shortest retention", |it| it.shortest_retention_ms());
        self.agree("forgotten until", |it| it.forgotten_until(it.now()));
        self.agree("paused order books", |it| {
            (
                it.paused_order_books().count(),
                it.is_book_paused("t"),
                it.tenant_awaits_reopening("t"),
                it.is_tenant_still_shut("t"),
            )
        });
        self.agree("last change", |it| it.last_change());
        self.agree("timers", |it| (it.next_due(), it.next_turn(), it.has_list_backlog()));
        self.agree("duties", |it| it.next_duties(DutyCursor::default(), 1));
        self.agree("spread items", |it| it.spread_from(ItemCursor::default(), 100));
        self.agree("items", |it| (it.roll(), Vec::from_iter(it.stock_items())));
        self.agree("origin", |it| (it.is_recovered(), it.recovered_at(), it.homes()));
        self.agree("figures", |it| Figures { expired: 0, pages_dirty: 0, ..it.figures() });
        self.agree("waiting holds", |it| it.waiting_figures().totals);
        self.agree("debts", |it| (it.cart_backlog().0, Vec::from_iter(it.owing_carts(None))));
        self.agree("whether the duties may rest", |it| {
            assert!(it.may_have_duties() || it.next_duties(DutyCursor::default(), 1).0.is_empty());
            assert_eq!(it.has_owing_carts(), it.cart_backlog().0 > 0);
        });
        self.agree("calendar", |it| it.calendar_at(it.now()));
        self.agree("tenants", |it| Vec::from_iter(it.tenants_with_data()));
        self.agree("whether the gate looks for draws", |it| it.has_draws());
        self.agree("draws", |it| Vec::from_iter(it.draws_after(None).map(|it| it.item)));
        self.agree("webhooks", |it| Vec::from_iter(it.webhooks()));
        self.agree("access", |it| {
            let access = it.access();
            let (tokens, actions) =
                (Vec::from_iter(access.tokens()), Vec::from_iter(access.actions()));
            (access.mark(), tokens, access.tenants(), actions, Vec::from_iter(access.removals()))
        });
    }

    fn compare_tenant(&self, tenant: &str) {
        self.compare_query(Query::Items { tenant: tenant.into(), after: None, limit: 100 });
        self.compare_query(Query::SoldOut { tenant: tenant.into(), after: None, limit: 100 });
        self.agree(tenant, |it| it.tenants_with_items().any(|name| name == tenant));
        self.agree(tenant, |it| (it.has_book(tenant), it.find_orders((tenant, "o7"), None, 9)));
        self.agree(tenant, |it| it.unshipped_orders(tenant, None, 100).orders);
        self.agree(tenant, |it| it.unshipped_holds(tenant));
        self.agree(tenant, |it| (it.has_data_of(tenant), it.first_items_of(tenant)));
        self.agree(tenant, |it| {
            let mut figures = crate::TenantFigures::default();
            (it.add_tenant_figures(tenant, None, &mut figures), figures)
        });
        self.agree(tenant, |it| {
            let mut scan = crate::shop::order::OrderScan::new(None, None, 100);
            std::iter::repeat_with(|| it.scan_orders(tenant, &mut scan)).flatten().next()
        });
        self.agree(tenant, |it| it.shards_with_copies(tenant));
        let pass = NameRef { tenant, item: "Pass" };
        self.agree(tenant, |it| (it.bundles_at_home(tenant), it.includes_of(pass)));
        let line =
            [crate::shop::cart::WholeLine::of(&Place { name: pass.owned(), ..Place::default() })];
        self.agree(tenant, |it| it.with_parts(tenant, &line));
        self.agree(tenant, |it| {
            (it.remembered_holds(tenant), it.names_at_home(tenant, "", None, 99))
        });
        self.agree(tenant, |it| {
            let mut items = Vec::new();
            let next = it.catalog_step((tenant, ""), None, it.now(), &mut |name, figures| {
                let stock = figures.map(|it| CatalogFigures { rate: SalesRate::default(), ..it });
                items.push((name.to_owned(), stock));
            });
            (items, next)
        });
        self.agree(tenant, |it| {
            let step = it.sold_out_step(tenant, None);
            (step.items, step.bundles, step.regional, step.next)
        });
        let first_minute = self.loaded.sales_complete_from().0 / 60_000 + 1;
        self.agree(tenant, |it| {
            let points = it.recent_sales(tenant, None).iter().copied();
            let points = Vec::from_iter(points.filter(|point| point.second / 60 >= first_minute));
            SalesRate::of(&points, it.now())
        });
        let search = HoldSearch { tenant, buyer: Some("b1"), ..HoldSearch::default() };
        self.agree(search, |it| it.search_holds(search, &SearchPoint::default()));
        self.agree(search, |it| crate::tests::search::checked(it, search).0);
        let search = HoldSearch { buyer: None, only_unshipped: true, ..search };
        self.agree(search, |it| it.search_holds(search, &SearchPoint::default()));
        self.agree(tenant, |it| {
            let has_buyers = |item: &String| {
                let stock = it.stock_here(NameRef { tenant, item });
                stock.is_some_and(|(it, ..)| it.buckets.iter().any(|it| it.held + it.sold > 0))
            };
            let busiest = it.busiest_items(tenant, 100).into_iter().map(|(_, item)| item);
            BTreeSet::from_iter(busiest.filter(has_buyers))
        });
    }

    fn compare_name(&self, owned: &ItemName) {
        let name = owned.borrowed();
        self.agree(name, |it| (it.stock_here(name), it.default_region(name), it.opening_of(name)));
        if self.running.stock_here(name).is_none() {
            return;
        }
        for query in [Query::Item, Query::Availability, Query::Stock, Query::Audit, Query::Sums] {
            self.compare_query(query(owned.clone()));
        }
        self.compare_query(Query::Links(owned.clone()));
        self.compare_query(Query::Recount { name: owned.clone(), from: None });
        let holds = |buyer, limit| Query::Holds {
            name: owned.clone(),
            buyer,
            state: None,
            after: None,
            limit,
        };
        let (name_of, state) = (owned.clone(), Some(HoldState::Waiting));
        let waiting = Query::Holds { name: name_of, buyer: None, state, after: None, limit: 100 };
        [holds(None, 8), holds(Some("b1".into()), 8), waiting]
            .into_iter()
            .for_each(|it| self.compare_query(it));
        let place = Place { name: name.owned(), ..Place::default() };
        let order = shop::cart::CartOrder { lines: vec![place.clone()], cart: place };
        self.agree(name, |it| (it.is_local(&order), it.is_collapsed(name)));
        self.agree(name, |it| it.is_local_as_requested(&order));
        self.agree(name, |it| (it.has_forgotten_sales(name), it.item_awaits_reopening(name)));
        self.agree(name, |it| (it.has_unfinished_carts(name), it.are_units_alike(name)));
        self.agree(name, |it| (it.waiting_for(name), it.adjustments((owned, None), u64::MAX, 100)));
        self.agree(name, |it| it.draw_named(name).map(|draw| draw.item));
        self.compare_steps(owned);
        self.compare_prechecks(name);
    }

    /// Compares the first steps through an item's holds and adjustments.
    fn compare_steps(&self, owned: &ItemName) {
        let name = owned.borrowed();
        self.agree(name, |it| {
            let (item, _) = it.named(name)?;
            let from = SalePosition::default();
            let search = SaleSearch { item, from, until: UnixMs(u64::MAX), limit: 8 };
            let calls = it.buckets_of(item).map(|bucket| it.calls_to_end(bucket.key, 0, 8));
            assert!(it.buckets_of(item).all(|bucket| it.has_bucket(bucket.key)));
            Some((it.sale_figures(search), it.listed_sales(search), Vec::from_iter(calls)))
        });
        let listing = HoldListing { name, state: HoldState::Sold, after: None, limit: 8 };
        self.agree(name, |it| {
            let step = it.hold_list_step(listing);
            (it.has_long_hold_list(name), step.holds, step.next)
        });
        self.agree(name, |it| it.recount_step(name, None));
        self.agree(name, |it| {
            let step = it.adjustments_step((owned, None), u64::MAX, 8);
            step.map(|step| (step.views, step.before))
        });
    }

    /// Compares what the gate decides about new placements of every buyer.
    fn compare_prechecks(&self, name: NameRef<'_>) {
        let buyers = Vec::from_iter((0..BUYERS).map(|buyer| format!("b{buyer}")));
        let nobody =
            Place { name: name.owned(), key: "new".into(), quantity: 2, ..Place::default() };
        let nobody = nobody.borrowed();
        let of_buyers = buyers.iter().map(|buyer| PlaceRef { buyer: Some(buyer), ..nobody });
        let places = Vec::from_iter(of_buyers.chain([nobody]));
        self.agree(name, |it| {
            let (mut prefetched, mut prechecks) = (Vec::new(), Vec::new());
            let all = Vec::from_iter(places.iter().copied().map(Some));
            it.prefetch_places(&all, &mut prefetched);
            it.precheck_all(&all, &prefetched, &mut prechecks);
            (prechecks, it.precheck_place(places[0], prefetched[0]))
        });
        for place in &places {
            self.agree(name, |it| (it.referral_of(place.key_scope()), it.bucket_for(*place)));
        }
        let dry = Refusal::InsufficientStock { available: 0 };
        self.agree(name, |it| {
            (it.follows(Rule::RegionOnHomeShardIsLocal), it.lack_of_placement(places[0], &dry))
        });
        let line = places[0].owned();
        self.agree(name, |it| (it.site_of(&line), format!("{:?}", it.attainable(places[0], None))));
    }

    /// Compares an item or a copy by its number, even a deleted one.
    fn compare_item(&self, item: ItemRef) {
        self.compare_query(Query::Levels(item));
        self.compare_query(Query::Copy { item, shard: ShardId((item.home.0 + 1) % SHARDS) });
        self.agree(item, |it| (it.item_by_number(item.home, item.item), it.copy_pause(item)));
        self.agree(item, |it| it.distribution_of(item));
        self.agree(item, |it| (it.is_deleted(item), it.deficit_of(item)));
        self.agree(item, |it| (it.use_of(item), it.draw_of(item).map(facts_of_draw)));
        let stored = self.running.items.get(&item).expect("a listed item");
        let name = stored.record.name.borrowed();
        let bucket = BucketRef { home: item.home, item: item.item, bucket: BucketId(0) };
        self.agree(item, |it| (it.name_at(bucket), it.is_erasing(bucket)));
        for bucket in self.running.buckets_of(item) {
            self.agree(item, |it| it.notes_of_erasure(bucket.key, 0));
            let demand = Demand { bucket: Some(bucket.key), quantity: 2, ..Demand::default() };
            self.agree(item, |it| it.pool_has_room(&demand, |_| 1));
            self.agree(item, |it| it.credits_if_dry(bucket.key, RegionOrdinal(0)));
        }
        let config = stored.record.revision;
        self.agree(item, |it| (it.config_for_verdict(name, item), it.has_config(item, config)));
        let line = Place { name: name.owned(), quantity: 1, ..Place::default() };
        self.agree(item, |it| it.precheck_probe(&line));
        self.agree(item, |it| (it.is_pooled(name), it.region_for_part(name, "us")));
        self.agree(item, |it| (it.is_bucket_of(name, bucket), it.has_named_units(name, item.item)));
    }

    fn compare_hall(&self, name: NameRef<'_>) {
        self.agree(name, |it| {
            let (keys, _) =
                it.search_keys(name.tenant, &Default::default(), |item, _| item == name.item);
            Vec::from_iter(keys.into_iter().map(|(key, hold)| {
                (key, it.hold(&hold.id, name.tenant).ok().map(|it| it.record.confirmed), hold)
            }))
        });
        self.agree(name, |it| {
            let hall = it.hall_view(name).ok()?;
            Some((
                Vec::from_iter(hall.records().cloned()),
                hall.plan_tag(),
                hall.map(None).sections,
            ))
        });
        if self.running.hall_view(name).is_err() {
            return;
        }
        for unit in (1..=8).flat_map(|seat| [format!("A.1.{seat}"), format!("B.2.{seat}")]) {
            self.agree(&unit, |it| it.hold_of_unit(name, &unit));
        }
        let wishes = [3, 2].map(|quantity| UnitWish { choice: None, quantity });
        self.agree(name, |it| {
            let halls = [it.hall_now(name), it.hall_without_holds(name)];
            halls.map(|hall| hall?.serving_order(&wishes))
        });
    }

    fn compare_hold(&self, hold: &HoldView) {
        let (id, tenant) = (hold.id, &hold.name.tenant);
        self.compare_query(Query::Hold { id, tenant: tenant.clone() });
        let extend = Extend { hold: id, tenant: tenant.clone(), key: "new".into(), ttl_ms: None };
        self.agree(id, |it| (it.is_cart(&id, tenant), it.lowered_extensions_max(&extend)));
        self.agree(id, |it| it.parts_for_exchange(&id, hold.name.borrowed()));
        self.agree(id, |it| it.decides_extension_without_lines(&extend));
        let at = RecordAddress {
            bucket: BucketRef { home: id.home, item: id.item, bucket: id.bucket },
            slot: id.slot,
            sequence: id.sequence,
        };
        self.agree(id, |it| it.lines_elsewhere(at));
        let change = ChangeOrder { order: id, tenant: tenant.into(), ..ChangeOrder::default() };
        self.agree(id, |it| (it.recovery_after(&id), it.obstacle_of(&change)));
        self.agree(id, |it| (it.order_elsewhere(at), it.deadline_of_order(id)));
        self.agree(id, |it| it.lines_that_may_keep(&id, tenant, it.now()));
        for line in hold.lines() {
            self.agree(id, |it| it.keeps_line(&line, it.now()));
        }
        for key in (0..3).map(|number| operation_key(hold, number)) {
            let scope = KeyScope { name: hold.name.clone(), region: None, buyer: None, key };
            self.agree(&scope, |it| it.key_use(&scope));
        }
    }

    /// Compares the answers to retries of recent and of old commands.
    fn compare_retries(&self) {
        let old = self.past.iter().step_by(self.past.len() / RECENT + 1);
        for command in self.past.iter().rev().take(RECENT).chain(old) {
            self.agree(command, |it| it.precheck(command));
            self.agree(command, |it| {
                it.lack_of(command, &Refusal::InsufficientStock { available: 0 })
            });
            if let Some(place) = command.placing() {
                self.agree(command, |it| it.given_back(place));
                self.agree(command, |it| {
                    Some(it.view_of(&it.substitute_for(place.key_scope(), place.quantity)?))
                });
                self.compare_query(Query::Receipt(place.key_scope().owned()));
                self.agree(command, |it| it.knows_key(place.key_scope()));
            }
        }
    }
}

/// Returns everything from which the gate and the leader decide about a draw.
fn facts_of_draw(draw: DrawRef<'_>) -> impl PartialEq + std::fmt::Debug {
    let order =
        (draw.source, draw.value(), draw.key().commitment(), draw.number("b1"), draw.mark());
    (order, draw.stock_here(), draw.copies(), draw.is_spread(), draw.is_on_sale(), draw.is_over())
}
