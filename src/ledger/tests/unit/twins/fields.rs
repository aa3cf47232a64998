//! Sorts every field of a ledger: stored, derived at load, or of no effect on any answer.
//!
//! The patterns have no `..`, so a new field does not compile until it is sorted. If it is derived,
//! compare it here or its reader in `reads.rs`, and add the state that fills it to [`states`].

use super::*;
use crate::holds::bucket::Bucket;
use crate::holds::collapse::ReferredHold;
use crate::holds::hold::replace::Predecessor;
use crate::shop::cancellation::{CalledOff, ReturnedInBulk};
use crate::tests::orders::cover::check_cover;

impl Twins {
    pub(super) fn compare_fields(&self) {
        self.agree("timers and duties", derived_of_shard);
        self.agree("partly covered shelves", check_cover);
        for (key, _) in self.running.items.iter() {
            self.agree(key, |it| it.items.get(&key).map(derived_of_item));
        }
        // A deleted hall keeps the seats of its erased holds until a load. Nothing reads them.
        let is_read =
            |it: &&Bucket| it.hall.is_none() || self.running.live_item(it.key.item_ref()).is_some();
        for key in self.running.buckets.values().filter(is_read).map(|bucket| bucket.key) {
            self.agree(key, |it| it.buckets.get(&key).map(derived_of_bucket));
        }
    }
}

fn derived_of_shard(ledger: &Ledger) -> impl PartialEq + std::fmt::Debug {
    let Ledger {
        // Stored. `draws` also derives each draw's numbering, which `reads.rs` compares.
        items: _,
        buckets: _,
        next_item: _,
        draws: _,
        links: _,
        roster: _,
        schema: _,
        recoveries: _,
        revisions: _,
        rules_version: _,
        last_change: _,
        calendar_offset: _,
        limits: _,
        home_rule: _,
        access: _,
        webhooks: _,
        volumes: _,
        // Derived.
        names,
        meta_digest_share,
        context,
    } = ledger;
    let LedgerContext {
        // Stored, or fixed for the cluster.
        shard: _,
        settings: _,
        hasher: _,
        now: _,
        index: _,
        // Derived, and compared by their readers.
        digest: _,
        totals: _,
        waiting: _,
        shipping: _,
        claims: _,
        buyers: _,
        // Derived.
        calendar_offset_ms,
        references,
        due,
        forget,
        carts,
        unsettled,
        items_with_duties,
        paused_items,
        window_events,
        sweeps_left,
        retains_sales_alone,
        // Counted since the load.
        pages: _,
        expired: _,
        placed_in_runs: _,
        spread_changes: _,
        // Of one entry only, or a switch.
        changed_pools: _,
        touched_buckets: _,
        touched_items: _,
        erased_lines: _,
        shares_watermarks: _,
        may_have_cancelled_items: _,
        budget: _,
        swept: _,
        unanswered: _,
        prefetched: _,
        slot_order: _,
        events: _,
        one_by_one: _,
        scratch: _,
        // Set only offline.
    } = context;
    let carts = (references, names.order_books(), Vec::from_iter(carts.owing.keys()));
    let timers = (calendar_offset_ms, due, forget, window_events, sweeps_left, retains_sales_alone);
    let items = (Vec::from_iter(names.values()), items_with_duties, paused_items);
    (items, meta_digest_share, carts, timers, unsettled)
}

fn derived_of_item(item: &StoredItem) -> impl PartialEq + std::fmt::Debug {
    let StoredItem {
        // Stored, or of one entry only.
        record: _,
        adjustments: _,
        touched: _,
        // Derived.
        rules,
        keys,
        digest_share,
        window_event_at,
    } = item;
    (rules, Vec::from_iter(keys.iter()), digest_share, window_event_at)
}

