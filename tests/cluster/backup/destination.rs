//! The directories that `restore --to` and `recover --to` accept, and who can read the result.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::Path;

use super::{exits, is_refused, report_of, serve};
use crate::harness::{Fleet, NOBODY, Plan};

const RESTORE: &str = "restore backup --accept-loss --no-sales --yes";
const RECOVER: &str = "recover n1/data --accept-loss --no-sales --yes --despite-majority --again";

/// Returns a stopped cluster with one item, and its backup.
async fn lost_cluster() -> Fleet {
    let mut fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("poster", 5).await;
    exits(&fleet, "backup --to backup", 0);
    fleet.kill(1);
    fleet
}

fn access(path: &Path) -> (u32, u32, u32) {
    let found = fs::metadata(path).expect("it exists");
    (found.uid(), found.gid(), found.mode() & 0o777)
}

fn assert_private(path: &Path, (user, group): (u32, u32)) {
    let mode = if path.is_dir() { 0o700 } else { 0o600 };
    assert_eq!(access(path), (user, group, mode), "{}", path.display());
    for entry in fs::read_dir(path).into_iter().flatten() {
        assert_private(&entry.expect("listed").path(), (user, group));
    }
}

#[tokio::test]
async fn prepared_directory_stays_as_it_is_and_its_owner_alone_gets_the_data() {
    let mut fleet = lost_cluster().await;
    let root = fleet.dir().to_owned();
    fs::write(root.join("paid.csv"), "item,buyer,key,quantity\nposter,ann,k,1\n").expect("written");
    for (name, line) in [("restored", RESTORE), ("recovered", RECOVER)] {
        let volume = root.join(format!("{name}-volume"));
        fs::create_dir_all(volume.join("lost+found")).expect("made");
        fs::set_permissions(&volume, Permissions::from_mode(0o750)).expect("set");
        // Only root can prepare a directory for another user.
        let _ = chown(&volume, Some(NOBODY), Some(4_343));
        symlink(&volume, root.join(name)).expect("linked");
        let (before, inode) = (access(&volume), fs::metadata(&volume).expect("made").ino());
        let next = exits(&fleet, &format!("{line} --to {name}"), 0).stdout;
        assert!(next.contains("2. holdfast sales record"), "{next}");
        let repeat = line.trim_end_matches(" --again").replace("--no-sales", "--sales paid.csv");
        let repeat = format!("{repeat} --to {name}");
        is_refused(&fleet, &repeat, 2, &["recorded no paid sale", "holdfast sales record"]);
        assert_eq!((access(&volume), fs::metadata(&volume).expect("kept").ino()), (before, inode));
        fs::remove_dir(volume.join("lost+found")).expect("it has stayed");
        let written = fs::read_dir(&volume).expect("listed").map(|it| it.expect("listed").path());
        for path in written.chain([root.join(format!("{name}.resume.csv"))]) {
            assert_private(&path, (before.0, before.1));
        }
        serve(&mut fleet, 1, name).await;
        exits(&fleet, &format!("item resume --from {name}.resume.csv"), 0);
        fleet.kill(1);
        assert_eq!(access(&volume), before, "a node changes no existing directory");
    }
}

#[tokio::test]
async fn new_directories_are_private_and_the_resume_file_finds_a_place() {
    let mut fleet = lost_cluster().await;
    let root = fleet.dir().to_owned();
    let (user, group, _) = access(&root);
    symlink("target", root.join("link")).expect("linked");
    // A directory of its name refuses the file even to root.
    fs::create_dir(root.join("blocked.resume.csv")).expect("made");
    for (to, dir, file) in [
        ("deep/new/", "deep/new", "deep/new.resume.csv"),
        ("link/", "target", "link.resume.csv"),
        ("blocked", "blocked", "blocked/resume.csv"),
    ] {
        let report = report_of(&fleet, &format!("{RESTORE} --to {to}"), 0);
        let written = Path::new(report["resume_file"].as_str().expect("a path"));
        assert!(written.ends_with(file), "{report}");
        assert!(fs::read_to_string(written).expect("text").contains("poster"));
        [&root.join(dir), written].into_iter().for_each(|it| assert_private(it, (user, group)));
    }
    assert_eq!(access(&root.join("deep")).0, user, "a strict umask must not lock the node out");
    fleet.set_on(1, "node.data_dir", root.join("fresh").display());
    fleet.start_node(1);
    fleet.wait_up(1).await;
    assert_eq!(access(&root.join("fresh")).2, 0o700);
    is_refused(&fleet, &format!("{RESTORE} --to fresh"), 3, &["Stop that node"]);
    fleet.kill(1);
    exits(&fleet, &format!("{RESTORE} --to fresh"), 0);
}

#[tokio::test]
async fn interrupted_directory_starts_no_node_and_only_its_own_files_are_cleared() {
    let mut fleet = lost_cluster().await;
    let new = fleet.dir().join("new");
    let line = format!("{RESTORE} --to new");
    exits(&fleet, &line, 0);
    is_refused(&fleet, &line, 2, &["that run has finished"]);
    // The state before the last step.
    fs::rename(new.join("identity"), new.join("identity.unfinished")).expect("renamed");
    fleet.set_on(1, "node.data_dir", new.display());
    let (_, output) = fleet.start_refused(1).await;
    assert!(output.contains("Run that command again"), "{output}");
    let output = exits(&fleet, "doctor new", 1).output();
    assert!(output.contains("again") && !output.contains("replace"), "{output}");
    fs::write(new.join("paid.csv"), "").expect("written");
    is_refused(&fleet, &line, 2, &["paid.csv"]);
    fs::remove_file(new.join("paid.csv")).expect("it has stayed");
    exits(&fleet, &line, 0);
    serve(&mut fleet, 1, "new").await;
    exits(&fleet, "item resume --from new.resume.csv", 0);
    fleet.kill(1);

    // Data that has lost its identity is no interrupted attempt.
    fs::remove_file(new.join("identity")).expect("removed");
    is_refused(&fleet, &line, 2, &["not empty"]);
    assert!(new.join("log").exists());
}
