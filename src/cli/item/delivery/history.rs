//! Compares a delivery note with the adjustments that have its number as their reason.
//!
//! A node finds those by their reason, at any age. The command reads an item's other adjustments
//! only if the node cannot do that, or to learn up to which time the item has forgotten some.
//!
//! All such items go back in time together, about a month in each round. They then need the same
//! volumes of history at the same time, and a node reads each once.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::api::{AdjustmentList, ItemAdjustment, LIST_LIMIT_MAX, Timestamp};
use holdfast_client::{CallError, Client, path_segment};
use holdfast_ledger::fold_reason;
use xxhash_rust::xxh3::xxh3_128;

use crate::CliError;
use crate::item::includes::unchanged_parts;
use crate::item::outline::{find_item, has_regions, parts_of};
use crate::item::sheet::delivery::DeliveryRow;
use crate::output::advice::shell_quote;
use crate::output::format::listed;
use crate::output::progress;
use crate::pace::CallPace;
use crate::request::{fetch_as, item_path};

/// The adjustments of an item that outlive their keys even without history.
const KEPT_MIN: usize = 1_000;
/// The time that a page should cover, in ms.
const PAGE_MS: u64 = 30 * 86_400_000;
/// The fewest adjustments of a page.
const PAGE_MIN: u64 = 32;
/// The advice for units that were booked, but not for their row's region.
const MISPLACED: &str = "Do not book those units again: `holdfast item regions ITEM --set …` \
    gives their quota and floor to the right region. To compare or --complete only each item's \
    sum, repeat the command without --regions";

/// The trace of a note in one item's adjustments.
#[derive(Clone, Default)]
struct DeliveryTrace {
    exists: bool,
    has_regions: bool,
    /// The names of a bundle's parts.
    parts: Vec<String>,
    /// The number of adjustments with the note's reason.
    bookings: usize,
    /// Their sum for each region that they name.
    units: BTreeMap<Option<String>, i64>,
    /// The time of the oldest.
    at: Option<Timestamp>,
    /// Adjustments up to this time may be forgotten.
    horizon: Option<Timestamp>,
    /// Whether the history has forgotten any, and not only the limit of [`KEPT_MIN`].
    has_gap: bool,
    /// Whether the node has found all bookings by their reason.
    is_searched: bool,
    has_first: bool,
    /// The number of adjustments that were read, and the time of the oldest.
    listed: usize,
    oldest: Option<Timestamp>,
    /// The query of the next page, until the search has ended.
    next: Option<String>,
}

impl DeliveryTrace {
    /// Adds the bookings among some adjustments, which are older than the previous ones.
    fn count(&mut self, adjustments: &[ItemAdjustment], reason: &str) {
        let reason = fold_reason(reason);
        for earlier in adjustments.iter().filter(|it| fold_reason(&it.reason) == reason) {
            self.bookings += 1;
            let units = self.units.entry(earlier.region.clone()).or_default();
            *units = units.saturating_add(earlier.delta.unwrap_or_default());
            self.at = Some(earlier.at);
        }
    }

    /// Counts all bookings as if they named no region.
    fn join_regions(&mut self) {
        let sum = self.units.values().copied().fold(0, i64::saturating_add);
        self.units = BTreeMap::from([(None, sum)]);
    }

    /// Returns the units that are booked for a row.
    fn units_of(&self, row: &DeliveryRow) -> i64 {
        self.units.get(&row.region).copied().unwrap_or(0)
    }

    /// Returns whether the history ends after the time at which other items got the note.
    fn may_have_forgotten(&self, received_at: Option<Timestamp>) -> bool {
        self.at.is_none() && received_at.is_some() && self.horizon >= received_at
    }
}

/// The rows of a note, each with the trace of its item.
pub(super) struct DeliveryHistory<'a> {
    reason: &'a str,
    date: Option<Timestamp>,
    rows: Vec<(&'a DeliveryRow, DeliveryTrace)>,
}

