//! The small files that a node keeps beside its identity.

pub(super) mod adoption;
pub(super) mod evidence;

use std::io;
use std::marker::PhantomData;
use std::path::Path;

use holdfast_ledger::cluster::access::AccessMark;
use holdfast_ledger::{Roster, SchemaVersion, UnixMs, format::codec};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::routing::MemberSpec;
use crate::storage::{Disk, read_if_exists, write_durably};

/// The members to contact, and to fetch a checkpoint from, before any membership entry is applied.
pub(crate) const MEMBERS: RecordFile<Vec<MemberSpec>> = RecordFile::new("members", 0x0401, 1 << 20);
/// The reason why the node has left its cluster for good. No release starts a node that has it.
pub(crate) const REMOVAL: RecordFile<String> = RecordFile::new("removed", 0x0402, 64 << 10);
/// The log uuid of a join in progress.
pub(super) const JOINING: RecordFile<[u8; 16]> = RecordFile::new("joining", 0x0403, 1 << 10);
/// The schema version that a build must read to start here. It never falls. Without the file, it
/// is the first.
pub(crate) const SCHEMA: RecordFile<SchemaVersion> = RecordFile::new("schema", 0x0404, 1 << 10);
/// The newest committed roster that the node has seen. After a restart, its replica of shard 0 has
/// an older one until a leader commits, and that leader may need a node of this one.
pub(super) const ROSTER: RecordFile<Roster> = RecordFile::new("roster", 0x0405, 1 << 20);
/// Marks a [`REMOVAL`] whose cause is that the node has lost writes that it acknowledged.
pub(super) const LOST_WRITES: RecordFile<()> = RecordFile::new("lost-writes", 0x0406, 1 << 10);
/// The lease of the last process, in ms. Without the file, it was the default.
pub(super) const LEASE: RecordFile<u64> = RecordFile::new("lease", 0x0407, 1 << 10);
/// The newest schema version of this build, and the time at which such a build first ran here.
pub(super) const BUILD: RecordFile<(SchemaVersion, UnixMs)> =
    RecordFile::new("build", 0x0408, 1 << 10);
/// The newest known access mode and revision. It keeps the node closed while its replica of shard 0
/// is empty or behind.
pub(crate) const ACCESS: RecordFile<AccessMark> = RecordFile::new("access", 0x0410, 1 << 10);

const FORMAT_VERSION: u16 = 1;

/// A file that holds one checksummed value.
pub(crate) struct RecordFile<T> {
    name: &'static str,
    kind: u16,
    bytes_max: u64,
    value: PhantomData<T>,
}

impl<T: Serialize + DeserializeOwned> RecordFile<T> {
    const fn new(name: &'static str, kind: u16, bytes_max: u64) -> Self {
        RecordFile { name, kind, bytes_max, value: PhantomData }
    }

    /// Reads the value, or `None` if the file does not exist. A damaged file is an error.
    pub(crate) fn read(&self, disk: &dyn Disk, dir: &Path) -> io::Result<Option<T>> {
        let bytes = read_if_exists(disk, &dir.join(self.name), self.bytes_max)?;
        let decode =
            |bytes: Vec<u8>| codec::decode(codec::open(self.kind, FORMAT_VERSION, &bytes)?);
        bytes.map(decode).transpose().map_err(|error| {
            io::Error::new(io::ErrorKind::InvalidData, format!("the file {}: {error}", self.name))
        })
    }

    /// Replaces the value durably.
    pub(crate) fn write(&self, disk: &dyn Disk, dir: &Path, value: &T) -> io::Result<()> {
        let payload = codec::encode(value).map_err(io::Error::other)?;
        write_durably(disk, dir, self.name, &codec::seal(self.kind, FORMAT_VERSION, &payload))
    }
}

/// Reads the cluster's schema version as last recorded in `dir`.
pub(crate) fn read_schema(disk: &dyn Disk, dir: &Path) -> io::Result<SchemaVersion> {
    Ok(SCHEMA.read(disk, dir)?.unwrap_or(SchemaVersion::FIRST))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::RealDisk;

    #[test]
    fn a_directory_without_the_file_is_of_the_first_version() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(read_schema(&RealDisk, dir.path()).expect("none"), SchemaVersion::FIRST);
        SCHEMA.write(&RealDisk, dir.path(), &SchemaVersion(7)).expect("written");
        assert_eq!(read_schema(&RealDisk, dir.path()).expect("there"), SchemaVersion(7));
    }
}
