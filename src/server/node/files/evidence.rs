//! The files in which a witness keeps its evidence across a restart.
//!
//! Two files are overwritten in turn, so a write needs no free space and no sync of the directory,
//! and a power cut spoils at most one. Evidence only grows, so a start merges what it can read.
//! Other builds ignore these files, and old evidence stays true.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use holdfast_ledger::format::codec;
use holdfast_ledger::{NodeId, ShardId};
use serde::{Deserialize, Serialize};

use super::{FORMAT_VERSION, RecordFile};
use crate::raft::Acknowledged;
use crate::storage::{Disk, LogPosition, if_exists};

/// The uuid of the witness's own log, and its evidence.
type EvidenceFile = RecordFile<([u8; 16], WitnessEvidence)>;

const FILES: [EvidenceFile; 2] = [
    RecordFile::new("evidence.a", 0x0409, 16 << 20),
    RecordFile::new("evidence.b", 0x0409, 16 << 20),
];

/// All that a witness knows, by shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WitnessEvidence(pub(crate) BTreeMap<ShardId, ShardEvidence>);

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShardEvidence {
    /// The last entry that the witness knows as committed.
    pub(crate) committed: Option<LogPosition>,
    pub(crate) of_members: BTreeMap<NodeId, Acknowledged>,
}

impl WitnessEvidence {
    pub(crate) fn merge(&mut self, other: &WitnessEvidence) {
        for (shard, other) in &other.0 {
            let own = self.0.entry(*shard).or_default();
            own.committed = own.committed.max(other.committed);
            for (member, acknowledged) in &other.of_members {
                own.of_members.entry(*member).or_default().merge(*acknowledged);
            }
        }
    }
}

/// The two files of one data directory.
#[derive(Debug, Clone)]
pub(crate) struct EvidenceFiles {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    pub(crate) log_uuid: [u8; 16],
}

impl EvidenceFiles {
    /// Reads the evidence, and returns it with the turn of the next write. That write goes to the
    /// file that has less.
    pub(crate) fn read(&self) -> (WitnessEvidence, usize) {
        let [first, second] =
            FILES.each_ref().map(|file| match file.read(&*self.disk, &self.dir) {
                Ok(Some((log_uuid, evidence))) if log_uuid == self.log_uuid => evidence,
                Ok(Some(_) | None) | Err(_) => WitnessEvidence::default(),
            });
        let mut all = second;
        all.merge(&first);
        let turn = usize::from(all == first);
        (all, turn)
    }

    /// Overwrites and syncs the file of this turn.
    pub(crate) fn write(&self, turn: usize, evidence: &WitnessEvidence) -> io::Result<()> {
        let RecordFile { name, kind, .. } = FILES[turn % FILES.len()];
        let payload = codec::encode(&(self.log_uuid, evidence)).map_err(io::Error::other)?;
        let bytes = codec::seal(kind, FORMAT_VERSION, &payload);
        let path = self.dir.join(name);
        let file = match if_exists(self.disk.open(&path))? {
            Some(file) => file,
            None => {
                let file = self.disk.create(&path)?;
                self.disk.sync_dir(&self.dir)?;
                file
            }
        };
        file.write_at(0, &bytes)?;
        if file.length()? > bytes.len() as u64 {
            file.set_len(bytes.len() as u64)?;
        }
        file.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use holdfast_ledger::LogIndex;

    use super::*;
    use crate::storage::SimDisk;

    fn committed_up_to(index: u64) -> WitnessEvidence {
        let committed = Some(LogPosition { index: LogIndex(index), ..LogPosition::default() });
        WitnessEvidence(
            [(ShardId(0), ShardEvidence { committed, ..ShardEvidence::default() })].into(),
        )
    }

    #[test]
    fn spoilt_write_leaves_the_evidence_before_it() {
        let disk = SimDisk::new();
        disk.create_dir_all(Path::new("data")).expect("a healthy disk");
        let files =
            EvidenceFiles { disk: Arc::new(disk.clone()), dir: "data".into(), log_uuid: [1; 16] };
        for (turn, index) in [(0, 5), (1, 6), (2, 7)] {
            files.write(turn, &committed_up_to(index)).expect("a healthy disk");
        }
        assert_eq!(files.read(), (committed_up_to(7), 1));
        disk.flip(Path::new("data/evidence.a"), 20, 1);
        assert_eq!(files.read(), (committed_up_to(6), 0));
        let of_another_log = EvidenceFiles { log_uuid: [2; 16], ..files };
        assert_eq!(of_another_log.read().0, WitnessEvidence::default());
    }
}
