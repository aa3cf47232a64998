//! Requests that several commands share: paths, idempotency keys, and Ctrl-C during a write.

use clap::Args;
use holdfast_client::api::Layout;
use holdfast_client::{Answered, CallError, Client, Problem, path_segment};
use http::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::CliError;
use super::output::{Console, list_in};
use super::response::{decode, take};

/// The most attempts of an [`edit`] while concurrent changes conflict with it.
const EDIT_TRIES: usize = 20;

/// Reads a resource as `T`.
pub(super) async fn fetch_as<T: DeserializeOwned>(
    client: &Client,
    path: &str,
) -> Result<T, CallError> {
    decode(&client.get(path).await?.body)
}

/// Returns the revision of a resource, for a conditional write.
pub(super) fn revision_of(resource: &Value) -> Result<u64, CallError> {
    #[derive(Deserialize)]
    struct RevisedResource {
        revision: u64,
    }
    decode(resource).map(|RevisedResource { revision }| revision)
}

pub(super) fn next_cursor(page: &Value) -> Option<&str> {
    page["next_cursor"].as_str()
}

/// Returns the first field that a refusal names as invalid.
pub(super) fn invalid_field(problem: &Problem) -> Option<&str> {
    problem.members.get("errors")?[0]["field"].as_str()
}

/// Awaits a write with an idempotency key. Ctrl-C cannot cancel the write, so the failure names the
/// key: a rerun without it would act twice.
pub(super) async fn with_key<T>(key: &str, work: impl Future<Output = T>) -> Result<T, CliError> {
    unless_interrupted(work).await.ok_or_else(|| CliError::unknown(key, "interrupted"))
}

/// Awaits a write that is safe to repeat without a key.
pub(super) async fn repeatable<T>(work: impl Future<Output = T>) -> Result<T, CliError> {
    unless_interrupted(work).await.ok_or_else(|| {
        CliError::Unavailable(
            "interrupted: it may still take effect. The command is safe to repeat".to_owned(),
        )
    })
}

/// Awaits `work`. Returns `None` if Ctrl-C arrives first.
async fn unless_interrupted<T>(work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        // Install the signal handler before anything is sent.
        biased;
        Ok(()) = tokio::signal::ctrl_c() => None,
        done = work => Some(done),
    }
}

