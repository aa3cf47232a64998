//! The fast path for a run of placements with the same item, region and lifetime.
//!
//! Shared terms are looked up once, and the bucket's counters are updated once. State and answers
//! are the same as with `command/place.rs`. The fast path only grants: a placement with a known
//! key, an exceeded limit or too little stock falls back to the general path.

use std::sync::Arc;

use crate::context::LedgerContext;
use crate::format::page::{PageId, PageKind};
use crate::holds::bucket::{Bucket, Contribution, HOUR_MS, PlaceInRegion};
use crate::holds::hold::buyer_limit::check_limit;
use crate::holds::hold::grant::new_hold;
use crate::holds::hold::id::Tagger;
use crate::holds::key::hashes::{KeyHashes, buyer_in_region, owner_position};
use crate::holds::record::encoding::RecordTemplate;
use crate::planted::{Fault, planted};
use crate::stock::shift;
use crate::{
    Answer, BucketRef, Commands, Demand, HoldId, HoldTerms, Ledger, PREFETCH_MAX, PlaceRef, Placed,
    Precheck, Prefetched, QUANTITY_MAX, Rule, UnixMs, validate,
};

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
        template.encode((self.key, self.buyer, self.reference), self.quantity, out);
    }

    /// Rebuilds the placement, taking the shared fields from `first`.
    fn place(&self, first: &PlaceRef<'a>) -> PlaceRef<'a> {
        let RunMember { key, buyer, reference, quantity, .. } = *self;
        PlaceRef { key, buyer, reference, quantity, ..*first }
    }
}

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

