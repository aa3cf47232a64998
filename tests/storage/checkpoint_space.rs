//! The databases' files stop growing although pages are rewritten indefinitely.
//!
//! Covers these faults of other systems:
//! - The disk does not grow without data (spacejam/sled #1333).
//! - Memory keeps to its bound (spacejam/sled #1309).

use crate::checkpoint_site::{Dice, PageModel, Site, key, run, start};

/// Pages of a hot item: few, always dirty, written again and again.
const PAGES: u64 = 256;
const PAGE_BYTES: usize = 8 << 10;
const CHECKPOINTS: usize = 60;

#[test]
fn files_settle_when_the_same_pages_are_written_for_ever_s01() {
    run(async {
        let (mut dice, mut model) = (Dice(31), PageModel::default());
        let site = Site::sled();
        let checkpoints = site.open().await;
        let (mut peak, mut whole) = (0, 0);
        for number in 0..CHECKPOINTS {
            for _ in 0..PAGES {
                let key = key(dice.below(PAGES));
                model.put(key, dice.bytes(PAGE_BYTES));
            }
            whole += usize::from(checkpoints.next_turn().1);
            let header = model.checkpoint(&checkpoints).await;
            let bytes = checkpoints.bytes_on_disk().expect("looks");
            peak = peak.max(bytes[0]).max(bytes[1]);
            // One checkpoint may exceed the bound before the next rewrites that database.
            let bound = 4 * header.page_bytes + (64 << 20) + 2 * header.page_bytes + (16 << 20);
            assert!(bytes[0] <= bound && bytes[1] <= bound, "at {number}: {bytes:?} > {bound}");
        }
        let written = CHECKPOINTS as u64 * PAGES * PAGE_BYTES as u64;
        println!("peak {} MiB a database, whole {whole} of {CHECKPOINTS}", peak >> 20);
        assert!(peak * 2 < written, "it would have grown to {written}");
        assert_eq!(start(&site.open().await).await.expect("good").2, model.pages);
    });
}

#[test]
fn deleting_everything_gives_the_space_back_s01() {
    run(async {
        let mut model = PageModel::default();
        let site = Site::sled();
        let checkpoints = site.open().await;
        let mut dice = Dice(32);
        for number in 0..5_000 {
            model.put(key(number), dice.bytes(16 << 10));
        }
        for _ in 0..2 {
            model.checkpoint(&checkpoints).await;
        }
        let full = checkpoints.bytes_on_disk().expect("looks");
        for number in 1..5_000 {
            model.remove(&key(number));
        }
        for _ in 0..4 {
            model.put(key(0), dice.bytes(16 << 10));
            model.checkpoint(&checkpoints).await;
        }
        let empty = checkpoints.bytes_on_disk().expect("looks");
        println!("{full:?} → {empty:?}");
        assert!(empty[0] < 80 << 20 && empty[1] < 80 << 20, "{empty:?}");
        assert_eq!(start(&site.open().await).await.expect("good").2, model.pages);
    });
}
