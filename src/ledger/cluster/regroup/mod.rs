//! Moves every item to the home of its tenant, for `holdfast regroup`.
//!
//! For each item two shards change places: its old home and the new one. The buckets of a region
//! thus stay on distinct shards. An item keeps its key, and with it its ids, receipts and draw.
//!
//! | step | content |
//! |---|---|
//! | 1 | rewrite each shard's number in layouts, copies and the sites of lines |
//! | 2 | deal the pages out to the new shards |
//! | 3 | give all shards the greatest index, time, item number, revisions and limits |
//! | 4 | load the new ledgers, and compare each item's [`ItemProof`] |

mod proof;

use self::proof::ItemProof;
use crate::format::page::{PageId, PageKind};
use crate::holds::record::HoldRecord;
use crate::holds::record::cart_parts::{BundleLine, CartPart, LineSite};
use crate::holds::record::order_parts::OrderChanges;
use crate::holds::record::parts::OwnedParts;
use crate::{
    HomeRule, Homes, ItemRef, Ledger, PageKey, ROSTER_SHARD, RecordAddress, Settings, ShardId, Turn,
};

/// The pages that are encoded at a time.
const CUT_PAGES: usize = 1_024;

type ShardPages = Vec<(PageKey, Vec<u8>)>;

/// The homes before and after a regroup.
#[derive(Clone, Copy)]
struct HomeSwap {
    old: Homes,
    new: Homes,
}

impl HomeSwap {
    /// Returns the shard that gets an item's share of `shard`.
    fn of(self, (tenant, numbered_by): (&str, ShardId), shard: ShardId) -> ShardId {
        let [old, new] = [self.old, self.new].map(|homes| homes.of_item(tenant, numbered_by));
        if shard == old {
            new
        } else if shard == new {
            old
        } else {
            shard
        }
    }

    /// Returns a record's parts with the new sites of its lines, if any has changed.
    fn parts_of(self, tenant: &str, record: &HoldRecord<'_>) -> Option<OwnedParts> {
        let mut has_moved = false;
        let mut follow = |site: &mut LineSite| {
            let to = self.of((tenant, site.bucket.home), site.shard);
            has_moved |= std::mem::replace(&mut site.shard, to) != to;
        };
        let parts = if let Some(mut cart) = record.parts.get::<CartPart>() {
            cart.terms.sites.iter_mut().for_each(&mut follow);
            let mut parts = record.parts.with(&cart);
            if let Some(mut changes) = record.parts.get::<OrderChanges>() {
                changes.lines.iter_mut().for_each(|line| follow(&mut line.site));
                parts.set(&changes);
            }
            parts
        } else if let Some(BundleLine::Bundle(mut parts)) = record.parts.get() {
            parts.iter_mut().for_each(|part| follow(&mut part.site));
            record.parts.with(&BundleLine::Bundle(parts))
        } else {
            return None;
        };
        has_moved.then_some(parts)
    }
}

/// Returns the ledgers of a cluster of `shards` under [`HomeRule::Tenant`]. `ledgers` are all old
/// shards in order, no more than `shards`, with the rules of schema version 8. `progress` gets the
/// number of finished steps, and that of all.
///
/// # Errors
///
/// A message if a new ledger does not load or an item has changed, which is a bug.
pub fn regroup(
    ledgers: Vec<Ledger>,
    shards: u16,
    progress: &dyn Fn(usize, usize),
) -> Result<Vec<Ledger>, String> {
    let old = Homes::among(&ledgers);
    let new = Homes { shards, rule: HomeRule::Tenant };
    let first =
        ledgers.first().filter(|_| old.shards <= shards).ok_or("there are too few shards")?;
    let settings = Settings { shards, ..first.context.settings.clone() };
    let all = ledgers.len().saturating_add(shards.into()).saturating_add(2);
    let mut done = 1..=all;
    let mut step = || progress(done.next().unwrap_or(all), all);

    let before = ItemProof::of_all(&ledgers);
    step();
    let empty = |shard| Ledger::founded(ShardId(shard), settings.clone(), new.rule);
    let mut pages = Vec::from_iter((0..shards).map(|shard| empty(shard).succeed(&ledgers)));
    for mut ledger in ledgers {
        ledger.rewrite_shards(HomeSwap { old, new });
        ledger.deal_pages(HomeSwap { old, new }, &mut pages).ok_or("a page has no item")?;
        step();
    }
    let mut ledgers = Vec::new();
    for (shard, pages) in (0..shards).map(ShardId).zip(pages) {
        let loaded = Ledger::load(shard, settings.clone(), pages.into_iter());
        ledgers.push(loaded.map_err(|error| format!("shard {shard}: {error}"))?);
        step();
    }
    ItemProof::compare(&before, &ItemProof::of_all(&ledgers))?;
    step();
    Ok(ledgers)
}

