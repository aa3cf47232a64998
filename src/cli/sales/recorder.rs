//! Records one tenant's rows: checks a slice, sends the calls that it gets, and checks again.
//!
//! Only the node compares. A row is done when the node calls it known and names no call for it.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use futures_util::{StreamExt, stream};
use holdfast_client::{Answered, CallError, Client, Problem, Reservation};
use holdfast_ledger::shop::paid::{CHECKED_ROWS_MAX, PaidSale, SeatQueue, purchases};
use holdfast_server::http::{
    CheckResult, CheckWarning, CheckedRowBody, SaleCallBody, SalesCheckBody,
};
use http::Method;

use super::check::{RowGroup, check, check_failure, groups};
use crate::CliError;
use crate::output::{advice, progress};
use crate::pace::CallPace;
use crate::request::invalid_field;
use crate::response::decode;

const STILL_MISSING: &str = "the cluster still lacks some of its units. Settle the other rows of \
                             its key, and run the command again";

#[derive(Default)]
pub(super) struct RowProgress {
    pub(super) state: RowState,
    /// Whether this run has recorded the row's sale or refund.
    pub(super) has_changed: bool,
    /// Whether that sale has got parts of bundles.
    pub(super) has_parts: bool,
    /// Whether the row names no region, although its item has several.
    pub(super) lacks_region: bool,
    pub(super) warnings: Vec<CheckWarning>,
}

#[derive(Default, PartialEq)]
pub(super) enum RowState {
    #[default]
    Open,
    Done,
    /// A later pass tries again, because an exchange may free the row's units.
    Refused(String),
    /// Final, whatever a later check says.
    Doubtful(String),
}

/// The rows that one pass over the file records.
#[derive(Clone, Copy, PartialEq)]
enum RecordPass {
    /// As `Plain`, but leaves out a few rows that need a long search, so that those can share one.
    Quick,
    /// The rows without a predecessor.
    Plain,
    /// Also the rows with a predecessor, which an earlier pass may have recorded.
    All,
}

pub(super) struct SalesRecorder<'a> {
    client: &'a Client,
    pace: &'a CallPace,
    sales: HashMap<usize, &'a PaidSale>,
    queue: SeatQueue,
    rows: &'a mut BTreeMap<usize, RowProgress>,
    /// Whether some rows wait for a later pass. No later row may then take their units.
    has_deferred: bool,
    /// The items of the new sales.
    items: BTreeSet<String>,
}