#[doc(hidden)]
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
        while at < batch.count() {
            let until = at.saturating_add(RUN_MAX).min(batch.count());
            self.hash_all((at..until).map(|at| batch.placing(at)), &mut prefetched);
            let mut prefetched = &prefetched[..];
            while at < until {
                let sold = self.place_run(batch, at, prefetched, &mut members, answers);
                (at, prefetched) = (at.saturating_add(sold), &prefetched[sold..]);
                let Some((own, rest)) = prefetched.split_first() else { break };
                if let Some(place) = batch.placing(at) {
                    if at >= warm_until && sold == 0 && !rest.is_empty() {
                        warm_until = at.saturating_add(PREFETCH_MAX);
                        let ahead = (at..warm_until).zip(prefetched);
                        self.prefetch_items(ahead.filter_map(|(at, own)| {
                            Some((batch.placing(at)?.name, own.0.as_ref()?))
                        }));
                    }
                    let hashes = own.0.unwrap_or_else(|| self.hashes(place.buyer, place.key));
                    let answer = self.place(place, hashes);
                    answers.push(self.settled(answer));
                } else if let Some(command) = batch.other(at) {
                    let answer = command.execute(self);
                    answers.push(self.settled(answer));
                }
                (at, prefetched) = (at.saturating_add(1), rest);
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
        let second = prefetched.get(1).and_then(|_| batch.placing(from.saturating_add(1)));
        let first = batch.placing(from).filter(|first| is_run(first, second));
        let Some(mut run) = first.and_then(|first| self.start_run(first)) else { return 0 };
        let Ledger { buckets, context, .. } = self;
        let Some(bucket) = buckets.get_mut(&run.bucket) else { return 0 };
        let mut slot_order = std::mem::take(&mut context.slot_order);
        slot_order.clear();
        members.clear();
        let mut units = run.available;
        for ((place, prefetched), at) in
            (from..).map(|at| batch.placing(at)).zip(prefetched).zip(0_u16..)
        {
            let place = place.filter(|place| run.accepts(place));
            let Some((place, hashes)) = place.zip(prefetched.0) else { break };
            let Some(left) = units.checked_sub(place.quantity) else { break };
            units = left;
            slot_order.push(hashes.slot, at);
            members.push(RunMember::of(place, hashes));
        }
        let begin = answers.reserve(slot_order.len());
        let mut deferred_slot = None;
        let mut later = Vec::new();
        for some in slot_order.by_slot(context.settings.slots).chunks(PREFETCH_MAX) {
            let some = || some.iter().map(|(_, at)| (usize::from(*at), &members[usize::from(*at)]));
            bucket.prefetch(some().map(|(_, member)| &member.hashes));
            for (at, member) in some() {
                let slot = member.hashes.slot;
                let is_deferred = deferred_slot == Some(slot);
                let sold =
                    if is_deferred { None } else { bucket.place_in_run(&mut run, member, context) };
                match sold {
                    Some(sequence) => {
                        let placed = || Answer::Placed(run.placed(slot, sequence));
                        answers.put(begin.saturating_add(at), placed);
                    }
                    None => {
                        deferred_slot = Some(slot);
                        later.push(at);
                    }
                }
            }
        }
        if run.holds > 0 {
            bucket.add_run_totals(&run, context);
            context.placed_in_runs = context.placed_in_runs.saturating_add(run.holds);
        }
        let count = slot_order.len();
        context.slot_order = slot_order;
        for at in later {
            let member = &members[at];
            let answer = self.place(member.place(&run.first), member.hashes);
            answers.put(begin.saturating_add(at), || answer);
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
            prechecks.push(place.map(|place| {
                if !run.as_ref().is_some_and(|(run, _)| run.accepts(&place)) {
                    let second = places.peek().and_then(|(second, _)| *second);
                    let opened = if is_run(&place, second) { self.start_run(place) } else { None };
                    let bucket = opened.as_ref().and_then(|run| self.buckets.get(&run.bucket));
                    run = opened.zip(bucket);
                }
                let member = prefetched.0.map(|hashes| RunMember::of(place, hashes));
                let demand = run
                    .as_ref()
                    .zip(member.as_ref())
                    .and_then(|((run, bucket), member)| self.demand_at(run, bucket, member));
                demand.map_or_else(|| self.precheck_place(place, *prefetched), Precheck::Admit)
            }));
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
        let left = bucket.allowance(run, member, &self.context)?;
        let name = |buyer| {
            let secret = &self.context.settings.tag_key;
            let key = run.bucket.item;
            buyer_in_region(secret, key, run.id.region, buyer)
        };
        let buyer = left.and_then(|left| Some((name(buyer?), left)));
        Some(Demand { bucket: Some(run.bucket), quantity, free: run.free, buyer })
    }

    /// Starts a run of placements like `first`. Returns `None` if they need the general path.
    fn start_run<'a>(&self, first: PlaceRef<'a>) -> Option<PlacementRun<'a>> {
        let (key, item) = self.item_named(first.name).ok().filter(|it| !it.1.is_collapsed())?;
        let region = item.region(first.region)?;
        let mut buckets = self.buckets_of(key).filter(|it| it.region == region.ordinal);
        let (bucket, None) = (buckets.next()?, buckets.next()) else { return None };
        self.check_on_sale(item, region.ordinal).ok()?;
        if !planted(Fault::RunSkipsWindow) {
            self.check_sale_window(item).ok()?;
        }
        let ttl_ms = first.ttl_ms.unwrap_or(item.rules.hold.ttl_ms);
        // The general path sets the retention timer for the first hold, and handles earmarks,
        // pledges, waiting lists, named units and bundles.
        if !(1..=item.rules.hold.ttl_ms_max).contains(&ttl_ms)
            || bucket.holds.generations.is_empty()
            || bucket.stock.has_earmark()
            || bucket.stock.pledged() > 0
            || (bucket.stock.excess() > 0 && !planted(Fault::RunSellsExcess))
            || bucket.hall.is_some()
            || (item.is_bundle() && !planted(Fault::RunSkipsParts))
            || (self.context.waiting.has(bucket.key) && !planted(Fault::RunPassesList))
        {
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
                || (item.draw_rules().is_some() && !planted(Fault::RunNeedsNoBuyer)),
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
            && (region, ttl_ms) == (self.first.region, self.first.ttl_ms)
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
    /// The inner value is the buyer's remaining allowance, if the item has a limit.
    fn allowance(
        &self,
        run: &PlacementRun<'_>,
        member: &RunMember<'_>,
        context: &LedgerContext,
    ) -> Option<Option<u64>> {
        let RunMember { buyer, key, quantity, hashes, .. } = *member;
        let PlaceInRegion { position, buckets } = self.place;
        let owner = buyer.unwrap_or(key);
        let is_own =
            buckets <= 1 || owner_position(self.key.item, self.region, owner, buckets) == position;
        if !is_own || quantity > run.available || (run.buyer_required && buyer.is_none()) {
            return None;
        }
        let records = self.slot(hashes.slot);
        if records.is_some_and(|records| records.find(hashes.fragment, buyer, key).is_some())
            || self.find_respelled(buyer, key, context).is_some()
        {
            return None;
        }
        let Some(limit) = run.limit else { return Some(None) };
        let buyer = hashes.buyer.zip(buyer).zip(records);
        let usage = buyer.map(|((hash, buyer), records)| records.usage(hash, buyer, context.now.0));
        check_limit(limit, usage.unwrap_or_default(), quantity).ok().map(Some)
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
        if let Some(buyer) = buyer.filter(|_| records.is_small()) {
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
