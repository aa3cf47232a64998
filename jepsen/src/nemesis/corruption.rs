//! Damage to data at rest. The node's own files are put aside first and put back unharmed, since a
//! node whose log is damaged must never take part again, and a cluster that loses one each time
//! would be gone soon. What is judged is that it stays out while it is damaged.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::{Fault, Injection, Nemesis, Undo};
use crate::cluster::{Cluster, POLL_INTERVAL};
use crate::rng::Rng;
use crate::tool;

/// How long a damaged node is watched: it would be ready within a fraction of it.
const WATCH_PERIOD: Duration = Duration::from_millis(2_500);
/// Bytes that are flipped in a page database.
const FLIPS: usize = 64;
/// How a frame of the log begins, at a multiple of so many bytes. Every byte of a frame is under a
/// checksum.
const FRAME: &[u8] = b"HFWL";
const FRAME_ALIGN: usize = 8;

/// What was done to a node's data.
#[derive(Debug)]
pub(crate) enum Damage {
    /// Its files are here, unharmed; what it runs on is damaged.
    Aside(PathBuf),
    /// It runs on what was damaged, and has to cope.
    Kept,
}

impl Nemesis {
    pub(super) async fn damage(
        &mut self,
        cluster: &mut Cluster,
        fault: Fault,
    ) -> Result<Injection, String> {
        let node = self.any(cluster);
        let data = cluster.node(node).disk.data();
        cluster.node_mut(node).stop().await?;
        let done = self.corrupt(fault, &data).await;
        let (text, damage) = match done {
            Ok(done) => done,
            Err(why) => {
                cluster.start(node)?;
                return Err(why);
            }
        };
        cluster.start(node)?;
        if matches!(damage, Damage::Kept) {
            return Ok(Injection::proven(vec![node], text, Undo::Nothing));
        }
        let (message, out) = watch(cluster, node).await;
        let proof = format!("{text}; the node reports: {message}");
        if out {
            let injection = Injection::proven(vec![node], proof, Undo::Damage(node, damage));
            return Ok(Injection { stayed_out: Some(true), ..injection });
        }
        // It serves: then what it runs on now is its data, and the old must never come back.
        if let Damage::Aside(kept) = damage {
            let _ = std::fs::remove_dir_all(kept);
        }
        let injection = Injection::proven(vec![node], proof, Undo::Nothing);
        Ok(Injection { stayed_out: Some(false), ..injection })
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the caller chose by the family")]
    async fn corrupt(&mut self, fault: Fault, data: &Path) -> Result<(String, Damage), String> {
        if fault == Fault::FlipPages {
            let text = flip_pages(data, &mut self.rng)?;
            sync(data).await?;
            return Ok((text, Damage::Kept));
        }
        // The very same files are put aside, and a copy is harmed.
        let kept = data.with_extension("kept");
        std::fs::rename(data, &kept).map_err(|e| e.to_string())?;
        let (from, to) = (kept.to_string_lossy(), data.to_string_lossy());
        tool::run("cp", &["-a", "--sparse=always", &from, &to]).await?;
        let corrupted = match fault {
            Fault::FlipLog => flip_log(data, &mut self.rng),
            Fault::CutLog if self.rng.percent(50) => lose_tail(data),
            Fault::CutLog => cut_log(data),
            Fault::Wipe => wipe(data),
            other => Err(format!("{} is no damage", other.name())),
        };
        sync(data).await?;
        match corrupted {
            Ok(text) => Ok((text, Damage::Aside(kept))),
            Err(why) => {
                let _ = std::fs::remove_dir_all(data);
                std::fs::rename(&kept, data).map_err(|e| e.to_string())?;
                Err(why)
            }
        }
    }
}

/// Watches a damaged node: what it says, and whether it stays out.
pub(super) async fn watch(cluster: &mut Cluster, node: u64) -> (String, bool) {
    let began = Instant::now();
    let mut message = String::new();
    while began.elapsed() < WATCH_PERIOD {
        if !cluster.node_mut(node).is_running() {
            return (cluster.node(node).log_tail(1), true);
        }
        match cluster.ready(node).await {
            Ok(()) => return ("ready".to_owned(), false),
            Err(why) => message = why,
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    (message, true)
}

/// Puts a node's own files back and starts it.
pub(super) async fn repair(
    cluster: &mut Cluster,
    node: u64,
    damage: Damage,
) -> Result<String, String> {
    cluster.node_mut(node).kill().await;
    let data = cluster.node(node).disk.data();
    if let Damage::Aside(kept) = damage {
        std::fs::remove_dir_all(&data).map_err(|e| e.to_string())?;
        std::fs::rename(&kept, &data).map_err(|e| e.to_string())?;
    }
    sync(&data).await?;
    cluster.start(node)?;
    Ok("the very same files were put back".to_owned())
}

/// Syncs the disk: what the suite did must not be lost by a power cut that it makes next.
async fn sync(path: &Path) -> Result<(), String> {
    tool::run("sync", &["-f", &path.to_string_lossy()]).await.map(drop)
}

/// The files under a directory, by name.
fn files(dir: &Path) -> Result<Vec<PathBuf>, String> {
    let wrong = |e: std::io::Error| format!("{}: {e}", dir.display());
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(wrong)? {
        let path = entry.map_err(wrong)?.path();
        if path.is_dir() {
            found.extend(files(&path)?);
        } else {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

/// Where the last byte is that is not zero, plus one.
fn written(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1)
}

fn flip_pages(data: &Path, rng: &mut Rng) -> Result<String, String> {
    let mut shards = Vec::new();
    for entry in std::fs::read_dir(data).map_err(|e| e.to_string())? {
        let path = entry.map_err(|e| e.to_string())?.path();
        if path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("shard-")) {
            shards.push(path);
        }
    }
    shards.sort();
    let shard = rng.pick(&shards).ok_or("there are no pages yet")?;
    let which = if rng.percent(50) { "a" } else { "b" };
    let dir = shard.join(which);
    let mut pages = files(&dir)?;
    pages.retain(|path| std::fs::metadata(path).is_ok_and(|it| it.len() > 4_096));
    let path = rng.pick(&pages).ok_or("there are no pages yet")?;
    let mut bytes = std::fs::read(path).map_err(|e| e.to_string())?;
    let extent = written(&bytes);
    if extent < 1_024 {
        return Err("there are no pages yet".to_owned());
    }
    for _ in 0..FLIPS {
        let at = rng.index(extent);
        bytes[at] ^= 1 << rng.below(8);
    }
    std::fs::write(path, &bytes).map_err(|e| e.to_string())?;
    let name = path.strip_prefix(data).unwrap_or(path).display();
    Ok(format!("{FLIPS} bits of {extent} bytes of {name} were flipped"))
}

/// The segments of the log that hold something, with how much.
fn segments(data: &Path) -> Result<Vec<(PathBuf, usize)>, String> {
    let mut found = Vec::new();
    for path in files(&data.join("log"))? {
        let bytes = std::fs::read(&path).map_err(|e| e.to_string())?;
        let extent = written(&bytes);
        if bytes.len() >= 1 << 20 && extent > 4_096 {
            found.push((path, extent));
        }
    }
    Ok(found)
}

/// Where the first frame of a segment begins, and the last.
fn frames(bytes: &[u8]) -> Option<(usize, usize)> {
    let begins = |at: &usize| bytes[*at..].starts_with(FRAME);
    let mut all = (0..bytes.len()).step_by(FRAME_ALIGN).filter(begins);
    let first = all.next()?;
    Some((first, all.next_back()?))
}

/// Flips a bit of a frame that another follows. The node was stopped in order, so every frame was
/// synced, and the log is read from its first frame on at every start: this must be noticed.
fn flip_log(data: &Path, rng: &mut Rng) -> Result<String, String> {
    let (path, _) = segments(data)?.pop().ok_or("the log is too short")?;
    let mut bytes = std::fs::read(&path).map_err(|e| e.to_string())?;
    let (first, last) = frames(&bytes).ok_or("no frames are known in the log")?;
    let at = first + rng.index(last - first);
    bytes[at] ^= 1 << rng.below(8);
    std::fs::write(&path, &bytes).map_err(|e| e.to_string())?;
    let name = path.strip_prefix(data).unwrap_or(&path).display();
    Ok(format!("a bit of byte {at} of {name} was flipped, in frames from {first} to {last}"))
}

/// Overwrites the second half of what was written with zeros. The file is as long as before: only
/// who knows how far it was synced can tell that something is missing.
fn lose_tail(data: &Path) -> Result<String, String> {
    let (path, extent) = segments(data)?.pop().ok_or("the log is too short")?;
    let mut bytes = std::fs::read(&path).map_err(|e| e.to_string())?;
    let half = extent / 2;
    bytes[half..extent].fill(0);
    std::fs::write(&path, &bytes).map_err(|e| e.to_string())?;
    let name = path.strip_prefix(data).unwrap_or(&path).display();
    Ok(format!("of {extent} written bytes of {name} those from {half} on are zeros now"))
}

fn cut_log(data: &Path) -> Result<String, String> {
    let (path, extent) = segments(data)?.pop().ok_or("the log is too short")?;
    let file = std::fs::OpenOptions::new().write(true).open(&path).map_err(|e| e.to_string())?;
    let half = extent as u64 / 2;
    file.set_len(half).map_err(|e| e.to_string())?;
    let name = path.strip_prefix(data).unwrap_or(&path).display();
    Ok(format!("{name} was cut from {extent} written bytes to {half}"))
}

fn wipe(data: &Path) -> Result<String, String> {
    std::fs::remove_dir_all(data).map_err(|e| e.to_string())?;
    std::fs::create_dir_all(data).map_err(|e| e.to_string())?;
    Ok("the directory is empty".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Bytes of the frames in a log that is made here.
    const WRITTEN: usize = 800 * 96;

    /// A node's data with a log of one segment: frames of 96 bytes without a zero, then zeros.
    fn log() -> (tempfile::TempDir, PathBuf) {
        let data = tempfile::tempdir().expect("a directory");
        let mut frame = FRAME.to_vec();
        frame.resize(96, 7);
        let mut bytes = frame.repeat(WRITTEN / 96);
        bytes.resize(1 << 20, 0);
        std::fs::create_dir(data.path().join("log")).expect("made");
        let segment = data.path().join("log/0000000000000001.seg");
        std::fs::write(&segment, bytes).expect("written");
        (data, segment)
    }

    #[test]
    fn flipped_bit_lies_in_a_frame_that_another_follows() {
        let (data, segment) = log();
        let before = std::fs::read(&segment).expect("read");
        for seed in 0..20 {
            flip_log(data.path(), &mut Rng::new(seed, "flip")).expect("flipped");
            let after = std::fs::read(&segment).expect("read");
            let flipped: Vec<usize> =
                (0..after.len()).filter(|at| after[*at] != before[*at]).collect();
            assert_eq!(flipped.len(), 1, "seed {seed}");
            assert!(flipped[0] < WRITTEN - 96, "seed {seed}: byte {}", flipped[0]);
            std::fs::write(&segment, &before).expect("written");
        }
    }

    #[test]
    fn log_that_loses_its_tail_keeps_its_length() {
        let (data, segment) = log();
        let before = std::fs::read(&segment).expect("read");
        lose_tail(data.path()).expect("lost");
        let after = std::fs::read(&segment).expect("read");
        assert_eq!(after.len(), before.len());
        assert_eq!(after[..WRITTEN / 2], before[..WRITTEN / 2]);
        assert!(after[WRITTEN / 2..].iter().all(|byte| *byte == 0));
    }
}
