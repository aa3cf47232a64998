//! Placements in a row: what one entry sells from one bucket on the same terms.
//!
//! A sale's entries are made of placements that differ in buyer, key and quantity only. What they
//! share is found once, and the bucket's counters take their sum. Promises: the ledger and the
//! answers are those of placing them one by one (`hold/grant.rs`). It takes only what is granted without
//! a doubt: at anything else, a known key, a limit, too few units, the row ends, and that placement
//! goes the general way.

use std::sync::Arc;

use crate::ledger::books::Books;
use crate::ledger::bucket::{Bucket, HOUR_MS, Weight, shift};
use crate::ledger::hold::grant::new_hold;
use crate::ledger::hold::id::Tagger;
use crate::ledger::key::hashes::{Trace, buyer_in_region, place_of};
use crate::ledger::page::{Kind, PageId};
use crate::ledger::record::encoding::Mould;
use crate::ledger::{
    Answer, BucketRef, Commands, Demand, Foreseen, HoldId, HoldTerms, LOOKED_AT_MAX, Ledger,
    PlaceRef, Placed, QUANTITY_MAX, Seen, UnixMs, validate,
};

/// So many commands are looked at for rows at once.
const ROW_MAX: usize = 1_024;

/// The answers to an entry's commands, in their order. Kept only where somebody waits for them.
#[derive(Debug)]
pub(crate) struct Answers(Option<Vec<Answer>>);

impl Answers {
    /// Keeps answers, of which so many will come.
    pub(crate) fn kept(count: usize) -> Answers {
        Answers(Some(Vec::with_capacity(count)))
    }

    /// Drops answers.
    pub(crate) fn dropped() -> Answers {
        Answers(None)
    }

    /// Adds the next answer.
    pub(crate) fn push(&mut self, answer: Answer) {
        if let Some(all) = &mut self.0 {
            all.push(answer);
        }
    }

    /// Makes room for the next answers, which come in any order; returns the place of the first.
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

    /// Returns the answers.
    pub(crate) fn take(self) -> Vec<Answer> {
        self.0.unwrap_or_default()
    }
}

/// What a placement of a row says for itself.
#[derive(Debug)]
pub(crate) struct Line<'a> {
    key: &'a str,
    buyer: Option<&'a str>,
    reference: Option<&'a str>,
    quantity: u64,
    trace: Trace,
}

impl<'a> Line<'a> {
    fn of(place: PlaceRef<'a>, trace: Trace) -> Line<'a> {
        let PlaceRef { buyer, key, quantity, reference, .. } = place;
        Line { key, buyer, reference, quantity, trace }
    }

    /// The bytes of the hold that it makes.
    fn encode(&self, mould: &Mould, out: &mut Vec<u8>) {
        mould.encode((self.key, self.buyer, self.reference), self.quantity, out);
    }

    /// The placement, with what it shares with the first of its row.
    fn place(&self, first: &PlaceRef<'a>) -> PlaceRef<'a> {
        let Line { key, buyer, reference, quantity, .. } = *self;
        PlaceRef { key, buyer, reference, quantity, ..*first }
    }
}

/// What the placements of a row share.
struct Till<'a> {
    /// The first of them.
    first: PlaceRef<'a>,
    bucket: BucketRef,
    /// The buyer's limit.
    limit: Option<u64>,
    buyer_required: bool,
    mould: Mould,
    /// An id of it: slot, sequence and tag are each one's own.
    id: HoldId,
    /// What all are answered.
    terms: Arc<HoldTerms>,
    tagger: Tagger,
    /// Units that the bucket has without a sweep.
    available: u64,
    /// Those and what is due.
    free: u64,
    /// Units and holds that were sold.
    sold: (u64, u64),
}

impl Ledger {
    /// Takes the commands of an entry: placements in rows, where they make any, and everything else
    /// one by one.
    pub(in crate::ledger) fn take_all(&mut self, batch: &impl Commands, answers: &mut Answers) {
        let mut seen = std::mem::take(&mut self.books.seen);
        let mut lines = Vec::with_capacity(batch.count().min(ROW_MAX));
        let mut at = 0;
        while at < batch.count() {
            let until = at.saturating_add(ROW_MAX).min(batch.count());
            self.trace_all((at..until).map(|at| batch.placing(at)), &mut seen);
            let mut seen = &seen[..];
            while at < until {
                let sold = self.sell_row(batch, at, seen, &mut lines, answers);
                (at, seen) = (at.saturating_add(sold), &seen[sold..]);
                let Some((own, rest)) = seen.split_first() else { break };
                if let Some(place) = batch.placing(at) {
                    answers.push(self.place_seen(place, own));
                } else if let Some(command) = batch.other(at) {
                    answers.push(self.command(command));
                }
                (at, seen) = (at.saturating_add(1), rest);
            }
        }
        self.books.seen = seen;
    }

