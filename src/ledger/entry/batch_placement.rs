//! The fast path for a run of placements with the same item, region and lifetime.
//!
//! Shared terms are looked up once, and the bucket's counters are updated once. State and answers
//! are the same as with `command/place.rs`. The fast path only grants: a placement with a known
//! key, an exceeded limit or too little stock falls back to the general path.

use std::sync::Arc;

use super::slot_order::RunPosition;
use crate::context::LedgerContext;
use crate::format::page::{PageId, PageKind};
use crate::holds::bucket::{Bucket, Contribution, HOUR_MS, PlaceInRegion};
use crate::holds::hold::buyer_limit::{BuyerUnits, check_limit};
use crate::holds::hold::grant::new_hold;
use crate::holds::hold::id::Tagger;
use crate::holds::item::StoredItem;
use crate::holds::key::hashes::{KeyHashes, buyer_in_region, owner_position};
use crate::holds::record::encoding::RecordTemplate;
use crate::stock::shift;
use crate::{
    Answer, BucketRef, Commands, Demand, HoldId, HoldTerms, Ledger, PREFETCH_MAX, PlaceRef, Placed,
    Precheck, Prefetched, QUANTITY_MAX, Rule, Scope, UnixMs, validate,
};

/// The most placements in one run. An index into a run must fit a `u16`.
const RUN_MAX: usize = 1_024;

/// Collects an entry's answers in order, or discards them if no caller waits.
#[derive(Debug)]
pub(crate) struct AnswerSink(Option<Vec<Answer>>);

impl AnswerSink {
    pub(crate) fn kept(count: usize) -> AnswerSink {
        AnswerSink(Some(Vec::with_capacity(count)))
    }

    pub(crate) fn dropped() -> AnswerSink {
        AnswerSink(None)
    }

    pub(crate) fn push(&mut self, answer: Answer) {
        if let Some(all) = &mut self.0 {
            all.push(answer);
        }
    }

    /// Appends `count` placeholders to be filled in any order. Returns the index of the first.
    fn reserve(&mut self, count: usize) -> usize {
        let Some(all) = &mut self.0 else { return 0 };
        let begin = all.len();
        all.resize(begin.saturating_add(count), Answer::Settled);
        begin
    }

    fn put(&mut self, at: usize, answer: impl FnOnce() -> Answer) {
        if let Some(place) = self.0.as_mut().and_then(|all| all.get_mut(at)) {
            *place = answer();
        }
    }

    pub(crate) fn take(self) -> Vec<Answer> {
        self.0.unwrap_or_default()
    }
}

/// The fields that differ between the placements of a run.
#[derive(Debug)]
pub(crate) struct RunMember<'a> {
    key: &'a str,
    buyer: Option<&'a str>,
    reference: Option<&'a str>,
    quantity: u64,
    hashes: KeyHashes,
}

impl<'a> RunMember<'a> {
    fn of(place: PlaceRef<'a>, hashes: KeyHashes) -> RunMember<'a> {
        let PlaceRef { buyer, key, quantity, reference, .. } = place;
        RunMember { key, buyer, reference, quantity, hashes }
    }

    /// Appends the record of the new hold.
    fn encode(&self, template: &RecordTemplate, out: &mut Vec<u8>) {
        template.encode(self.key, self.buyer, self.reference, self.quantity, out);
    }

    /// Rebuilds the placement, taking the shared fields from `first`.
    fn place(&self, first: &PlaceRef<'a>) -> PlaceRef<'a> {
        let RunMember { key, buyer, reference, quantity, .. } = *self;
        PlaceRef { key, buyer, reference, quantity, ..*first }
    }
}

/// The terms that the placements of a run share, and the run's totals.
struct PlacementRun<'a> {
    first: PlaceRef<'a>,
    bucket: BucketRef,
    /// The buyer's limit.
    limit: Option<u64>,
    buyer_required: bool,
    template: RecordTemplate,
    /// The template for ids. Each hold sets slot, sequence and tag.
    id: HoldId,
    terms: Arc<HoldTerms>,
    tagger: Tagger,
    /// Units that the bucket has without a sweep.
    available: u64,
    /// Available plus due units.
    free: u64,
    /// The units and the holds that the run has granted so far.
    units: u64,
    holds: u64,
}

/// The buyer's limit, for a placement that the fast path can grant.
enum Allowance {
    Unlimited,
    /// The units that the buyer may still take.
    Left(u64),
}

impl Ledger {
    /// Returns how many holds the fast path has made since the ledger was loaded.
    pub fn placed_in_runs(&self) -> u64 {
        self.context.placed_in_runs
    }

