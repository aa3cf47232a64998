//! The list of a shard's volumes, on pages and in the digest, and the queue of those not yet saved.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{HistoryView, RowId, Volume, VolumeName};
use crate::context::LedgerContext;
use crate::format::page::singleton::Singleton;
use crate::format::page::{PAGE_VERSION, PageId, PageKind, value};
use crate::{Ledger, LogIndex, PageKey, ShardId, UnixMs};

/// So many entries fit a page, even if all their rows are recalled.
const VOLUMES_PER_PAGE: u32 = 32;

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
struct VolumeListHeader {
    /// The number of the next volume; never reused.
    end: u32,
    /// The latest placement or sale of any hold that was ever filed.
    newest_hold: u64,
    /// The exclusive or of the listed hashes.
    hashes: u128,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct ListedVolume {
    name: VolumeName,
    rows: u16,
    bytes: u32,
    /// The time of its newest record.
    newest: u64,
    /// A bit for each recalled row, without the zeros at the end.
    recalled: Vec<u8>,
    last_recall: LogIndex,
}

impl ListedVolume {
    fn is_recalled(&self, row: u16) -> bool {
        self.recalled.get(usize::from(row / 8)).is_some_and(|bits| bits >> (row % 8) & 1 == 1)
    }
}

/// A volume that this ledger has made.
#[derive(Debug)]
pub(super) struct NewVolume {
    pub(super) volume: Volume,
    /// The fingerprints of its keys, sorted.
    pub(super) keys: Vec<u32>,
}

#[derive(Debug)]
pub(crate) struct VolumeList {
    header: Singleton<VolumeListHeader>,
    /// No page is empty.
    pages: BTreeMap<PageId, Singleton<Vec<ListedVolume>>>,
    /// In the order of their numbers. Not part of the state.
    unsaved: Vec<NewVolume>,
}

fn page_of(volume: u32) -> PageId {
    PageId { kind: PageKind::Volumes, number: (volume / VOLUMES_PER_PAGE).into(), ..PageId::META }
}

impl VolumeName {
    /// Returns the last key before the pages of the list.
    pub fn before_pages() -> PageKey {
        PageId { kind: PageKind::History, ..PageId::META }.key()
    }

    /// Iterates over the volumes that any page of a checkpoint lists, without loading a ledger.
    pub fn on_page(key: &PageKey, page: &[u8]) -> impl Iterator<Item = VolumeName> {
        let is_list = PageId::parse(&key.0).is_some_and(|id| id.kind == PageKind::Volumes);
        let body = page.strip_prefix(&[PAGE_VERSION]).filter(|_| is_list);
        let listed: Option<Vec<ListedVolume>> = body.and_then(value::decode);
        listed.into_iter().flatten().map(|listed| listed.name)
    }
}

impl VolumeList {
    pub(crate) fn new() -> VolumeList {
        let header = Singleton::new(PageKind::History);
        VolumeList { header, pages: BTreeMap::new(), unsaved: Vec::new() }
    }

    fn get(&self, number: u32) -> Option<&ListedVolume> {
        self.pages.get(&page_of(number))?.get().iter().find(|it| it.name.number == number)
    }

    fn starting_at(&self, first: u32) -> impl Iterator<Item = &ListedVolume> {
        let listed = self.pages.range(page_of(first)..).flat_map(|(_, page)| page.get());
        listed.filter(move |it| it.name.number >= first)
    }

    /// Lists and queues the next volume, with the times of its newest record and hold.
    pub(super) fn push(
        &mut self,
        new: NewVolume,
        (newest, newest_hold): (u64, u64),
        context: &mut LedgerContext,
    ) {
        let name = new.volume.name();
        let id = page_of(new.volume.name().number);
        let listed = ListedVolume {
            name,
            rows: new.volume.rows().count() as u16,
            bytes: new.volume.bytes().len() as u32,
            newest,
            recalled: Vec::new(),
            last_recall: LogIndex(0),
        };
        let page = self.pages.entry(id).or_insert_with(|| Singleton::at(id));
        page.update(context, |volumes| volumes.push(listed));
        self.header.update(context, |header| {
            header.end = name.number.saturating_add(1);
            header.newest_hold = header.newest_hold.max(newest_hold);
            header.hashes ^= name.hash;
        });
        self.unsaved.push(new);
    }

