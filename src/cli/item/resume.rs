//! `holdfast item resume`: resumes one item, or all that a file lists.
//!
//! Nothing is sent unless the whole file is valid. Rows are then independent and idempotent, so a
//! second run completes an interrupted one.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use clap::Args;
use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::{CallError, Client, Problem};
use holdfast_server::http::NameRule;
use holdfast_server::runtime::{now, sleep};
use http::Method;
use serde::Serialize;
use serde_json::Value;
use tokio::sync::Semaphore;

use super::mode::{self, REPEAT_PAUSE, STAYS_PAUSED};
use super::outline::ForcedPause;
use super::sheet::table::{TableFormat, TableRow, read_table};
use super::sheet::{Sheet, SheetError};
use crate::output::format::counted;
use crate::output::{Console, advice, escape_controls, progress};
use crate::pace::{CALLS_AT_ONCE, CallPace};
use crate::request::{item_path, repeatable};
use crate::{CliError, GlobalArgs, audit};

const FORMAT: TableFormat = TableFormat {
    required: &["item"],
    optional: &["tenant"],
    effect_of_errors: "nothing was resumed",
};

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct ResumeArgs {
    /// The item's id.
    item: Option<String>,
    /// A CSV file, or - for stdin, with the column `item` and optionally `tenant`: at most 128 MiB
    /// and 1,000,000 rows. With --tenant, rows of other tenants are skipped.
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
}

#[derive(Serialize)]
struct ResumeRow {
    /// The row's number in a spreadsheet, from 1.
    row: usize,
    /// `None` for the tenant of the token, or else the default tenant.
    tenant: Option<String>,
    item: String,
}

#[derive(Serialize)]
#[serde(tag = "outcome", content = "reason", rename_all = "lowercase")]
enum ResumeOutcome {
    /// The item is open on all its shards, whether or not it was paused.
    Resumed,
    Refused(String),
    Unknown(String),
}

/// The result for a file, and the output with `--json`.
#[derive(Default, Serialize)]
struct ResumeReport<'a> {
    resumed: usize,
    refused: usize,
    unknown: usize,
    /// Items of other tenants than `--tenant`.
    skipped: usize,
    /// Items without a result, because the command stopped early.
    remaining: usize,
    notes: Vec<String>,
    /// The rows that were refused or have an unknown result.
    rows: Vec<FailedRow<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    exit_code: u8,
}

#[derive(Serialize)]
struct FailedRow<'a> {
    #[serde(flatten)]
    place: &'a ResumeRow,
    #[serde(flatten)]
    outcome: ResumeOutcome,
}

/// The connections for one tenant's rows. They close after its last row.
struct TenantCaller {
    client: Client,
    /// One permit for each concurrent call that the tenant's rate limit allows.
    permits: Semaphore,
}

impl ResumeArgs {
    pub(super) fn has_file(&self) -> bool {
        self.from.is_some()
    }

    pub(super) async fn run(self, client: &Client, global: &GlobalArgs) -> Result<(), CliError> {
        if let Some(file) = self.from {
            return ResumeFile::read(&file, global)?.resume(global).await;
        }
        let item = self.item.expect("the command line has an item or a file");
        let resumed = mode::set(client, &item, "/resume").await?;
        if ForcedPause::Invariant.applies_to(&resumed) {
            return Err(CliError::Broken(format!("{item:?} was not resumed: {STAYS_PAUSED}")));
        }
        global.console().object(&resumed);
        Ok(())
    }
}

/// The distinct rows of a valid file, sorted by tenant.
pub(crate) struct ResumeFile {
    rows: Vec<ResumeRow>,
    skipped: usize,
    notes: Vec<String>,
}

impl ResumeFile {
    pub(crate) fn read(file: &Path, global: &GlobalArgs) -> Result<ResumeFile, CliError> {
        let chosen = global.tenant.as_deref();
        let Sheet { mut rows, notes, .. } =
            read_table(file, &FORMAT, global.console(), |row| ResumeRow::read(row, chosen))?;
        let mut seen = HashSet::new();
        rows.retain(|row| seen.insert((row.tenant.clone(), row.item.clone())));
        rows.retain(|row| chosen.is_none() || row.tenant.as_deref() == chosen);
        let skipped = seen.len() - rows.len();
        if let Some(tenant) = chosen.filter(|_| rows.is_empty() && skipped > 0) {
            let cause = format!("no row has the tenant {tenant:?} of --tenant or HOLDFAST_TENANT");
            return Err(CliError::file(file, cause));
        }
        rows.sort_by(|a, b| a.tenant.cmp(&b.tenant));
        Ok(ResumeFile { rows, skipped, notes })
    }

