//! The `identity` file, which names the cluster, node and log that own a data directory.
//!
//! The file is one envelope, whose version is the format of the whole directory. `cluster init` and
//! `join` write it before the first vote. A node refuses to start if the named log is missing,
//! empty or different.
//!
//! The file is replaced atomically and durably. An unreadable file stops the node, and a directory
//! with data but no identity is never treated as empty.

use std::io;
use std::path::Path;

use holdfast_ledger::format::codec::{self, CodecError};
use holdfast_ledger::{HomeRule, Homes, Ledger, NodeId, Settings, ShardId, UnixMs};
use ring::hmac;
use serde::{Deserialize, Serialize};

use super::checkpoint::CheckpointOrigin;
use super::disk::if_exists;
use super::{Disk, read_if_exists, write_durably};

/// The name of the identity file within the data directory.
pub const IDENTITY_FILE: &str = "identity";
/// Stands in for the identity while `restore` or `recover` writes the directory.
pub(crate) const UNFINISHED_FILE: &str = "identity.unfinished";
const IDENTITY_KIND: u16 = 0x0313;
/// The format of a data directory whose cluster has homes by item.
pub const FORMAT: u16 = 1;
/// The format in which the rule for homes follows the identity. Builds without that rule refuse it.
const FORMAT_WITH_RULE: u16 = 2;
const IDENTITY_BYTES_MAX: u64 = 16 << 10;

/// The owner of a data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The cluster's random id, assigned by `cluster init`.
    pub cluster_id: [u8; 16],
    /// The node's id, assigned by the cluster and never reused.
    pub node: NodeId,
    /// The random uuid of the only log with which this node may vote.
    pub log_uuid: [u8; 16],
    /// The settings that all replicas share for the life of the cluster.
    pub settings: Settings,
    /// The node's region at its creation.
    pub region: String,
    /// The creation time by this node's wall clock. Informative only.
    pub created_at: UnixMs,
    /// The cluster's rule for the homes of items.
    #[serde(skip)]
    pub rule: HomeRule,
}

/// A failure to read or write the identity.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The directory has neither an identity nor data.
    #[error("this node is not initialised: there is no identity in its data directory")]
    NotInitialised,
    /// The directory has data but no identity, so the node must not start.
    #[error(
        "the identity file is missing, but the data directory holds `{0}`: restore that same file. \
         Without it this node cannot take part: `holdfast node replace ID` on another node brings \
         this machine back under a new id, with an empty directory; see docs/operating/nodes.md"
    )]
    Lost(String),
    /// The file is corrupt.
    #[error(
        "the identity file is damaged ({0}): this node cannot take part without it. `holdfast node \
         replace ID` on another node brings this machine back under a new id, with an empty \
         directory; see docs/operating/nodes.md"
    )]
    Damaged(CodecError),
    /// This build does not read the directory's format.
    #[error("the data directory has format {found}, and this build reads up to {FORMAT_WITH_RULE}")]
    OtherFormat {
        /// The format found.
        found: u16,
    },
    /// An identity already exists.
    #[error("this node is initialised already")]
    Exists,
    /// The disk failed.
    #[error("identity file: {0}")]
    Io(#[from] io::Error),
}

