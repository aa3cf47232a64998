//! Builds a suite and runs it, with or without a fault.

use std::io::{BufRead, BufReader, Read};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use crate::bugs::Bug;
use crate::rungs::{Build, Suite};
use crate::{OUT, copy};

/// The time that a test binary gets after its first failure, to print the reason.
const REPORT_MAX: Duration = Duration::from_secs(45);
/// Lines of output that may wait to be read.
const LINES_MAX: usize = 1 << 16;
/// Prefixes of the variables that `cargo run` sets. Build scripts watch them, so a cargo that
/// inherited them would compile everything again, and so would the next one without them.
const SET_BY_CARGO_RUN: [&str; 4] = ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR", "SOURCE_COMMIT"];

/// The result of one run of a suite.
#[derive(Debug)]
pub(crate) enum Outcome {
    Passed(Duration),
    Failed(Failure),
    /// The suite reached no verdict, for this reason.
    Skipped(String),
}

/// The first failure of a run.
#[derive(Debug)]
pub(crate) struct Failure {
    /// The test or property. A hang or a crash has a description in parentheses instead.
    pub(crate) test: String,
    pub(crate) why: String,
    pub(crate) after: Duration,
    pub(crate) output: String,
}

/// Builds each suite when it is needed, and runs it.
pub(crate) struct Runner {
    old_binary: Option<PathBuf>,
    /// Only the latest build is usable: the simulator's replaces the `holdfast` executable that
    /// other tests start, and cargo puts it back at their next build.
    latest: Option<(Build, PathBuf)>,
}

impl Runner {
    pub(crate) fn new(old_binary: Option<PathBuf>) -> Runner {
        Runner { old_binary, latest: None }
    }

    fn build(&mut self, build: Build) -> Result<PathBuf, String> {
        if let Some((_, path)) = self.latest.as_ref().filter(|(latest, _)| *latest == build) {
            return Ok(path.clone());
        }
        let path = match build {
            Build::Units(package) => cargo("test --no-run --lib", &package.replace('-', "_")),
            Build::Test(name) => cargo(&format!("test --no-run --test {name}"), name),
            Build::Simulated => {
                let simulated = "--features holdfast/sim --config tests/simulation/profile.toml";
                cargo(&format!("test --no-run --test simulation {simulated}"), "simulation")
            }
            Build::Partition | Build::Mixed => cargo("build --bins", "holdfast-jepsen"),
        }?;
        self.latest = Some((build, path.clone()));
        Ok(path)
    }

    /// Runs a suite, or the tests whose names contain `only`, for at most `within`.
    pub(crate) fn run(
        &mut self,
        suite: Suite,
        fault: Option<Bug>,
        only: Option<&str>,
        within: Duration,
    ) -> Result<Outcome, String> {
        if suite.build == Build::Mixed && self.old_binary.is_none() {
            return Ok(Outcome::Skipped("it needs --old-binary".to_owned()));
        }
        let program = self.build(suite.build)?;
        let mut command = Command::new(&program);
        command.env("CARGO_MANIFEST_DIR", copy::path());
        command.envs(fault.map(|it| (crate::switches::VARIABLE, it.name))).stdin(Stdio::null());
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
        if !suite.is_partition() {
            command.current_dir(copy::path()).args(only);
            return watch(command, within);
        }
        let out = format!("{OUT}/{}-{}", suite.name, fault.map_or("none", |it| it.name));
        command
            .args(["run", "--quiet", "--json", "--seed", "1", "--out", &out])
            .args(suite.args.split_whitespace());
        if suite.build == Build::Mixed {
            command.arg("--binary").args(&self.old_binary);
        }
        command.arg("--binary").arg(program.with_file_name("holdfast"));
        judge_partitions(command, only, within)
    }
}

