//! `holdfast item sections`: shows a distinct item's plan, or applies a hall file to it.
//!
//! A section can never be removed, so nothing is sent unless the whole file fits the item.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use holdfast_client::api::{Problem, ProblemKind};
use holdfast_client::{CallError, Client, Section};
use holdfast_server::http::HallDraft;
use http::Method;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use unicode_normalization::UnicodeNormalization;

use super::findings::{AcceptedFindings, FindingKind};
use super::lookalikes::skeleton;
use super::outline::read_stock;
use super::sheet::seats::SeatColumns;
use super::sheet::{print_note, stop_for_findings};
use crate::CliError;
use crate::hall::{ChartRow, section_path};
use crate::json::{read_input_bytes, text_of_input};
use crate::output::advice::shell_quote;
use crate::output::format::counted;
use crate::output::{Console, escape_controls, list_in, progress, rows, table};
use crate::request::{edit, item_path, send};
use crate::response::decode;

/// Checking stops after the section that reaches this many errors.
const ERRORS_MAX: usize = 100;

#[derive(Debug, Args)]
pub(crate) struct SectionsArgs {
    /// The item's id.
    item: String,
    /// The sections to add or change, or `-` for stdin: at most 16 MiB of JSON, or of CSV with one
    /// seat in each row.
    #[arg(long)]
    file: Option<PathBuf>,
    /// Check the file and show its sections, and change nothing. The item need not exist.
    #[arg(long, requires = "file")]
    dry_run: bool,
    #[command(flatten)]
    columns: SeatColumns,
    #[command(flatten)]
    accepted: AcceptedFindings,
}

struct FileSection<'a> {
    /// The name as a node stores it.
    name: String,
    /// The JSON as the file spells it. Unlike `body`, it shows a member that is given twice.
    source: &'a str,
    body: Value,
}

/// The members of a section, in a file or on a node, that keep units off general sale.
#[derive(Deserialize)]
struct SectionLimits {
    blocked: Option<Vec<Value>>,
    on_request: Option<bool>,
    rows: Vec<RowLimits>,
}

#[derive(Deserialize)]
struct RowLimits {
    on_request: Option<bool>,
}

impl SectionLimits {
    /// Returns whether the section or any of its rows has `on_request`, true or false.
    fn mentions_on_request(&self) -> bool {
        self.on_request.is_some() || self.rows.iter().any(|row| row.on_request.is_some())
    }

    fn blocks(&self) -> &[Value] {
        self.blocked.as_deref().unwrap_or_default()
    }
}

