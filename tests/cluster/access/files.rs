//! The modes and owners of the files that nodes and commands write.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use super::*;
use crate::backup::{Job, checkpoint, command_in, exits};
use crate::harness::{NOBODY, as_nobody, command, finish};
use crate::skip::skip;

/// Returns everything below a directory.
fn entries(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).into_iter().flatten().map(|entry| entry.expect("listed").path());
    paths.flat_map(|path| [entries(&path), vec![path]].concat()).collect()
}

fn is_private(path: &Path) -> bool {
    path.metadata().expect("it exists").mode() & 0o077 == 0
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("our file");
}

async fn start_with_usual_umask(fleet: &mut Fleet) {
    let shell = ["sh", "-c", "umask 022 && exec \"$@\"", "sh"].map(str::to_owned);
    fleet.start_node_under(1, &shell, &[]);
    fleet.wait_up(1).await;
}

#[tokio::test]
async fn only_the_owner_reads_the_files_in_a_directory_that_the_operator_made() {
    let mut fleet = Fleet::prepare(Plan::new(1, 2).set("log.ballast_bytes", 4_096));
    let dir = fleet.data_dir(1);
    fs::create_dir_all(&dir).expect("a directory");
    set_mode(&dir, 0o755);
    start_with_usual_umask(&mut fleet).await;
    fleet.found().await;
    fleet.put_units("ticket", 5).await;
    place("", "ann", "k").gets(201, &fleet, 1).await;
    checkpoint(&fleet, 2).await;
    fleet.stop_all().await;
    // A private directory hides its files, and the lock has only a process id.
    let is_hidden = |path: &PathBuf| path.ancestors().take_while(|it| *it != dir).any(is_private);
    let readable = Vec::from_iter(entries(&dir).into_iter().filter(|path| !is_hidden(path)));
    assert_eq!(readable, [dir.join("lock")]);

    // Earlier builds left these to the umask.
    let secrets = ["identity", "log", "events", "shard-0", "shard-1"].map(|name| dir.join(name));
    secrets.iter().for_each(|path| set_mode(path, 0o755));
    start_with_usual_umask(&mut fleet).await;
    assert_eq!(secrets.iter().find(|path| !is_private(path)), None);
}

#[tokio::test]
async fn file_into_which_a_secret_is_redirected_becomes_private() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    for line in ["token create --tenant shop --scope sell --name till", "backup --to -"] {
        let path = fleet.dir().join("output");
        let file = File::create(&path).expect("a file");
        set_mode(&path, 0o644);
        let done = finish(command_in(&fleet, line).stdout(file));
        assert_eq!(done.code, Some(0), "{line}: {done:?}");
        assert!(is_private(&path) && path.metadata().expect("a file").len() > 0, "{line}");
    }
}

#[tokio::test]
async fn root_leaves_no_file_that_locks_out_the_owner_of_a_directory() {
    if !rustix::process::geteuid().is_root() {
        return skip("root");
    }
    let mut fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("ticket", 5).await;
    let placed = place("", "ann", "k").gets(201, &fleet, 1).await;
    exits(&fleet, &format!("hold confirm {}", placed.text_of("id")), 0);
    let jobs = fleet.dir().join("jobs");
    fs::create_dir(&jobs).expect("a directory");
    chown(&jobs, Some(NOBODY), Some(NOBODY)).expect("root can give it away");
    for job in ["backup --to jobs/backup", "sales export --to jobs/books"] {
        exits(&fleet, job, 0);
    }
    assert!(entries(&jobs).len() > 4);
    for path in entries(&jobs) {
        assert_eq!(path.metadata().expect("it exists").uid(), NOBODY, "{path:?}");
        assert!(is_private(&path), "{path:?}");
    }
    for (job, dir) in [("backup", "backup"), ("sales export", "books")] {
        let line = format!("{job} --to {} --url {}", jobs.join(dir).display(), fleet.url(1));
        let done = finish(&mut as_nobody(&command(&Vec::from_iter(line.split(' ')))));
        assert_eq!(done.code, Some(0), "{line}: {done:?}");
    }

    fleet.stop_all().await;
    let dir = fleet.data_dir(1);
    let serve = format!(
        "serve --set node.data_dir={} --set http.listen={} --set peer.listen={}",
        dir.display(),
        fleet.http(1),
        fleet.peer(1)
    );
    let refusal = Job::start(&fleet, &serve).exits(3).await;
    assert!(refusal.contains("belongs to the user 65534"), "{refusal}");
    assert!(entries(&dir).iter().all(|path| path.metadata().is_ok_and(|it| it.uid() == NOBODY)));
}
