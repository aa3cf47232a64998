//! Reads an item's sales by their time, from this node's replicas and their history.

use holdfast_ledger::shop::sales::{ListedSale, SaleFigures, SalePosition, SaleSearch, SaleStep};
use holdfast_ledger::{ItemView, Ledger, ShardId, UnixMs};

use super::history::{HistoryLookup, failure};
use super::items::shards_of;
use super::pace::ReadPace;
use crate::runtime::{self, Instant};
use crate::service::gateway::{FailedReply, Gateway};
use crate::shard::Outcome;

/// The sales that one step lists. The shard waits for the step.
const LISTED_PER_STEP: usize = 128;
/// The sales that one step sums.
const SUMMED_PER_STEP: usize = 1_000;

/// The sales from a position on, and before a time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SaleRange {
    pub(crate) from: SalePosition,
    pub(crate) until: UnixMs,
}

impl SaleRange {
    fn search(self, item: &ItemView, limit: usize) -> SaleSearch {
        SaleSearch { item: item.item_ref(), from: self.from, until: self.until, limit }
    }
}

/// The units of some sales.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SaleTotals {
    pub(crate) sold: u64,
    /// The sold units that have come back since.
    pub(crate) returned: u64,
    /// The sold units that count at their placement.
    pub(crate) undated: u64,
}

impl SaleTotals {
    fn add(&mut self, sale: &SaleFigures) {
        self.sold = self.sold.saturating_add(sale.confirmed);
        self.returned = self.returned.saturating_add(sale.confirmed.saturating_sub(sale.sold));
        if !sale.is_dated {
            self.undated = self.undated.saturating_add(sale.confirmed);
        }
    }
}

impl Gateway {
    /// Returns the first `limit` sales of an item within a range.
    pub(crate) async fn list_sales(
        &self,
        item: &ItemView,
        mut range: SaleRange,
        limit: usize,
        deadline: Instant,
    ) -> Result<SaleStep<ListedSale>, FailedReply> {
        let mut pace = ReadPace::before(deadline);
        let mut sales = Vec::new();
        loop {
            let search = range.search(item, (limit - sales.len()).min(LISTED_PER_STEP));
            let mut step = SaleStep::default();
            for shard in shards_of(item) {
                step = step.merge(self.listed_on(shard, search, deadline).await?, search.limit);
                pace.end_step().await;
            }
            sales.extend(step.sales);
            match step.next {
                Some(next) if sales.len() < limit => range.from = next,
                next => return Ok(SaleStep { sales, next }),
            }
        }
    }

    /// Adds the next sales of a range to `totals`. Returns the position of the following step.
    pub(crate) async fn sum_sales(
        &self,
        item: &ItemView,
        range: SaleRange,
        totals: &mut SaleTotals,
        deadline: Instant,
    ) -> Result<Option<SalePosition>, FailedReply> {
        let search = range.search(item, SUMMED_PER_STEP);
        let mut step = SaleStep::default();
        for shard in shards_of(item) {
            step = step.merge(self.figures_on(shard, search, deadline).await?, search.limit);
        }
        step.sales.iter().for_each(|sale| totals.add(sale));
        Ok(step.next)
    }

    async fn listed_on(
        &self,
        shard: ShardId,
        search: SaleSearch,
        deadline: Instant,
    ) -> Result<SaleStep<ListedSale>, FailedReply> {
        let read = |ledger: &Ledger| {
            let range = ledger.history().range_of_sales(search);
            (ledger.listed_sales(search), range.zip(Some(search.limit + 1)))
        };
        self.read_with_history((shard, deadline), read, |history, step, hits| {
            let filed = hits.iter().filter_map(|hit| history.listed_sale(hit));
            step.with_sales(filed.collect(), search.limit)
        })
        .await
    }

    async fn figures_on(
        &self,
        shard: ShardId,
        search: SaleSearch,
        deadline: Instant,
    ) -> Result<SaleStep<SaleFigures>, FailedReply> {
        let read = |ledger: &Ledger| {
            let range = ledger.history().range_of_sales(search);
            (ledger.sale_figures(search), range.zip(Some(search.limit + 1)))
        };
        loop {
            let (step, lookup) = self.read_at_point(shard, read)?;
            let Some(HistoryLookup { reader, point, range, limit }) = lookup else {
                return Ok(step);
            };
            let keys = Box::pin(reader.0.filed_keys(point, range, limit, deadline)).await;
            if let Some(keys) = keys.map_err(|outcome| failure(*outcome))? {
                let filed = keys.iter().filter_map(|filed| SaleFigures::of_key(&filed.key));
                return Ok(step.with_sales(filed.collect(), search.limit));
            } else if runtime::now() >= deadline {
                return Err(failure(Outcome::Late));
            }
        }
    }
}
