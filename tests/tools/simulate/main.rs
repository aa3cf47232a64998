//! The simulator's command: sweeps over seeds, replays one, and shrinks a failing one.
//!
//! ```text
//! cargo run --release --features sim --example simulate -- run --seeds 5000 [--from N]
//! cargo run --release --features sim --example simulate -- replay SEED
//! cargo run --release --features sim --example simulate -- shrink SEED
//! cargo run --release --features sim --example simulate -- scene NAME SEED
//! cargo run --release --features sim --example simulate -- scale-out
//! ```
//!
//! This is not a verb of `holdfast`, because the feature `sim` puts every node on virtual time.
//! The simulator itself is in `tests/simulation/`.
//!
//! Exit codes: 0, no violation; 1, a violation or a different trace in a second process; 2, a
//! usage error.

#[path = "../../simulation/mod.rs"]
mod simulation;

mod summary;
mod sweep;
mod worker;

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};

use simulation::cut::{Cut, Keep, Unease};
use simulation::trace::Trace;
use simulation::verdict::{Verdict, replay_command};
use simulation::{run, scale, shrink, stage};

/// Runs whole clusters in virtual time. A seed always produces the same run.
#[derive(Parser)]
#[command(name = "simulate")]
struct Cli {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Run many seeds, in as many processes as there are cores.
    Run(sweep::Options),
    /// Run one seed and print its trace: virtual time, actor and event.
    Replay(Replay),
    /// Find a smaller run that fails as this seed does, and print the command that replays it.
    Shrink(Shrink),
    /// Play a scripted scene under a seed and print its trace.
    Scene(Scene),
    /// Compare an item's throughput on one bucket and on eight, under a cost model.
    ScaleOut(ScaleOut),
    /// Read one seed a line from standard input and print a verdict for each.
    #[command(hide = true)]
    Worker { scene: Option<String> },
}

#[derive(Args)]
struct Replay {
    /// The seed.
    seed: u64,
    /// Keep only these faults, as `0-3,7`, or `none`.
    #[arg(long)]
    faults: Option<Keep>,
    /// Keep only these decisions of clients.
    #[arg(long)]
    decisions: Option<Keep>,
    /// Use at most this many clients.
    #[arg(long)]
    clients: Option<u64>,
    /// Disable these disturbances: impatience, wire, unrest, sync, checkpoints.
    #[arg(long, value_delimiter = ',')]
    calm: Vec<Unease>,
    /// Keep the plan, but vary the random choices during the run.
    #[arg(long, default_value_t = 0)]
    salt: u64,
    /// Print the verdict only.
    #[arg(long)]
    quiet: bool,
    /// Print the verdict as JSON.
    #[arg(long)]
    json: bool,
    /// Print the nodes' logs on standard error: `info`, `debug`, or a filter.
    #[arg(long, value_name = "FILTER")]
    log: Option<String>,
}

#[derive(Args)]
struct Shrink {
    /// The seed.
    seed: u64,
    /// The time limit, in minutes.
    #[arg(long, default_value_t = 5)]
    minutes: u64,
    /// Print the smallest run as JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
struct Scene {
    /// The scene.
    #[arg(value_parser = stage::SCENES.map(|(name, _)| name))]
    name: String,
    /// The seed.
    seed: u64,
    /// Print the nodes' logs on standard error: `info`, `debug`, or a filter.
    #[arg(long, value_name = "FILTER")]
    log: Option<String>,
}

#[derive(Args)]
struct ScaleOut {
    /// Print the figures as JSON.
    #[arg(long)]
    json: bool,
}

fn main() -> ExitCode {
    let is_clean = match Cli::parse().verb {
        Verb::Run(options) => sweep::run(&options),
        Verb::Replay(replay) => replay.run(),
        Verb::Shrink(shrink) => shrink.run(),
        Verb::Scene(scene) => scene.run(),
        Verb::ScaleOut(wanted) => wanted.run(),
        Verb::Worker { scene } => worker::serve(scene.as_deref()),
    };
    if is_clean { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn to_json<T: serde::Serialize>(value: &T) -> String {
    serde_json::to_string_pretty(value).expect("figures and texts are JSON")
}

/// Prints the nodes' logs that pass `filter`, if there is one.
fn print_logs(filter: Option<&str>) {
    if let Some(filter) = filter {
        // Timestamps would show real time, not the nodes' virtual time.
        let format = tracing_subscriber::fmt().without_time().with_writer(std::io::stderr);
        format.with_env_filter(filter).with_ansi(false).init();
    }
}

impl Replay {
    fn run(self) -> bool {
        print_logs(self.log.as_deref());
        let all = |keep: Option<Keep>| keep.unwrap_or_default();
        let cut = Cut {
            faults: all(self.faults),
            decisions: all(self.decisions),
            clients: self.clients,
            calm: self.calm.into_iter().collect::<BTreeSet<_>>(),
            salt: self.salt,
        };
        let trace = Trace::new(!self.quiet && !self.json);
        let verdict = run(self.seed, &cut, trace);
        if self.json {
            println!("{}", to_json(&verdict));
        } else {
            summary::tell_one(&verdict);
        }
        verdict.is_clean()
    }
}

impl Shrink {
    fn run(self) -> bool {
        // Shrinking repeats a panic many times, and the verdict already reports it.
        std::panic::set_hook(Box::new(|_| ()));
        let limit = Duration::from_secs(self.minutes * 60);
        let mut on_smaller = |cut: &Cut, verdict: &Verdict| {
            let (decisions, faults) = (&cut.decisions, &cut.faults);
            eprintln!(
                "still fails with {} calls, faults {faults}, decisions {decisions}",
                verdict.calls
            );
        };
        let mut attempt = |cut: &Cut| run(self.seed, cut, Trace::new(false));
        let (cut, verdict) = shrink::shrink(&mut attempt, Cut::default(), limit, &mut on_smaller);
        let replay = replay_command(self.seed, &cut);
        if self.json {
            let value = serde_json::json!({"replay": replay, "verdict": verdict});
            println!("{}", to_json(&value));
        } else if verdict.is_clean() {
            println!("seed {} keeps every law: there is nothing to shrink", self.seed);
        } else {
            println!("{}", verdict.broken.join("\n"));
            println!("replay the smallest run found with:\n{replay}");
        }
        verdict.is_clean()
    }
}

impl Scene {
    fn run(self) -> bool {
        print_logs(self.log.as_deref());
        let verdict = stage::scene(&self.name, self.seed, Trace::new(true));
        let verdict = verdict.expect("the name was checked where it was read");
        summary::tell_one(&verdict);
        verdict.is_clean()
    }
}

impl ScaleOut {
    fn run(self) -> bool {
        let figures = scale::measure();
        if self.json {
            println!("{}", to_json(&figures));
        } else {
            println!("{}", figures.report());
        }
        figures.is_good()
    }
}