    /// Applies an entry's commands: placements in runs where possible, all others one by one.
    pub(crate) fn apply_commands(&mut self, batch: &impl Commands, answers: &mut AnswerSink) {
        let mut prefetched = std::mem::take(&mut self.context.prefetched);
        let mut members = Vec::with_capacity(batch.count().min(RUN_MAX));
        let mut at = 0;
        let mut warm_until = 0;
        let mut holds_warm_until = 0;
        while at < batch.count() {
            let until = at.saturating_add(RUN_MAX).min(batch.count());
            self.hash_all((at..until).map(|at| batch.placing(at)), &mut prefetched);
            let mut prefetched = &prefetched[..];
            while at < until {
                let run_length = self.place_run(batch, at, prefetched, &mut members, answers);
                at = at.saturating_add(run_length);
                prefetched = &prefetched[run_length..];
                let Some((Prefetched(hashes), rest)) = prefetched.split_first() else { break };
                if let Some(place) = batch.placing(at) {
                    // Placements that form no run are probably on different items.
                    if at >= warm_until && run_length == 0 && !rest.is_empty() {
                        warm_until = at.saturating_add(PREFETCH_MAX);
                        let ahead = (at..warm_until).zip(prefetched);
                        let ahead = ahead.filter_map(|(at, Prefetched(hashes))| {
                            Some((batch.placing(at)?, hashes.as_ref()?))
                        });
                        self.prefetch_items(ahead.clone().map(|(it, hashes)| (it.name, hashes)));
                        self.prefetch_lines(ahead);
                    }
                    let hashes = hashes.unwrap_or_else(|| self.hashes(place.buyer, place.key));
                    let answer = self.place(place, hashes);
                    answers.push(self.settled(answer));
                } else if let Some(command) = batch.other(at) {
                    if at >= holds_warm_until && !rest.is_empty() {
                        holds_warm_until = at.saturating_add(PREFETCH_MAX);
                        self.prefetch_holds((at..holds_warm_until).filter_map(|at| {
                            let Scope::Hold { hold, .. } = batch.other(at)?.scope() else {
                                return None;
                            };
                            Some(hold)
                        }));
                    }
                    let answer = command.execute(self);
                    answers.push(self.settled(answer));
                }
                at = at.saturating_add(1);
                prefetched = rest;
                self.serve_changed_lists(at);
            }
        }
        self.context.prefetched = prefetched;
    }

