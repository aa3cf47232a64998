//! The partition suite: runs a cluster of real processes, injects faults under load, and checks the
//! history. It uses only HTTP and shares no code with `holdfast`. See `jepsen/README.md`.
//!
//! ```text
//! sandbox, cluster, net, disk, roster   the nodes and their environment
//! run, race, final_phase                the phases of a run
//! schedule, nemesis/, operator, delay   faults and their proofs
//! workload/, group, worker              the clients
//! client, wire, tenants                 HTTP
//! observer, prober, sales, starvation   measurements
//! recorder, history, export             the history
//! check/, model                         the checkers
//! verdict, coverage, crowds, timeline/  the reports
//! ```

mod check;
mod client;
mod cluster;
mod consumer;
mod coverage;
mod crowds;
mod delay;
mod disk;
mod export;
mod final_phase;
mod group;
mod hall;
mod history;
mod model;
mod names;
mod nemesis;
mod net;
mod observer;
mod operator;
mod options;
mod prober;
mod profile;
mod progress;
mod race;
mod recorder;
mod rng;
mod roster;
mod run;
mod sales;
mod sandbox;
mod schedule;
mod security;
mod starvation;
mod tenants;
mod timeline;
mod tool;
mod verdict;
mod wire;
mod worker;
mod workload;

#[cfg(test)]
mod selftest;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;

use cluster::Isolation;
use options::{Command, Connect, Mode, Options, Run};
use profile::Profile;
use verdict::Verdict;
use workload::Workload;

/// The shards that `holdfast cluster init` chooses.
const SHOP_SHARDS: u64 = 4;

fn main() -> ExitCode {
    let options = Options::parse();
    let runtime =
        tokio::runtime::Builder::new_multi_thread().enable_all().worker_threads(2).build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(why) => return failed(&why.to_string()),
    };
    runtime.block_on(async {
        match options.command {
            Command::Run(run) => start(*run).await,
            Command::Check(check) => judge(&check),
            Command::Export(options) => export(&options.history),
            Command::Delay(shape) => delay::serve(shape)
                .map_or_else(|error| failed(&error.to_string()), |()| ExitCode::SUCCESS),
            Command::List => list().await,
            Command::Reap => {
                let reaped = sandbox::reap();
                for text in &reaped {
                    println!("{text}");
                }
                if reaped.is_empty() {
                    println!("nothing to clean up");
                }
                ExitCode::SUCCESS
            }
            Command::Connect(touch) => probe(&touch).await,
        }
    })
}

/// Reports a harness failure.
fn failed(why: &str) -> ExitCode {
    eprintln!("holdfast-jepsen: {why}");
    ExitCode::from(Verdict::HARNESS_FAILURE)
}

/// Reports a usage error.
fn usage_error(why: &str) -> ExitCode {
    eprintln!("holdfast-jepsen: {why}");
    ExitCode::from(2)
}

fn profile_of(run: &Run) -> Result<Profile, String> {
    let names: Vec<&str> = profile::all().iter().map(|profile| profile.name).collect();
    let mut profile = profile::named(&run.profile).ok_or(format!(
        "no profile `{}`; there are {}",
        run.profile,
        names.join(", ")
    ))?;
    if let Some(seconds) = run.seconds {
        profile.faults_for = Duration::from_secs(seconds);
    }
    match run.nodes {
        Some(nodes @ 3..=9) => profile.nodes = nodes,
        Some(_) => return Err("--nodes must be from 3 to 9".to_owned()),
        None => {}
    }
    profile.shards = run.shards.unwrap_or(if run.is_shop() { SHOP_SHARDS } else { profile.shards });
    run::named_workloads(run, &mut profile)?;
    if !run.is_shop() {
        if !run.workloads.is_empty() && profile.has(Workload::OldOrders) {
            return Err(
                "the workload old-orders needs a cluster with history; drop --homes item".into()
            );
        }
        profile.groups.retain(|(workload, _)| *workload != Workload::OldOrders);
    }
    // An older build may know no cancellations.
    if run.binary.len() > 1 && run.workloads.is_empty() {
        profile.groups.retain(|(workload, _)| *workload != Workload::Cancel);
    }
    if !profile.groups.iter().any(|(workload, _)| workload.runs_on(profile.shards)) {
        return Err("the named workloads need several shards; raise --shards".to_owned());
    }
    Ok(profile)
}

