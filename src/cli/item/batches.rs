//! Reads and changes many items in few requests, at the pace of the tenant's rate limit.
//!
//! Every reading is as current as a linearizable one.

use std::borrow::Cow;
use std::collections::HashMap;

use holdfast_client::api::LIST_LIMIT_MAX;
use holdfast_client::{CallError, Client, ItemInfo, Problem, StockRow, path_segment};
use holdfast_server::http::NAMED_ITEMS_MAX;
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::outline::{ListedName, decode_item, decode_stock};
use crate::CliError;
use crate::link::regions::links_of;
use crate::pace::CallPace;
use crate::request::{availability_path, next_cursor};
use crate::response::{ResultOutline, decode, take};

const ITEMS_PATH: &str = "/v1/items:batch";
pub(super) const ADJUSTMENTS_PATH: &str = "/v1/adjustments:batch";
/// A query takes no further name beyond this many bytes. Proxies commonly allow 8 KiB.
const QUERY_BYTES_MAX: usize = 6 << 10;

/// A read whose result comes with each item.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ItemDetail {
    Availability,
    Adjustments,
    Links,
    Audit,
}

/// An item, and the results that the node could add to it.
#[derive(Deserialize)]
pub(crate) struct ItemReading {
    pub(crate) item: Value,
    availability: Option<Value>,
    /// The first page.
    pub(crate) adjustments: Option<Value>,
    links: Option<Vec<Value>>,
    pub(crate) audit: Option<Value>,
}

/// An item after a change, with the status of that change.
pub(super) struct WrittenItem {
    pub(super) item: Value,
    pub(super) status: u16,
}

/// The calls of a command on many items.
pub(crate) struct ItemBatches<'a> {
    pub(crate) client: &'a Client,
    pub(crate) pace: CallPace,
}

impl ItemDetail {
    fn parameter(self) -> &'static str {
        match self {
            ItemDetail::Availability => "&availability=true",
            ItemDetail::Adjustments => "&adjustments=true",
            ItemDetail::Links => "&links=true",
            ItemDetail::Audit => "&audit=true",
        }
    }
}

impl<'a> ItemBatches<'a> {
    pub(crate) async fn of(client: &'a Client) -> ItemBatches<'a> {
        ItemBatches { client, pace: CallPace::of(client).await }
    }

    /// Passes every item of the tenant to `visit`, in the order of their names.
    pub(crate) async fn for_each(
        &self,
        details: &[ItemDetail],
        visit: impl AsyncFnMut(ItemReading) -> Result<(), CliError>,
    ) -> Result<(), CliError> {
        self.follow_pages(&path_with(details), visit).await
    }

    /// As [`ItemBatches::for_each`], for the items with these names, as far as they exist.
    pub(crate) async fn for_each_named<'n>(
        &self,
        names: impl IntoIterator<Item = &'n str>,
        details: &[ItemDetail],
        mut visit: impl AsyncFnMut(ItemReading) -> Result<(), CliError>,
    ) -> Result<(), CliError> {
        let mut names = names.into_iter().peekable();
        while names.peek().is_some() {
            let mut path = path_with(details);
            for name in names.by_ref().take(NAMED_ITEMS_MAX) {
                path += &format!("&item={}", path_segment(name));
                if path.len() >= QUERY_BYTES_MAX {
                    break;
                }
            }
            self.follow_pages(&path, &mut visit).await?;
        }
        Ok(())
    }