impl Ledger {
    /// Returns the pages of an empty shard that continues every one of `old`. A hold's revision is
    /// a log index, and of two items with one name the later must have the higher number.
    fn succeed(mut self, old: &[Ledger]) -> ShardPages {
        let Ledger { context, next_item, recoveries, revisions, rules_version, .. } = &mut self;
        for other in old {
            context.now = context.now.max(other.now());
            context.index = context.index.max(other.applied());
            *next_item = other.next_item.max(*next_item);
            revisions.update(context, |own| own.merge(other.revisions.get()));
            rules_version.update(context, |own| *own = other.rules_version().max(*own));
            // The tags of hold ids depend on these times, which are equal on all shards.
            if other.is_recovered() {
                recoveries.update(context, |own| own.clone_from(other.recoveries.get()));
            }
        }
        let index = self.applied();
        self.last_change.update(&mut self.context, |last| *last = index);
        self.take_greatest_limits(old);
        self.all_pages()
    }

    fn all_pages(&mut self) -> ShardPages {
        self.begin_cut(Turn::A, true);
        let cuts = std::iter::repeat_with(|| self.take_cut(CUT_PAGES));
        let pages = cuts.take_while(|cut| !cut.is_empty()).flatten();
        pages.filter_map(|(key, page)| Some((key, page?))).collect()
    }

    /// Afterwards only the ledger's pages are of use.
    fn rewrite_shards(&mut self, swap: HomeSwap) {
        for key in Vec::from_iter(self.items.iter().map(|(key, _)| key)) {
            let Some(record) = self.items.get_mut(&key).map(|it| &mut it.record) else { continue };
            let tenant = record.name.tenant.clone();
            let copies = record.home.iter_mut().flat_map(|home| &mut home.copies);
            let buckets = record.layout.iter_mut().map(|bucket| &mut bucket.shard);
            for shard in buckets.chain(copies.map(|copy| &mut copy.shard)) {
                *shard = swap.of((&tenant, key.home), *shard);
            }
            let records = self.buckets_of(key).flat_map(|bucket| bucket.records());
            let changes: Vec<(RecordAddress, OwnedParts)> =
                records.filter_map(|(at, it)| Some((at, swap.parts_of(&tenant, &it)?))).collect();
            changes.iter().for_each(|(at, parts)| self.set_parts(*at, Some(parts)));
        }
    }

    /// Adds each page to those of its new shard.
    fn deal_pages(mut self, swap: HomeSwap, shards: &mut [ShardPages]) -> Option<()> {
        use PageKind as Kind;
        let own = self.context.shard;
        for (key, bytes) in self.all_pages() {
            let page = PageId::parse(&key.0)?;
            let shard_of = |item: ItemRef| {
                Some(swap.of((&self.items.get(&item)?.record.name.tenant, item.home), own))
            };
            let (to, key) = match page.kind {
                Kind::Item
                | Kind::Adjustments
                | Kind::Bucket
                | Kind::Pairs
                | Kind::Watermarks
                | Kind::Records
                | Kind::FiledUnits
                | Kind::Section => (shard_of(page.item_ref())?, key),
                Kind::Draw | Kind::Links => {
                    let item = page.item_at_home(own);
                    let to = shard_of(item)?;
                    (to, PageId::at_home(page.kind, item, to).key())
                }
                Kind::Roster
                | Kind::Schema
                | Kind::Access
                | Kind::Tokens
                | Kind::Tenants
                | Kind::Removals
                | Kind::Actions
                | Kind::Webhooks => (ROSTER_SHARD, key),
                Kind::Meta
                | Kind::Recoveries
                | Kind::Revisions
                | Kind::RulesVersion
                | Kind::LastChange
                | Kind::Calendar
                | Kind::Limits
                | Kind::Homes
                | Kind::History => continue,
                // Its rows could belong to several new shards. The caller refuses such a cluster.
                Kind::Volumes => return None,
            };
            shards.get_mut(usize::from(to.0))?.push((key, bytes));
        }
        Some(())
    }
}
