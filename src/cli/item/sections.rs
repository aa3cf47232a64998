//! `holdfast item sections`: shows a distinct item's plan, or applies a hall file to it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::Args;
use http::Method;
use serde_json::{Value, json};

use crate::cli::CliError;
use crate::cli::hall::section_path;
use crate::cli::json::{JsonFields, read_input};
use crate::cli::output::advice::shell_quote;
use crate::cli::output::{Console, progress, rows};
use crate::cli::request::{edit, item_path, send};
use crate::client::{CallError, Client};

#[derive(Debug, Args)]
pub(in crate::cli) struct SectionsArgs {
    /// The item's id.
    item: String,
    /// A JSON file of at most 16 MiB with the sections to add or change, or `-` for stdin.
    #[arg(long)]
    file: Option<PathBuf>,
}

impl SectionsArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        if let Some(file) = &self.file {
            self.apply(client, console, file).await?;
        }
        let plan = client.get(&item_path(&self.item, "/sections")).await?.body;
        console.data(&plan, || {
            let mut sections = plan.list("sections").to_vec();
            for section in &mut sections {
                for list in ["rows", "blocked"] {
                    section[list] = json!(section.list(list).len());
                }
            }
            rows(&sections, &["section", "category", "rows", "units", "blocked", "resale"])
        });
        Ok(())
    }

    async fn apply(&self, client: &Client, console: Console, file: &Path) -> Result<(), CliError> {
        let hall = serde_json::from_str(&read_input(file)?)
            .map_err(|error| CliError::file(file, format!("not valid JSON: {error}")))?;
        let wanted = sections_in(&hall).map_err(|reason| CliError::file(file, reason))?;
        let before = client.get(&item_path(&self.item, "/sections")).await;
        if matches!(&before, Err(CallError::Refused(problem)) if problem.status == 404) {
            let item = shell_quote(&self.item);
            console
                .message(&format!("create the item first: holdfast item create {item} --total 0"));
        }
        let before = before?.body;
        let shown = progress::bar(wanted.len() as u64, "sections");
        let (mut added, mut changed) = (0, 0);
        // One after another, because the order of creation ranks the sections.
        for (done, section) in wanted.iter().enumerate() {
            let name = section.text("section");
            let path = section_path(&self.item, name);
            let known = before.list("sections").iter().find(|live| live["section"] == name);
            let result = match known {
                None => send(client, Method::PUT, &path, Some(section)).await,
                Some(_) => edit(client, &path, &|live| keep_blocked(section, live)).await,
            };
            let after = result.inspect_err(|_| {
                shown.finish_and_clear();
                console.message(&format!(
                    "stopped at section {name:?}, with {done} of {} applied. It is safe to run the \
                     whole file again",
                    wanted.len()
                ));
            })?;
            if section.has("blocked") && after.list("blocked").len() > section.list("blocked").len()
            {
                let note = "keeps blocks that the file lacks: `holdfast unit unblock` lifts them";
                shown.suspend(|| console.message(&format!("section {name:?} {note}")));
            }
            added += usize::from(known.is_none());
            changed += usize::from(known.is_some_and(|live| *live != after));
            shown.inc(1);
        }
        drop(shown);
        let same = wanted.len() - added - changed;
        console.message(&format!("sections: {added} added, {changed} changed, {same} unchanged"));
        Ok(())
    }
}

/// Returns a hall file's sections, which have distinct names.
fn sections_in(hall: &Value) -> Result<&[Value], String> {
    let sections = hall.as_array().map_or(hall.list("sections"), Vec::as_slice);
    if sections.is_empty() {
        return Err(r#"expected {"sections": [{"section": "104", "rows": [...]}, ...]}"#.into());
    }
    let mut names = BTreeSet::new();
    for (section, number) in sections.iter().zip(1..) {
        let name = section.text("section");
        if name.is_empty() {
            return Err(format!(
                r#"section {number} needs a name in quotes, like "section": "104""#
            ));
        }
        if !names.insert(name) {
            return Err(format!("section {name:?} appears twice"));
        }
    }
    Ok(sections)
}

/// Adds the live blocks to a file's section. A repeated file must not put a broken seat or a
/// returned licence on sale again.
fn keep_blocked(wanted: &Value, live: &Value) -> Value {
    let mut merged = wanted.clone();
    // The node explains a `blocked` of another type.
    if wanted["blocked"].is_array() || wanted["blocked"].is_null() {
        let mut blocked = [wanted.list("blocked"), live.list("blocked")].concat();
        blocked.sort_by_cached_key(Value::to_string);
        blocked.dedup();
        merged["blocked"] = blocked.into();
    }
    merged
}