    /// Returns the items with these names, as far as they exist.
    pub(super) async fn read<'n>(
        &self,
        names: impl IntoIterator<Item = &'n str>,
        details: &[ItemDetail],
    ) -> Result<HashMap<String, ItemReading>, CliError> {
        let mut found = HashMap::new();
        let keep = async |reading: ItemReading| {
            found.insert(reading.name()?, reading);
            Ok(())
        };
        self.for_each_named(names, details, keep).await?;
        Ok(found)
    }

    async fn follow_pages(
        &self,
        path: &str,
        mut visit: impl AsyncFnMut(ItemReading) -> Result<(), CliError>,
    ) -> Result<(), CliError> {
        let mut cursor = String::new();
        loop {
            self.pace.wait_for(1).await;
            let mut page = self.client.get(&format!("{path}{cursor}")).await?.body;
            let readings: Vec<ItemReading> = take(&mut page["items"])?;
            for reading in readings {
                visit(reading).await?;
            }
            let Some(next) = next_cursor(&page) else { return Ok(()) };
            cursor = format!("&cursor={}", path_segment(next));
        }
    }

    /// Makes a single call. Returns `None` if its resource does not exist.
    pub(crate) async fn find(&self, path: &str) -> Result<Option<Value>, CallError> {
        self.pace.wait_for(1).await;
        self.client.find(path).await
    }

    /// Returns an item's availability, or `None` if the item was deleted meanwhile.
    pub(super) async fn availability<'r>(
        &self,
        reading: &'r ItemReading,
    ) -> Result<Option<Cow<'r, Value>>, CallError> {
        match &reading.availability {
            Some(known) => Ok(Some(Cow::Borrowed(known))),
            None => Ok(self.find(&availability_path(&reading.name()?)).await?.map(Cow::Owned)),
        }
    }

    /// As [`ItemBatches::availability`]. A deleted item has no units.
    pub(crate) async fn stock(&self, reading: &ItemReading) -> Result<StockRow, CallError> {
        let stock = self.availability(reading).await?;
        stock.as_deref().map_or(Ok(StockRow::default()), decode_stock)
    }

    /// Returns whether an item is linked to another cluster.
    pub(super) async fn is_linked(&self, reading: &ItemReading) -> Result<bool, CallError> {
        if let Some(links) = &reading.links {
            return Ok(!links.is_empty());
        }
        self.pace.wait_for(1).await;
        Ok(links_of(self.client, &reading.name()?).await?.is_some())
    }

    /// Sends definitions, and returns the result of each.
    pub(super) async fn define(
        &self,
        entries: &[Value],
    ) -> Result<Vec<Result<WrittenItem, Problem>>, CallError> {
        self.send(ITEMS_PATH, "items", entries).await
    }

    /// As [`ItemBatches::define`], for adjustments.
    pub(super) async fn adjust(
        &self,
        entries: &[Value],
    ) -> Result<Vec<Result<WrittenItem, Problem>>, CallError> {
        self.send(ADJUSTMENTS_PATH, "adjustments", entries).await
    }

    /// Halves a batch that is too large for the node or for a proxy.
    async fn send(
        &self,
        path: &str,
        list: &str,
        entries: &[Value],
    ) -> Result<Vec<Result<WrittenItem, Problem>>, CallError> {
        let client = self.client;
        let mut results = Vec::with_capacity(entries.len());
        let mut at_once = entries.len();
        while results.len() < entries.len() {
            let rest = &entries[results.len()..];
            let batch = &rest[..at_once.min(rest.len())];
            self.pace.wait_for(batch.len()).await;
            let body = json!({ list: batch });
            match client.send(Method::POST, path, Some(&body), None, client.deadline()).await {
                Ok(mut answer) => {
                    let answered: Vec<ResultOutline> = take(&mut answer.body["results"])?;
                    if answered.len() != batch.len() {
                        return Err(CallError::Invalid("the node has left out results".into()));
                    }
                    results.extend(answered.into_iter().map(written_item));
                }
                Err(CallError::Refused(problem)) if problem.status == 413 => {
                    at_once = batch.len().div_ceil(2);
                    results.extend((batch.len() == 1).then_some(Err(problem)));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(results)
    }
}

impl ItemReading {
    pub(crate) fn name(&self) -> Result<String, CallError> {
        decode(&self.item).map(|ListedName { item }| item)
    }

    /// Returns false if the item is known to have no links.
    pub(crate) fn may_have_links(&self) -> bool {
        self.links.as_ref().is_none_or(|links| !links.is_empty())
    }

    pub(crate) fn info(&self) -> Result<ItemInfo, CallError> {
        decode_item(&self.item)
    }
}

fn path_with(details: &[ItemDetail]) -> String {
    let details = String::from_iter(details.iter().map(|detail| detail.parameter()));
    format!("{ITEMS_PATH}?limit={LIST_LIMIT_MAX}{details}")
}

fn written_item(result: ResultOutline) -> Result<WrittenItem, Problem> {
    let ResultOutline { status, problem, item } = result;
    let item = item.ok_or_else(|| Problem::from_members(status, problem, None))?;
    Ok(WrittenItem { item, status })
}
