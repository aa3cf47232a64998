//! Runs the matcher of `ledger/shop/paid/` on this node's replicas, which keep changing meanwhile.
//!
//! A run notes each record that is not in memory and may be filed, with the state of history at
//! that read. If history had any of them, the matcher runs again with those records. A sale that is
//! filed between two reads is therefore never taken for a lost one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::join_all;
use holdfast_ledger::shop::history::{FetchedRows, FiledHit, HistoryPoint, Sought};
use holdfast_ledger::shop::paid::{
    LookalikeCursor, PaidSale, SalesCheck, SalesMatch, Shards, WantedRows, purchases,
};
use holdfast_ledger::{Ledger, ShardId, UnixMs};
use parking_lot::Mutex;

use super::pace::ReadPace;
use crate::runtime::{self, Instant};
use crate::service::gateway::{FailedReply, Gateway};
use crate::shard::Reply;

/// The purchases that are compared between two rests: about as long as a step of the search.
const PURCHASES_IN_STEP: usize = 64;
/// The steps of the search in a first call, besides one for each shard. They cover about 8,000
/// records, so that a caller soon learns which rows need the whole search.
const FIRST_STEPS_MAX: usize = 4;
/// The steps of a later call. They cover about two million records.
const STEPS_MAX: usize = 1_024;
/// The lookups that run together. Each may read a volume, and a buyer's lookup waits behind them.
const LOOKUPS_AT_ONCE: usize = 8;
/// The most volumes that a call searches for other spellings: about 130,000 orders of three lines.
const VOLUMES_MAX: usize = 256;

pub(crate) enum SalesCheckError {
    /// The deadline has passed, or the node lacks a replica, whose records would pass for missing.
    Late,
    /// The lookups of so many purchases do not fit the deadline.
    TooManyFiled,
    /// A lookup in history could not be completed.
    Lookup(FailedReply),
}

struct SalesLookups {
    /// The records that were neither in memory nor in history. They need no second lookup.
    absent: BTreeSet<Sought>,
    /// The filed records that the next run gets.
    hits: Vec<(ShardId, FiledHit)>,
    /// The time at which to give up and ask for fewer rows. `None` for a single purchase.
    divide_at: Option<Instant>,
    deadline: Instant,
}

fn halfway_to(deadline: Instant) -> Instant {
    let start = runtime::now();
    start + (deadline.max(start) - start) / 2
}

impl Gateway {
    /// Checks the rows of one tenant, and returns the position of an unfinished search. `resumed`
    /// has that position from an earlier call, and the rows that were listed then.
    pub(crate) async fn check_sales(
        &self,
        (tenant, sales): (&str, &[PaidSale]),
        resumed: Option<(LookalikeCursor, BTreeSet<usize>)>,
        deadline: Instant,
    ) -> Result<(SalesCheck, Option<LookalikeCursor>), SalesCheckError> {
        let is_complete = AtomicBool::new(true);
        let reader = |shard: ShardId, read: &mut dyn FnMut(&Ledger)| {
            let mut exists = false;
            self.node.read_replica(shard, &mut |ledger, _| {
                exists = true;
                read(ledger);
            });
            is_complete.fetch_and(exists, Ordering::Relaxed);
        };
        let count = u16::try_from(self.node.shards().len()).ok().filter(|count| *count > 0);
        let count = count.ok_or(SalesCheckError::Late)?;
        let purchases = purchases(sales);
        let steps = if resumed.is_some() { STEPS_MAX } else { FIRST_STEPS_MAX };
        let (from, listed) = resumed.unwrap_or_default();
        let mut filed = FetchedRows::default();
        let misses = Mutex::new(BTreeMap::new());
        let note_miss = |point: HistoryPoint, sought: Sought| {
            misses.lock().entry(sought).or_insert(point);
        };
        let take_misses = || std::mem::take(&mut *misses.lock());
        let divide_at = (purchases.len() > 1).then(|| halfway_to(deadline));
        let mut lookups =
            SalesLookups { absent: BTreeSet::new(), hits: Vec::new(), divide_at, deadline };
        let mut pace = ReadPace::before(deadline);
        loop {
            for (shard, hit) in lookups.hits.drain(..) {
                reader(shard, &mut |ledger| filed.add(ledger.history(), &hit));
            }
            let ledgers = Shards::Replicas(count, &reader, &filed, &note_miss);
            let mut found = SalesMatch::new(sales);
            for step in purchases.chunks(PURCHASES_IN_STEP) {
                for rows in step {
                    found.screen(ledgers, rows);
                    found.compare(ledgers, rows);
                }
                pace.end_step().await;
            }
            if !self.history_lacks(take_misses(), &mut lookups).await? {
                continue;
            }
            let mut next = found.begin_search(ledgers).then(|| from.clone());
            let until = halfway_to(deadline);
            for _ in 0..usize::from(count) + steps {
                next = next.and_then(|from| found.search(ledgers, tenant, from));
                if next.is_none() || runtime::now() >= until {
                    break;
                }
                pace.end_step().await;
            }
            for sale in sales.iter().filter(|sale| listed.contains(&sale.row)) {
                found.list(sale, "an earlier page of this check has the reason".to_owned());
            }
            // Memory comes first, because a sale may be filed meanwhile.
            if let Some(since) = found.lookalikes_since(ledgers).filter(|_| next.is_none()) {
                Box::pin(self.fetch_lookalikes(sales, since, &mut filed, deadline)).await;
            }
            let check = found.into_check(Shards::Replicas(count, &reader, &filed, &note_miss));
            if !is_complete.load(Ordering::Relaxed) {
                return Err(SalesCheckError::Late);
            } else if self.history_lacks(take_misses(), &mut lookups).await? {
                return Ok((check, next));
            }
        }
    }

