//! The clusters of a link: their file, and the two calls that each of them gets.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::join_all;
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::cli::credentials::CredentialArgs;
use crate::cli::json::read_input;
use crate::cli::request::item_path;
use crate::cli::{CliError, GlobalArgs};
use crate::client::{CallError, Client};
use crate::server::ledger::link::round::LinkCall;
use crate::server::ledger::link::{ItemLinks, LINKS_MAX, LinkCounter};

/// How long a call retries a region whose ports are all closed.
const CLOSED_PORTS_PATIENCE: Duration = Duration::from_millis(300);

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table like [eu] with a `url`")]
struct RegionEntry {
    url: RegionUrls,
    token_file: Option<PathBuf>,
    ca: Option<PathBuf>,
    tenant: Option<String>,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "`url` must be text with commas between the nodes, or a list")]
enum RegionUrls {
    Text(String),
    List(Vec<String>),
}

/// The name and the client of each region.
pub(in crate::cli) struct LinkedRegions(pub(in crate::cli) Vec<(String, Client)>);

impl LinkedRegions {
    /// Reads a file of regions. Its paths are relative to its own directory.
    pub(super) fn from_file(file: &Path, global: &GlobalArgs) -> Result<LinkedRegions, CliError> {
        let entries: BTreeMap<String, RegionEntry> =
            toml::from_str(&read_input(file)?).map_err(|error| CliError::file(file, error))?;
        if !(2..=LINKS_MAX + 1).contains(&entries.len()) {
            let (most, count) = (LINKS_MAX + 1, entries.len());
            let rule = format!("needs 2 to {most} tables like [eu] with a `url`, and has {count}");
            return Err(CliError::file(file, rule));
        }
        let beside = |path: PathBuf| file.parent().unwrap_or(Path::new("")).join(path);
        let connect = |(name, entry): (String, RegionEntry)| {
            let url = match entry.url {
                RegionUrls::Text(text) => text.split(',').map(|it| it.trim().to_owned()).collect(),
                RegionUrls::List(list) => list,
            };
            let ca = entry.ca.map(|ca| if ca == Path::new("system") { ca } else { beside(ca) });
            // The token of `--token-file` belongs to one cluster, and must not reach the others.
            let token_file = entry.token_file.map(beside);
            let credentials = CredentialArgs::new(token_file, ca.or(global.credentials.ca.clone()));
            let tenant = entry.tenant.or(global.tenant.clone());
            let own = GlobalArgs { url, tenant, credentials, ..global.clone() };
            match own.impatient_client(&own.url, CLOSED_PORTS_PATIENCE) {
                Ok(client) => Ok((name, client)),
                Err(error) => {
                    Err(CliError::file(file, format!("[{}]: {error}", name.escape_debug())))
                }
            }
        };
        entries.into_iter().map(connect).collect::<Result<_, _>>().map(LinkedRegions)
    }

    pub(super) fn name(&self, region: usize) -> &str {
        &self.0[region].0
    }

    /// Reads an item in every region at once. Two regions with the same item both fail.
    pub(super) async fn read(&self, item: &str) -> Vec<Result<ItemLinks, CallError>> {
        let path = &item_path(item, "/links");
        let read = async |client: &Client| parse(client.get(path).await?.body);
        let answers = join_all(self.0.iter().map(|(_, client)| read(client))).await;
        let check = |(at, answer): (usize, &Result<ItemLinks, CallError>)| {
            let own = answer.clone()?;
            let is_twin = |other: &usize| {
                *other != at && answers[*other].as_ref().is_ok_and(|it| it.stock_id == own.stock_id)
            };
            match (0..answers.len()).find(is_twin) {
                Some(twin) => Err(CallError::Invalid(format!(
                    "it is the same cluster as {}, or a restored copy of it: correct the file",
                    self.name(twin)
                ))),
                None => Ok(own),
            }
        };
        answers.iter().enumerate().map(check).collect()
    }

    /// Raises one running total.
    pub(super) async fn call(&self, item: &str, call: LinkCall) -> Result<ItemLinks, CallError> {
        let (LinkCounter::Sent(units) | LinkCounter::Accepted(units)) = call.counter;
        let body = json!({"stock_id": call.stock_id, call.counter.field(): units});
        let (client, path) = (&self.0[call.region].1, format!("/links/{}", call.peer_id));
        let path = item_path(item, &path);
        parse(client.send(Method::PUT, &path, Some(&body), None, client.deadline()).await?.body)
    }
}

/// Returns an item's links in one cluster, if it has any.
pub(in crate::cli) async fn links_of(
    client: &Client,
    item: &str,
) -> Result<Option<ItemLinks>, CallError> {
    match client.get(&item_path(item, "/links")).await {
        Ok(answer) => Ok(Some(parse(answer.body)?).filter(|own| !own.links.is_empty())),
        // The item cannot be linked, or the cluster is too old for links.
        Err(CallError::Refused(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

fn parse(body: Value) -> Result<ItemLinks, CallError> {
    let invalid = |error| CallError::Invalid(format!("the answer is not a list of links: {error}"));
    serde_json::from_value(body).map_err(invalid)
}
