//! A worker process that runs seeds, and its handle in the parent.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use crate::simulation::cut::Cut;
use crate::simulation::trace::Trace;
use crate::simulation::verdict::Verdict;
use crate::simulation::{run, stage};

/// The real-time limit of a seed. It catches a loop in which virtual time does not advance.
const SEED_MAX: Duration = Duration::from_secs(300);

/// Answers each seed on standard input with a line of JSON.
pub(crate) fn serve(scene: Option<&str>) -> bool {
    let seeds = std::io::stdin().lines().map_while(Result::ok);
    for seed in seeds.filter_map(|line| line.trim().parse::<u64>().ok()) {
        let played = scene.and_then(|name| stage::scene(name, seed, Trace::new(false)));
        let verdict = played.unwrap_or_else(|| run(seed, &Cut::default(), Trace::new(false)));
        let line = serde_json::to_string(&verdict).expect("a verdict is JSON");
        if writeln!(std::io::stdout(), "{line}").is_err() {
            return false;
        }
    }
    true
}

/// A worker process. It ends with its handle.
pub(crate) struct Worker {
    process: Child,
    seeds: ChildStdin,
    verdicts: mpsc::Receiver<String>,
}

impl Worker {
    /// Starts a process.
    pub(crate) fn start(scene: Option<&str>) -> std::io::Result<Worker> {
        let mut process = Command::new(std::env::current_exe()?)
            .arg("worker")
            .args(scene)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        let broken = || std::io::Error::other("a pipe of the worker is missing");
        let seeds = process.stdin.take().ok_or_else(broken)?;
        let output = BufReader::new(process.stdout.take().ok_or_else(broken)?);
        let (sender, verdicts) = mpsc::channel();
        std::thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    return;
                }
            }
        });
        Ok(Worker { process, seeds, verdicts })
    }

    /// Runs a seed in the worker. A crash or a hang counts as a violation.
    pub(crate) fn run(&mut self, seed: u64) -> Verdict {
        let sent = writeln!(self.seeds, "{seed}").and_then(|()| self.seeds.flush());
        let line = sent
            .map_err(|error| error.to_string())
            .and_then(|()| self.verdicts.recv_timeout(SEED_MAX).map_err(|end| end.to_string()));
        let verdict = line.and_then(|line| {
            serde_json::from_str::<Verdict>(&line).map_err(|error| format!("{error}: {line}"))
        });
        verdict.unwrap_or_else(|why| {
            let status = self.process.try_wait();
            Verdict::of_a_panic(seed, format!("its process hangs or died ({status:?}): {why}"))
        })
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        // The process may have exited already.
        self.process.kill().ok();
        self.process.wait().ok();
    }
}