impl<'a> DeliveryHistory<'a> {
    /// Reads each item once. Without `by_region`, only an item's sum is compared with its row.
    pub(super) async fn read(
        client: &Client,
        rows: &'a [DeliveryRow],
        reason: &'a str,
        date: Option<Timestamp>,
        by_region: bool,
    ) -> Result<DeliveryHistory<'a>, CallError> {
        let mut seen = BTreeSet::new();
        let names = rows.iter().map(|row| row.item.as_str());
        let items = Vec::from_iter(names.filter(|item| seen.insert(*item)));
        let bar = progress::bar(items.len() as u64, "items");
        let pace = CallPace::of(client).await;
        let at_once = pace.calls_at_once();
        let reads = stream::iter(&items)
            .map(|item| Box::pin(pace.in_turn(3, begin_trace(client, item, reason))));
        let mut traces: Vec<DeliveryTrace> = reads.buffered(at_once).try_collect().await?;
        while let open @ 1.. = traces.iter().filter(|trace| trace.next.is_some()).count() {
            bar.set_position((items.len() - open) as u64);
            let reads = stream::iter(items.iter().zip(&mut traces)).map(|(item, trace)| {
                let calls = usize::from(trace.next.is_some());
                Box::pin(pace.in_turn(calls, read_page(client, item, (reason, date), trace)))
            });
            reads.buffer_unordered(at_once).try_collect::<()>().await?;
        }
        for trace in &mut traces {
            // No note is received before its date.
            trace.horizon = trace.horizon.filter(|horizon| date <= Some(*horizon));
            if !by_region || !trace.has_regions {
                trace.join_regions();
            }
        }
        let traces = BTreeMap::from_iter(items.into_iter().zip(traces));
        let rows = rows.iter().map(|row| (row, traces[row.item.as_str()].clone())).collect();
        Ok(DeliveryHistory { reason, date, rows })
    }

    /// Returns the time at which the first item got the number, if any has.
    pub(super) fn received_at(&self) -> Option<Timestamp> {
        self.rows.iter().filter_map(|(_, trace)| trace.at).min()
    }

    /// Returns the time up to which the note may have been received without leaving any trace.
    fn untraceable_until(&self) -> Option<Timestamp> {
        let until = self.rows.iter().map(|(_, trace)| trace.horizon).min()?;
        until.filter(|_| self.received_at().is_none())
    }

    /// Refuses a note that may be forgotten. Without a date, the limit of [`KEPT_MIN`] causes only
    /// a remark, because scripts rely on that.
    fn check_traceable(&self) -> Result<(), CliError> {
        let Some(until) = self.untraceable_until() else { return Ok(()) };
        let next = if self.date.is_some() {
            "If your own records show that it was never received, give today as its --date"
        } else if self.rows.iter().any(|(_, trace)| trace.has_gap) {
            "Add --date with the note's date"
        } else {
            return Ok(());
        };
        Err(CliError::Broken(format!(
            "nothing was received: adjustments of these items up to {until} may be forgotten, and \
             this note may have been among them. {next}"
        )))
    }

    /// Names the bundles, and the items that may have forgotten the note.
    pub(super) fn notes(&self) -> Vec<String> {
        let at = self.received_at();
        let of_row = |(DeliveryRow { number, item, .. }, trace): &(&DeliveryRow, DeliveryTrace)| {
            let forgotten = trace.may_have_forgotten(at).then(|| {
                format!("{item:?} has forgotten that time, and is assumed to have its units")
            });
            Some(format!("row {number}: {}", forgotten.or(unchanged_parts(item, &trace.parts))?))
        };
        let mut notes = Vec::from_iter(self.rows.iter().filter_map(of_row));
        if self.untraceable_until().is_some() {
            notes.push(
                "the number is not among the remembered adjustments of any item, and older ones \
                 are forgotten. If the note is older, check that it is not received twice. With \
                 --date, the command refuses such a note"
                    .to_owned(),
            );
        }
        notes
    }

    /// Returns the key for the items that have had `bookings` adjustments with this number. Two
    /// runs that find an item in the same state thus send the same key, whatever their other rows.
    pub(super) fn key(&self, bookings: usize) -> String {
        let key = format!("delivery-{:032x}", xxh3_128(fold_reason(self.reason).as_bytes()));
        if bookings == 0 { key } else { format!("{key}-{bookings}") }
    }

    /// Returns the units to add, each with its item's `bookings`.
    ///
    /// # Errors
    ///
    /// An item does not exist, or differs from its row in a way that `completes` does not allow.
    /// Or the whole note may have been received and forgotten.
    pub(super) fn missing(&self, completes: bool) -> Result<Vec<(usize, DeliveryRow)>, CliError> {
        self.check_traceable()?;
        let at = self.received_at();
        let mut missing = Vec::new();
        let mut mistakes = String::new();
        let mut advice = Vec::new();
        let mut corrected = BTreeSet::new();
        for (row @ DeliveryRow { number, item, units, .. }, trace) in &self.rows {
            let rest = units.saturating_sub(trace.units_of(row));
            let place = row.region.as_ref().map(|it| format!(" in {it:?}")).unwrap_or_default();
            let got = format!("got {}{place}, not {units}", trace.units_of(row));
            // An item's corrections would share a key, so a second one waits for the next run.
            let mut correction = || {
                if corrected.insert(item) {
                    return self.correction(row, rest, trace);
                }
                "Then repeat this command, which prints the item's next correction".to_owned()
            };
            let (mistake, next) = if !trace.exists && *units > 0 {
                let next = "Check the names and --item-suffix, or create each new item with \
                            --total 0";
                ("does not exist".to_owned(), next.to_owned())
            } else if rest == 0 || (trace.may_have_forgotten(at) && !completes) {
                continue;
            } else if let Some(surplus) = self.surplus_of(item, trace).filter(|_| rest > 0) {
                (format!("{got}, but {surplus}"), MISPLACED.to_owned())
            } else if let Some(removed) = removals_of(trace) {
                (format!("{got}, but {removed}"), MISPLACED.to_owned())
            } else if at.is_none() || (completes && rest > 0 && trace.horizon.is_none()) {
                missing.push((trace.bookings, DeliveryRow { units: rest, ..(*row).clone() }));
                continue;
            } else if trace.horizon.is_some() {
                let doubt = "in its remembered adjustments, and older ones are forgotten";
                (format!("{got}, {doubt}"), correction())
            } else if rest < 0 {
                (got, correction())
            } else {
                let next = "If this is the corrected note, add --complete to receive only the \
                            missing units. Give a further delivery its own --number";
                (got, next.to_owned())
            };
            mistakes += &format!("\n  row {number}: {item:?} {mistake}");
            advice.extend(Some(next).filter(|next| !advice.contains(next)));
        }
        let finding = match at {
            None if completes && mistakes.is_empty() => {
                "nothing was received: no item has a delivery with this number to complete. Check \
                 --number and --item-suffix. For new items alone, leave out --complete"
                    .to_owned()
            }
            _ if mistakes.is_empty() => return Ok(missing),
            None => format!("nothing was received:{mistakes}\n"),
            Some(at) => format!(
                "a different note with this number was received at {at}, and nothing \
                 now:{mistakes}\n"
            ),
        };
        Err(CliError::Broken(finding + &advice.join("\n")))
    }

    /// Describes the units that an item got beyond its rows. They may be those that another of its
    /// rows lacks, so that row must not be received.
    fn surplus_of(&self, item: &str, trace: &DeliveryTrace) -> Option<String> {
        let mut surplus = Vec::new();
        for (region, units) in trace.units.iter().filter(|(_, units)| **units > 0) {
            let own = self.rows.iter().find(|(row, _)| row.item == item && row.region == *region);
            if *units > own.map_or(0, |(row, _)| row.units) {
                surplus.push(booked_in(region.as_deref(), *units));
            }
        }
        (!surplus.is_empty()).then(|| listed(surplus))
    }

    /// Advises the adjustment after which an item agrees with its row.
    fn correction(&self, row: &DeliveryRow, units: i64, trace: &DeliveryTrace) -> String {
        let region = row.region.as_ref().map(|it| format!(" --region {}", shell_quote(it)));
        let region = region.unwrap_or_default();
        let protect = if row.protect && units > 0 { " --protect" } else { "" };
        let mut advice = String::new();
        if let Some(name) = row.region.as_ref().filter(|_| row.protect && units < 0) {
            advice = format!(
                "First lower the floor of {name:?} by {}, with `holdfast item regions {} --set …`. \
                 It would otherwise keep units of the other regions. ",
                units.unsigned_abs(),
                shell_quote(&row.item)
            );
        }
        format!(
            "{advice}If this is the same delivery and the item's stock is wrong, run: holdfast \
             item adjust {} --delta {units}{region}{protect} --reason {} --key {}",
            shell_quote(&row.item),
            shell_quote(self.reason),
            self.key(trace.bookings)
        )
    }
}

