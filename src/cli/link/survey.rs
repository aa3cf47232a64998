//! `holdfast link status`: one item's stock in every region, the units in transit, and the debts.

use holdfast_client::CallError;
use holdfast_ledger::shop::link::{ItemLinks, LinkState};
use serde_json::{Value, json};

use super::regions::LinkedRegions;
use super::run::RoundReport;
use crate::CliError;
use crate::json::without_nulls;
use crate::output::format::{bar, counted};
use crate::output::{Console, advice, cell, escape_controls, list_in, table, width};

const FIGURES: [&str; 6] = ["free", "held", "sold", "total", "in_transit", "debt"];
/// The width of the bar that shows a region's share of the free units.
const BAR_COLUMNS: usize = 16;

pub(crate) struct LinkSurvey<'a> {
    regions: &'a LinkedRegions,
    item: &'a str,
    answers: Vec<Result<ItemLinks, CallError>>,
    /// An earlier read. A peer's `accepted` proves a debt only if it was read before the donor.
    earlier: Vec<ItemLinks>,
    /// The regions in which the state `paused` hides that the sale is over.
    paused_and_over: Vec<usize>,
}

impl<'a> LinkSurvey<'a> {
    pub(crate) async fn read(regions: &'a LinkedRegions, item: &'a str) -> LinkSurvey<'a> {
        let mut answers = regions.read(item).await;
        let earlier: Vec<_> = answers.iter().flatten().cloned().collect();
        if earlier.iter().any(|own| earlier.iter().any(|peer| own.owed_to(peer) > 0)) {
            answers = regions.read(item).await;
        }
        let mut paused_and_over = Vec::new();
        for (at, answer) in answers.iter_mut().enumerate() {
            if answer.as_ref().is_ok_and(|own| own.state == LinkState::Paused) {
                match regions.has_window_ended(at, item).await {
                    Ok(has_ended) => paused_and_over.extend(has_ended.then_some(at)),
                    Err(failure) => *answer = Err(failure),
                }
            }
        }
        LinkSurvey { regions, item, answers, earlier, paused_and_over }
    }

    /// Describes the regions as a round last saw them. That proves no debt.
    pub(super) fn of_round(
        regions: &'a LinkedRegions,
        item: &'a str,
        report: &RoundReport,
    ) -> LinkSurvey<'a> {
        let changed = || CallError::Unavailable("its stock kept changing".to_owned());
        let answers = report.round.regions().iter().cloned().zip(report.failures.clone());
        let answers = answers.map(|(links, failure)| links.ok_or(failure.unwrap_or_else(changed)));
        LinkSurvey {
            regions,
            item,
            answers: answers.collect(),
            earlier: Vec::new(),
            paused_and_over: Vec::new(),
        }
    }

    fn known(&self) -> impl Iterator<Item = (&str, &ItemLinks)> {
        let answers = self.answers.iter().enumerate();
        answers.filter_map(|(at, links)| Some((self.regions.name(at), links.as_ref().ok()?)))
    }

    /// Returns the item of one region, if that region has answered.
    pub(super) fn links_in(&self, region: usize) -> Option<&ItemLinks> {
        self.answers[region].as_ref().ok()
    }

    /// Returns whether the sale window of an open or paused item has ended in a region.
    pub(super) fn is_over_in(&self, region: usize) -> bool {
        self.links_in(region).is_some_and(|own| own.state == LinkState::Over)
            || self.paused_and_over.contains(&region)
    }

    /// Returns whether every region has answered, and no paused item is linked to another.
    pub(super) fn has_every_peer(&self) -> bool {
        self.answers.iter().all(Result::is_ok) && self.unknown_peers(true).is_empty()
    }

    fn debt_of(&self, own: &ItemLinks) -> u64 {
        self.earlier.iter().map(|peer| own.owed_to(peer)).sum()
    }

    /// Describes each region's debt and deficit, and how to pay them.
    pub(super) fn debts(&self) -> Vec<String> {
        let describe = |(region, own): (&str, &ItemLinks)| {
            let units = Some(self.debt_of(own)).filter(|units| *units > 0)?;
            Some(escape_controls(&format!(
                "{} in {region} owes {}: other regions have accepted more than it remembers \
                 sending. Keep it paused. `holdfast link run --once` pays from its free units, and \
                 `holdfast link move` can bring it more",
                self.item,
                counted(units as usize, "unit")
            )))
        };
        let short = self.known().filter(|(_, own)| own.short() > 0).map(|(region, own)| {
            escape_controls(&format!(
                "{} in {region} has promised {} more than it has. `holdfast link run --once` \
                 fetches free units of other regions. If none has any, release unpaid holds or \
                 repeat a lost delivery",
                self.item,
                counted(own.short() as usize, "unit")
            ))
        });
        self.known().filter_map(describe).chain(short).collect()
    }

    /// Describes the free units of each closed item, while another region could sell them.
    pub(super) fn stranded(&self) -> Vec<String> {
        let is_wanted = self.known().any(|(_, it)| it.state == LinkState::Open);
        let is_stranded = |(_, own): &(&str, &ItemLinks)| {
            let is_linked = !own.links.is_empty() && self.debt_of(own) == 0;
            is_wanted && is_linked && own.state == LinkState::Closed && own.free > 0
        };
        let describe = |(region, own): (&str, &ItemLinks)| {
            let item = self.item;
            let free = own.free;
            escape_controls(&format!(
                "{item} is closed in {region} with {}, which no link can fetch. Unless {region} is \
                 a drill's copy, run `holdfast item adjust {} --delta -{free}` there, and then \
                 the same with `--delta {free}` in a region that sells",
                counted(free as usize, "free unit"),
                advice::shell_quote(item)
            ))
        };
        self.known().filter(is_stranded).map(describe).collect()
    }

    /// Describes the free units of each ended sale, while another region could sell them.
    pub(super) fn leftovers(&self, is_paused: bool) -> Vec<String> {
        let is_wanted = self.known().any(|(_, it)| it.state == LinkState::Open);
        let outlook = match is_paused {
            true => "No link fetches them while the item is paused",
            false => "A running link fetches them only when another region runs low",
        };
        let describe = |at: usize| {
            let own = self.links_in(at).filter(|own| own.free > 0 && self.debt_of(own) == 0)?;
            Some(escape_controls(&format!(
                "{} has {} in {}, where its sale has ended. {outlook}; `holdfast link retire` \
                 moves them now",
                self.item,
                counted(own.free as usize, "free unit"),
                self.regions.name(at)
            )))
        };
        let over = (0..self.answers.len()).filter(|at| is_wanted && self.is_over_in(*at));
        let chosen = over.filter(|at| self.paused_and_over.contains(at) == is_paused);
        chosen.filter_map(describe).collect()
    }

    /// Describes the links to items that no region of the file has, if every region has answered.
    /// Such a link can hide a debt, so on a paused item it needs attention.
    fn unknown_peers(&self, is_paused: bool) -> Vec<String> {
        let is_complete = self.answers.iter().all(Result::is_ok);
        let advice = match is_paused {
            true => {
                ". If it was restored, it may have sent more: keep it paused until the file has \
                     that region, or you have compared that region's sales with its quota"
            }
            false => "",
        };
        let chosen = self.known().filter(|(_, own)| (own.state == LinkState::Paused) == is_paused);
        let links = chosen.flat_map(|(name, own)| own.links.iter().map(move |it| (name, it)));
        let unknown = links.filter(|(_, link)| self.known().all(|it| it.1.stock_id != link.peer));
        let describe = unknown.filter(|_| is_complete).map(|(region, link)| {
            escape_controls(&format!(
                "{} in {region} has sent {} and accepted {} on a link to {}: a deleted item, or a \
                 region that the file lacks{advice}",
                self.item, link.sent, link.accepted, link.peer
            ))
        });
        describe.collect()
    }

    /// Returns each region's figures, and their sums over the regions that have answered.
    pub(crate) fn to_json(&self) -> Value {
        let region = |(at, answer): (usize, &Result<ItemLinks, CallError>)| {
            let mut row = match answer {
                Ok(own) => {
                    let mut row = without_nulls(json!(own));
                    let sent = self.known().map(|(_, peer)| own.in_transit_to(peer));
                    row["in_transit"] = sent.sum::<u64>().into();
                    row["debt"] = self.debt_of(own).into();
                    row["short"] = own.short().into();
                    row
                }
                Err(failure) => {
                    let is_refusal = matches!(failure, CallError::Refused(_));
                    let state = if is_refusal { "refused" } else { "unknown" };
                    json!({"state": state, "error": failure.to_string()})
                }
            };
            row["region"] = self.regions.name(at).into();
            row
        };
        let regions: Vec<_> = self.answers.iter().enumerate().map(region).collect();
        let mut all = json!({"item": self.item, "regions": regions});
        for figure in FIGURES.into_iter().chain(["short"]) {
            all[figure] = regions.iter().filter_map(|row| row[figure].as_u64()).sum::<u64>().into();
        }
        all
    }
}

