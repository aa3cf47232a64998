//! The nodes' disks. A loop-mounted image can fill up and lose power, a tmpfs can only fill up, and
//! a plain directory can do neither. Unsupported faults are reported as skipped.

use std::path::{Path, PathBuf};

use crate::tool;

/// Attempts to get a consistent copy of an image.
const SNAPSHOTS_MAX: u32 = 8;

/// The kind of a node's disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DiskKind {
    /// An ext4 image on a loop device.
    Image,
    /// A tmpfs: nothing is ever synced there.
    Memory,
    /// A directory.
    Plain,
}

/// The disk of one node.
#[derive(Debug)]
pub(crate) struct Disk {
    pub(crate) medium: DiskKind,
    pub(crate) mounted: PathBuf,
    image: PathBuf,
    bytes: u64,
}

impl Disk {
    /// Creates a node's disk under `scratch`. `mounts` states whether this run may mount.
    ///
    /// # Errors
    ///
    /// Fails if the directory cannot be created.
    pub(crate) async fn make(
        scratch: &Path,
        node: u64,
        bytes: u64,
        mounts: bool,
    ) -> Result<Disk, String> {
        let mounted = scratch.join(format!("n{node}"));
        std::fs::create_dir_all(&mounted).map_err(|e| format!("{}: {e}", mounted.display()))?;
        let image = scratch.join(format!("n{node}.img"));
        let mut disk = Disk { medium: DiskKind::Plain, mounted, image, bytes };
        if !mounts {
            return Ok(disk);
        }
        if disk.format().await.is_ok() && disk.mount().await.is_ok() {
            disk.medium = DiskKind::Image;
            return Ok(disk);
        }
        let at = disk.mounted.to_string_lossy().into_owned();
        let size = format!("size={bytes}");
        if tool::run("mount", &["-t", "tmpfs", "-o", &size, "tmpfs", &at]).await.is_ok() {
            disk.medium = DiskKind::Memory;
        }
        Ok(disk)
    }

    /// The node's data directory.
    pub(crate) fn data(&self) -> PathBuf {
        self.mounted.join("data")
    }

    async fn format(&self) -> Result<(), String> {
        let image = self.image.to_string_lossy();
        tool::run("truncate", &["-s", &self.bytes.to_string(), &image]).await?;
        tool::run("mkfs.ext4", &["-q", "-F", "-m", "0", &image]).await.map(drop)
    }

    /// Mounts the image.
    ///
    /// # Errors
    ///
    /// Fails if the system refuses the mount.
    pub(crate) async fn mount(&self) -> Result<(), String> {
        let (image, at) = (self.image.to_string_lossy(), self.mounted.to_string_lossy());
        tool::run("mount", &["-o", "loop", &image, &at]).await.map(drop)
    }

    /// Unmounts the disk.
    ///
    /// # Errors
    ///
    /// Fails if a process still uses the disk.
    pub(crate) async fn unmount(&self) -> Result<(), String> {
        tool::run("umount", &[&self.mounted.to_string_lossy()]).await.map(drop)
    }

    /// Copies the image as it is on the device, without unsynced writes.
    ///
    /// # Errors
    ///
    /// Fails if no consistent copy can be made.
    pub(crate) async fn snapshot(&self) -> Result<PathBuf, String> {
        let copy = self.image.with_extension("copy");
        let (image, to) = (self.image.to_string_lossy(), copy.to_string_lossy());
        for _ in 0..SNAPSHOTS_MAX {
            tool::run("cp", &["--sparse=always", &image, &to]).await?;
            // A background commit during the copy tears it in a way that no power cut does.
            if tool::run("cmp", &["-s", &image, &to]).await.is_ok() {
                return Ok(copy);
            }
        }
        Err("the image changed during every copy".to_owned())
    }

    /// Replaces the image with a copy. Returns whether its journal needs a replay, which proves an
    /// unclean shutdown.
    ///
    /// # Errors
    ///
    /// Fails if the copy cannot be inspected or renamed.
    pub(crate) async fn replace(&self, copy: &Path) -> Result<bool, String> {
        let message = tool::run("dumpe2fs", &["-h", &copy.to_string_lossy()]).await?;
        std::fs::rename(copy, &self.image).map_err(|e| e.to_string())?;
        Ok(message.contains("needs_recovery"))
    }

    /// Unmounts the disk and removes its image or directory.
    ///
    /// # Errors
    ///
    /// Fails if a process still uses the disk.
    pub(crate) async fn discard(&self) -> Result<(), String> {
        if self.medium != DiskKind::Plain {
            self.unmount().await?;
        }
        let _ = std::fs::remove_file(&self.image);
        std::fs::remove_dir_all(&self.mounted).map_err(|e| e.to_string())
    }

    fn ballast(&self) -> PathBuf {
        self.mounted.join("filled")
    }

    /// Fills the disk completely. Returns the error of the first write that did not fit.
    ///
    /// # Errors
    ///
    /// Fails if the disk cannot be filled.
    pub(crate) fn fill(&self) -> Result<String, String> {
        use std::io::Write;
        if self.medium == DiskKind::Plain {
            return Err("the node has no separate disk".to_owned());
        }
        let file = std::fs::File::options().create(true).append(true).open(self.ballast());
        let mut file = file.map_err(|e| e.to_string())?;
        let (mut block, mut written) = (1 << 20, 0_u64);
        let zeros = vec![0_u8; block];
        loop {
            match file.write(&zeros[..block]) {
                Ok(count) => written += count as u64,
                Err(_) if block > 512 => block /= 2,
                Err(why) => return Ok(format!("after {written} bytes a write failed: {why}")),
            }
            if written > self.bytes {
                return Err("the disk is larger than it should be".to_owned());
            }
        }
    }

    /// Removes the filler file.
    pub(crate) fn free(&self) {
        let _ = std::fs::remove_file(self.ballast());
    }
}
