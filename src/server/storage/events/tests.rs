//! The event files under power cuts, damage, and limits of space.

use super::*;
use crate::raft::fixtures::run;
use crate::storage::{DiskFault, SimDisk, create_dir_durably};

const FREE_BYTES_MIN: u64 = 100_000;

async fn open(disk: &SimDisk, bytes_max: u64, checkpoint: u64) -> ShardEvents {
    let (disk, dir) = (disk.mount(), PathBuf::from("/node"));
    create_dir_durably(disk.as_ref(), &dir).expect("a directory");
    let (dir, free_bytes_min) = (dir.join(EVENTS_DIR), FREE_BYTES_MIN);
    let options =
        EventStoreOptions { disk, dir, cluster_id: [7; 16], shards: 1, bytes_max, free_bytes_min };
    let shard = EventStore::start(options).expect("a thread").shard(ShardId(0));
    shard.load(quiet(checkpoint, checkpoint)).await;
    shard
}

fn quiet(after: u64, through: u64) -> EntrySpan {
    EntrySpan { after, through }
}

/// Every fourth entry has no events.
fn notes(index: u64) -> Vec<u8> {
    vec![index as u8; index as usize % 4 * 100]
}

/// Applies entries up to `through`, and waits for the writer without a sync.
async fn apply(shard: &ShardEvents, through: u64) {
    for index in shard.quiet_span().through + 1..=through {
        shard.append(index, |out| out.extend(notes(index)));
    }
    shard.store.writer.run(|| ()).await.expect("the writer runs");
}

/// Checks every entry from `after` to the next hole or the end, and returns the last index.
fn read(shard: &ShardEvents, mut after: u64) -> u64 {
    while let Some(block) = shard.block_after(after).expect("readable") {
        let found = block.entries().filter(|(index, _)| *index > after);
        let expected = (after + 1..=block.span.through).map(|index| (index, notes(index)));
        let expected = expected.filter(|(_, notes)| !notes.is_empty());
        assert!(found.map(|(index, notes)| (index, notes.to_vec())).eq(expected), "{after}");
        after = block.span.through;
    }
    after
}

fn spans(shard: &ShardEvents) -> Vec<(u64, u64)> {
    shard.spans().iter().map(|span| (span.after, span.through)).collect()
}

#[test]
fn power_cuts_lose_no_event_before_a_checkpoint() {
    run(async {
        for seed in 0..20 {
            let disk = SimDisk::new();
            for round in 0..4 {
                let checkpoint = round * (90 + seed);
                let shard = open(&disk, 200_000, checkpoint).await;
                assert_eq!((read(&shard, 0), spans(&shard)), (checkpoint, vec![(0, checkpoint)]));
                apply(&shard, checkpoint + 110).await;
                shard.sync().await;
                disk.power_off_after(seed);
                apply(&shard, checkpoint + 400).await;
                disk.power_cut(seed + round);
            }
        }
    });
}

#[test]
fn skipped_entries_that_are_known_to_have_no_events_are_no_hole() {
    run(async {
        let disk = SimDisk::new();
        let shard = open(&disk, 200_000, 0).await;
        apply(&shard, 99).await;
        shard.continue_after(quiet(99, 100));
        apply(&shard, 120).await;
        shard.continue_after(quiet(147, 148));
        apply(&shard, 199).await;
        shard.sync().await;
        disk.process_kill();
        let shard = open(&disk, 200_000, 199).await;
        shard.load(quiet(199, 200)).await;
        assert_eq!(spans(&shard), [(0, 120), (147, 200)]);
        assert_eq!([0, 146, 147].map(|after| read(&shard, after)), [120, 146, 200]);
    });
}

#[test]
fn reader_stops_at_a_hole_and_at_damage() {
    run(async {
        let disk = SimDisk::new();
        let shard = open(&disk, 200_000, 0).await;
        apply(&shard, 100).await;
        shard.continue_after(quiet(150, 150));
        apply(&shard, 200).await;
        shard.sync().await;
        disk.process_kill();
        let shard = open(&disk, 200_000, 300).await;
        assert_eq!(spans(&shard), [(0, 100), (150, 200), (300, 300)]);
        assert_eq!([0, 120, 150].map(|after| read(&shard, after)), [100, 120, 200]);
        for offset in (0..40).chain([7_000, 15_000]) {
            let disk = disk.fork();
            disk.flip(&disk.files()[0], offset, 0x10);
            let shard = open(&disk, 200_000, 200).await;
            assert!(read(&shard, 0) < 100 && shard.figures().holes == 1, "{offset}");
            assert_eq!(read(&shard, 150), 200);
        }
    });
}

#[test]
fn oldest_files_give_way_to_the_limit_and_to_the_log() {
    run(async {
        let disk = SimDisk::new();
        let shard = open(&disk, 64_000, 0).await;
        apply(&shard, 2_000).await;
        assert!((48_000..=64_000).contains(&disk.used_bytes()), "{}", disk.used_bytes());
        assert_eq!((read(&shard, 0), read(&shard, spans(&shard)[0].0)), (0, 2_000));
        assert!(shard.store.give_way(FREE_BYTES_MIN - 30_000, 0).await);
        assert!((1..=34_000).contains(&disk.used_bytes()));
        disk.set_capacity(Some(FREE_BYTES_MIN));
        apply(&shard, 2_200).await;
        assert_eq!((shard.figures().file_bytes, read(&shard, 2_000)), (0, 2_200), "from memory");
        disk.set_capacity(None);
        disk.fail_write(2, DiskFault::Io);
        for _ in 0..2 {
            shard.sync().await;
        }
        disk.power_cut(1);
        assert_eq!(read(&open(&disk, 64_000, 2_200).await, 2_000), 2_200);
    });
}

#[test]
fn memory_for_a_full_disk_is_bounded() {
    run(async {
        let disk = SimDisk::new();
        disk.set_capacity(Some(0));
        let shard = open(&disk, 1 << 30, 0).await;
        let notes = vec![0; 1 << 20];
        (1..=70).for_each(|index| shard.append(index, |out| out.extend_from_slice(&notes)));
        assert_eq!((spans(&shard), shard.figures().holes), (vec![(32, 70)], 1));
    });
}

#[test]
fn events_of_a_wrong_replica_never_come_back() {
    run(async {
        let disk = SimDisk::new();
        let shard = open(&disk, 200_000, 0).await;
        apply(&shard, 100).await;
        shard.sync().await;
        shard.discard().await;
        let restarted = disk.fork();
        restarted.power_cut(1);
        assert_eq!(spans(&open(&restarted, 200_000, 100).await), [(100, 100)]);
        apply(&shard, 200).await;
        shard.continue_after(quiet(200, 200));
        apply(&shard, 300).await;
        assert_eq!((spans(&shard), shard.figures().discards), (vec![(200, 300)], 1));
        assert_eq!([0, 199, 200].map(|after| read(&shard, after)), [0, 199, 300]);
    });
}
