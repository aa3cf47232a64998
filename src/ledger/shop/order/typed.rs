//! The kinds of holds, and an order with its lines. A rule of orders takes an [`OrderRef`], so it
//! cannot be given another kind of hold.

use super::carried::CarriedLine;
use super::change::OrderChanges;
use crate::holds::bucket::Bucket;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::record::HoldRecord;
use crate::holds::record::summary::RecordSummary;
use crate::shop::cart::{BundleLine, CartPart, LinePart, LineRef, line_key};
use crate::{BucketRef, HoldId, Ledger, RecordAddress, Rule, UnixMs};

#[derive(Debug, Clone, Copy)]
pub(crate) enum HoldKind<'a> {
    Single,
    /// A hold with units of its own, and with lines.
    Cart,
    /// A line of this cart or order.
    Line(HoldId),
    /// Also the void of an order's key, which has no lines.
    Order(OrderRef<'a>),
}

/// An order. Its lines are records of their own items.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OrderRef<'a> {
    pub(crate) head: &'a HoldRef<'a>,
}

/// A line or a part, wherever it is.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LineRecord<'a> {
    pub(crate) number: usize,
    pub(crate) id: HoldId,
    pub(crate) record: HoldRecord<'a>,
}

/// A line that the shop has asked for, or a part whose bundle is gone.
#[derive(Debug)]
pub(crate) struct OrderedLine<'a> {
    pub(crate) own: LineRecord<'a>,
    /// Empty unless the line is a bundle.
    pub(crate) parts: Vec<OrderedPart<'a>>,
}

/// A part of a bundle in an order.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OrderedPart<'a> {
    pub(crate) line: LineRecord<'a>,
    /// The part's units in one unit of the bundle.
    pub(crate) each: u64,
}

impl<'a> LineRecord<'a> {
    /// Reads a local line from the ledger, and a distant one from the lines that a command carries.
    fn find(
        ledger: &'a Ledger,
        carried: &'a [CarriedLine],
        number: usize,
        line: &LineRef,
    ) -> Option<LineRecord<'a>> {
        if line.site.shard == ledger.context.shard {
            let hold = ledger.line_hold(line)?;
            return Some(LineRecord { number, id: hold.id(ledger), record: hold.record });
        }
        let carried = carried.iter().find(|carried| carried.number == number)?;
        let record = HoldRecord::decode(&carried.record)?;
        let bucket = carried.id.address().bucket;
        (bucket == line.site.bucket).then_some(LineRecord { number, id: carried.id, record })
    }

    /// Returns the hold with this record, unless the line is distant.
    pub(crate) fn local(&self, ledger: &'a Ledger) -> Option<HoldRef<'a>> {
        let stored = ledger.hold_at(self.id.address())?;
        Some(HoldRef { record: self.record, ..stored })
    }
}

impl HoldRef<'_> {
    pub(crate) fn kind(&self) -> HoldKind<'_> {
        if let Some(order) = self.order() {
            HoldKind::Order(order)
        } else if let Some(LinePart { cart, .. }) = self.record.parts.get() {
            HoldKind::Line(cart)
        } else if self.record.parts.has::<CartPart>() {
            HoldKind::Cart
        } else {
            HoldKind::Single
        }
    }

    #[inline]
    pub(crate) fn order(&self) -> Option<OrderRef<'_>> {
        self.bucket.is_book.then_some(OrderRef { head: self })
    }
}

impl<'a> OrderedLine<'a> {
    /// Iterates over the line and its parts.
    pub(crate) fn holds(&self) -> impl Iterator<Item = &LineRecord<'a>> {
        std::iter::once(&self.own).chain(self.parts.iter().map(|part| &part.line))
    }
}