    /// Places and answers the run that starts at `from`. Returns its length, which is at most that
    /// of `prefetched`.
    ///
    /// Placements are processed slot by slot for cache locality, keeping their order within a slot.
    /// Once one needs the general path, it and the rest of its slot are deferred to the end.
    /// Reordering is safe because stock suffices for the whole run, and slots share nothing else.
    fn place_run<'a>(
        &mut self,
        batch: &'a impl Commands,
        from: usize,
        prefetched: &[Prefetched],
        members: &mut Vec<RunMember<'a>>,
        answers: &mut AnswerSink,
    ) -> usize {
        if !self.context.takes_shortcuts() {
            return 0;
        }
        if prefetched.len() < 2 {
            return 0;
        }
        let second = batch.placing(from.saturating_add(1));
        let Some(first) = batch.placing(from) else { return 0 };
        if !is_run(&first, second) {
            return 0;
        }
        let Some(mut run) = self.start_run(first) else { return 0 };
        let Ledger { buckets, context, .. } = self;
        let Some(bucket) = buckets.get_mut(&run.bucket) else { return 0 };
        let mut slot_order = std::mem::take(&mut context.slot_order);
        slot_order.clear();
        members.clear();

        // The run ends before the first command with other terms, or for which stock is lacking.
        let mut units_left = run.available;
        for (index, Prefetched(hashes)) in (0_u16..).zip(prefetched) {
            let Some(place) = batch.placing(from.saturating_add(index.into())) else { break };
            if !run.accepts(&place) {
                break;
            }
            let Some(hashes) = *hashes else { break };
            let Some(left) = units_left.checked_sub(place.quantity) else { break };
            units_left = left;
            slot_order.push(hashes.slot, index);
            members.push(RunMember::of(place, hashes));
        }

        let first_answer = answers.reserve(slot_order.len());
        let mut deferred_slot = None;
        let mut deferred = Vec::new();
        for chunk in slot_order.by_slot(context.settings.slots).chunks(PREFETCH_MAX) {
            bucket.prefetch(chunk.iter().map(|it| &members[usize::from(it.index)].hashes));
            for &RunPosition { slot, index } in chunk {
                let index = usize::from(index);
                if deferred_slot != Some(slot)
                    && let Some(sequence) = bucket.place_in_run(&mut run, &members[index], context)
                {
                    let placed = || Answer::Placed(run.placed(slot, sequence));
                    answers.put(first_answer.saturating_add(index), placed);
                } else {
                    deferred_slot = Some(slot);
                    deferred.push(index);
                }
            }
        }
        if run.holds > 0 {
            bucket.add_run_totals(&run, context);
            context.placed_in_runs = context.placed_in_runs.saturating_add(run.holds);
        }
        let count = slot_order.len();
        context.slot_order = slot_order;

        for index in deferred {
            let member = &members[index];
            let answer = self.place(member.place(&run.first), member.hashes);
            answers.put(first_answer.saturating_add(index), || answer);
        }
        count
    }