fn derived_of_bucket(bucket: &Bucket) -> impl PartialEq + std::fmt::Debug {
    let Bucket {
        // Stored.
        key: _,
        region: _,
        place: _,
        shelf: _,
        must_tell_orders: _,
        shares_shelf: _,
        reports_parcels: _,
        // Derived. The slots' indexes of keys, buyers and deadlines are compared by their readers.
        stock,
        is_book,
        is_pooled,
        tenant_hash,
        hall,
        holds,
        digest_share,
        counted_available,
        // Only saves work, or is of one entry only.
        has_quoted_keys: _,
        has_claim_queue: _,
        tracked_epoch: _,
        marked_epoch: _,
        fault: _,
        touched: _,
    } = bucket;
    let hall = hall.as_ref().map(|hall| (hall.size(), hall.taken(), hall.blocked()));
    let counts = (
        holds.counts.held,
        holds.counts.sold,
        holds.counts.ended,
        holds.counts.retained,
        holds.shipped,
    );
    let hours = [&holds.generations, &holds.sales, &holds.unshipped, &holds.unfinished]
        .map(|hours| Vec::from_iter(hours.iter()));
    let timers =
        (Vec::from_iter(holds.due_order.keys()), holds.forget_at, holds.kept_until.to_tree());
    let slots = 0..several_shards().slots;
    let counts = (counts, Vec::from_iter(slots.map(|slot| holds.slots.next_sequence(slot))));
    (
        stock.derived(),
        (is_book, is_pooled, tenant_hash),
        hall,
        counts,
        hours,
        timers,
        digest_share,
        counted_available,
    )
}

