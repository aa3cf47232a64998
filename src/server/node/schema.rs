//! Decides whether this build may start on a directory, by the schema version in its file.
//!
//! The checks write nothing. They do not read the checkpoints, because opening sled changes them.

use holdfast_ledger::{SchemaVersion, UnixMs};

use super::{NodeController, NodeError, files, limits};
use crate::config::{NodeConfig, Switch};
use crate::storage::{Disk, Identity};

/// Refuses data that needs a later version than this node reads, and older data that the operator
/// has not chosen to migrate. An upgrade is final, so it never begins by itself.
///
/// This build records [`SchemaVersion::OLDEST_SERVED`] when it creates a directory. So a node may
/// restart while it is founded or joins, although its log still has an earlier version.
pub(super) fn check(config: &NodeConfig, disk: &dyn Disk) -> Result<(), NodeError> {
    let dir = &config.node.data_dir;
    let active = files::read_schema(disk, dir)
        .map_err(|error| NodeError::io("the schema version of this directory", error))?;
    let reads = limits::supported_schemas(config);
    if !reads.has(active) {
        return Err(NodeError::Schema { active, reads });
    }
    if active < SchemaVersion::OLDEST_SERVED && config.node.migrate == Switch::Off {
        // The start reports a file that cannot be read.
        let is_member = Identity::read(disk, dir).is_ok()
            && matches!(files::MEMBERS.read(disk, dir), Ok(Some(_)));
        if is_member {
            return Err(NodeError::Outdated { active });
        }
    }
    if reads.newest < SchemaVersion::NEWEST {
        crate::warn!(
            "`node.schema_max` keeps the cluster at schema version {} or below, and this build \
             reads up to {}: remove the key before `holdfast cluster upgrade`",
            reads.newest,
            SchemaVersion::NEWEST
        );
    }
    Ok(())
}

impl NodeController {
    /// Returns when this build first ran here, if the directory has an older schema version.
    pub(super) fn upgradable_since(&self) -> Option<UnixMs> {
        let newest = limits::supported_schemas(&self.config).newest;
        if files::read_schema(self.disk(), self.dir()).ok()? >= newest {
            return None;
        }
        if let Ok(Some((known, since))) = files::BUILD.read(self.disk(), self.dir())
            && known == newest
        {
            return Some(since);
        }
        let now = self.parts.clock.now();
        if let Err(error) = files::BUILD.write(self.disk(), self.dir(), &(newest, now)) {
            crate::warn!(%error, "the first start of this build could not be recorded");
        }
        Some(now)
    }
}