impl<'a> SalesRecorder<'a> {
    /// Records `sales`, and notes their results in `rows`. Returns the items of the new sales.
    pub(super) async fn run(
        client: &'a Client,
        pace: &'a CallPace,
        sales: &[&'a PaidSale],
        rows: &'a mut BTreeMap<usize, RowProgress>,
    ) -> Result<BTreeSet<String>, CliError> {
        rows.extend(sales.iter().map(|sale| (sale.row, RowProgress::default())));
        let open = groups(sales);
        let queue = SeatQueue::of(sales.iter().copied());
        let may_wait = sales.iter().any(|it| it.predecessor.is_some() || !it.seats.is_empty());
        let sales = sales.iter().map(|sale| (sale.row, *sale)).collect();
        let mut recorder = SalesRecorder {
            client,
            pace,
            sales,
            queue,
            rows,
            has_deferred: false,
            items: BTreeSet::new(),
        };
        recorder.pass(&open, RecordPass::Quick).await?;
        recorder.pass(&open, RecordPass::Plain).await?;
        let mut done = None;
        while may_wait && done < Some(recorder.count_done()) {
            done = Some(recorder.count_done());
            for row in recorder.sales.keys() {
                if let state @ RowState::Refused(_) =
                    &mut recorder.rows.entry(*row).or_default().state
                {
                    *state = RowState::Open;
                }
            }
            recorder.pass(&open, RecordPass::All).await?;
        }
        Ok(recorder.items)
    }

    fn count_done(&self) -> usize {
        self.sales.keys().filter(|row| self.rows[*row].state == RowState::Done).count()
    }

    fn is_open(&self, row: usize) -> bool {
        self.sales.contains_key(&row) && self.rows[&row].state == RowState::Open
    }

    /// Records the groups that have an open row. Halves a slice that the node does not take.
    async fn pass(&mut self, groups: &[RowGroup<'a>], pass: RecordPass) -> Result<(), CliError> {
        let open = groups.iter().filter(|group| group.iter().any(|it| self.is_open(it.row)));
        let size = |slice: &[RowGroup<'_>]| slice.iter().map(Vec::len).sum::<usize>();
        let mut slices = vec![Vec::from_iter(open.cloned())];
        let bar = progress::bar(size(&slices[0]) as u64, "sales");
        while let Some(mut slice) = slices.pop() {
            let why = if size(&slice) > CHECKED_ROWS_MAX {
                "its buyer and key have too many rows for one check".to_owned()
            } else {
                match Box::pin(self.record_slice(slice.clone(), pass)).await {
                    Ok(()) => {
                        bar.inc(size(&slice) as u64);
                        continue;
                    }
                    Err(CallError::Refused(it)) if matches!(it.status, 413 | 422) => {
                        advice::describe(&it)
                    }
                    Err(error) => return Err(check_failure(error)),
                }
            };
            // A group is safe to split: its second half finds the sales of the first as lookalikes.
            if let [group] = &slice[..] {
                slice = purchases(group.iter().copied());
            }
            if let [purchase] = &slice[..] {
                purchase.iter().for_each(|sale| self.refuse(sale.row, &why));
            } else {
                slices.extend([slice.split_off(slice.len() / 2), slice]);
            }
        }
        Ok(())
    }

    async fn record_slice(
        &mut self,
        mut slice: Vec<RowGroup<'a>>,
        pass: RecordPass,
    ) -> Result<(), CallError> {
        let identity = |it: &SaleCallBody| (it.path.clone(), it.key.clone(), it.body.to_string());
        let mut sent = HashSet::new();
        while !slice.is_empty() {
            let goes_on = |page: &SalesCheckBody| {
                let pending = page.rows.iter().filter(|it| it.result == CheckResult::Pending);
                let fills_search = pending.count() * 2 > page.rows.len();
                pass != RecordPass::Quick || (fills_search && !self.has_deferred)
            };
            let page = check(self.client, &slice.concat(), goes_on).await?;
            self.has_deferred |= page.next_cursor.is_some();
            let missing = page.rows.iter().filter(|it| it.result == CheckResult::Missing);
            let missing: HashSet<_> = missing.map(|it| it.row).collect();
            let known = page.rows.iter().filter(|it| it.result == CheckResult::Known);
            let known: HashSet<_> = known.map(|it| it.row).collect();
            for row in &missing {
                let is_recorded =
                    |it| known.contains(&it) || self.rows[&it].state == RowState::Done;
                self.queue.check(*row, is_recorded).unwrap_or_else(|why| self.refuse(*row, &why));
            }
            let mut calls = page.calls;
            let named: HashSet<_> = calls.iter().flat_map(|call| call.rows.clone()).collect();
            calls.retain(|call| {
                call.rows.iter().all(|row| self.is_open(*row)) && !sent.contains(&identity(call))
            });
            let active: HashSet<_> = calls.iter().flat_map(|call| call.rows.clone()).collect();
            slice.retain(|group| group.iter().any(|sale| active.contains(&sale.row)));
            let waiting: HashSet<_> = slice.iter().flatten().map(|sale| sale.row).collect();
            for found in page.rows {
                self.note_check(named.contains(&found.row), waiting.contains(&found.row), found);
            }
            // A predecessor is sold and shipped before its successor takes its units.
            let is_plain =
                |it: &SaleCallBody| it.body["replaces"].is_null() && it.body["returns"].is_null();
            if pass != RecordPass::All || calls.iter().any(is_plain) {
                calls.retain(is_plain);
            }
            if calls.is_empty() {
                break;
            }
            sent.extend(calls.iter().map(identity));
            self.send(calls, &missing).await?;
        }
        Ok(())
    }

    /// Notes a row's result. `is_waiting` says that its group will be checked again.
    fn note_check(&mut self, has_call: bool, is_waiting: bool, found: CheckedRowBody) {
        let Some(row) = self.rows.get_mut(&found.row).filter(|it| it.state == RowState::Open)
        else {
            return;
        };
        if matches!(found.result, CheckResult::Missing | CheckResult::Doubtful) && !row.has_changed
        {
            row.warnings = found.warnings;
        }
        let why = || found.why.unwrap_or_else(|| STILL_MISSING.to_owned());
        row.state = match found.result {
            CheckResult::Doubtful => RowState::Doubtful(why()),
            CheckResult::Known if !has_call => RowState::Done,
            CheckResult::Known | CheckResult::Missing if !is_waiting => RowState::Refused(why()),
            CheckResult::Known | CheckResult::Missing | CheckResult::Pending => RowState::Open,
        };
    }

    /// Sends the calls of each purchase in their order, and several purchases at a time.
    async fn send(
        &mut self,
        calls: Vec<SaleCallBody>,
        missing: &HashSet<usize>,
    ) -> Result<(), CallError> {
        let SalesRecorder { client, pace, .. } = *self;
        let mut queues = BTreeMap::<_, Vec<_>>::new();
        for call in calls {
            let purchase = call.rows.first().map(|row| self.sales[row].purchase());
            queues.entry(purchase).or_default().push(call);
        }
        let queues = queues.into_values().map(|calls| Box::pin(send_in_order(client, pace, calls)));
        let mut results =
            stream::iter(queues).buffer_unordered(pace.calls_at_once()).flat_map(stream::iter);
        while let Some((call, result)) = results.next().await {
            match result {
                Ok(answer) => {
                    let sold = call.key.map(|_| decode::<Reservation>(&answer.body)).transpose()?;
                    let has_parts = sold.iter().flat_map(|it| &it.lines).any(|it| it.included);
                    for row in call.rows.iter().filter(|row| missing.contains(row)) {
                        let row = self.rows.entry(*row).or_default();
                        row.has_changed = true;
                        row.has_parts = has_parts;
                    }
                    self.items.extend(sold.iter().flat_map(items_of));
                }
                Err(CallError::Refused(problem)) if concerns_rows(&problem) => {
                    call.rows.iter().for_each(|row| self.refuse(*row, &reason_of(&problem)));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn refuse(&mut self, row: usize, why: &str) {
        if self.is_open(row) {
            self.rows.entry(row).or_default().state = RowState::Refused(why.to_owned());
        }
    }
}

async fn send_in_order(
    client: &Client,
    pace: &CallPace,
    calls: Vec<SaleCallBody>,
) -> Vec<(SaleCallBody, Result<Answered, CallError>)> {
    let mut results = Vec::new();
    for call in calls {
        let SaleCallBody { path, key, body, .. } = &call;
        pace.wait_for(1).await;
        let result =
            client.send(Method::POST, path, Some(body), key.as_deref(), client.deadline()).await;
        let is_unanswered = !matches!(result, Ok(_) | Err(CallError::Refused(_)));
        results.push((call, result));
        if is_unanswered {
            break;
        }
    }
    results
}

/// Returns whether a refusal affects only this call.
fn concerns_rows(problem: &Problem) -> bool {
    problem.reason_code() != Some("scope") && problem.status != 401
}

pub(super) fn items_of(sold: &Reservation) -> impl Iterator<Item = String> {
    let own = Some(sold).filter(|hold| !hold.order);
    own.into_iter().chain(&sold.lines).map(|hold| hold.item.clone())
}

/// Explains a refusal in the terms of the file.
fn reason_of(problem: &Problem) -> String {
    if problem.slug == "idempotency-key-reused" {
        "its key bought other units. Correct the row, or give a further sale another key".to_owned()
    } else if invalid_field(problem) == Some("lines") {
        "its key has a cart or an order: give each of its items a row with all units. A cart has \
         up to 32 lines, and an order up to 100"
            .to_owned()
    } else {
        advice::describe(problem)
    }
}