    /// Like [`Ledger::precheck`] for many placements, with the results of
    /// [`Ledger::prefetch_places`]. Fills `prechecks` with one element per input; `None` stays
    /// `None`.
    pub fn precheck_all<'a>(
        &self,
        places: &[Option<PlaceRef<'a>>],
        prefetched: &[Prefetched],
        prechecks: &mut Vec<Option<Precheck>>,
    ) {
        prechecks.clear();
        let mut run: Option<(PlacementRun<'a>, &Bucket)> = None;
        let mut places = places.iter().copied().zip(prefetched).peekable();
        while let Some((place, prefetched)) = places.next() {
            let Some(place) = place else {
                prechecks.push(None);
                continue;
            };
            let continues_run = run.as_ref().is_some_and(|(run, _)| run.accepts(&place));
            if !continues_run {
                let second = places.peek().and_then(|(second, _)| *second);
                run = None;
                if is_run(&place, second)
                    && let Some(started) = self.start_run(place)
                    && let Some(bucket) = self.buckets.get(&started.bucket)
                {
                    run = Some((started, bucket));
                }
            }
            if let Some((run, bucket)) = &run
                && let Prefetched(Some(hashes)) = *prefetched
                && let Some(demand) = self.demand_at(run, bucket, &RunMember::of(place, hashes))
            {
                prechecks.push(Some(Precheck::Admit(demand)));
            } else {
                prechecks.push(Some(self.precheck_place(place, *prefetched)));
            }
        }
    }

    /// Returns the demand of a placement, if the fast path can grant it.
    fn demand_at(
        &self,
        run: &PlacementRun<'_>,
        bucket: &Bucket,
        member: &RunMember<'_>,
    ) -> Option<Demand> {
        let RunMember { buyer, quantity, .. } = *member;
        let buyer = match bucket.allowance(run, member, &self.context)? {
            Allowance::Unlimited => None,
            Allowance::Left(units) => buyer.map(|buyer| {
                let secret = &self.context.settings.tag_key;
                (buyer_in_region(secret, run.bucket.item, run.id.region, buyer), units)
            }),
        };
        Some(Demand { bucket: Some(run.bucket), quantity, free: run.free, buyer })
    }

    /// Starts a run of placements like `first`. Returns `None` if they need the general path.
    fn start_run<'a>(&self, first: PlaceRef<'a>) -> Option<PlacementRun<'a>> {
        let (key, item) = self.item_named(first.name).ok()?;
        if item.is_collapsed() {
            return None;
        }
        let region = item.region(first.region)?;
        let mut buckets = self.buckets_of(key).filter(|it| it.region == region.ordinal);
        let bucket = buckets.next()?;
        if buckets.next().is_some() {
            return None;
        }
        self.check_on_sale(item, region.ordinal).ok()?;
        self.check_sale_window(item).ok()?;
        self.check_region_is_named(first, item).ok()?;
        let ttl_ms = first.ttl_ms.unwrap_or(item.rules.hold.ttl_ms);
        if !(1..=item.rules.hold.ttl_ms_max).contains(&ttl_ms) {
            return None;
        }
        if self.needs_general_path(item, bucket) {
            return None;
        }
        let UnixMs(now) = self.context.now;
        let mut hold = new_hold(first, item, &self.context);
        if self.follows(Rule::ExtensionsFitRecord) {
            hold.fit_extensions();
        }
        let id = self.id_of(bucket, 0, 0, now);
        Some(PlacementRun {
            first,
            bucket: bucket.key,
            limit: item.rules.limit,
            buyer_required: item.record.definition.terms.buyer_required
                || item.draw_rules().is_some()
                || self.limit_needs_buyer(item),
            template: RecordTemplate::of(&hold),
            id,
            terms: self.hold_terms(item, region.ordinal, hold.expires_at),
            tagger: Tagger::new(&id, &self.context.settings.tag_key, self.recovery_before(now)),
            available: bucket.stock.available(),
            free: bucket.free(now),
            units: 0,
            holds: 0,
        })
    }

    /// Returns whether a placement in this bucket has work that only the general path does.
    #[inline]
    fn needs_general_path(&self, item: &StoredItem, bucket: &Bucket) -> bool {
        // A bucket's first hold sets its retention timer.
        if bucket.holds.generations.is_empty() {
            return true;
        }
        // Some available units are not for sale.
        if bucket.stock.has_earmark() || bucket.stock.pledged() > 0 {
            return true;
        }
        if bucket.stock.excess() > 0 {
            return true;
        }
        // The hold must name its units.
        if bucket.hall.is_some() {
            return true;
        }
        if item.is_bundle() {
            return true;
        }
        // Some of a buyer's sales may no longer count.
        if item.limit_period_ms().is_some() {
            return true;
        }
        // Other buckets have units of the buyer too.
        if bucket.is_pooled && item.rules.limit.is_some() && self.limit_covers_pool(item) {
            return true;
        }
        self.context.waiting.has(bucket.key)
    }
}

/// Returns whether a run is worth its setup: a lone placement is faster on the general path.
fn is_run(first: &PlaceRef<'_>, second: Option<PlaceRef<'_>>) -> bool {
    first.options.is_empty() && second.is_some_and(|second| second.name.is(&first.name))
}

impl PlacementRun<'_> {
    /// Returns whether a placement is valid and has the run's terms.
    #[inline]
    fn accepts(&self, place: &PlaceRef<'_>) -> bool {
        let PlaceRef { name, region, buyer, key, quantity, ttl_ms, reference, options } = *place;
        name.is(&self.first.name)
            && options.is_empty()
            && region == self.first.region
            && ttl_ms == self.first.ttl_ms
            && buyer.is_none_or(validate::is_wide_name)
            && validate::is_key(key)
            && !key.starts_with('"')
            && (1..=QUANTITY_MAX).contains(&quantity)
            && validate::reference("reference", reference).is_ok()
    }

    fn placed(&self, slot: u16, sequence: u64) -> Placed {
        let tag = self.tagger.tag(slot, sequence);
        let id = HoldId { slot, sequence, tag, ..self.id };
        Placed { id, terms: Arc::clone(&self.terms) }
    }
}

