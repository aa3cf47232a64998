//! Finds filed records, with any member's index and any member's copy of a volume.
//!
//! A result is complete for its [`HistoryPoint`], or it is an error. The few volumes that an index
//! lacks, such as the one that was filed just now, are searched directly.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::ShardId;
use holdfast_ledger::shop::history::{
    FiledHit, HistoryPoint, HistoryView, IndexRange, RecordPlace, RowStatus, Sought, Volume,
    VolumeName,
};

use crate::routing::router::Router;
use crate::runtime::{self, Instant};
use crate::shard::Outcome;
use crate::storage::history::{IndexScan, ShardHistory};

/// The most volumes that one lookup searches without an index. Each takes a few milliseconds.
const UNINDEXED_MAX: usize = 8;
/// The most keys of one scan.
pub(super) const KEYS_MAX: usize = 1_024;
/// The longest wait for one disk or member, before the next is asked.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(1);
/// The pauses of a lookup for which no index is ready, in ms. A start opens one within that time.
const PAUSES_MS: [u64; 5] = [0, 20, 80, 200, 700];
/// The cause of a failure after any wait has run out, which shows nothing about a file.
const TOO_SLOW: &str = "a disk or a node did not answer in time";

/// `None` if a row has moved since the point, so that memory must be read again.
pub(crate) type LookupResult<T> = Result<Option<T>, Box<Outcome>>;

/// A key of the index whose row is filed.
#[derive(Debug)]
pub(crate) struct FiledKey {
    pub(crate) key: Vec<u8>,
    volume: VolumeName,
    place: RecordPlace,
}

/// A running node's access to the history of its cluster.
#[derive(Debug, Clone)]
pub struct HistoryReader(pub(crate) Arc<Router>);

/// Clients cut the detail at "Nothing was taken", so the remedy comes before those words.
fn unavailable(shard: ShardId, cause: &str) -> Box<Outcome> {
    Box::new(Outcome::NotServing(format!(
        "The history of shard {shard} cannot be searched now, because {cause}. The records \
         that this call needs may be there; `holdfast status` shows what to do. Nothing was taken \
         or changed: repeat the same request."
    )))
}

/// Returns the end of the wait for one of several sources.
fn share_of(deadline: Instant) -> Instant {
    let now = runtime::now();
    now + ((deadline.max(now) - now) / 2).min(SOURCE_TIMEOUT)
}