    /// Adds the filed records of `since` or later that the sales may mean, the newest first.
    async fn fetch_lookalikes(
        &self,
        sales: &[PaidSale],
        since: UnixMs,
        filed: &mut FetchedRows,
        deadline: Instant,
    ) {
        let wanted = WantedRows::new([], sales);
        let until = halfway_to(deadline);
        let mut volumes = Vec::new();
        for shard in (0..).map(ShardId).take(self.node.shards().len()) {
            self.node.read_replica(shard, &mut |ledger, _| {
                volumes.extend(ledger.history().reaching(since).map(|(at, it)| (at, shard, it)));
            });
        }
        volumes.sort_unstable();
        for _ in 0..VOLUMES_MAX {
            let reader = self.node.history().filter(|_| runtime::now() < until);
            let Some((reader, &(_, shard, name))) = reader.zip(volumes.last()) else { break };
            let Some(volume) = reader.0.volume(shard, name, until).await else { break };
            self.node.read_replica(shard, &mut |it, _| filed.pick(it.history(), &volume, &wanted));
            volumes.pop();
        }
        filed.unsearched = volumes.last().map(|(newest, ..)| *newest);
    }

    /// Looks up the records that a run has missed. Returns whether none of them was filed.
    async fn history_lacks(
        &self,
        misses: BTreeMap<Sought, HistoryPoint>,
        lookups: &mut SalesLookups,
    ) -> Result<bool, SalesCheckError> {
        if misses.is_empty() {
            return Ok(true);
        }
        let router = self.node.history().ok_or(SalesCheckError::Late)?.0;
        let mut misses = Vec::from_iter(misses);
        let deadline = lookups.deadline;
        misses.retain(|(sought, HistoryPoint { shard, .. })| {
            let is_excluded = |ledger: &Ledger| {
                router.history_of(*shard).is_some_and(|it| it.excludes(*sought, ledger.history()))
            };
            !lookups.absent.contains(sought) && self.read_local(*shard, is_excluded) != Some(true)
        });
        let mut lacks_all = true;
        for (number, some) in misses.chunks(LOOKUPS_AT_ONCE).enumerate() {
            if number > 0 && lookups.divide_at.is_some_and(|at| runtime::now() >= at) {
                return Err(SalesCheckError::TooManyFiled);
            } else if runtime::now() >= deadline {
                return Err(SalesCheckError::Late);
            }
            let find = |(sought, point)| router.filed_record(point, sought, deadline);
            let results = join_all(Vec::from_iter(some.iter().copied().map(find))).await;
            for ((sought, point), result) in some.iter().zip(results) {
                let result = result.map_err(|outcome| FailedReply(Box::new(Reply::bare(*outcome))));
                let found = result.map_err(SalesCheckError::Lookup)?;
                if found == Some(None) {
                    lookups.absent.insert(*sought);
                } else {
                    // Without a hit, a recall has put the record into memory.
                    lookups.hits.extend(found.flatten().map(|hit| (point.shard, hit)));
                    lacks_all = false;
                }
            }
        }
        Ok(lacks_all)
    }
}