/// Resolves the builds under test: the named ones, or the `holdfast` beside this program.
fn binaries(named: &[PathBuf], nodes: u64) -> Result<Vec<PathBuf>, String> {
    if named.len() as u64 > nodes {
        return Err(format!("{nodes} nodes can run at most {nodes} builds; raise --nodes"));
    }
    if !named.is_empty() {
        let resolve =
            |path: &PathBuf| path.canonicalize().map_err(|e| format!("{}: {e}", path.display()));
        return named.iter().map(resolve).collect();
    }
    let own = std::env::current_exe().map_err(|e| e.to_string())?;
    let sibling = own.with_file_name("holdfast");
    if sibling.is_file() {
        return Ok(vec![sibling]);
    }
    Err(format!("{} does not exist; build it or pass --binary", sibling.display()))
}

async fn start(run: Run) -> ExitCode {
    let checked = profile_of(&run).and_then(|profile| {
        let (faults, no_faults) = run::named_faults(&run)?;
        let binaries = binaries(&run.binary, profile.nodes)?;
        Ok((profile, faults, no_faults, binaries))
    });
    let (profile, faults, no_faults, binaries) = match checked {
        Ok(checked) => checked,
        Err(why) => return usage_error(&why),
    };
    let Some(scratch) = run.inside.clone() else { return run_supervisor(run, &binaries).await };
    let Some(seed) = run.seed else { return usage_error("--inside requires --seed") };
    let isolation =
        if run.mode == Mode::Loopback { Isolation::Loopback } else { Isolation::Namespaces };
    let out = out_dir(&run, seed);
    let quiet = run.quiet;
    let run_plan = run::RunPlan {
        secure: run.secure,
        is_shop: run.is_shop(),
        no_skips: run.no_skips,
        profile,
        seed,
        isolation,
        binaries,
        scratch,
        out,
        faults,
        no_faults,
        no_overlap: run.no_overlap,
        quiet,
    };
    let ended = tokio::select! {
        judged = run::run(&run_plan) => judged,
        () = supervisor_gone() => Err("the run was cancelled".to_owned()),
    };
    match ended {
        Ok(run_report) => {
            if run.json {
                let text = serde_json::to_string(&run_report).expect("plain data");
                println!("{text}");
            } else {
                println!("{}", run_report.table());
            }
            if !run.quiet {
                eprintln!("history, verdict, timeline and logs: {}", run_plan.out.display());
            }
            ExitCode::from(run_report.verdict.code())
        }
        Err(why) => failed(&why),
    }
}

/// Returns when stdin closes, which means that the supervisor has exited or cancelled the run.
async fn supervisor_gone() {
    use std::io::Read;
    let (gone, waits) = tokio::sync::oneshot::channel();
    // The read may block forever, so it gets a detached thread.
    std::thread::spawn(move || {
        let mut byte = [0];
        let _ = std::io::stdin().read(&mut byte);
        let _ = gone.send(());
    });
    let _ = waits.await;
}

fn out_dir(run: &Run, seed: u64) -> PathBuf {
    let usual = || PathBuf::from(format!("target/jepsen/{}-{seed}", run.profile));
    run.out.clone().unwrap_or_else(usual)
}

/// Runs the supervisor, outside the sandbox.
async fn run_supervisor(mut run: Run, binaries: &[PathBuf]) -> ExitCode {
    for text in sandbox::reap() {
        eprintln!("left by an earlier run: {text}");
    }
    let launcher = match sandbox::launcher(run.mode).await {
        Ok(launcher) => launcher,
        Err(why) => return failed(&why),
    };
    if let Some(lacks) = &launcher.lacks {
        eprintln!("ROOTLESS SUBSET: {lacks}");
    }
    let clock = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let drawn = rng::mix(clock.map_or(0, |time| u64::try_from(time.as_nanos()).unwrap_or(0)));
    let seed = *run.seed.get_or_insert(drawn % 1_000_000);
    let out = out_dir(&run, seed);
    if let Err(why) = empty(&out) {
        return failed(&why);
    }
    eprintln!("seed {seed}, profile {}: {}", run.profile, out.display());
    let scratch = match sandbox::scratch(binaries, run.keep) {
        Ok(scratch) => scratch,
        Err(why) => return failed(&why),
    };
    match sandbox::supervise(&launcher, &scratch, seed, run.keep).await {
        // A verdict's exit code counts only if the verdict was written.
        Ok(code) if out.join("verdict.json").is_file() => ExitCode::from(code),
        Ok(Verdict::HARNESS_FAILURE) => ExitCode::from(Verdict::HARNESS_FAILURE),
        Ok(code) => failed(&format!("the suite ended with {code} and no verdict")),
        Err(why) => failed(&why),
    }
}

