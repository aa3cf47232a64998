//! The files that commands write survive a power cut at any moment. A kill cannot show that,
//! because the kernel keeps what was not synced.
//!
//! Each command runs under `strace`, and [`disk`] judges its calls. Add every command that writes a
//! file. The files of a running node have their own tests, in `tests/storage` and [`history`].

mod disk;
mod history;
mod regroup;
mod trace;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::json;

use crate::backup::{command_in, exits, names_in};
use crate::harness::{Fleet, Plan, finish};
use crate::sales::sell;
use crate::skip::skip;

fn has_strace() -> bool {
    let tried =
        Command::new("strace").args(trace::arguments(Path::new("/dev/null"))).arg("true").status();
    let works = tried.is_ok_and(|status| status.success());
    if !works {
        skip("strace, and the right to trace a child");
    }
    works
}

fn paths_below(dir: &Path) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.flat_map(|entry| paths_below(&entry.path())).chain([dir.to_owned()]).collect()
}

/// Builds a command that runs in the fleet's directory, and writes its calls to the file `trace`.
fn traced(fleet: &Fleet, line: &str) -> Command {
    under_strace(fleet, trace::arguments(&fleet.dir().join("trace")), line)
}

fn under_strace(fleet: &Fleet, flags: Vec<String>, line: &str) -> Command {
    let inner = command_in(fleet, line);
    let mut strace = Command::new("strace");
    strace.args(flags).current_dir(fleet.dir());
    strace.arg(inner.get_program()).args(inner.get_args());
    for (name, value) in inner.get_envs() {
        match value {
            Some(value) => strace.env(name, value),
            None => strace.env_remove(name),
        };
    }
    strace
}

/// Runs a [`traced`] command, which must succeed, and returns its calls.
fn calls_of(fleet: &Fleet, command: &mut Command) -> Vec<trace::FileCall> {
    let finished = finish(command);
    assert_eq!(finished.code, Some(0), "{command:?}: {}", finished.output());
    last_calls(fleet)
}

fn last_calls(fleet: &Fleet) -> Vec<trace::FileCall> {
    let text = fs::read_to_string(fleet.dir().join("trace")).expect("a trace");
    trace::parse(&text, &fleet.dir().canonicalize().expect("a directory"))
}

/// Runs a command, and checks the laws. Its results must include names with these endings.
fn survives(fleet: &Fleet, line: &str, endings: &[&str]) {
    let root = fleet.dir().canonicalize().expect("a directory");
    let old = paths_below(&root);
    let calls = calls_of(fleet, &mut traced(fleet, line));
    let (results, faults) = disk::judge(&calls, &root, &old);
    assert!(faults.is_empty(), "{line}: {:#?}", Vec::from_iter(faults.iter().take(8)));
    for ending in endings {
        let is_written = results.iter().any(|path| path.to_string_lossy().ends_with(ending));
        assert!(is_written, "{line}: no {ending} among {results:?}");
    }
}

async fn shop() -> Fleet {
    let fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    fleet.put_units("mug", 10).await;
    for buyer in ["ann", "bob"] {
        sell(&fleet, "mug", json!({"quantity": 1, "buyer": buyer})).await;
    }
    fleet
}

#[tokio::test]
async fn backups_and_exports_are_whole_or_absent() {
    if !has_strace() {
        return;
    }
    let fleet = shop().await;
    survives(&fleet, "backup --to far/backup", &[".base"]);
    survives(&fleet, "backup --to far/backup --keep 1ms", &[".base"]);
    survives(&fleet, "backup --to far/backup --keep 1ms", &[".base"]);
    assert!(names_in(&fleet, "far/backup", ".base").len() < 3, "no base was deleted");
    survives(&fleet, "sales export --to own/books --rows-max 1", &[".csv", ".sales-state.json"]);
    for flags in ["", "--count"] {
        survives(&fleet, &format!("item export items.csv {flags}"), &["items.csv"]);
    }
}

#[tokio::test]
async fn followed_logs_are_whole_or_absent() {
    if !has_strace() {
        return;
    }
    let fleet = shop().await;
    let root = fleet.dir().canonicalize().expect("a directory");
    let old = paths_below(&root);
    let mut command = traced(&fleet, "backup --to backup --follow --every 1s");
    let mut job = command.process_group(0).stdout(Stdio::piped()).spawn().expect("strace starts");
    // Each file is reported in a line.
    let mut lines = BufReader::new(job.stdout.take().expect("a pipe")).lines();
    assert_eq!(lines.by_ref().take(3).count(), 3);
    // strace ignores the signal, and ends with the job.
    kill_process_group(Pid::from_child(&job), Signal::TERM).expect("a child of ours");
    assert!(job.wait().expect("a child of ours").success());
    let (results, faults) = disk::judge(&last_calls(&fleet), &root, &old);
    assert_eq!(faults, BTreeSet::new());
    assert!(results.iter().any(|path| path.extension() == Some("log".as_ref())), "{results:?}");
}

#[tokio::test]
async fn base_on_stdout_is_synced_before_the_nodes_hear_of_it() {
    if !has_strace() {
        return;
    }
    let fleet = shop().await;
    let path = fleet.dir().canonicalize().expect("a directory").join("piped.base");
    let file = File::create(&path).expect("a file");
    let calls = calls_of(&fleet, traced(&fleet, "backup --to -").stdout(file));
    let last_write = calls.iter().rposition(|it| *it == trace::FileCall::Write(path.clone()));
    let after = &calls[last_write.expect("a base")..];
    let report = after.iter().position(|it| *it == trace::FileCall::Report).expect("a notice");
    assert!(after[..report].contains(&trace::FileCall::Sync(path)), "{after:?}");
}

#[tokio::test]
async fn restored_and_recovered_directories_are_whole_or_absent() {
    if !has_strace() {
        return;
    }
    let mut fleet = shop().await;
    exits(&fleet, "backup --to backup", 0);
    fleet.kill(1);
    fs::create_dir(fleet.dir().join("prepared")).expect("a directory");
    for to in ["far/new", "prepared"] {
        let line = format!("restore backup --to {to} --accept-loss --no-sales --yes");
        survives(&fleet, &line, &["identity", "resume.csv", "books.csv"]);
    }
    let from = fleet.data_dir(1).canonicalize().expect("a directory");
    let line = format!(
        "recover {} --to again --accept-loss --no-sales --yes --despite-majority",
        from.display()
    );
    survives(&fleet, &line, &["identity", "resume.csv", "books.csv"]);
}

#[tokio::test]
async fn certificates_and_the_plan_of_a_cluster_are_whole_or_absent() {
    if !has_strace() {
        return;
    }
    let fleet = Fleet::start_empty(Plan::new(1, 1)).await;
    survives(&fleet, "tls ca keys/ca", &["ca.key", "ca.pem"]);
    survives(&fleet, "tls node keys/ca --to n1/tls", &["node.key", "node.pem", "ca.pem"]);
    survives(&fleet, "tls node keys/ca --to n1/tls --renew", &["node.key", "node.pem"]);

    // The plan is a result until the cluster exists, and is then removed.
    let root = fleet.dir().canonicalize().expect("a directory");
    let line = format!("cluster init --nodes {} --plan plan.json", fleet.url(1));
    let mut calls = calls_of(&fleet, &mut traced(&fleet, &line));
    calls.retain(|call| *call != trace::FileCall::Remove(root.join("plan.json")));
    let verdict = disk::judge(&calls, &root, &BTreeSet::new());
    assert_eq!(verdict, (vec![root.join("plan.json")], BTreeSet::new()));
}