/// Returns the states that the histories must reach, and whether this ledger is in each.
pub(super) fn states(ledger: &Ledger) -> Vec<(&'static str, bool)> {
    let Ledger { context, .. } = ledger;
    let (shard, now) = (context.shard, context.now.0);
    let duties = ledger.next_duties(DutyCursor::default(), 100).0;
    let duty = |is: fn(&Duty) -> bool| duties.iter().any(is);
    let bucket = |is: &dyn Fn(&Bucket) -> bool| ledger.buckets.values().any(is);
    let item = |is: fn(&StoredItem) -> bool| ledger.items.iter().any(|(_, it)| is(it));
    let copy = |is: fn(&StoredItem) -> bool| {
        ledger.items.iter().any(|(key, it)| key.home != shard && !it.record.retired && is(it))
    };
    let local = |is: fn(&Bucket) -> bool| {
        let items = ledger.items.iter().filter(|(_, it)| it.settings().has_local_regions());
        items.flat_map(|(key, _)| ledger.buckets_of(key.to_owned())).any(is)
    };
    vec![
        ("a moved calendar", context.calendar_offset_ms != 0),
        ("holds on a copy", bucket(&|it| it.key.home != shard && it.stock.held() > 0)),
        ("sales on a copy", bucket(&|it| it.key.home != shard && it.stock.sold() > 0)),
        ("a due hold", context.due.first().is_some_and(|first| first.0 <= now)),
        ("an unfinished clean-up", context.forget.first().is_some_and(|first| first.0 <= now)),
        ("sales without receipts", bucket(&|it| !it.holds.sales.is_empty())),
        ("forgotten sales", bucket(&|it| it.stock.sold_forgotten() > 0)),
        ("shipped units", bucket(&|it| it.holds.shipped > 0)),
        ("a parcel that came back", bucket(&|it| it.records().any(|(_, it)| it.came_back() > 0))),
        ("a sale that is kept for a retry", bucket(&|it| !it.holds.kept_until.is_empty())),
        ("a retention on a copy", copy(|it| it.settings().sold_retention_ms.is_some())),
        ("a short item", bucket(&|it| it.stock.excess() > 0)),
        (
            "a kept pre-order",
            bucket(&|it| it.records().any(|(_, sale)| sale.compacted && it.has_on_shelf(&sale))),
        ),
        ("quoted keys", bucket(&|it| it.has_quoted_keys)),
        ("a limit on a copy", copy(|it| it.rules.limit.is_some())),
        ("a sale window on a copy", copy(|it| it.window_event_at.is_some())),
        ("a draw on a copy", copy(|it| it.draw_rules().is_some())),
        ("a manual transfer from a copy", copy(|it| !it.keys.is_empty())),
        ("an added region", item(|it| it.record.regions.len() > 2)),
        ("sales in a local region", local(|it| it.key.bucket.0 > 0 && it.stock.sold() > 0)),
        ("a shelf of local regions", local(Bucket::is_tracked)),
        ("a floor on a copy", bucket(&|it| it.key.home != shard && it.stock.floor() > 0)),
        ("stock in transit from a copy", context.unsettled.iter().any(|it| it.home != shard)),
        ("a copy that is behind", duty(|it| matches!(it, Duty::Configure { .. }))),
        ("a dormant bucket with stock", duty(|it| matches!(it, Duty::Drain(_)))),
        (
            "a referred hold",
            bucket(&|it| it.records().any(|(_, it)| it.parts.has::<ReferredHold>())),
        ),
        ("a reported parcel", bucket(&|it| it.reports_parcels)),
        ("a buyer's filed units", bucket(&Bucket::has_filed_units)),
        ("a reported write-off", bucket(&|it| it.stock.reports().any(|(_, units)| units > 0))),
        ("a lowering", duty(|it| matches!(it, Duty::Lower { .. }))),
        ("a deletion", duty(|it| matches!(it, Duty::Delete { .. }))),
        ("a copy to erase", duty(|it| matches!(it, Duty::Erase { .. }))),
        ("an erased copy", item(|it| it.record.retired && it.record.home.is_none())),
        ("adjustments", item(|it| it.record.layout.len() == 1 && !it.adjustments.is_empty())),
        ("a paused item", item(|it| it.record.mode == Mode::Paused)),
        ("holds of a cancelled item", duty(|it| matches!(it, Duty::CallOff { .. }))),
        (
            "a called-off hold",
            bucket(&|it| it.records().any(|(_, it)| it.parts.has::<CalledOff>())),
        ),
        (
            "a return in bulk",
            bucket(&|it| it.records().any(|(_, it)| it.parts.has::<ReturnedInBulk>())),
        ),
        ("a tenant's removal", ledger.access().removals().next().is_some()),
        ("a broken invariant", ledger.figures().invariant_broken > 0),
        ("held seats", bucket(&|it| it.hall.is_some() && it.stock.held() > 0)),
        ("sold seats", bucket(&|it| it.hall.is_some() && it.stock.sold() > 0)),
        ("blocked seats", bucket(&|it| it.hall.is_some() && it.stock.has_earmark())),
        ("a successor", bucket(&|it| it.records().any(|(_, it)| it.parts.has::<Predecessor>()))),
        (
            "seats on request",
            bucket(&|it| it.hall.as_ref().is_some_and(|it| it.free_on_request() > Some(0))),
        ),
        ("an unfinished cart or line", bucket(&|it| it.unfinished_records() > 0)),
        ("a cart's debt on a copy", context.carts.owing.keys().any(|at| at.bucket.home != shard)),
        ("a bundle", item(StoredItem::is_bundle)),
        ("an owed return", ledger.owing_carts(None).any(|it| it.1.owed_returns().is_some())),
        ("several waiting holds", ledger.waiting_figures().totals.holds > 1),
        ("earlier offers", ledger.waiting_figures().offers > 0),
        ("a draw's value", ledger.draws_after(None).next().is_some()),
        ("a linked item", !ledger.linked_items().is_empty()),
        ("another retention", ledger.sold_retention_ms() != context.settings.sold_retention_ms),
        ("a token", ledger.access().tokens().next().is_some()),
        ("a tenant's limit", ledger.access().tenants().values().any(|it| it.holds.is_some())),
        ("an audit log", ledger.access().actions().next().is_some()),
        ("a webhook", ledger.webhooks().next().is_some()),
        ("a roster", !ledger.roster().nodes.is_empty()),
        ("an upgrade", ledger.schema() > SchemaVersion::FIRST),
        ("a recovery", !ledger.recoveries.get().is_empty()),
    ]
}