    pub(super) fn mark_recalled(&mut self, id: RowId, context: &mut LedgerContext) {
        let index = context.index;
        let byte = usize::from(id.row / 8);
        let Some(page) = self.pages.get_mut(&page_of(id.volume)) else { return };
        page.update(context, |volumes| {
            for listed in volumes.iter_mut().filter(|it| it.name.number == id.volume) {
                listed.recalled.resize(listed.recalled.len().max(byte.saturating_add(1)), 0);
                listed.recalled[byte] |= 1 << (id.row % 8);
                listed.last_recall = index;
            }
        });
    }

    /// Forgets a volume, and so its unrecalled rows.
    pub(crate) fn remove(&mut self, number: u32, context: &mut LedgerContext) {
        let name = self.get(number).map(|listed| listed.name);
        let Some((name, page)) = name.zip(self.pages.get_mut(&page_of(number))) else { return };
        page.update(context, |volumes| volumes.retain(|it| it.name != name));
        if page.get().is_empty()
            && let Some(page) = self.pages.remove(&page_of(number))
        {
            page.erase(context);
        }
        self.header.update(context, |header| header.hashes ^= name.hash);
        self.unsaved.retain(|new| new.volume.name() != name);
    }

    pub(crate) fn encode(&self, page: PageId) -> Option<Vec<u8>> {
        match page.kind == PageKind::History {
            true => self.header.encode(),
            false => self.pages.get(&page)?.encode(),
        }
    }

    /// Reads one page, the header first. Returns `None` if its id or content is invalid.
    pub(crate) fn load(
        &mut self,
        page: PageId,
        body: &[u8],
        context: &mut LedgerContext,
    ) -> Option<()> {
        if page.kind == PageKind::History {
            return self.header.load(page, body, context, |header| header.end > 0);
        }
        let end = self.header.get().end;
        self.pages.entry(page).or_insert(Singleton::at(page)).load(page, body, context, |all| {
            !all.is_empty()
                && all.is_sorted_by(|a, b| a.name.number < b.name.number)
                && all.iter().all(|it| it.name.number < end && page_of(it.name.number) == page)
        })
    }

    pub(crate) fn page_after(&self, page: PageId) -> Option<PageId> {
        let pages = self.pages.range(page..).map(|(id, _)| *id);
        self.header.page().into_iter().chain(pages).find(|id| page < *id)
    }
}

/// The state of a replica at which memory was read. A lookup completes that read, so that a row
/// which moves meanwhile is neither missed nor found twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryPoint {
    pub shard: ShardId,
    /// The number of the next volume.
    pub end: u32,
    pub now: UnixMs,
    applied: LogIndex,
}

/// The state of a row at a [`HistoryPoint`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowStatus {
    Filed(VolumeName),
    /// The row was recalled, forgotten, or not yet filed.
    Absent,
    /// The row may have been recalled since. Memory must be read again.
    Moved,
}

/// The size of some volumes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HistoryFigures {
    pub volumes: u64,
    /// Without the recalled ones.
    pub rows: u64,
    pub bytes: u64,
}

impl HistoryFigures {
    fn with(self, listed: &ListedVolume) -> HistoryFigures {
        let recalled = listed.recalled.iter().map(|bits| u64::from(bits.count_ones()));
        HistoryFigures {
            volumes: self.volumes.saturating_add(1),
            rows: self.rows.saturating_add(recalled.fold(listed.rows.into(), u64::saturating_sub)),
            bytes: self.bytes.saturating_add(listed.bytes.into()),
        }
    }
}

