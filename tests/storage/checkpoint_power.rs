//! Power cuts on a real file system. A copy of a loop-mounted ext4 image holds only the data that
//! reached the device. Needs root, loop devices and `mkfs.ext4`, and reports that it was skipped
//! without them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::checkpoint_site::{Dice, PageModel, Site, origin, run, start};
use crate::skip::skip;
use holdfast_server::storage::checkpoint::{Checkpoints, DatabaseState, PageWorker};
use holdfast_server::storage::pages::SledPages;

fn call(program: &str, arguments: &[&str]) {
    let status = Command::new(program).args(arguments).status().expect("starts");
    assert!(status.success(), "{program} {arguments:?}: {status}");
}

/// Runs a program silently and returns whether it succeeded.
fn quiet(program: &str, arguments: &[&std::ffi::OsStr]) -> bool {
    let done = Command::new(program).args(arguments).output();
    done.is_ok_and(|output| output.status.success())
}

/// Returns whether an image can be created and mounted.
fn can_mount() -> bool {
    let temp = tempfile::tempdir().expect("a directory");
    let image = temp.path().join("image");
    let file = fs::File::create(&image).expect("creates");
    file.set_len(8 << 20).expect("grows");
    let at = temp.path().join("disk");
    fs::create_dir_all(&at).expect("makes");
    quiet("mkfs.ext4", &["-q".as_ref(), image.as_os_str()])
        && quiet("mount", &["-o".as_ref(), "loop".as_ref(), image.as_os_str(), at.as_os_str()])
        && quiet("umount", &["-l".as_ref(), at.as_os_str()])
}

/// The limit on attempts to copy the disk.
const ATTEMPTS_MAX: usize = 100;

/// An image that is mounted until this is dropped.
struct Mount(PathBuf);

impl Mount {
    fn of(image: &Path, at: PathBuf) -> Mount {
        fs::create_dir_all(&at).expect("makes");
        call("mount", &["-o", "loop", &image.to_string_lossy(), &at.to_string_lossy()]);
        Mount(at)
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

async fn open(at: &Path) -> Checkpoints {
    let store = SledPages::new(at.join("shard-2")).expect("store");
    let worker = PageWorker::start().expect("a thread");
    Checkpoints::open(std::sync::Arc::new(store), origin(), worker).await.expect("opens")
}

/// Takes a point-in-time copy of a mounted image. The kernel may write during a copy, which would
/// give a state that no power cut produces. Two equal consecutive copies rule that out.
fn photograph(image: &Path, dir: &Path) -> PathBuf {
    let (first, second) = (dir.join("copy"), dir.join("copy-again"));
    let copy = |to: &Path| {
        call("cp", &["--sparse=always", &image.to_string_lossy(), &to.to_string_lossy()]);
    };
    for _ in 0..ATTEMPTS_MAX {
        copy(&first);
        copy(&second);
        if quiet("cmp", &["-s".as_ref(), first.as_os_str(), second.as_os_str()]) {
            return first;
        }
    }
    panic!("the disk was written to all the time")
}

/// Simulates a power cut, starts from the remaining data and checks the result.
async fn after_power_cut(image: &Path, dir: &Path, expected: &PageModel, what: &str) {
    let copy = photograph(image, dir);
    let mount = Mount::of(&copy, dir.join("after"));
    let checkpoints = open(&mount.0).await;
    let (_, header, pages) = start(&checkpoints).await.unwrap_or_else(|| panic!("{what}"));
    assert_eq!((pages, header.state.clone()), (expected.pages.clone(), expected.state()), "{what}");
    checkpoints.settle().await.expect("settles");
}

#[test]
fn a_finished_checkpoint_survives_a_power_cut_at_any_later_moment() {
    if !can_mount() {
        skip("the right to mount a loop device, and mkfs.ext4");
        return;
    }
    let Site::Sled(temp) = Site::sled() else { unreachable!("made of files") };
    let image = temp.path().join("image");
    let file = fs::File::create(&image).expect("creates");
    file.set_len(512 << 20).expect("grows");
    call("mkfs.ext4", &["-q", &image.to_string_lossy()]);
    let mount = Mount::of(&image, temp.path().join("disk"));
    run(async {
        let (mut dice, mut model) = (Dice(51), PageModel::default());
        let checkpoints = open(&mount.0).await;
        model.shake(&mut dice, 200, 200);
        model.checkpoint(&checkpoints).await;
        for round in 0..6 {
            let before = model.clone();
            model.shake(&mut dice, 200, 200);
            let (turn, whole) = checkpoints.next_turn();
            let mut writer = checkpoints.begin(turn, whole).await.expect("begins");
            after_power_cut(&image, temp.path(), &before, &format!("{round}: begun")).await;
            let cut = model.cut(turn, whole);
            let (first, second) = cut.split_at(cut.len() / 2);
            writer.write(first.to_vec()).await.expect("writes");
            after_power_cut(&image, temp.path(), &before, &format!("{round}: half")).await;
            writer.write(second.to_vec()).await.expect("writes");
            after_power_cut(&image, temp.path(), &before, &format!("{round}: written")).await;
            writer.finish(model.state()).await.expect("finishes");
            model.cut_is_durable(turn);
            assert!(matches!(checkpoints.place(turn), DatabaseState::Good(_)));
            after_power_cut(&image, temp.path(), &model, &format!("{round}: finished")).await;
        }
        checkpoints.settle().await.expect("settles");
    });
}