impl OrderRef<'_> {
    /// Identifies every line and part, in the sequence of their numbers.
    pub(crate) fn line_refs(self, ledger: &Ledger) -> impl Iterator<Item = LineRef> {
        let id = self.head.id(ledger);
        let record = &self.head.record;
        let placed = record.parts.get::<CartPart>().into_iter().flat_map(|cart| cart.terms.sites);
        let appended = self.changes().lines.into_iter().map(|line| line.site);
        placed.chain(appended).enumerate().map(move |(number, site)| LineRef {
            site,
            buyer: record.buyer.unwrap_or_default().to_owned(),
            key: line_key(&id, number),
        })
    }

    /// Iterates over the lines and parts that this shard has.
    pub(crate) fn holds(self, ledger: &Ledger) -> impl Iterator<Item = HoldRef<'_>> {
        self.line_refs(ledger).filter_map(|line| ledger.line_hold(&line))
    }

    /// Returns the lines that this shard has and the carried ones, each with its parts.
    pub(crate) fn lines<'a>(
        self,
        ledger: &'a Ledger,
        carried: &'a [CarriedLine],
    ) -> Vec<OrderedLine<'a>> {
        // The index is the line's number. `None` stands for a line that is gone, or already taken.
        let mut records = Vec::new();
        for (number, line) in self.line_refs(ledger).enumerate() {
            records.push(LineRecord::find(ledger, carried, number, &line));
        }

        let mut lines = Vec::new();
        for number in 0..records.len() {
            let Some(own) = records[number].take() else { continue };
            let mut parts = Vec::new();
            // A bundle precedes its parts, so it takes them before this loop reaches them.
            if let Some(BundleLine::Bundle(sites)) = own.record.parts.get() {
                for site in &sites {
                    let record = records.get_mut(usize::from(site.line));
                    if let Some(line) = record.and_then(Option::take) {
                        parts.push(OrderedPart { line, each: site.each });
                    }
                }
            }
            lines.push(OrderedLine { own, parts });
        }
        lines
    }

    /// Returns whether some of the order's lines or parts are missing from `lines`.
    pub(super) fn lacks_line(self, lines: &[OrderedLine<'_>]) -> bool {
        lines.iter().flat_map(OrderedLine::holds).count() < self.line_count()
    }

    /// Returns the number of lines and parts, including those that are gone.
    pub(crate) fn line_count(self) -> usize {
        self.placed_lines().saturating_add(self.changes().lines.len())
    }

    pub(super) fn changes(self) -> OrderChanges {
        self.head.record.parts.get().unwrap_or_default()
    }

    /// Returns the number of lines and parts that the order was paid with.
    pub(super) fn placed_lines(self) -> usize {
        self.head.record.parts.get::<CartPart>().map_or(0, |cart| cart.terms.sites.len())
    }

    /// Returns whether this shard has all lines, and would have them for any buyer.
    pub(crate) fn is_local(self, ledger: &Ledger) -> bool {
        let record = &self.head.record;
        ledger.keeps_tenants_whole()
            && record.parts.get().is_none_or(|cart| ledger.has_all_lines(&cart))
            && ledger.items_of_local_lines(record).all(|item| ledger.has_all_buckets(item))
    }

    /// Returns whether the order's own command decides a change or return for all its lines. Lines
    /// on other shards then follow (`distant.rs`).
    pub(crate) fn acts_at_once(self, ledger: &Ledger) -> bool {
        if !ledger.follows(Rule::LocalOrderActsAtOnce) {
            return false;
        }
        if !ledger.follows(Rule::OrderDecidesForDistantLines) {
            // A spread item prevents it, unless the order was changed before.
            return self.head.record.parts.has::<OrderChanges>() || self.is_local(ledger);
        }
        ledger.keeps_tenants_whole()
    }

    /// Returns whether the gate cannot judge a command, because its entry settles the lines first.
    pub(crate) fn settles_first(self, ledger: &Ledger) -> bool {
        !self.is_settled(ledger) && !self.has_distant_lines(ledger)
    }

    /// Returns false if a sale or a return has not reached all lines within its entry's budget.
    fn is_settled(self, ledger: &Ledger) -> bool {
        let owing = &ledger.context.carts.owing;
        if owing.is_empty() {
            return true;
        }
        let is_owing = |hold: HoldRef<'_>| owing.contains_key(&hold.address());
        !is_owing(*self.head) && !self.holds(ledger).any(is_owing)
    }
}

impl Ledger {
    /// Lets the lines of a local order, and their parts, catch up with it.
    pub(crate) fn settle_order(&mut self, at: RecordAddress) {
        let Some(head) = &self.head_at(at) else { return };
        let order = OrderRef { head };
        if order.is_settled(self) {
            return;
        }
        let lines = Vec::from_iter(order.holds(self).map(|line| line.address()));
        self.settle_at_once(at);
        for line in lines {
            self.settle_at_once(line);
        }
    }

    /// Returns the deadline of the order with this id, unless that is filed or on another shard.
    pub fn deadline_of_order(&self, id: HoldId) -> Option<UnixMs> {
        self.head_summary_at(id.address()).map(|head| UnixMs(head.expires_at))
    }

    /// As [`Ledger::head_at`], and decodes only the summary.
    pub(crate) fn head_summary_at(&self, at: RecordAddress) -> Option<RecordSummary> {
        let RecordAddress { bucket, slot, sequence } = at;
        self.book_at(bucket)?.slot(slot)?.summary(sequence)
    }

    /// Finds the head of an order. Reads no record of any other bucket.
    pub(crate) fn head_at(&self, at: RecordAddress) -> Option<HoldRef<'_>> {
        let bucket = at.bucket;
        self.book_at(bucket)?;
        self.hold_at(at)
    }

    /// Returns a bucket if it belongs to an order book.
    #[inline]
    fn book_at(&self, key: BucketRef) -> Option<&Bucket> {
        self.buckets.get(&key).filter(|bucket| bucket.is_book)
    }
}
