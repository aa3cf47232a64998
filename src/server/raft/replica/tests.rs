//! The sources from which a replica takes its ledger time and its schema version.

use holdfast_ledger::format::payload::EntryBuilder;
use holdfast_ledger::{Batch, NodeId, Roster, SetRoster, SetSchema};
use openraft::storage::RaftLogStorageExt;
use openraft::type_config::alias::EntryOf;

use super::*;
use crate::raft::fixtures::{Opened, Site, apply, entry, run, settings};
use crate::raft::group::candidacy::Candidacy;
use crate::raft::log::store::LogStore;
use crate::storage::SimDisk;
use crate::storage::pages::SimPages;

/// A node that appends entries and applies them later.
struct Follower {
    store: LogStore,
    replica: Arc<Replica>,
}

impl Follower {
    fn new(opened: &Opened, node: NodeId) -> Follower {
        let replica = opened.empty_replica();
        let leader_contact = Arc::clone(&replica.leader_contact);
        let candidacy = Candidacy::new(Arc::clone(&replica), std::time::Duration::ZERO);
        Follower {
            store: LogStore::new(opened.shard_log(), 1 << 20, node, leader_contact, candidacy),
            replica,
        }
    }

    async fn append(&mut self, entries: &[EntryOf<TypeConfig>]) {
        self.store.blocking_append(entries.to_vec()).await.expect("appended");
    }

    fn apply(&self, entry: &EntryOf<TypeConfig>) -> Option<(UnixMs, Instant)> {
        apply(&self.replica, entry);
        self.replica.read().stamped
    }
}

/// A node that takes an old stamp for the current time would later lead with a clock that is
/// hours late.
#[test]
fn what_is_sent_after_an_absence_does_not_tell_the_time() {
    run(async {
        let site = Site::simulated(NodeId(2), &SimDisk::new(), &SimPages::new(3));
        let opened = site.open().await.expect("the site opens");
        let mut follower = Follower::new(&opened, NodeId(2));
        let entries: Vec<_> = (0..=4).map(|index| entry(1, index)).collect();
        follower.append(&entries[..=1]).await;
        follower.apply(&entries[0]);
        assert_eq!(follower.apply(&entries[1]), None, "nobody knows how old it is");
        let ago = |ms| runtime::now() - Duration::from_millis(ms);
        follower.replica.leader_contact.note(ago(300), LogIndex(2), LogIndex(2));
        follower.append(&entries[2..=2]).await;
        let time_base = follower.apply(&entries[2]).map(|(stamp, _)| stamp);
        assert_eq!(time_base, Some(UnixMs(2_000)), "it follows from moment to moment");
        // Entries inherited from the previous leader were stamped before the election.
        let next = entry(2, 4);
        follower.append(&[entries[3].clone(), next.clone()]).await;
        let time_base = follower.apply(&entries[3]).map(|(stamp, _)| stamp);
        assert_eq!(time_base, Some(UnixMs(2_000)), "it was passed on");
        assert_eq!(follower.apply(&next).map(|(stamp, _)| stamp), Some(UnixMs(4_000)));
        opened.close().await;
    });
}

/// A dead leader's last entries are applied after the election. Ledger time must not lose the
/// election's duration.
#[test]
fn entry_that_is_applied_late_is_as_old_as_it_is() {
    run(async {
        let site = Site::simulated(NodeId(1), &SimDisk::new(), &SimPages::new(3));
        let opened = site.open().await.expect("the site opens");
        let mut leader = Follower::new(&opened, NodeId(1));
        leader.append(&[entry(1, 0), entry(1, 1)]).await;
        let appended = runtime::now();
        leader.apply(&entry(1, 0));
        let (stamp, at) = leader.apply(&entry(1, 1)).expect("it was proposed here");
        assert_eq!(stamp, UnixMs(1_000));
        assert!(at <= appended, "the time until it was committed counts");
        opened.close().await;
    });
}

/// Otherwise a node that has just become ready would refuse orders and advise an upgrade.
#[test]
fn replica_knows_the_schema_version_of_its_checkpoint_before_any_entry() {
    let upgraded = || {
        let mut ledger = Ledger::new(ShardId(0), settings());
        let roster = Roster { next_operation: 1, ..Roster::default() };
        let members = SetRoster { if_revision: 0, before: None, roster };
        let set = Command::SetSchema(Box::new(SetSchema { to: SchemaVersion(2), members }));
        ledger.apply_entry(LogIndex(1), &Batch { stamp: UnixMs(1), commands: vec![set] });
        ledger
    };
    // The node's replica of shard 0 may lag.
    let other_shard = || {
        let mut ledger = Ledger::new(ShardId(1), settings());
        let entry = EntryBuilder::new(usize::MAX, SchemaVersion(9)).finish(UnixMs(1));
        ledger.apply_entry(LogIndex(1), &entry.decode().expect("an entry"));
        ledger
    };
    let cases = [(0, upgraded(), upgraded(), 2), (1, other_shard(), other_shard(), 9)];
    run(async {
        for (shard, loaded, received, version) in cases {
            let (shard, members) = (ShardId(shard), StoredMembershipOf::<TypeConfig>::default);
            let start = |ledger| Replica::new(shard, settings(), ledger, None, members());
            let joining = start(Ledger::new(shard, settings()));
            assert_eq!(joining.schema.version(), SchemaVersion::FIRST);
            joining.swap(received, None, members());
            let known = [start(loaded).schema.version(), joining.schema.version()];
            assert_eq!(known, [SchemaVersion(version); 2], "shard {shard}");
        }
    });
}