impl<'a> HistoryView<'a> {
    fn list(self) -> &'a VolumeList {
        &self.ledger.volumes
    }

    /// Returns whether no volume is listed.
    #[inline]
    pub fn is_empty(self) -> bool {
        self.list().pages.is_empty()
    }

    /// Returns the number of the next volume.
    #[inline]
    pub fn end(self) -> u32 {
        self.list().header.get().end
    }

    /// Returns a value that changes with the set of volumes.
    pub fn version(self) -> (u32, u128) {
        (self.end(), self.list().header.get().hashes)
    }

    /// Returns whether a hold that was placed or sold at `since` or later may be filed.
    #[inline]
    pub fn reaches(self, since: UnixMs) -> bool {
        !self.is_empty() && since.0 <= self.list().header.get().newest_hold
    }

    pub fn point(self) -> HistoryPoint {
        let LedgerContext { shard, now, index: applied, .. } = self.ledger.context;
        HistoryPoint { shard, end: self.end(), now, applied }
    }

    /// Iterates over the volumes from the number `first` on.
    pub fn volumes_from(self, first: u32) -> impl Iterator<Item = VolumeName> {
        self.list().starting_at(first).map(|listed| listed.name)
    }

    pub fn volume(self, number: u32) -> Option<VolumeName> {
        self.list().get(number).map(|listed| listed.name)
    }

    /// Returns the time of a volume's newest record, or zero if the volume is not listed.
    pub(crate) fn newest_in(self, number: u32) -> UnixMs {
        UnixMs(self.list().get(number).map_or(0, |listed| listed.newest))
    }

    /// Iterates over the volumes with a record of `since` or later, each with its newest time.
    pub fn reaching(self, since: UnixMs) -> impl Iterator<Item = (UnixMs, VolumeName)> {
        let listed = self.list().starting_at(0).filter(move |it| it.newest >= since.0);
        listed.map(|it| (UnixMs(it.newest), it.name))
    }

    pub fn status_of(self, id: RowId, point: HistoryPoint) -> RowStatus {
        match self.list().get(id.volume).filter(|it| id.volume < point.end && id.row < it.rows) {
            Some(listed) if !listed.is_recalled(id.row) => RowStatus::Filed(listed.name),
            Some(listed) if listed.last_recall > point.applied => RowStatus::Moved,
            Some(_) | None => RowStatus::Absent,
        }
    }

    /// Iterates over the numbers of the volumes that a history of `ms` does not keep at `now`.
    pub fn older_than(self, ms: u64, now: UnixMs) -> impl Iterator<Item = u32> {
        let is_over = move |it: &&ListedVolume| it.newest.saturating_add(ms) <= now.0;
        self.list().starting_at(0).filter(is_over).map(|listed| listed.name.number)
    }

    pub fn figures(self) -> HistoryFigures {
        self.list().starting_at(0).fold(HistoryFigures::default(), HistoryFigures::with)
    }

    /// Returns the size of those of these volumes that are listed.
    pub fn figures_of(self, numbers: impl IntoIterator<Item = u32>) -> HistoryFigures {
        let listed = numbers.into_iter().filter_map(|number| self.list().get(number));
        listed.fold(HistoryFigures::default(), HistoryFigures::with)
    }

    /// Iterates over the volumes that must be on disk before a checkpoint of this state counts.
    pub fn unsaved(self) -> impl ExactSizeIterator<Item = &'a Volume> {
        self.list().unsaved.iter().map(|new| &new.volume)
    }

    /// Returns whether the volumes from `first` on are all in memory, and lack a key.
    #[inline]
    pub fn newest_lack(self, first: u32, fingerprint: u32) -> bool {
        let mut unsaved = self.list().unsaved.iter();
        first >= self.end()
            || self.volumes_from(first).all(|name| {
                let new = unsaved.find(|new| new.volume.name() == name);
                new.is_some_and(|new| new.keys.binary_search(&fingerprint).is_err())
            })
    }
}

impl Ledger {
    /// Frees the memory of volumes that are now on disk.
    pub fn drop_saved_volumes(&mut self, saved: &[VolumeName]) {
        self.volumes.unsaved.retain(|new| !saved.contains(&new.volume.name()));
    }
}