/// Describes the corrections that took more units from a region than the note gave it. They were
/// meant for another region, which must not lose those units again.
fn removals_of(trace: &DeliveryTrace) -> Option<String> {
    let negative = trace.units.iter().filter(|(_, units)| **units < 0 && trace.units.len() > 1);
    let removals = Vec::from_iter(negative.map(|(at, units)| booked_in(at.as_deref(), *units)));
    (!removals.is_empty()).then(|| listed(removals))
}

fn booked_in(region: Option<&str>, units: i64) -> String {
    match region {
        Some(region) => format!("{units} in {region:?}"),
        None => format!("{units} without a region"),
    }
}

async fn begin_trace(
    client: &Client,
    item: &str,
    reason: &str,
) -> Result<DeliveryTrace, CallError> {
    let Some(found) = find_item(client, item).await? else {
        return Ok(DeliveryTrace::default());
    };
    let has_regions = has_regions(&found);
    let parts = parts_of(found);
    let mut trace = DeliveryTrace { exists: true, has_regions, parts, ..Default::default() };
    let query = format!("limit={LIST_LIMIT_MAX}&reason={}", path_segment(reason));
    let mut is_complete = false;
    match list(client, item, &query).await {
        Ok(AdjustmentList { adjustments, next_cursor: None, forgotten_until, .. }) => {
            trace.count(&adjustments, reason);
            trace.is_searched = true;
            is_complete = forgotten_until.is_none();
        }
        // More bookings than fit a page.
        Ok(_) => {}
        // The node is older, or has yet to index the reasons.
        Err(CallError::Refused(problem)) if matches!(problem.status, 400 | 501) => {}
        Err(error) => return Err(error),
    }
    // An item numbers its adjustments from 0, and without history forgets the oldest first.
    trace.has_first = !list(client, item, "cursor=1").await?.adjustments.is_empty();
    trace.next = (!is_complete || !trace.has_first).then(|| format!("limit={PAGE_MIN}"));
    Ok(trace)
}