/// Sends an idempotent change that needs no key.
pub(super) async fn send(
    client: &Client,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> Result<Value, CliError> {
    Ok(repeatable(client.send(method, path, body, None, client.deadline())).await??.body)
}

/// Replaces a resource by `change` of its current state, without losing concurrent changes.
pub(super) async fn edit(
    client: &Client,
    path: &str,
    change: &dyn Fn(&Value) -> Result<Value, CallError>,
) -> Result<Value, CliError> {
    Ok(edit_answered(client, path, change).await?.body)
}

/// As [`edit`], and returns the whole response.
pub(super) async fn edit_answered(
    client: &Client,
    path: &str,
    change: &dyn Fn(&Value) -> Result<Value, CallError>,
) -> Result<Answered, CliError> {
    let attempts = async {
        for _ in 0..EDIT_TRIES {
            let live = client.get(path).await?.body;
            let body = change(&live)?;
            let revision = revision_of(&live)?;
            match client.put_if_match(path, &body, revision, client.deadline()).await {
                Err(CallError::Refused(problem)) if problem.slug == "revision-mismatch" => {}
                result => return Ok(result?),
            }
        }
        let message = format!("{path} keeps changing concurrently: nothing was changed, try again");
        Err(CliError::Unavailable(message))
    };
    repeatable(attempts).await?
}

/// Reads a resource. Returns `None` if it does not exist.
pub(super) async fn find(client: &Client, path: &str) -> Result<Option<Value>, CallError> {
    client.find(path).await
}

/// Says so if the item of a filter does not exist. That is no failure, because a deleted item has
/// had events, and a future one will.
pub(super) async fn note_unknown_item(client: &Client, console: Console, item: &str) {
    if matches!(find(client, &item_path(item, "")).await, Ok(None)) {
        console.message(&format!(
            "warning: the tenant has no item {item:?}, so --item matches no new event until it is \
             created. Check the name and --tenant"
        ));
    }
}

pub(super) fn item_path(item: &str, tail: &str) -> String {
    format!("/v1/items/{}{tail}", path_segment(item))
}

/// The idempotency key.
#[derive(Debug, Args)]
pub(super) struct KeyArg {
    /// Idempotency key: the same key never acts twice. Default: a new key.
    #[arg(long)]
    pub(super) key: Option<String>,
}

impl KeyArg {
    pub(super) fn or_fresh(self, client: &Client) -> String {
        self.key.unwrap_or_else(|| client.fresh_key())
    }
}

/// Returns the path of a linearizable read of an item's availability.
pub(super) fn availability_path(item: &str) -> String {
    item_path(item, "/availability?consistency=linearizable")
}

/// Reads every page of a list and passes each entry to `visit`. `path` must have a query already.
pub(super) async fn for_each_listed(
    client: &Client,
    path: &str,
    mut visit: impl AsyncFnMut(&Value) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let visit_all = async |page: &Value| {
        for entry in list_in(page) {
            visit(entry).await?;
        }
        Ok(())
    };
    for_each_page(client, path, visit_all).await.map(drop)
}

/// Passes every page of a list to `visit`, and returns the last. `path` must have a query already.
pub(super) async fn for_each_page(
    client: &Client,
    path: &str,
    mut visit: impl AsyncFnMut(&Value) -> Result<(), CliError>,
) -> Result<Value, CliError> {
    let mut cursor = String::new();
    loop {
        let page = client.get(&format!("{path}{cursor}")).await?.body;
        visit(&page).await?;
        let Some(next) = next_cursor(&page) else { return Ok(page) };
        cursor = format!("&cursor={}", path_segment(next));
    }
}

/// The part of a list to show.
#[derive(Debug, Args)]
pub(super) struct PageArgs {
    /// Maximum number of entries to list.
    #[arg(long, default_value_t = 100)]
    limit: u32,
    /// Continue from the cursor that the previous page printed.
    #[arg(long)]
    cursor: Option<String>,
}

impl PageArgs {
    /// Passes the entries in `member` to `visit`, from pages that may be short or empty, up to the
    /// limit or the end. Returns the other members of the last page. `path` must have a query.
    pub(super) async fn for_each(
        self,
        client: &Client,
        path: &str,
        member: &str,
        page_max: u32,
        mut visit: impl FnMut(&Value) -> Result<(), CliError>,
    ) -> Result<Map<String, Value>, CliError> {
        let mut left = self.limit;
        let mut cursor = self.cursor;
        loop {
            let mut path = format!("{path}&limit={}", left.min(page_max));
            path.extend(cursor.map(|cursor| format!("&cursor={}", path_segment(&cursor))));
            let mut page = client.get(&path).await?.body;
            cursor = next_cursor(&page).map(str::to_owned);
            let mut rest: Map<String, Value> = take(&mut page)?;
            let entries: Vec<Value> = take(&mut rest.remove(member).unwrap_or_default())?;
            entries.iter().try_for_each(&mut visit)?;
            left = left.saturating_sub(entries.len() as u32);
            if left == 0 || cursor.is_none() {
                return Ok(rest);
            }
        }
    }
}

/// The place of a new item.
#[derive(Clone, Copy)]
pub(super) struct TrialItem {
    pub(super) home_shard: usize,
    /// The node that leads the home shard.
    pub(super) leader: Option<usize>,
}

/// Creates the item of a demo or benchmark, whose holds last `ttl_ms` and may be extended once.
pub(super) async fn create_trial_item(
    client: &Client,
    item: &str,
    mut body: Value,
    ttl_ms: u64,
) -> Result<TrialItem, CliError> {
    body["hold"] = json!({
        "ttl_ms": ttl_ms,
        "max_ttl_ms": ttl_ms,
        "max_extends": 1,
        "max_lifetime_ms": 2 * ttl_ms,
    });
    let path = item_path(item, "");
    let key = client.fresh_key();
    let made = client.send(Method::PUT, &path, Some(&body), Some(&key), client.deadline()).await?;
    let home_shard = decode::<Layout>(&made.body["layout"])?.home_shard.into();
    Ok(TrialItem { home_shard, leader: made.commit.as_deref().and_then(leader_of_commit) })
}

/// Parses the leader's id from a commit position, `shard:term.node:index`.
pub(super) fn leader_of_commit(commit: &str) -> Option<usize> {
    let leadership = commit.split(':').nth(1)?;
    leadership.split_once('.')?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_is_read_from_a_commit() {
        assert_eq!(leader_of_commit("3:7.2:81244"), Some(2));
        for bad in ["", "3", "3:7:1", "3:7.x:1"] {
            assert_eq!(leader_of_commit(bad), None, "{bad}");
        }
    }
}