/// Creates the output directory, replacing the output of an earlier run.
fn empty(out: &Path) -> Result<(), String> {
    let wrong = |e: std::io::Error| format!("{}: {e}", out.display());
    if out.join("history.jsonl").is_file() {
        std::fs::remove_dir_all(out).map_err(wrong)?;
    }
    std::fs::create_dir_all(out).map_err(wrong)?;
    if std::fs::read_dir(out).map_err(wrong)?.next().is_some() {
        return Err(format!("{} contains other files; choose another --out", out.display()));
    }
    Ok(())
}

fn judge(check: &options::Check) -> ExitCode {
    let history = match history::History::read(&check.history) {
        Ok(history) => history,
        Err(why) => return usage_error(&why),
    };
    let report = check::judge(&history);

    if let Some(file) = &check.timeline
        && let Err(why) = std::fs::write(file, timeline::draw(&history, &report, None))
    {
        return failed(&format!("{}: {why}", file.display()));
    }
    if check.json {
        println!("{}", serde_json::to_string(&report).expect("plain data"));
    } else {
        for (property, outcome) in &report.properties {
            let name = property.name();
            println!("{name:<24} {:>9} {:>6}", outcome.checked, outcome.violations);
            for example in &outcome.examples {
                println!("    {example}");
            }
        }
        for gap in &report.sales_gaps {
            println!("longest gap in sales {:>6} ms  {}", gap.gap_ms, gap.fault_names());
        }
        println!("undecided: {:?}; unreplayed: {:?}", report.undecided, report.unreplayed);
    }
    if report.inconclusive() > 0 {
        eprintln!("{} time limits were missed on a starved machine", report.inconclusive());
    }
    ExitCode::from(verdict::decide(&report, &[], None).code())
}

fn export(path: &Path) -> ExitCode {
    let history = match history::History::read(path) {
        Ok(history) => history,
        Err(why) => return usage_error(&why),
    };
    match export::porcupine(&history, std::io::stdout().lock()) {
        Ok(summary) => {
            eprintln!("{summary}");
            ExitCode::SUCCESS
        }
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(error) => failed(&format!("cannot write the export: {error}")),
    }
}

async fn list() -> ExitCode {
    println!("faults:");
    for fault in nemesis::Fault::ALL {
        println!("  {:<18} {}", fault.name(), fault.description());
    }
    println!("\nworkloads:");
    for workload in Workload::ALL {
        println!("  {:<18} {}", workload.name(), workload.description());
    }
    println!("\nprofiles:");
    for profile in profile::all() {
        println!("  {:<18} {}", profile.name, profile.description);
    }
    println!("\nproperties:");
    for property in check::Property::ALL {
        println!("  {:<24} {}", property.name(), property.sentence());
    }
    println!("\nthis machine:");
    match sandbox::launcher(Mode::Auto).await {
        Ok(launcher) => match launcher.lacks {
            None => println!("  network namespaces are available"),
            Some(lacks) => println!("  ROOTLESS SUBSET: {lacks}"),
        },
        Err(why) => println!("  {why}"),
    }
    for (name, lost) in [
        ("nft", "packet loss; cuts are made by neighbour entries instead"),
        ("iptables", "slow networks"),
        ("strace", "slow and failing disks"),
        ("mkfs.ext4", "power cuts"),
        ("dumpe2fs", "power cuts"),
    ] {
        if tool::is_installed(name) {
            println!("  {name} is installed");
        } else {
            println!("  {name} is MISSING: no {lost}");
        }
    }
    ExitCode::SUCCESS
}

async fn probe(touch: &Connect) -> ExitCode {
    let within = Duration::from_millis(touch.within_ms);
    let connected = tokio::net::TcpStream::connect(touch.target);
    match tokio::time::timeout(within, connected).await {
        Ok(Ok(_)) => ExitCode::SUCCESS,
        Ok(Err(_)) | Err(_) => ExitCode::FAILURE,
    }
}