async fn read_page(
    client: &Client,
    item: &str,
    (reason, date): (&str, Option<Timestamp>),
    trace: &mut DeliveryTrace,
) -> Result<(), CallError> {
    let Some(query) = trace.next.take() else { return Ok(()) };
    let AdjustmentList { adjustments: page, next_cursor, forgotten_until, .. } =
        list(client, item, &query).await?;
    if !trace.is_searched {
        trace.count(&page, reason);
    }
    trace.listed += page.len();
    trace.horizon = trace.horizon.max(forgotten_until);
    trace.has_gap = trace.horizon.is_some();
    let first = page.first().map(|it| it.at);
    let last = page.last().map(|it| it.at);
    trace.oldest = last.or(trace.oldest);
    if let (Some(cursor), Some(first), Some(last)) = (next_cursor, first, last) {
        let span_ms = first.0.saturating_sub(last.0).max(PAGE_MS / 4);
        let limit = (page.len() as u64 * PAGE_MS / span_ms).clamp(PAGE_MIN, LIST_LIMIT_MAX.into());
        // A gap before the note's date cannot hide it. The date never limits the search for
        // bookings, because a script may give an old note today's.
        let goes_on = !trace.is_searched || date <= Some(last);
        trace.next = goes_on.then(|| format!("limit={limit}&cursor={}", path_segment(&cursor)));
    } else if !trace.has_gap && !trace.has_first && trace.listed >= KEPT_MIN {
        trace.horizon = trace.oldest;
    }
    Ok(())
}

async fn list(client: &Client, item: &str, query: &str) -> Result<AdjustmentList, CallError> {
    fetch_as(client, &item_path(item, &format!("/adjustments?{query}"))).await
}