pub(crate) fn draw(survey: &Value) -> String {
    let item = cell(&survey["item"]);
    let mut table = table(&[&[&item, "state"], &FIGURES[..], &["share of free"]].concat());
    for row in list_in(&survey["regions"]) {
        let cells = ["region", "state"].iter().chain(&FIGURES).map(|name| cell(&row[name]));
        let free = row["free"].as_u64().zip(survey["free"].as_u64());
        let share = free.map(|(own, all)| bar(own, all, BAR_COLUMNS));
        table.add_row(cells.chain(share));
    }
    let sums = FIGURES.iter().map(|name| cell(&survey[name]));
    table.add_row(["in all".to_owned(), String::new()].into_iter().chain(sums));
    width::fit(table, width::of_terminal())
}

/// Prints the surveys. Fails with the first region that failed, or else with the first of the
/// command's `own_findings`, the debts and the stranded units.
pub(super) fn report(
    console: Console,
    surveys: &[LinkSurvey<'_>],
    own_findings: Vec<CliError>,
) -> Result<(), CliError> {
    let items: Vec<_> = surveys.iter().map(LinkSurvey::to_json).collect();
    let text = || items.iter().map(draw).collect::<Vec<_>>().join("\n");
    console.report(&json!({ "items": items }), text);
    surveys.iter().flat_map(|it| it.unknown_peers(false)).for_each(|note| console.message(&note));
    for note in surveys.iter().flat_map(|it| it.leftovers(false)) {
        console.message(&format!("note: {note}"));
    }
    let debts =
        surveys.iter().flat_map(|it| [it.debts(), it.unknown_peers(true), it.stranded()].concat());
    let debts = debts.map(CliError::Attention);
    let failures = surveys.iter().flat_map(|LinkSurvey { regions, item, answers, .. }| {
        let failures =
            answers.iter().enumerate().filter_map(|(at, it)| Some((at, it.as_ref().err()?)));
        failures.map(|(at, failure)| failure_in(item, regions.name(at), failure))
    });
    let mut findings = failures.chain(own_findings).chain(debts);
    let first = findings.next();
    findings.for_each(|finding| console.message(&finding.to_string()));
    first.map_or(Ok(()), Err)
}

/// Names the item and the region of a failed call, and keeps its exit code.
pub(super) fn failure_in(item: &str, region: &str, failure: &CallError) -> CliError {
    let message = |why: &str| escape_controls(&format!("{item} in {region}: {why}"));
    match failure {
        CallError::Refused(problem) => CliError::Broken(message(&advice::describe(problem))),
        CallError::Invalid(why) => CliError::Usage(message(why)),
        CallError::Unavailable(_) | CallError::Unknown { .. } => {
            CliError::Unavailable(message(&failure.to_string()))
        }
    }
}