/// Runs cargo in the copy, and returns the executable that it built for the target of this name.
fn cargo(args: &str, target: &str) -> Result<PathBuf, String> {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    for (name, _) in std::env::vars_os() {
        if SET_BY_CARGO_RUN.iter().any(|start| name.to_string_lossy().starts_with(start)) {
            command.env_remove(name);
        }
    }
    // The copy shares the dependencies that were compiled for the ladder itself. A wrapper gives
    // the workspace's crates other file names, so cargo never takes them for the checkout's.
    let ladder = std::env::current_exe().map_err(|error| error.to_string())?;
    command.envs(ladder.ancestors().nth(3).map(|target| ("CARGO_BUILD_BUILD_DIR", target)));
    command.env("RUSTC_WORKSPACE_WRAPPER", "env");
    command.current_dir(copy::path()).env("CARGO_TARGET_DIR", copy::path().join("target"));
    // Any package but the lowest would compile the crates below it again, with fewer features.
    let packages = if target == "holdfast_ledger" {
        "--package holdfast-ledger"
    } else {
        "--workspace --features holdfast/drills"
    };
    command.args(args.split(' ')).args(packages.split(' '));
    command.args(["--quiet", "--message-format=json-render-diagnostics"]);
    let output =
        command.stderr(Stdio::inherit()).output().map_err(|error| format!("cargo: {error}"))?;
    String::from_utf8_lossy(&output.stdout)
        .lines()
        .filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok())
        .filter(|message| message["target"]["name"] == target)
        .find_map(|message| message["executable"].as_str().map(PathBuf::from))
        .filter(|_| output.status.success())
        .ok_or_else(|| format!("`cargo {args}` failed"))
}

/// Runs a test binary to its end, or until shortly after its first failure.
fn watch(mut command: Command, within: Duration) -> Result<Outcome, String> {
    let began = Instant::now();
    let mut child = command.spawn().map_err(|error| format!("{command:?}: {error}"))?;
    let (sender, lines) = sync_channel::<String>(LINES_MAX);
    for pipe in pipes(&mut child) {
        let sender = sender.clone();
        std::thread::spawn(move || {
            // A test may print bytes that are not UTF-8.
            let mut reader = BufReader::new(pipe);
            let mut bytes = Vec::new();
            while matches!(reader.read_until(b'\n', &mut bytes), Ok(read) if read > 0) {
                let line = String::from_utf8_lossy(&bytes).trim_end().to_owned();
                bytes.clear();
                if sender.send(line).is_err() {
                    return;
                }
            }
        });
    }
    drop(sender);
    let mut output = String::new();
    let mut first: Option<(String, Duration)> = None;
    let mut until = began + within;
    let mut late = false;
    loop {
        let left = until.saturating_duration_since(Instant::now());
        match lines.recv_timeout(left) {
            Ok(line) => {
                let failed = line.strip_circumfix("test ", " ... FAILED");
                if let Some(test) = failed.filter(|_| first.is_none()) {
                    first = Some((test.to_owned(), began.elapsed()));
                    until = until.min(Instant::now() + REPORT_MAX);
                }
                output.push_str(&line);
                output.push('\n');
            }
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {
                late = true;
                break;
            }
        }
    }
    end(&child);
    let status = child.wait().map_err(|error| error.to_string())?;
    let took = began.elapsed();
    let (why, test, after) = match first {
        Some((test, after)) => (why_of(&output, &test), test, after),
        None if late => (format!("not done after {} s", within.as_secs()), "(hangs)".into(), took),
        None if !status.success() => {
            let why = format!("{status}; {}", last_panic(&output).unwrap_or_default());
            (why, "(crashes)".into(), took)
        }
        None if output.contains("running 0 tests") => {
            return Ok(Outcome::Skipped("no test matches".to_owned()));
        }
        None => return Ok(Outcome::Passed(took)),
    };
    Ok(Outcome::Failed(Failure { test, why, after, output }))
}

