//! `holdfast backup` and `holdfast restore` on real nodes. The slow cases are in `drills/backup`.

mod destination;
mod files;
mod freshness;
mod living;
mod matcher;
mod members;
mod order_rows;
mod orders;
mod paid;
mod recorded;
mod recorded_files;
mod status;
mod verdicts;

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use jiff::Timestamp;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::access::call;
use crate::harness::{Finished, Fleet, SOON, command, finish, wait_for};

const AGE: &str = "holdfast_backup_age_seconds";

/// Builds a command that runs in the fleet's directory and asks its nodes in order.
pub(crate) fn command_in(fleet: &Fleet, line: &str) -> Command {
    let urls: Vec<_> = fleet.ids().map(|id| fleet.url(id)).collect();
    let mut command = command(&line.split_whitespace().collect::<Vec<_>>());
    command.env("HOLDFAST_URL", urls.join(",")).current_dir(fleet.dir());
    command
}

/// Runs a command, and checks its exit code.
pub(crate) fn exits(fleet: &Fleet, line: &str, code: i32) -> Finished {
    let finished = finish(&mut command_in(fleet, line));
    assert_eq!(finished.code, Some(code), "{line}: {}", finished.output());
    finished
}

/// Adds to a `restore` or `recover` what a script needs to write `dir`.
pub(crate) fn writing_to(dir: &str, line: &str) -> String {
    let sales = if line.contains("--sales") { "" } else { " --no-sales" };
    format!("{} --to {dir} --accept-loss --yes{sales}", line.trim_end())
}

/// Runs a command with `--json`, checks its exit code, and returns its output.
pub(crate) fn report_of(fleet: &Fleet, line: &str, code: i32) -> Value {
    let finished = exits(fleet, &format!("{line} --json"), code);
    let first = finished.stdout.lines().next().unwrap_or_default();
    serde_json::from_str(first).unwrap_or_else(|error| panic!("{error}: {}", finished.output()))
}

/// Runs a command that must fail with these words.
pub(crate) fn is_refused(fleet: &Fleet, line: &str, code: i32, words: &[&str]) {
    let message = exits(fleet, line, code).stderr;
    assert!(words.iter().all(|word| message.contains(word)), "{line}: {words:?} in {message}");
}

/// Verifies a backup, and returns the units that it has sold.
pub(crate) fn verified_sales(fleet: &Fleet, backup: &str) -> u64 {
    let report = report_of(fleet, &format!("backup verify {backup}"), 0);
    report["restores"]["sold"].as_u64().expect("a number")
}

/// Returns the sorted names in a directory of the fleet that end with `suffix`.
pub(crate) fn names_in(fleet: &Fleet, dir: &str, suffix: &str) -> Vec<String> {
    let entries = fs::read_dir(fleet.dir().join(dir)).into_iter().flatten().flatten();
    let names = entries.map(|entry| entry.file_name().into_string().expect("UTF-8"));
    let mut names: Vec<_> = names.filter(|name| name.ends_with(suffix)).collect();
    names.sort();
    names
}

/// Returns whether a node reports the age of a backup.
pub(crate) async fn has_age(fleet: &Fleet, node: usize) -> bool {
    fleet.metrics(node).await.0.lines().any(|line| line.starts_with(AGE))
}

/// Returns the present time as reports write it, so that times compare as text.
fn now() -> String {
    format!("{:.3}", Timestamp::now())
}

/// Starts a node on a directory that a restore has written in the fleet's directory.
pub(crate) async fn serve(fleet: &mut Fleet, id: usize, dir: &str) {
    fleet.set_on(id, "node.data_dir", fleet.dir().join(dir).display());
    fleet.start_node(id);
    fleet.wait_ready().await;
}

/// Makes a checkpoint of each shard of a cluster of one node.
pub(crate) async fn checkpoint(fleet: &Fleet, shards: u16) {
    for shard in 0..shards {
        let line = format!("POST /admin/v1/shards/{shard}/checkpoint");
        call("", &line).json(json!({})).gets(200, fleet, 1).await;
    }
}

/// A command that runs beside the test. Dropping it kills it with SIGKILL.
pub(crate) struct Job {
    pub(crate) child: Child,
    /// The files that have its stdout and its stderr.
    output: [PathBuf; 2],
}

impl Job {
    pub(crate) fn start(fleet: &Fleet, line: &str) -> Job {
        Job::spawn(fleet, line, Stdio::from)
    }

    /// Starts a command whose stdout is a pipe.
    pub(crate) fn piped(fleet: &Fleet, line: &str) -> Job {
        Job::spawn(fleet, line, |_| Stdio::piped())
    }

    /// Starts a job that follows the log into `backup`, and waits for its first current file.
    pub(crate) async fn follow(fleet: &Fleet, flags: &str) -> Job {
        let line = format!("backup --to backup --follow --every 1s --json {flags}");
        let mut job = Job::start(fleet, &line);
        job.catch_up().await;
        job
    }

    fn spawn(fleet: &Fleet, line: &str, stdout: fn(File) -> Stdio) -> Job {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let output = ["out", "err"].map(|kind| fleet.dir().join(format!("job-{number}.{kind}")));
        let [out, err] = output.each_ref().map(|path| File::create(path).expect("a file"));
        let mut command = command_in(fleet, line);
        let child = command.stdin(Stdio::null()).stdout(stdout(out)).stderr(err).spawn();
        Job { child: child.expect("the binary starts"), output }
    }

    pub(crate) fn so_far(&mut self) -> Finished {
        let code = self.child.try_wait().expect("a child of ours").and_then(|it| it.code());
        let [stdout, stderr] =
            self.output.each_ref().map(|it| fs::read_to_string(it).expect("text"));
        Finished { code, stdout, stderr }
    }

    /// Waits for a file with everything that was acknowledged until now. Returns its report.
    pub(crate) async fn catch_up(&mut self) -> Value {
        let now = now();
        wait_for(&format!("a file that covers {now}"), SOON, async || {
            let so_far = self.so_far();
            assert_eq!(so_far.code, None, "the job has ended: {}", so_far.output());
            let mut files = so_far.stdout.lines().flat_map(serde_json::from_str::<Value>);
            files.find(|file| file["from"].as_str() > Some(&now)).ok_or_else(|| so_far.output())
        })
        .await
    }

    /// Waits until the command has printed these words.
    pub(crate) async fn prints(&mut self, words: &str) {
        wait_for(words, SOON, async || {
            let output = self.so_far().output();
            if output.contains(words) { Ok(()) } else { Err(output) }
        })
        .await;
    }

    /// Waits for the command's end, checks its exit code, and returns its stderr.
    pub(crate) async fn exits(mut self, code: i32) -> String {
        let finished = wait_for("the job ends", SOON, async || {
            let so_far = self.so_far();
            if so_far.code.is_some() { Ok(so_far) } else { Err(so_far.output()) }
        })
        .await;
        assert_eq!(finished.code, Some(code), "{}", finished.output());
        finished.stderr
    }

    /// Stops a following job as a service manager does.
    pub(crate) async fn stop(self) {
        kill_process(Pid::from_child(&self.child), Signal::TERM).expect("a child of ours");
        self.exits(0).await;
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
