//! The clusters of a link: their file, and the two calls that each of them gets.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::join_all;
use holdfast_client::{CallError, Client};
use holdfast_ledger::shop::link::round::{LinkCall, LinkPurpose};
use holdfast_ledger::shop::link::{ItemLinks, LINKS_MAX, LinkCounter};
use holdfast_server::clock::WallClock;
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::survey::failure_in;
use crate::credentials::CredentialArgs;
use crate::item::outline::decode_item;
use crate::json::read_input;
use crate::output::format::listed;
use crate::output::{Console, escape_controls};
use crate::request::item_path;
use crate::{CliError, GlobalArgs};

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

pub(crate) struct LinkedRegions(Vec<LinkedRegion>);

#[derive(Clone)]
struct LinkedRegion {
    name: String,
    client: Client,
    contact: RefCell<RegionContact>,
    first_link: Cell<FirstLink>,
}

#[derive(Clone)]
enum RegionContact {
    Untried,
    Answered,
    /// A read has failed, and none was ever answered.
    Silent(CallError),
}

/// Whether this command has given an item of a region its first link.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FirstLink {
    None,
    Made,
    Reported,
}

impl LinkedRegions {
    /// Takes the name and the client of each region.
    pub(crate) fn new(regions: Vec<(String, Client)>) -> LinkedRegions {
        let region = |(name, client)| LinkedRegion {
            name,
            client,
            contact: RefCell::new(RegionContact::Untried),
            first_link: Cell::new(FirstLink::None),
        };
        LinkedRegions(regions.into_iter().map(region).collect())
    }

    /// Reads a file of regions. Its paths are relative to its own directory.
    pub(super) fn from_file(file: &Path, global: &GlobalArgs) -> Result<LinkedRegions, CliError> {
        LinkedRegions::from_file_with(file, global, |_, _| ())
    }

    /// As [`LinkedRegions::from_file`], and passes each region's options and client to `prepare`.
    pub(super) fn from_file_with(
        file: &Path,
        global: &GlobalArgs,
        prepare: fn(&GlobalArgs, &Client),
    ) -> Result<LinkedRegions, CliError> {
        let entries: BTreeMap<String, RegionEntry> =
            toml::from_str(&read_input(file)?).map_err(|error| CliError::file(file, error))?;
        if !(2..=LINKS_MAX + 1).contains(&entries.len()) {
            let most = LINKS_MAX + 1;
            let count = entries.len();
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
                Ok(client) => {
                    prepare(&own, &client);
                    Ok((name, client))
                }
                Err(error) => {
                    Err(CliError::file(file, format!("[{}]: {error}", name.escape_debug())))
                }
            }
        };
        entries.into_iter().map(connect).collect::<Result<_, _>>().map(LinkedRegions::new)
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn name(&self, region: usize) -> &str {
        &self.0[region].name
    }

    pub(crate) fn client(&self, region: usize) -> &Client {
        &self.0[region].client
    }

    /// Returns the positions of `--from` and `--to`.
    pub(super) fn pair(
        &self,
        file: &Path,
        from: &str,
        to: &str,
    ) -> Result<(usize, usize), CliError> {
        if from == to {
            return Err(CliError::Usage("--from and --to must be different regions".to_owned()));
        }
        let find = |name: &str| {
            self.0.iter().position(|region| region.name == name).ok_or_else(|| {
                let known = listed(self.0.iter().map(|region| region.name.escape_debug()));
                CliError::file(file, format!("has no region {name:?}, only {known}"))
            })
        };
        Ok((find(from)?, find(to)?))
    }

    /// Returns two of the regions, in that order.
    pub(super) fn only(&self, (first, second): (usize, usize)) -> LinkedRegions {
        LinkedRegions(vec![self.0[first].clone(), self.0[second].clone()])
    }

    /// Fails if the file names one cluster twice, or a server that is no cluster.
    pub(super) async fn check(&self, item: &str) -> Result<(), CliError> {
        for (at, answer) in self.read(item).await.iter().enumerate() {
            if let Err(failure @ CallError::Invalid(_)) = answer {
                return Err(failure_in(item, self.name(at), failure));
            }
        }
        Ok(())
    }