fn pipes(child: &mut Child) -> Vec<Box<dyn Read + Send>> {
    let out = child.stdout.take().map(|pipe| Box::new(pipe) as Box<dyn Read + Send>);
    let err = child.stderr.take().map(|pipe| Box::new(pipe) as Box<dyn Read + Send>);
    out.into_iter().chain(err).collect()
}

/// Kills a suite's process group, which includes the nodes that it started.
fn end(child: &Child) {
    let group = i32::try_from(child.id()).ok().and_then(rustix::process::Pid::from_raw);
    if let Some(group) = group {
        // The group may have exited already.
        let _ = rustix::process::kill_process_group(group, rustix::process::Signal::KILL);
    }
}

/// Extracts a failed test's seed and violation, or its panic message.
fn why_of(output: &str, test: &str) -> String {
    let head = format!("---- {test} stdout ----");
    let printed = output.split_once(&head).map_or(output, |(_, rest)| rest);
    let printed = printed.split_once("\n---- ").map_or(printed, |(own, _)| own);
    let printed = printed.split_once("\nfailures:\n").map_or(printed, |(own, _)| own);
    let message = last_panic(printed).unwrap_or_else(|| printed.trim().lines().take(2).collect());
    let seed = printed.lines().find(|line| line.contains("seed ") && line.contains("breaks"));
    let breaks = printed.split_once("breaks:\n").map(|(_, rest)| rest.lines().next());
    match (seed, breaks) {
        (Some(seed), Some(Some(law))) => format!("{} {}", seed.trim(), law.trim()),
        (_, _) => message,
    }
}

/// Extracts the message of the last panic.
fn last_panic(output: &str) -> Option<String> {
    let at = output.rfind("panicked at ")?;
    let message = output[at..].split_once('\n')?.1;
    let line: Vec<&str> = message.lines().take(2).map(str::trim).collect();
    Some(line.join(" "))
}

/// Runs the partition suite. `invalid` fails. `valid` passes, and so does `insufficient`, because
/// these short runs may miss their profile's minimum of operations or faults. With `only`, no other
/// property counts.
fn judge_partitions(
    mut command: Command,
    only: Option<&str>,
    within: Duration,
) -> Result<Outcome, String> {
    let began = Instant::now();
    let mut child = command.spawn().map_err(|error| format!("{command:?}: {error}"))?;
    let mut readers = Vec::new();
    for mut pipe in pipes(&mut child) {
        readers.push(std::thread::spawn(move || {
            let mut bytes = Vec::new();
            // After an error, the bytes read so far remain.
            let _ = pipe.read_to_end(&mut bytes);
            String::from_utf8_lossy(&bytes).into_owned()
        }));
    }
    let mut status = None;
    while status.is_none() && began.elapsed() < within {
        status = child.try_wait().map_err(|error| error.to_string())?;
        std::thread::sleep(Duration::from_millis(200));
    }
    end(&child);
    let status = match status {
        Some(status) => status,
        None => child.wait().map_err(|error| error.to_string())?,
    };
    let output: String = readers.into_iter().filter_map(|reader| reader.join().ok()).collect();
    let took = began.elapsed();
    // The verdict is on stdout, and stderr follows it in `output`.
    let mut values = serde_json::Deserializer::from_str(&output).into_iter::<serde_json::Value>();
    let verdict = values.next().and_then(Result::ok).unwrap_or_default();
    Ok(match status.code() {
        Some(0 | 3) => Outcome::Passed(took),
        Some(1) => {
            let mut properties = verdict["report"]["properties"].as_object().into_iter().flatten();
            let broken = properties.find(|(name, it)| {
                it["violations"].as_u64() > Some(0) && only.is_none_or(|only| only == *name)
            });
            let Some((name, it)) = broken else { return Ok(Outcome::Passed(took)) };
            let (test, why) = (name.clone(), it["examples"][0].to_string());
            Outcome::Failed(Failure { test, why, after: took, output })
        }
        _ => Outcome::Skipped(format!("{status}: {}", output.lines().last().unwrap_or_default())),
    })
}
