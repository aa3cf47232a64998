//! Runs the tests against each planted bug and reports which test catches it.
//!
//! ```text
//! make ladder                                  # every fault, by its known tests
//! make ladder ARGS="--only no-sync,key-dropped"
//! make ladder ARGS="--sample 4 --seed 7"       # a few that share one build
//! make ladder ARGS="--climb --to 6 --json"     # whole suites, without the partition suite
//! ```
//!
//! A fault is a patch. An environment variable enables it in every process that a test
//! starts, so one build of a copy of the sources serves all faults.
//!
//! A test catches a fault if it passes without it and fails twice with it. The ladder tries the
//! tests in `known.txt`. With `--climb` it runs the rungs instead, from the cheapest. An uncaught
//! fault needs a new test, on the lowest rung that can detect it.
//!
//! The table goes to stdout. `target/ladder` keeps `report.json` and each failing test's output.
//! The exit code is 0 if every fault is caught and nothing failed without a fault.

mod bugs;
mod catches;
mod copy;
mod known;
mod patch;
mod report;
mod rungs;
mod suites;
mod switches;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use bugs::Bug;
use catches::Ladder;
use report::Row;

/// The checkout.
const ROOT: &str = env!("CARGO_MANIFEST_DIR");
/// The directory for the report and the output of failing tests.
const OUT: &str = "target/ladder";

/// Runs the ladder of tests against each planted fault and reports which rung catches it.
#[derive(Debug, Parser)]
struct Options {
    /// Only these faults, separated by commas (see --list).
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    only: Vec<String>,
    /// Only this many faults, whose known tests share one unoptimised build.
    #[arg(long, value_name = "N", conflicts_with_all = ["only", "climb"])]
    sample: Option<NonZeroUsize>,
    /// The seed that chooses the sample.
    #[arg(long, default_value_t = 0, requires = "sample")]
    seed: u64,
    /// The first rung.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=7))]
    from: u8,
    /// The last rung; 7 is the partition suite, which takes minutes a fault.
    #[arg(long, default_value_t = 7, value_parser = clap::value_parser!(u8).range(1..=7))]
    to: u8,
    /// Ignore the known tests and run whole suites, from the first rung. This can take hours.
    #[arg(long)]
    climb: bool,
    /// The last release, for the mixed cluster on rung 7.
    #[arg(long, value_name = "PATH")]
    old_binary: Option<PathBuf>,
    /// Print JSON instead of a table.
    #[arg(long)]
    json: bool,
    /// Print the table as Markdown.
    #[arg(long, conflicts_with = "json")]
    markdown: bool,
    /// List the faults and the rungs, and run nothing.
    #[arg(long)]
    list: bool,
}

impl Options {
    fn has_rung_of(&self, suite: rungs::Suite) -> bool {
        (self.from..=self.to).contains(&suite.rung)
    }
}

/// A progress bar on a terminal, and one line for each event elsewhere.
pub(crate) struct Progress(ProgressBar);

impl Progress {
    fn new(faults: u64) -> Progress {
        let bar = ProgressBar::new(faults);
        if !std::io::IsTerminal::is_terminal(&std::io::stderr()) {
            bar.set_draw_target(ProgressDrawTarget::hidden());
        }
        let style = "{bar:24.cyan/dim} {pos}/{len} {elapsed}  {msg}";
        bar.set_style(ProgressStyle::with_template(style).expect("the template is constant"));
        bar.enable_steady_tick(std::time::Duration::from_millis(200));
        Progress(bar)
    }

    /// Shows the current step.
    pub(crate) fn show(&self, message: &str) {
        self.0.set_message(message.to_owned());
    }

    /// Prints a permanent line.
    pub(crate) fn print(&self, message: &str) {
        if self.0.is_hidden() { eprintln!("{message}") } else { self.0.println(message) }
    }
}

fn chosen(bugs: &[Bug], names: &[String]) -> Result<Vec<Bug>, String> {
    if names.is_empty() {
        return Ok(bugs.to_vec());
    }
    let find = |name: &String| {
        let found = bugs.iter().copied().find(|fault| fault.name == name);
        found.ok_or_else(|| format!("`{name}` is not a fault; --list names them"))
    };
    names.iter().map(find).collect()
}

fn list(bugs: &[Bug]) {
    for suite in rungs::SUITES {
        println!("rung {}  {:16} {}", suite.rung, suite.name, suite.args);
    }
    for fault in bugs {
        println!("{:25} {}", fault.name, fault.rule);
    }
}

fn run(options: &Options) -> Result<bool, String> {
    let bugs = bugs::all()?;
    if options.list {
        list(&bugs);
        return Ok(true);
    }
    let mut known = known::tests(&bugs)?;
    known.retain(|test| options.has_rung_of(test.suite) && !options.climb);
    let mut faults = match options.sample {
        Some(count) => known::sample(&bugs, &known, count.get(), options.seed),
        None => chosen(&bugs, &options.only)?,
    };
    if faults.is_empty() {
        return Err("these rungs have no known test in an unoptimised build".to_owned());
    }
    let name = switches::VARIABLE;
    if std::env::var_os(name).is_some() {
        return Err(format!("{name} is set: a suite must first pass without a fault"));
    }
    let progress = Progress::new(faults.len() as u64);
    let out = PathBuf::from(OUT);
    std::fs::create_dir_all(&out).map_err(|error| format!("{}: {error}", out.display()))?;
    copy::update(&bugs)?;
    let suite = |fault: &Bug| Some(known.iter().find(|test| test.fault == *fault)?.suite);
    faults.sort_by_key(|fault| suite(fault).map(|it| (it.rung, it.name)));
    let mut ladder = Ladder::new(&progress, options, known);
    let mut rows: Vec<Row> = Vec::new();
    for fault in faults {
        let row = ladder.catch(fault)?;
        progress.print(&report::line(&row));
        progress.0.inc(1);
        rows.push(row);
        report::write(&out.join("report.json"), &rows, &ladder.broken)?;
    }
    progress.0.finish_and_clear();
    for (suite, why) in &ladder.broken {
        eprintln!("{suite} fails without a fault: {why}");
    }
    let missed = rows.iter().filter(|row| row.catch.is_none()).count();
    eprintln!("{} of {} faults are caught", rows.len() - missed, rows.len());
    if missed > 0 && !options.climb {
        eprintln!("Mend their known tests, or search for others with --climb --only NAMES.");
    }
    if options.json {
        println!("{}", report::json(&rows, &ladder.broken));
    } else if options.markdown {
        print!("{}", report::markdown(&rows));
    } else {
        println!("{}", report::table(&rows));
    }
    Ok(missed == 0 && ladder.broken.is_empty())
}

fn main() -> ExitCode {
    match run(&Options::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(why) => {
            eprintln!("ladder: {why}");
            ExitCode::from(2)
        }
    }
}
