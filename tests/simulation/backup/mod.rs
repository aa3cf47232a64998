//! A sale is backed up under a seed's faults, and then restored at every mark.
//!
//! `shoppers.rs` records when each request was sent and acknowledged, `readers.rs` stores the
//! streams, `restores.rs` checks each restored state, and `orders.rs` compares it with the records.

mod orders;
mod readers;
mod restores;
mod shoppers;

use std::path::Path;
use std::time::Duration;

use futures_util::future::{join, join_all};

use self::readers::BackupReaders;
use super::cut::Cut;
use super::plan::Kind;
use super::side_sale;
use super::trace::Trace;
use super::verdict::Verdict;

const SHOPPERS: usize = 12;

pub(super) fn scene(seed: u64, trace: Trace) -> Verdict {
    let mut plan = side_sale::plan(seed);
    plan.shards = plan.shards.max(2);
    // A mark has the times of its node's clock, which the checks compare with the shoppers'.
    plan.kinds.retain(|kind| !matches!(kind, Kind::ClockJump | Kind::ClockDrift));
    plan.kinds.push(Kind::KillLeader);
    // Denser faults would leave few marks, and few sales between them.
    plan.faults = 8;
    (plan.fault_gap, plan.fault_length) = (Duration::from_secs(4), Duration::from_secs(1));
    super::run_with(plan, &Cut::default(), trace, |world, stop| async move {
        // The writer syncs every file.
        let memory = Path::new("/dev/shm");
        let dir = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
        let dir = dir.map_err(|error| format!("no directory for the backup: {error}"))?;
        shoppers::create_items(&world).await?;
        let (readers, mut orders) = (BackupReaders::new(&world, &stop, dir.path()), Vec::new());
        let work = async {
            let shoppers = (0..SHOPPERS).map(|number| shoppers::shop(&world, &stop, number));
            let (records, read) = join(join_all(shoppers), readers.run()).await;
            orders.extend(records.into_iter().flatten());
            read
        };
        side_sale::under_faults(&world, &stop, Box::pin(work)).await?;
        restores::check_all(&world, dir.path(), &readers.into_marks(), &orders)
    })
}
