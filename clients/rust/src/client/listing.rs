//! Lists that fetch their pages as they are read.

use std::collections::VecDeque;

use futures_util::Stream;
use serde_json::Value;

use super::encoding::{not_a, query_of};
use super::{CallError, Client, path_segment};
use crate::api::LIST_LIMIT_MAX;

/// A list of any length. It holds one page at a time, and each page has its own deadline.
///
/// ```no_run
/// # async fn report(client: &holdfast_client::Client) -> Result<(), holdfast_client::CallError> {
/// let mut rows = client.list_stock(Some("mug-"));
/// while let Some(row) = rows.next().await? {
///     println!("{}: {} available", row.item, row.available);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use = "a listing fetches nothing until it is read"]
pub struct Listing<T> {
    client: Client,
    /// The path of the first page, with a query.
    path: String,
    /// The member of a page that has its entries.
    member: &'static str,
    parse: fn(Value) -> Result<T, serde_json::Error>,
    entries: VecDeque<T>,
    /// The addition to the query for the next page; `None` after the last page.
    cursor: Option<String>,
}

impl Client {
    /// Starts the list at `route` with those of the `filters` that have a value.
    pub(super) fn listing<T>(
        &self,
        route: &str,
        filters: &[(&str, Option<&str>)],
        member: &'static str,
        parse: fn(Value) -> Result<T, serde_json::Error>,
    ) -> Listing<T> {
        let path = format!("{route}?limit={LIST_LIMIT_MAX}{}", query_of(filters));
        self.listing_at(path, member, parse)
    }

    /// Starts the list whose first page is at `path`, which has a query.
    pub(super) fn listing_at<T>(
        &self,
        path: String,
        member: &'static str,
        parse: fn(Value) -> Result<T, serde_json::Error>,
    ) -> Listing<T> {
        let entries = VecDeque::new();
        let cursor = Some(String::new());
        Listing { client: self.clone(), path, member, parse, entries, cursor }
    }
}

impl<T> Listing<T> {
    /// Returns the next entry, or `None` after the last. A call that fails or is dropped loses no
    /// entry: the next call asks for the same page.
    ///
    /// # Errors
    ///
    /// As [`Client::get`].
    pub async fn next(&mut self) -> Result<Option<T>, CallError> {
        // An empty page can have a successor.
        while self.entries.is_empty()
            && let Some(cursor) = &self.cursor
        {
            let mut page = self.client.get(&format!("{}{cursor}", self.path)).await?.body;
            let Some(Value::Array(entries)) = page.get_mut(self.member).map(Value::take) else {
                return Err(not_a("a list", format!("no `{}`", self.member)));
            };
            let entries = entries.into_iter().map(self.parse).collect::<Result<_, _>>();
            self.entries = entries.map_err(|e| not_a("a list", e))?;
            let next = page["next_cursor"].as_str();
            self.cursor = next.map(|next| format!("&cursor={}", path_segment(next)));
        }
        Ok(self.entries.pop_front())
    }

    /// Reads all remaining entries.
    ///
    /// # Errors
    ///
    /// As [`Client::get`].
    pub async fn collect(mut self) -> Result<Vec<T>, CallError> {
        let mut all = Vec::new();
        while let Some(entry) = self.next().await? {
            all.push(entry);
        }
        Ok(all)
    }

    /// Converts the list to a stream, which ends after an error.
    pub fn into_stream(self) -> impl Stream<Item = Result<T, CallError>> {
        futures_util::stream::try_unfold(self, |mut list| async move {
            Ok(list.next().await?.map(|entry| (entry, list)))
        })
    }
}