    /// Returns a hash of the chosen rows.
    pub(crate) fn fingerprint(&self) -> u64 {
        xxhash_rust::xxh3::xxh3_64(&serde_json::to_vec(&self.rows).expect("all keys are strings"))
    }

    /// Audits every item. Fails if the units of one do not add up.
    pub(crate) async fn audit(&self, global: &GlobalArgs) -> Result<(), CliError> {
        let bar = progress::bar(self.rows.len() as u64, "audits");
        for rows in self.rows.chunk_by(|a, b| a.tenant == b.tenant) {
            let TenantCaller { client, permits } = &TenantCaller::connect(global, &rows[0]).await?;
            let audits =
                stream::iter(rows).map(|row| Box::pin(audit::require_conserved(client, &row.item)));
            let audits = audits.buffer_unordered(permits.available_permits());
            audits.inspect(|_| bar.inc(1)).try_collect::<()>().await?;
        }
        Ok(())
    }

    pub(crate) async fn resume(self, global: &GlobalArgs) -> Result<(), CliError> {
        let ResumeFile { rows, skipped, notes } = self;
        let console = global.console();
        let remaining = rows.len();
        let rows = Vec::from_iter(&rows);
        let mut report = ResumeReport { remaining, skipped, notes, ..ResumeReport::default() };
        let sent = repeatable(resume_rows(&rows, global, &mut report)).await;
        let result = sent.flatten().and_then(|()| report.verdict());
        if let Err(failure) = &result {
            report.error = Some(failure.to_string());
            report.exit_code = failure.exit_code();
        }
        report.rows.sort_unstable_by_key(|failed| failed.place.row);
        report.print(console);
        result
    }
}

/// Resumes rows that are sorted by tenant.
///
/// # Errors
///
/// A failure that all remaining rows would meet too.
async fn resume_rows<'a>(
    rows: &[&'a ResumeRow],
    global: &GlobalArgs,
    report: &mut ResumeReport<'a>,
) -> Result<(), CliError> {
    let bar = progress::bar(rows.len() as u64, "items");
    let calls = stream::iter(rows.chunk_by(|a, b| a.tenant == b.tenant)).then(|rows| async move {
        let caller = Rc::new(Box::pin(TenantCaller::connect(global, rows[0])).await?);
        let call = move |row: &&'a ResumeRow| Ok(Box::pin(Rc::clone(&caller).resume(row)));
        Ok::<_, CliError>(stream::iter(rows).map(call))
    });
    let mut outcomes = pin!(calls.try_flatten().try_buffer_unordered(CALLS_AT_ONCE));
    // Rows of one dead shard can occupy every call for one timeout. The next rows then succeed.
    let silence_max = Duration::from_millis(global.timeout_ms) * 3 / 2;
    let mut answered_at = now();
    while let Some((row, outcome)) = outcomes.try_next().await? {
        let outage = match &outcome {
            ResumeOutcome::Unknown(reason) => (now() - answered_at > silence_max)
                .then(|| format!("the cluster resumes no item: {reason}")),
            ResumeOutcome::Resumed | ResumeOutcome::Refused(_) => {
                answered_at = now();
                None
            }
        };
        report.add(row, outcome);
        bar.inc(1);
        if let Some(message) = outage {
            return Err(CliError::Unavailable(message));
        }
    }
    Ok(())
}

impl ResumeRow {
    fn read(row: &TableRow<'_>, chosen: Option<&str>) -> Result<ResumeRow, SheetError> {
        let tenant = match row.text("tenant") {
            None => chosen.map(str::to_owned),
            Some("") => return Err(row.error("tenant", "is empty: name a tenant or `default`")),
            Some(name) => {
                let name = NameRule::Plain.read(name.into());
                Some(name.map_err(|rule| row.error("tenant", rule))?.into_owned())
            }
        };
        Ok(ResumeRow { row: row.number(), tenant, item: row.item()? })
    }
}