impl SectionsArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        if let Some(file) = &self.file {
            let bytes = read_input_bytes(file)?;
            let text = if is_json(&bytes) {
                text_of_input(file, &bytes)?
            } else {
                self.columns.read(bytes, console)?.to_string()
            };
            let wanted = sections_in(&text).map_err(|reason| CliError::file(file, reason))?;
            let before = self.live_sections(client, console).await?;
            check(&wanted, &before, console)?;
            self.check_twins(&wanted, &before, console)?;
            if self.dry_run {
                return show_dry_run(&wanted, &before, console);
            }
            self.apply(client, console, &wanted, &before).await?;
        }
        let plan = client.get(&item_path(&self.item, "/sections")).await?.body;
        show_plan(&plan, console)
    }

    /// Returns the item's sections with their names.
    async fn live_sections(
        &self,
        client: &Client,
        console: Console,
    ) -> Result<Vec<(String, Value)>, CliError> {
        let plan = client.get(&item_path(&self.item, "/sections")).await;
        if matches!(&plan, Err(CallError::Refused(problem)) if problem.status == 404) {
            let item = shell_quote(&self.item);
            console
                .message(&format!("create the item first: holdfast item create {item} --total 0"));
            if self.dry_run {
                return Ok(Vec::new());
            }
        }
        let sections: Vec<Value> = decode(&plan?.body["sections"])?;
        if self.dry_run && sections.is_empty() && read_stock(client, &self.item).await?.total > 0 {
            let cause = "the item has counted units. Sections need a new item with a total of 0";
            return Err(CliError::Broken(cause.to_owned()));
        }
        let named = |live: Value| decode(&live).map(|it: Section| (it.section, live));
        Ok(sections.into_iter().map(named).collect::<Result<_, _>>()?)
    }

    fn check_twins(
        &self,
        wanted: &[FileSection<'_>],
        before: &[(String, Value)],
        console: Console,
    ) -> Result<(), CliError> {
        let twins = twins(wanted, before)?.into_iter().map(|it| FindingKind::Twins.note(it));
        let twins = Vec::from_iter(twins);
        let objections = twins.iter().filter_map(|note| self.accepted.objection(note));
        stop_for_findings(objections, "nothing was changed", console)?;
        twins.iter().for_each(|note| print_note(&note.text, console));
        Ok(())
    }

    async fn apply(
        &self,
        client: &Client,
        console: Console,
        wanted: &[FileSection<'_>],
        before: &[(String, Value)],
    ) -> Result<(), CliError> {
        let indicator = progress::bar(wanted.len() as u64, "sections");
        let mut added = 0;
        let mut changed = 0;
        // One after another, because the order of creation ranks the sections.
        for (done, FileSection { name, body: section, .. }) in wanted.iter().enumerate() {
            let path = section_path(&self.item, name);
            let known = before.iter().find(|(live, _)| live == name).map(|(_, body)| body);
            let result = match known {
                None => send(client, Method::PUT, &path, Some(section)).await,
                Some(_) => edit(client, &path, &|live| keep_blocked(section, live)).await,
            };
            let after = result.inspect_err(|_| {
                indicator.finish_and_clear();
                console.message(&format!(
                    "stopped at section {name:?}, with {done} of {} applied. It is safe to run the \
                     whole file again",
                    wanted.len()
                ));
            })?;
            let sent: SectionLimits = decode(section)?;
            let kept: SectionLimits = decode(&after)?;
            if sent.blocked.is_some() && kept.blocks().len() > sent.blocks().len() {
                let note = "keeps blocks that the file lacks: `holdfast unit unblock` lifts them";
                indicator.suspend(|| console.message(&format!("section {name:?} {note}")));
            }
            if kept.mentions_on_request() && !sent.mentions_on_request() {
                let note = r#"keeps its units on request: `"on_request": false` lifts that"#;
                indicator.suspend(|| console.message(&format!("section {name:?} {note}")));
            }
            added += usize::from(known.is_none());
            changed += usize::from(known.is_some_and(|live| *live != after));
            indicator.inc(1);
        }
        drop(indicator);
        let same = wanted.len() - added - changed;
        console.message(&format!("sections: {added} added, {changed} changed, {same} unchanged"));
        Ok(())
    }
}

fn show_plan(plan: &Value, console: Console) -> Result<(), CliError> {
    let mut sections: Vec<Value> = decode(&plan["sections"])?;
    let mut has_requests = false;
    for row in &mut sections {
        let section: Section = decode(row)?;
        let limits: SectionLimits = decode(row)?;
        has_requests |= limits.mentions_on_request();
        let marked = ChartRow::all_of(&section).filter(|row| row.is_on_request);
        row["on_request"] = marked.map(|row| row.places.len()).sum::<usize>().into();
        row["rows"] = section.rows.len().into();
        row["blocked"] = limits.blocks().len().into();
    }
    let mut columns = vec!["section", "category", "rows", "units", "blocked", "resale"];
    columns.extend(has_requests.then_some("on_request"));
    console.data(plan, || rows(&sections, &columns));
    Ok(())
}

/// Shows a checked file. Its JSON is a hall file, in which aisles and ranks can be edited.
fn show_dry_run(
    wanted: &[FileSection<'_>],
    before: &[(String, Value)],
    console: Console,
) -> Result<(), CliError> {
    let mut table = table(&["section", "state", "units", "runs of neighbours"]);
    let mut added = 0;
    let mut new_units = 0;
    for FileSection { name, body, .. } in wanted {
        let units = places_of(body)?.len();
        let is_new = before.iter().all(|(live, _)| live != name);
        added += usize::from(is_new);
        new_units += if is_new { units } else { 0 };
        let state = if is_new { "new" } else { "exists" };
        let runs = list_in(&body["rows"]).len();
        table.add_row([name, state, &units.to_string(), &runs.to_string()]);
    }
    let sections = Vec::from_iter(wanted.iter().map(|section| &section.body));
    console.data(&json!({"sections": sections}), || table);
    let units = counted(new_units, "unit");
    console.message(&format!("dry run: {} with {units} would be added", counted(added, "section")));
    Ok(())
}

/// Returns whether a file begins with a bracket, in UTF-8 or UTF-16.
fn is_json(bytes: &[u8]) -> bool {
    matches!(bytes.iter().find(|byte| byte.is_ascii_graphic()), Some(b'{' | b'[') | None)
}

/// Describes each new section that may be an existing or an earlier one under another name.
fn twins(wanted: &[FileSection<'_>], live: &[(String, Value)]) -> Result<Vec<String>, CallError> {
    let names = BTreeSet::from_iter(live.iter().map(|(name, _)| name.as_str()));
    let mut skeletons = BTreeMap::from_iter(names.iter().map(|name| (skeleton(name), *name)));
    let mut omitted = BTreeMap::new();
    let mut is_whole_plan = false;
    for (name, body) in live {
        if wanted.iter().any(|section| section.name == *name) {
            is_whole_plan = true;
        } else {
            omitted.entry((series_of(name), places_of(body)?)).or_insert(name);
        }
    }
    let mut found = Vec::new();
    for FileSection { name, body, .. } in wanted.iter().filter(|it| !names.contains(&*it.name)) {
        let advice = "If they are one, write the old name, or its units are on sale twice";
        let other = *skeletons.entry(skeleton(name)).or_insert(name.as_str());
        if other != name {
            found.push(format!("the new section {name:?} only looks like {other:?}. {advice}"));
            continue;
        }
        let places = places_of(body)?;
        let series = series_of(name);
        let renamed = omitted.iter().find(|((other_series, others), _)| {
            if is_whole_plan {
                return !places.is_disjoint(others);
            }
            // Numbered boxes and days are a series: alike, and added one by one.
            places == *others && *other_series != series
        });
        found.extend(renamed.map(|(_, other)| {
            format!(
                "the new section {name:?} has seats of {other:?}, which the file lacks. {advice}"
            )
        }));
    }
    Ok(found)
}

fn series_of(name: &str) -> String {
    name.replace(|c: char| c.is_ascii_digit(), "")
}

/// Returns the ids of a section's units without the section's name.
fn places_of(section: &Value) -> Result<BTreeSet<String>, CallError> {
    let mut section: Section = decode(section)?;
    section.section.clear();
    let rows = Vec::from_iter(ChartRow::all_of(&section));
    Ok(rows.iter().flat_map(ChartRow::units).map(|(id, _)| id).collect())
}

/// Returns a hall file's sections, which have distinct names.
fn sections_in(text: &str) -> Result<Vec<FileSection<'_>>, String> {
    let invalid = |error| format!("not valid JSON: {error}");
    let hall: &RawValue = serde_json::from_str(text).map_err(invalid)?;
    let members: BTreeMap<String, &RawValue> = serde_json::from_str(hall.get()).unwrap_or_default();
    let list = members.get("sections").copied().unwrap_or(hall);
    let sources: Vec<&RawValue> = serde_json::from_str(list.get()).unwrap_or_default();
    if sources.is_empty() {
        return Err(r#"expected {"sections": [{"section": "104", "rows": [...]}, ...]}"#.into());
    }
    let mut names = BTreeSet::new();
    let mut sections = Vec::new();
    for (source, number) in sources.into_iter().map(RawValue::get).zip(1..) {
        let body: Value = serde_json::from_str(source)
            .map_err(|error| format!("section {number} is {}", invalid(error)))?;
        let name: String = body["section"].as_str().unwrap_or_default().nfc().collect();
        if name.is_empty() {
            return Err(format!(
                r#"section {number} needs a name in quotes, like "section": "104""#
            ));
        }
        if !names.insert(name.clone()) {
            return Err(format!("section {name:?} appears twice"));
        }
        sections.push(FileSection { name, source, body });
    }
    Ok(sections)
}

/// Reports every rule that a node would find broken if it got the sections in turn.
fn check(
    wanted: &[FileSection<'_>],
    live: &[(String, Value)],
    console: Console,
) -> Result<(), CliError> {
    let mut draft = HallDraft::default();
    for (name, section) in live {
        // A newer node may show a field that this build lacks. That node then checks alone.
        let _ = draft.put(name, section.to_string().as_bytes());
    }
    let mut errors = Vec::new();
    for FileSection { name, source, .. } in wanted {
        if errors.len() >= ERRORS_MAX {
            console.message("the remaining sections were not checked");
            break;
        }
        for error in draft.put(name, source.as_bytes()).err().unwrap_or_default() {
            let line = format!("section {name:?}: `{}` {}", error.field, error.rule);
            console.message(&escape_controls(&line));
            errors.push(json!({"section": name, "field": error.field, "rule": error.rule}));
        }
    }
    if errors.is_empty() {
        return Ok(());
    }
    let detail = format!("{} in the file; nothing was changed", counted(errors.len(), "error"));
    let failure = CliError::Broken(detail.clone());
    if console.is_json() {
        let mut problem = json!(Problem::new(ProblemKind::Validation, detail.clone()));
        problem["errors"] = errors.into();
        let code = failure.exit_code();
        console.object(&json!({"error": detail, "exit_code": code, "problem": problem}));
    }
    Err(failure)
}

/// Adds the live blocks to a file's section. A repeated file must not put a broken seat or a
/// returned licence on sale again.
fn keep_blocked(wanted: &Value, live: &Value) -> Result<Value, CallError> {
    let sent: SectionLimits = decode(wanted)?;
    let kept: SectionLimits = decode(live)?;
    let mut merged = wanted.clone();
    let mut blocked = [sent.blocks(), kept.blocks()].concat();
    blocked.sort_by_cached_key(Value::to_string);
    blocked.dedup();
    merged["blocked"] = blocked.into();
    Ok(merged)
}