impl Identity {
    /// Reads the identity of a data directory.
    ///
    /// # Errors
    ///
    /// [`IdentityError`]. Only [`IdentityError::NotInitialised`] permits creating a node here.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Identity, IdentityError> {
        let bytes = read_if_exists(disk, &dir.join(IDENTITY_FILE), IDENTITY_BYTES_MAX + 1)?;
        let Some(bytes) = bytes else { return Err(missing(disk, dir)?) };
        if bytes.len() as u64 > IDENTITY_BYTES_MAX {
            return Err(IdentityError::Damaged(CodecError::Envelope("far too long")));
        }
        let read = match codec::open(IDENTITY_KIND, FORMAT, &bytes) {
            Err(CodecError::Version { found: FORMAT_WITH_RULE, .. }) => {
                let opened = codec::open(IDENTITY_KIND, FORMAT_WITH_RULE, &bytes);
                opened.and_then(codec::decode).map(|(rest, rule)| Identity { rule, ..rest })
            }
            opened => opened.and_then(codec::decode),
        };
        match read {
            Ok(identity) => Ok(identity),
            Err(CodecError::Version { found, .. }) => Err(IdentityError::OtherFormat { found }),
            Err(error) => Err(IdentityError::Damaged(error)),
        }
    }

    /// Durably writes the first identity of a data directory.
    ///
    /// # Errors
    ///
    /// [`IdentityError::Exists`] if the file exists, even damaged. After [`IdentityError::Io`], the
    /// file is complete or absent.
    pub fn create(&self, disk: &dyn Disk, dir: &Path) -> Result<(), IdentityError> {
        match if_exists(disk.open(&dir.join(IDENTITY_FILE)))? {
            Some(_) => Err(IdentityError::Exists),
            None => self.replace(disk, dir),
        }
    }

    /// Replaces the identity atomically and durably.
    ///
    /// # Errors
    ///
    /// After [`IdentityError::Io`], either the old or the new file exists in full.
    pub fn replace(&self, disk: &dyn Disk, dir: &Path) -> Result<(), IdentityError> {
        Ok(write_durably(disk, dir, IDENTITY_FILE, &self.sealed()?)?)
    }

    /// Writes the identity into the directory's [`UNFINISHED_FILE`], durably.
    pub(crate) fn prepare(&self, disk: &dyn Disk, dir: &Path) -> Result<(), IdentityError> {
        let file = disk.create(&dir.join(UNFINISHED_FILE))?;
        file.write_at(0, &self.sealed()?)?;
        Ok(file.sync_data()?)
    }

    fn sealed(&self) -> Result<Vec<u8>, IdentityError> {
        let mut payload = codec::encode(self).map_err(IdentityError::Damaged)?;
        if self.format() == FORMAT_WITH_RULE {
            codec::encode_into(&mut payload, &self.rule).map_err(IdentityError::Damaged)?;
        }
        let sealed = codec::seal(IDENTITY_KIND, self.format(), &payload);
        if sealed.len() as u64 > IDENTITY_BYTES_MAX {
            let reason = "the identity does not fit its file";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, reason).into());
        }
        Ok(sealed)
    }

    /// Returns a value that this cluster shares only with those restored or recovered from it, and
    /// with its own ancestors. It does not reveal the key from which it is derived.
    pub(crate) fn lineage(&self) -> [u8; 16] {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.settings.tag_key);
        let tag = hmac::sign(&key, b"lineage");
        std::array::from_fn(|at| tag.as_ref()[at])
    }

    /// Returns the origin that one shard's page databases must have. It covers the rule, so a node
    /// takes no pages that were written under another.
    pub fn origin(&self, shard: ShardId) -> CheckpointOrigin {
        let origin = CheckpointOrigin::new(self.cluster_id, &self.settings, shard);
        CheckpointOrigin { settings: origin.settings ^ self.rule as u128, ..origin }
    }

    pub(crate) fn format(&self) -> u16 {
        if self.rule.is_implied() { FORMAT } else { FORMAT_WITH_RULE }
    }

    pub(crate) fn homes(&self) -> Homes {
        Homes { shards: self.settings.shards, rule: self.rule }
    }

    /// Returns a shard's ledger before its first entry.
    pub(crate) fn empty_ledger(&self, shard: ShardId) -> Ledger {
        Ledger::founded(shard, self.settings.clone(), self.rule)
    }
}

/// Distinguishes an uninitialised directory from one that has lost its identity.
fn missing(disk: &dyn Disk, dir: &Path) -> io::Result<IdentityError> {
    let names = if_exists(disk.list(dir))?.unwrap_or_default();
    if names.iter().any(|name| name == UNFINISHED_FILE) {
        return Err(io::Error::other(
            "it is unfinished, because `holdfast restore`, `recover` or `regroup` was interrupted \
             while it wrote this directory. Run that command again",
        ));
    }
    let is_data = |name: &String| {
        let holds_something = |dir: &Path| disk.list(dir).is_ok_and(|names| !names.is_empty());
        let is_shard = |name: &String| name.starts_with("shard-");
        let holds_shards = |dir: &Path| disk.list(dir).is_ok_and(|it| it.iter().any(is_shard));
        (name == "log" && holds_something(&dir.join(name)))
            || (name == super::history::HISTORY_DIR && holds_shards(&dir.join(name)))
            || is_shard(name)
    };
    Ok(names.into_iter().find(is_data).map_or(IdentityError::NotInitialised, IdentityError::Lost))
}