impl Router {
    pub(super) fn with_list<T>(
        &self,
        shard: ShardId,
        read: impl FnOnce(HistoryView<'_>) -> T,
    ) -> T {
        read(self.shards()[usize::from(shard.0)].replica.read().ledger.history())
    }

    /// Returns this node's files of a shard.
    pub(crate) fn history_of(&self, shard: ShardId) -> Option<&Arc<ShardHistory>> {
        self.shard(shard)?.replica.history()
    }

    /// Finds the record of an id or a key that was not in memory at `point`.
    pub(crate) async fn filed_record(
        &self,
        point: HistoryPoint,
        sought: Sought,
        deadline: Instant,
    ) -> LookupResult<Option<FiledHit>> {
        let range = self.with_list(point.shard, |list| list.terms().range_of(sought));
        let hits = self.filed_records(point, range, KEYS_MAX, deadline).await?;
        let is_match = |hit: &FiledHit| self.with_list(point.shard, |it| it.is_match(sought, hit));
        Ok(hits.map(|hits| hits.into_iter().find(is_match)))
    }

    /// Returns the first `limit` records of a range that were filed at `point`.
    pub(crate) async fn filed_records(
        &self,
        point: HistoryPoint,
        range: IndexRange,
        limit: usize,
        deadline: Instant,
    ) -> LookupResult<Vec<FiledHit>> {
        let Some(keys) = self.filed_keys(point, range.clone(), limit, deadline).await? else {
            return Ok(None);
        };
        let mut by_volume: BTreeMap<VolumeName, Vec<_>> = BTreeMap::new();
        for (at, FiledKey { volume, place, .. }) in keys.iter().enumerate() {
            by_volume.entry(*volume).or_default().push((at, *place));
        }
        let mut found = vec![None; keys.len()];
        for (name, places) in by_volume {
            let volume = self.volume_for(&range, (point.shard, name), deadline).await?;
            places.into_iter().for_each(|(at, place)| found[at] = volume.hit(place));
        }
        Ok(Some(found.into_iter().flatten().collect()))
    }

    /// As [`Router::filed_records`], and reads no volume.
    pub(crate) async fn filed_keys(
        &self,
        point: HistoryPoint,
        mut range: IndexRange,
        limit: usize,
        deadline: Instant,
    ) -> LookupResult<Vec<FiledKey>> {
        let mut filed = Vec::new();
        while filed.len() < limit {
            let wanted = (limit - filed.len()).min(KEYS_MAX);
            let keys = self.complete_scan(point, &range, wanted, deadline).await?;
            let last = keys.get(wanted - 1).cloned();
            for key in keys {
                let Some(place) = RecordPlace::of(&key) else { continue };
                match self.with_list(point.shard, |list| list.status_of(place.row, point)) {
                    RowStatus::Filed(volume) => filed.push(FiledKey { key, volume, place }),
                    RowStatus::Absent => {}
                    RowStatus::Moved => return Ok(None),
                }
            }
            let Some(last) = last else { break };
            range.resume_after(&last);
        }
        Ok(Some(filed))
    }

    /// Returns the first keys of a range, with all those of the volumes up to `point`.
    async fn complete_scan(
        &self,
        point: HistoryPoint,
        range: &IndexRange,
        limit: usize,
        deadline: Instant,
    ) -> Result<Vec<Vec<u8>>, Box<Outcome>> {
        let shard = point.shard;
        let own = self.history_of(shard).ok_or_else(|| unavailable(shard, "this node has none"))?;
        let mut is_slow = false;
        for pause in PAUSES_MS.map(Duration::from_millis) {
            if runtime::now() + pause * 2 >= deadline {
                is_slow |= pause.is_zero();
                break;
            } else if !pause.is_zero() {
                runtime::sleep(pause).await;
            }
            let others = std::iter::once_with(|| self.others()).flatten();
            // An older member would claim to cover the reasons that it has never indexed.
            let others = others.filter(|_| !range.is_of_reasons());
            for source in std::iter::once(None).chain(others.map(Some)) {
                let until = share_of(deadline);
                let scan = match &source {
                    None => runtime::timeout_at(until, own.scan(range.clone(), limit)).await.ok(),
                    Some(member) => self.scan_at(member, shard, (range, limit), until).await,
                };
                if let Some(scan) = scan
                    && let Some(mut keys) = self.with_unindexed(scan, point, range, deadline).await
                {
                    keys.sort_unstable();
                    keys.dedup();
                    keys.truncate(limit);
                    return Ok(keys);
                }
                is_slow |= runtime::now() >= until;
            }
        }
        if range.is_of_reasons() && !is_slow {
            return Err(Box::new(Outcome::Unsupported));
        }
        let lack = "no node that answers has indexed all its volumes";
        Err(unavailable(shard, if is_slow { TOO_SLOW } else { lack }))
    }

    /// Adds the keys of the volumes that a scan does not cover, if those are few and at hand.
    async fn with_unindexed(
        &self,
        IndexScan { mut keys, coverage }: IndexScan,
        point: HistoryPoint,
        range: &IndexRange,
        deadline: Instant,
    ) -> Option<Vec<Vec<u8>>> {
        let unindexed = self.with_list(point.shard, |list| {
            let gaps = coverage.gaps.iter().filter_map(|number| list.volume(*number));
            let all = gaps.chain(list.volumes_from(coverage.end));
            Vec::from_iter(all.take_while(|name| name.number < point.end).take(UNINDEXED_MAX + 1))
        });
        for name in Some(unindexed).filter(|all| all.len() <= UNINDEXED_MAX)? {
            let volume = self.volume(point.shard, name, deadline).await?;
            let scan = self.history_of(point.shard)?.scan_volume(volume, range.clone());
            keys.extend(runtime::timeout_at(share_of(deadline), scan).await.ok()??);
        }
        Some(keys)
    }

    /// Reads a volume for the hits of a range. Lists of adjustments share their reads.
    async fn volume_for(
        &self,
        range: &IndexRange,
        (shard, name): (ShardId, VolumeName),
        deadline: Instant,
    ) -> Result<Volume, Box<Outcome>> {
        let until = share_of(deadline);
        if let Some(own) = self.history_of(shard).filter(|_| range.is_of_adjustments())
            && let Ok(Some(volume)) = runtime::timeout_at(until, own.read_cached(name)).await
        {
            return Ok(volume);
        }
        self.volume(shard, name, deadline).await.ok_or_else(|| {
            let lack = format!("no node that answers gives its volume {}", name.number);
            unavailable(shard, if runtime::now() >= until { TOO_SLOW } else { &lack })
        })
    }

    /// Reads a volume on this node, or else on any member.
    pub(crate) async fn volume(
        &self,
        shard: ShardId,
        name: VolumeName,
        deadline: Instant,
    ) -> Option<Volume> {
        let own = self.own_volume(shard, name);
        if let Ok(Some(volume)) = runtime::timeout_at(share_of(deadline), own).await {
            return Some(volume);
        }
        for member in self.others() {
            if let Some(volume) = self.volume_at(&member, shard, name, share_of(deadline)).await {
                return Some(volume);
            }
        }
        None
    }

    /// The ledger drops a volume only after it is saved, so memory must be asked first.
    pub(super) async fn own_volume(&self, shard: ShardId, name: VolumeName) -> Option<Volume> {
        match self.with_list(shard, |list| list.unsaved().find(|it| it.name() == name).cloned()) {
            None => self.history_of(shard)?.read(name).await,
            unsaved => unsaved,
        }
    }
}