    /// Places those from `from` on that make a row, and answers them; returns how many. Only those
    /// are looked at that have a part in `seen`.
    ///
    /// What they change of the ledger lies with their buyers' slots, so they are taken slot by
    /// slot: each slot's memory is asked for once, not for every placement anew. Within a slot they
    /// keep their order. From the first doubt in a slot on, its placements are judged one by one,
    /// after the others: units are there for all, so that nothing else is between slots.
    fn sell_row<'a>(
        &mut self,
        batch: &'a impl Commands,
        from: usize,
        seen: &[Seen],
        lines: &mut Vec<Line<'a>>,
        answers: &mut Answers,
    ) -> usize {
        #[cfg(test)]
        if self.books.one_by_one {
            return 0;
        }
        let first = batch.placing(from);
        let Some(mut till) = first.and_then(|first| self.open_till(first)) else { return 0 };
        let Ledger { buckets, books, .. } = self;
        let Some(bucket) = buckets.get_mut(&till.bucket) else { return 0 };
        let mut row = std::mem::take(&mut books.row);
        row.clear();
        lines.clear();
        let mut units = till.available;
        for ((place, seen), at) in (from..).map(|at| batch.placing(at)).zip(seen).zip(0_u16..) {
            let place = place.filter(|place| till.serves(place));
            let Some((place, trace)) = place.zip(seen.0) else { break };
            let Some(left) = units.checked_sub(place.quantity) else { break };
            units = left;
            row.push(trace.slot, at);
            lines.push(Line::of(place, trace));
        }
        let begin = answers.reserve(row.len());
        let mut doubtful = None;
        let mut later = Vec::new();
        for some in row.by_slot(books.settings.slots).chunks(LOOKED_AT_MAX) {
            let some = || some.iter().map(|(_, at)| (usize::from(*at), &lines[usize::from(*at)]));
            bucket.glance_at(|| some().map(|(_, line)| &line.trace));
            for (at, line) in some() {
                let slot = line.trace.slot;
                let is_doubtful = doubtful == Some(slot);
                let sold = if is_doubtful { None } else { bucket.sell(&mut till, line, books) };
                match sold {
                    Some(sequence) => {
                        let placed = || Answer::Placed(till.placed(slot, sequence));
                        answers.put(begin.saturating_add(at), placed);
                    }
                    None => {
                        doubtful = Some(slot);
                        later.push(at);
                    }
                }
            }
        }
        if till.sold.1 > 0 {
            bucket.take_sum(&till, books);
        }
        let count = row.len();
        books.row = row;
        for at in later {
            let line = &lines[at];
            let answer = self.place(line.place(&till.first), line.trace);
            answers.put(begin.saturating_add(at), || answer);
        }
        count
    }

    /// Places a hold, or says why not, by what was seen of it.
    fn place_seen(&mut self, place: PlaceRef<'_>, seen: &Seen) -> Answer {
        self.place(place, seen.0.unwrap_or_else(|| self.trace(place.buyer, place.key)))
    }

    /// As [`Ledger::foresee`], of placements that stand in a row, with what was looked at of each:
    /// `foreseen` has a part for each afterwards. What is no placement is `None`.
    pub fn foresee_all<'a>(
        &self,
        places: impl Iterator<Item = Option<PlaceRef<'a>>>,
        seen: &[Seen],
        foreseen: &mut Vec<Option<Foreseen>>,
    ) {
        foreseen.clear();
        let mut till: Option<(Till<'a>, &Bucket)> = None;
        for (place, seen) in places.zip(seen) {
            foreseen.push(place.map(|place| {
                if !till.as_ref().is_some_and(|(till, _)| till.serves(&place)) {
                    let opened = self.open_till(place);
                    let bucket = opened.as_ref().and_then(|till| self.buckets.get(&till.bucket));
                    till = opened.zip(bucket);
                }
                let line = seen.0.map(|trace| Line::of(place, trace));
                let demand = till
                    .as_ref()
                    .zip(line.as_ref())
                    .and_then(|((till, bucket), line)| self.demand_at(till, bucket, line));
                demand.map_or_else(|| self.foresee_place(place, *seen), Foreseen::Admit)
            }));
        }
    }

    /// What a placement would take that is granted without a doubt.
    fn demand_at(&self, till: &Till<'_>, bucket: &Bucket, line: &Line<'_>) -> Option<Demand> {
        let Line { buyer, quantity, .. } = *line;
        let left = bucket.allowance(till, line, &self.books)?;
        let name = |buyer| {
            let (secret, key) = (&self.books.settings.tag_key, till.bucket.item);
            buyer_in_region(secret, key, till.id.region, buyer)
        };
        let buyer = left.and_then(|left| Some((name(buyer?), left)));
        Some(Demand { bucket: Some(till.bucket), quantity, free: till.free, buyer })
    }

    /// Opens a till for placements like this one; `None` when they have to be judged one by one.
    fn open_till<'a>(&self, first: PlaceRef<'a>) -> Option<Till<'a>> {
        let (key, item) = self.item_named(first.name).ok()?;
        let region = item.region(first.region)?;
        let mut buckets = self.buckets_of(key).filter(|it| it.stock.region == region.ordinal);
        let (bucket, None) = (buckets.next()?, buckets.next()) else { return None };
        self.granting(item, region.ordinal).and_then(|()| self.selling(item)).ok()?;
        let ttl_ms = first.ttl_ms.unwrap_or(item.rules.ttl_ms());
        // The first hold of all makes an appointment for forgetting; an earmark may be in the way.
        if !(1..=item.rules.ttl_ms_max()).contains(&ttl_ms)
            || bucket.generations.is_empty()
            || bucket.earmark > 0
        {
            return None;
        }
        let UnixMs(now) = self.books.now;
        let hold = new_hold(first, item, &self.books);
        let id = self.id_of(bucket, 0, 0, now);
        Some(Till {
            first,
            bucket: bucket.key,
            limit: item.rules.limit,
            buyer_required: item.record.definition.buyer_required(),
            mould: Mould::of(&hold),
            id,
            terms: self.hold_terms(item, region.ordinal, hold.expires_at),
            tagger: Tagger::new(&id, &self.books.settings.tag_key, self.recoveries.before(now)),
            available: bucket.stock.available,
            free: bucket.free(now),
            sold: (0, 0),
        })
    }
}

