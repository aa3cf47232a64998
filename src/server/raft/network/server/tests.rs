//! A follower's responses while its disk is full, slow or hung.

use std::io::ErrorKind;
use std::pin::pin;

use futures_util::FutureExt;
use openraft::type_config::alias::EntryOf;

use super::*;
use crate::raft::checkpoint::snapshot::CHUNK_BYTES;
use crate::raft::fixtures::{Site, apply, checkpoint, entry, network, options, run, until};
use crate::raft::{PeerDirectory, StartOptions, start_group};
use crate::storage::pages::SimPages;
use crate::storage::{NodeLog, SimDisk};

const ENDLESS_LEASE: Duration = Duration::from_secs(600);

fn vote() -> VoteOf<TypeConfig> {
    VoteOf::<TypeConfig>::new_committed(1, 1)
}

/// Node 3, which never stands for election.
struct TestFollower {
    group: Group,
    disk: SimDisk,
    pages: SimPages,
    _log: NodeLog,
}

impl TestFollower {
    async fn start(lease: Duration) -> TestFollower {
        let (node, disk, pages) = (NodeId(3), SimDisk::new(), SimPages::new(1));
        let opened = Site::simulated(node, &disk, &pages).open().await.expect("the site opens");
        let usual = options(node, PeerDirectory::default());
        let options = StartOptions { election_max: lease, electable: false, ..usual };
        let (log, page_worker) = (opened.shard_log(), opened.page_worker.clone());
        let started = start_group(log, opened.checkpoints, page_worker, network(node), options);
        TestFollower { group: started.await.expect("it starts"), disk, pages, _log: opened.log }
    }

    /// Starts with entries up to 5 applied, of which only the first is synced. The disk hangs.
    async fn with_hung_disk(lease: Duration) -> TestFollower {
        let follower = Box::pin(TestFollower::start(lease)).await;
        follower.append(vec![entry(1, 0)]).await.expect("a healthy disk");
        follower.disk.set_hung(true);
        let applied = || follower.group.replica().read().applied.map(|at| at.index);
        tokio::select! {
            _ = follower.append((0..=5).map(|index| entry(1, index)).collect()) => {
                panic!("unsynced entries were acknowledged");
            }
            () = until("the entries", || applied() == Some(LogIndex(5))) => {}
        }
        follower
    }

    /// Sends committed entries from the log's start, or a heartbeat.
    async fn append(&self, entries: Vec<EntryOf<TypeConfig>>) -> Result<(), String> {
        let leader_commit = entries.last().map(|entry| entry.log_id);
        let request =
            AppendEntriesRequest { vote: vote(), prev_log_id: None, entries, leader_commit };
        let response = append(&self.group, request, runtime::now()).await?;
        response.into_raft().map(drop).map_err(|rejection| rejection.to_string())
    }

    /// Sends a checkpoint of the entries up to 5, without the message that ends the transfer.
    async fn receive_checkpoint(&self) -> (SnapshotServer, LogPosition) {
        let site = Site::simulated(NodeId(1), &SimDisk::new(), &SimPages::new(2));
        let there = site.open().await.expect("the site opens");
        let leader = there.empty_replica();
        (0..=5).for_each(|index| apply(&leader, &entry(1, index)));
        let position = checkpoint(&there, &leader).await;
        let pinned = there.checkpoints.pin_current().expect("one was made");
        let pages = to_wire(pinned.read_chunk(None, CHUNK_BYTES).await.expect("readable"));
        let begin = codec::encode(&(vote(), pinned.header().as_ref())).expect("a header");
        let pages = codec::encode(&pages).expect("pages");

        let (group, page_worker) = (self.group.clone(), self.group.context.page_worker.clone());
        let mut server = SnapshotServer { group, page_worker, incoming: None, outgoing: None };
        server.serve(kind::SNAPSHOT_BEGIN, &begin).await.expect("a free place");
        server.serve(kind::SNAPSHOT_PAGES, &pages).await.expect("room for pages");
        (server, position)
    }
}

/// A disk error inside openraft would stop the Raft core.
#[test]
fn full_disk_fails_a_checkpoint_transfer_and_not_the_shard() {
    run(async {
        let follower = Box::pin(TestFollower::start(ENDLESS_LEASE)).await;
        let group = &follower.group;
        // The third round resends a checkpoint that is already installed.
        for is_full in [true, false, false] {
            let (mut server, position) = follower.receive_checkpoint().await;
            if is_full {
                follower.pages.fail_after(0, ErrorKind::StorageFull);
            }
            let installed = server.serve(kind::SNAPSHOT_END, &[]).await.map_err(|e| e.kind());
            assert_eq!(installed.err(), is_full.then_some(ErrorKind::StorageFull));
            assert_eq!(group.state().failed, None);
            let current = group.checkpoints().current().and_then(|(_, it)| it.state.position);
            assert_eq!(current, (!is_full).then_some(position));
            assert_eq!(group.replica().read().applied, current);
        }
        group.shutdown().await;
    });
}

/// The leader takes the response as proof that the checkpoint's entries are durable here.
#[test]
fn skipped_checkpoint_is_acknowledged_only_after_its_entries_are_synced() {
    run(async {
        let follower = Box::pin(TestFollower::with_hung_disk(ENDLESS_LEASE)).await;
        let (mut server, _) = follower.receive_checkpoint().await;
        let mut installed = pin!(server.serve(kind::SNAPSHOT_END, &[]));
        // Each round lets the page worker and the core finish one step of the installation.
        for _ in 0..10 {
            assert!(installed.as_mut().now_or_never().is_none(), "nothing is synced yet");
            follower.group.context.page_worker.run(|| ()).await.expect("the page worker runs");
            follower.group.probe().await.expect("the core runs");
        }
        follower.disk.set_hung(false);
        installed.await.expect("the entries are synced");
        follower.group.shutdown().await;
    });
}

#[test]
fn heartbeat_does_not_wait_for_a_slow_disk() {
    run(async {
        let follower = Box::pin(TestFollower::with_hung_disk(ENDLESS_LEASE)).await;
        assert_eq!(follower.append(Vec::new()).await, Ok(()));
        follower.disk.set_hung(false);
        follower.group.shutdown().await;
    });
}

/// Such a follower commits nothing, so it must not keep its leader from pausing.
#[test]
fn heartbeat_is_refused_while_entries_wait_longer_than_a_lease_for_the_disk() {
    run(async {
        let lease = Duration::from_millis(250);
        let follower = Box::pin(TestFollower::with_hung_disk(lease)).await;
        let lease_end = runtime::now() + lease;
        until("the end of the lease", || runtime::now() > lease_end).await;
        let refusal = follower.append(Vec::new()).await.expect_err("the disk hangs");
        assert!(refusal.contains("not been synced"), "{refusal}");

        follower.disk.set_hung(false);
        until("the sync", || follower.group.context.log.unsynced_since().is_none()).await;
        assert_eq!(follower.append(Vec::new()).await, Ok(()));
        follower.group.shutdown().await;
    });
}