impl TenantCaller {
    /// Prepares the calls for the tenant of `row`. Fails if no node answers.
    async fn connect(global: &GlobalArgs, row: &ResumeRow) -> Result<TenantCaller, CliError> {
        let client = GlobalArgs { tenant: row.tenant.clone(), ..global.clone() }.client()?;
        let calls = match client.get("/v1/self").await {
            Err(error @ CallError::Unavailable(_)) => return Err(error.into()),
            caller => CallPace::of_caller(caller.ok()).calls_at_once(),
        };
        Ok(TenantCaller { client, permits: Semaphore::new(calls) })
    }

    async fn resume(
        self: Rc<Self>,
        row: &ResumeRow,
    ) -> Result<(&ResumeRow, ResumeOutcome), CliError> {
        let _permit = self.permits.acquire().await.expect("the semaphore is never closed");
        let path = item_path(&row.item, "/resume");
        let deadline = self.client.deadline();
        let send = || self.client.send(Method::POST, &path, None::<&Value>, None, deadline);
        let mut sent = send().await;
        // One attempt waits only briefly for the other shards of a spread item.
        while sent.as_ref().is_ok_and(|answer| answer.status == 202)
            && now() + REPEAT_PAUSE * 2 < deadline
        {
            sleep(REPEAT_PAUSE).await;
            sent = send().await;
        }
        let outcome = match sent {
            Ok(answer) if ForcedPause::Invariant.applies_to(&answer.body) => {
                ResumeOutcome::Refused(STAYS_PAUSED.to_owned())
            }
            Ok(answer) if answer.status == 202 => {
                ResumeOutcome::Unknown("the change has not reached all its shards yet".to_owned())
            }
            Ok(_) => ResumeOutcome::Resumed,
            Err(CallError::Refused(problem)) if !rejects_token(&problem) => {
                ResumeOutcome::Refused(advice::describe(&problem))
            }
            Err(CallError::Unavailable(last) | CallError::Unknown { last, .. }) => {
                ResumeOutcome::Unknown(last)
            }
            Err(error @ (CallError::Refused(_) | CallError::Invalid(_))) => {
                return Err(error.into());
            }
        };
        Ok((row, outcome))
    }
}

/// Returns whether the token can resume nothing. Another tenant's token may suit other rows.
fn rejects_token(problem: &Problem) -> bool {
    problem.status == 401 || (problem.status == 403 && problem.reason_code() != Some("tenant"))
}

impl<'a> ResumeReport<'a> {
    fn add(&mut self, place: &'a ResumeRow, outcome: ResumeOutcome) {
        self.remaining -= 1;
        match outcome {
            ResumeOutcome::Resumed => self.resumed += 1,
            ResumeOutcome::Refused(_) => self.refused += 1,
            ResumeOutcome::Unknown(_) => self.unknown += 1,
        }
        if !matches!(outcome, ResumeOutcome::Resumed) {
            self.rows.push(FailedRow { place, outcome });
        }
    }

    fn verdict(&self) -> Result<(), CliError> {
        match (self.unknown, self.refused) {
            (0, 0) => Ok(()),
            (0, refused) => {
                Err(CliError::Broken(format!("{} could not be resumed", counted(refused, "item"))))
            }
            (unknown, _) => Err(CliError::Unavailable(format!(
                "{} may still be paused: check `holdfast status`, and run the command again",
                counted(unknown, "item")
            ))),
        }
    }

    fn print(&self, console: Console) {
        if console.is_json() {
            return console.line(&serde_json::to_string(self).expect("all keys are strings"));
        }
        for FailedRow { place: ResumeRow { row, tenant, item }, outcome } in &self.rows {
            let (verb, reason) = match outcome {
                ResumeOutcome::Resumed => continue,
                ResumeOutcome::Refused(reason) => ("refused", reason),
                ResumeOutcome::Unknown(reason) => ("unknown", reason),
            };
            let of = tenant.as_ref().map(|name| format!(" of {name:?}")).unwrap_or_default();
            console.line(&escape_controls(&format!("row {row}: {item:?}{of} {verb}: {reason}")));
        }
        let ResumeReport { resumed, refused, unknown, skipped, remaining, .. } = self;
        console.line(&format!("{resumed} resumed, {refused} refused, {unknown} unknown"));
        if *skipped > 0 {
            let items = counted(*skipped, "item");
            console.message(&format!("skipped {items} outside --tenant or HOLDFAST_TENANT"));
        }
        if *remaining > 0 {
            console.message(&format!("items remaining: {remaining}. Run the command again"));
        }
    }
}