    /// Reads an item in every region at once. A region that has never answered costs a command one
    /// timeout, whatever the number of its items.
    pub(super) async fn read(&self, item: &str) -> Vec<Result<ItemLinks, CallError>> {
        let read = async |at: usize| {
            let contact = self.0[at].contact.borrow().clone();
            Some(match contact {
                RegionContact::Silent(failure) => Err(failure),
                RegionContact::Untried | RegionContact::Answered => self.read_in(at, item).await,
            })
        };
        let mut answers = join_all((0..self.count()).map(read)).await;
        self.fail_twins(&mut answers);
        answers.into_iter().flatten().collect()
    }

    pub(super) async fn read_in(&self, at: usize, item: &str) -> Result<ItemLinks, CallError> {
        let LinkedRegion { client, contact, .. } = &self.0[at];
        let answer = client.get(&item_path(item, "/links")).await;
        let is_untried = matches!(*contact.borrow(), RegionContact::Untried);
        match &answer {
            Err(failure @ CallError::Unavailable(_)) if is_untried => {
                *contact.borrow_mut() = RegionContact::Silent(failure.clone());
            }
            Err(CallError::Unavailable(_)) => {}
            Ok(_) | Err(_) => *contact.borrow_mut() = RegionContact::Answered,
        }
        parse(answer?.body)
    }

    /// Returns whether an item's sale window has ended in one region, by this machine's clock.
    pub(super) async fn has_window_ended(&self, at: usize, item: &str) -> Result<bool, CallError> {
        let sale = decode_item(&self.client(at).get(&item_path(item, "")).await?.body)?.sale;
        let end = sale.and_then(|window| window.closes_at);
        Ok(end.is_some_and(|end| end.0 <= WallClock::system().now().0))
    }

    /// Turns the answers of two regions with the same item into failures.
    pub(super) fn fail_twins(&self, answers: &mut [Option<Result<ItemLinks, CallError>>]) {
        let ids: Vec<_> =
            answers.iter().map(|it| Some(it.as_ref()?.as_ref().ok()?.stock_id)).collect();
        for (at, answer) in answers.iter_mut().enumerate() {
            let is_twin =
                |other: &usize| *other != at && ids[at].is_some() && ids[*other] == ids[at];
            if let Some(twin) = (0..ids.len()).find(is_twin) {
                *answer = Some(Err(CallError::Invalid(format!(
                    "it is the same cluster as {}, or a restored copy of it: correct the file",
                    self.name(twin)
                ))));
            }
        }
    }

    /// Raises one running total.
    pub(super) async fn call(&self, item: &str, call: LinkCall) -> Result<ItemLinks, CallError> {
        let (LinkCounter::Sent(units) | LinkCounter::Accepted(units)) = call.counter;
        let body = json!({"stock_id": call.stock_id, call.counter.field(): units});
        let LinkedRegion { client, first_link, .. } = &self.0[call.region];
        let path = item_path(item, &format!("/links/{}", call.peer_id));
        let answer = client.send(Method::PUT, &path, Some(&body), None, client.deadline()).await?;
        let own = parse(answer.body)?;
        let is_first = call.purpose == LinkPurpose::Introduce && own.links.len() == 1;
        if is_first && first_link.get() == FirstLink::None {
            first_link.set(FirstLink::Made);
        }
        Ok(own)
    }

    /// Asks once for a backup of each region in which this command has linked an item.
    pub(super) fn advise_backups(&self, console: Console) {
        for region in self.0.iter().filter(|it| it.first_link.get() == FirstLink::Made) {
            region.first_link.set(FirstLink::Reported);
            console.message(&escape_controls(&format!(
                "note: {} has newly linked items, so take a backup of it now. An older backup does \
                 not know of the link, and its restore would offer the sent units again",
                region.name
            )));
        }
    }
}

/// Returns an item's links in one cluster, if it has any.
pub(crate) async fn links_of(client: &Client, item: &str) -> Result<Option<ItemLinks>, CallError> {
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