impl Bucket {
    /// Returns `Some` if this bucket owns the buyer, the key is new, and stock and limit suffice.
    fn allowance(
        &self,
        run: &PlacementRun<'_>,
        member: &RunMember<'_>,
        context: &LedgerContext,
    ) -> Option<Allowance> {
        let RunMember { buyer, key, quantity, hashes, .. } = *member;
        let PlaceInRegion { position, buckets } = self.place;
        let owner = buyer.unwrap_or(key);
        let is_own =
            buckets <= 1 || owner_position(self.key.item, self.region, owner, buckets) == position;
        if !is_own || quantity > run.available {
            return None;
        }
        if run.buyer_required && buyer.is_none() {
            return None;
        }
        let records = self.slot(hashes.slot);
        if records.is_some_and(|records| records.find(hashes.fragment, buyer, key).is_some()) {
            return None;
        }
        if self.find_respelled(buyer, key, context).is_some() {
            return None;
        }
        let Some(limit) = run.limit else { return Some(Allowance::Unlimited) };
        let mut usage = if let Some(hash) = hashes.buyer
            && let Some(buyer) = buyer
            && let Some(records) = records
        {
            let (held, sold) = records.usage(hash, buyer, context.now.0);
            BuyerUnits { held, sold }
        } else {
            BuyerUnits::NONE
        };
        let filed = buyer.map_or(0, |buyer| self.filed_units_of(self.region, buyer, context));
        usage.sold = usage.sold.saturating_add(filed);
        check_limit(limit, usage, quantity).ok().map(Allowance::Left)
    }

    /// Places a hold if [`Bucket::allowance`] permits, and returns its sequence.
    /// [`Bucket::add_run_totals`] updates the counters later.
    fn place_in_run(
        &mut self,
        run: &mut PlacementRun<'_>,
        member: &RunMember<'_>,
        context: &mut LedgerContext,
    ) -> Option<u64> {
        self.allowance(run, member, context)?;
        let KeyHashes { slot, fragment, buyer, .. } = member.hashes;
        let sequence = self.holds.slots.get_or_new(slot).next;
        self.touch(context);
        self.mark(slot, sequence, context);
        let name = PageId::of_bucket(PageKind::Records, self.key, slot, sequence);
        context.add_to_digest(name, |out| member.encode(&run.template, out));
        let records = self.holds.slots.get_mut(slot)?;
        records.append(sequence, context.last_encoded());
        records.insert_key(fragment, sequence);
        if let Some(buyer) = buyer
            && records.is_small()
        {
            self.list_buyer(slot, buyer, context);
        }
        let contribution = Contribution::of_hold(member.quantity, run.terms.expires_at.0);
        self.update_slot(slot, sequence, buyer, Contribution::default(), contribution, context);
        if let Some(events) = &mut context.events {
            if run.holds == 0 {
                events.begin_run(self.key, &run.template);
            }
            events.placed_in_run((slot, sequence), member.quantity, member.buyer, member.reference);
        }
        run.available = run.available.saturating_sub(member.quantity);
        run.units = run.units.saturating_add(member.quantity);
        run.holds = run.holds.saturating_add(1);
        Some(sequence)
    }

    fn add_run_totals(&mut self, run: &PlacementRun<'_>, context: &LedgerContext) {
        let PlacementRun { units, holds, .. } = *run;
        self.stock.hold(units);
        shift(&mut self.holds.counts.held, holds, 0, &mut self.fault);
        self.holds.deadlines.add(run.terms.expires_at.0, units);
        let placed = self.holds.generations.or_default(context.now.0 / HOUR_MS);
        *placed = placed.saturating_add(holds);
    }
}