impl Till<'_> {
    /// Whether a placement asks for the same, of this till, by the rules.
    #[inline]
    fn serves(&self, place: &PlaceRef<'_>) -> bool {
        let PlaceRef { name, region, buyer, key, quantity, ttl_ms, reference } = *place;
        name.is(&self.first.name)
            && (region, ttl_ms) == (self.first.region, self.first.ttl_ms)
            && buyer.is_none_or(validate::is_wide_name)
            && validate::is_key(key)
            && !key.starts_with('"')
            && (1..=QUANTITY_MAX).contains(&quantity)
            && validate::reference("reference", reference).is_ok()
    }

    /// The answer to a placement that made a hold.
    fn placed(&self, slot: u16, sequence: u64) -> Placed {
        let tag = self.tagger.tag(slot, sequence);
        let id = HoldId { slot, sequence, tag, ..self.id };
        Placed { id, terms: Arc::clone(&self.terms) }
    }
}

impl Bucket {
    /// How many units the buyer may have, if there is a limit, when this is a buyer of its own who
    /// has no receipt under that key yet and may have as many as he asks for, and they are there.
    fn allowance(&self, till: &Till<'_>, line: &Line<'_>, books: &Books) -> Option<Option<u64>> {
        let Line { buyer, key, quantity, trace, .. } = *line;
        let ((at, places), owner) = (self.stock.place, buyer.unwrap_or(key));
        let is_own = places <= 1 || place_of(self.key.item, self.stock.region, owner, places) == at;
        if !is_own || quantity > till.available || (till.buyer_required && buyer.is_none()) {
            return None;
        }
        let records = self.slot(trace.slot);
        if records.is_some_and(|records| records.find(trace.fragment, buyer, key).is_some())
            || self.find_respelled(buyer, key, books).is_some()
        {
            return None;
        }
        let Some(limit) = till.limit else { return Some(None) };
        let buyer = trace.buyer.zip(buyer).zip(records);
        let usage = buyer.map(|((hash, buyer), records)| records.usage(hash, buyer, books.now.0));
        let (held, sold) = usage.unwrap_or_default();
        let left = limit.saturating_sub(held.saturating_add(sold));
        (quantity <= left).then_some(Some(left))
    }

    /// Sells what [`Bucket::allowance`] allows and returns the hold's sequence. The counters wait
    /// for [`Bucket::take_sum`].
    fn sell(&mut self, till: &mut Till<'_>, line: &Line<'_>, books: &mut Books) -> Option<u64> {
        self.allowance(till, line, books)?;
        let Trace { slot, fragment, buyer, .. } = line.trace;
        let sequence = self.slots.get_mut(usize::from(slot))?.get_or_insert_default().next;
        self.touch(books);
        self.mark(slot, sequence, books);
        let name = PageId::of_bucket(Kind::Records, self.key, slot, sequence);
        let hashed = books.hash(name, |out| line.encode(&till.mould, out));
        books.digest.exchange(0, hashed);
        let records = self.slots.get_mut(usize::from(slot))?.as_mut()?;
        records.append(sequence, books.hashed());
        records.index.insert(fragment, sequence);
        let weight = Weight::of_hold(line.quantity, till.terms.expires_at.0);
        self.follow(slot, sequence, buyer, Weight::default(), weight, books);
        till.available = till.available.saturating_sub(line.quantity);
        till.sold.0 = till.sold.0.saturating_add(line.quantity);
        till.sold.1 = till.sold.1.saturating_add(1);
        Some(sequence)
    }

    /// Takes the sum of what was sold into the counters.
    fn take_sum(&mut self, till: &Till<'_>, books: &Books) {
        let (units, holds) = till.sold;
        let Bucket { stock, fault, counts, .. } = self;
        shift(&mut stock.available, 0, units, fault);
        shift(&mut stock.held, units, 0, fault);
        shift(&mut counts.held, holds, 0, fault);
        self.deadlines.add(till.terms.expires_at.0, units);
        let placed = self.generations.entry(books.now.0 / HOUR_MS).or_default();
        *placed = placed.saturating_add(holds);
    }
}
