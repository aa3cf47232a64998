//! Finds the reasons why a tenant cannot sell although every shard serves.
//!
//! A tenant may stop its own sale on purpose, and scripts wait for `status` before they restart the
//! next node. So a finding changes the exit code only if it stops the command's own tenant, or all.

use futures_util::{StreamExt, stream};
use holdfast_client::CallError;
use holdfast_client::api::UNITS_MAX;
use holdfast_server::http::TENANTS_SHOWN_MAX;
use holdfast_server::runtime::sleep;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::alert::{StatusAlert, as_note, warning};
use super::unknown_nodes::address_of;
use super::view::{NodeView, TenantView};
use super::{SECOND_POLL_DELAY, VIEW_TIMEOUT, VIEW_TIMEOUT_MS};
use crate::item::outline::ListedName;
use crate::output::advice::shell_quote;
use crate::output::escape_controls;
use crate::output::format::{counted, listed};
use crate::response::decode;
use crate::tenant::TenantWithLimits;
use crate::{CliError, GlobalArgs};

/// The most paused items that a finding names.
const NAMED_MAX: usize = 5;
/// The tenants whose items are counted at the same time.
const CONCURRENCY: usize = 8;

/// The response to `GET /v1/catalog`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct CatalogView {
    matches: CatalogMatches,
    items: Vec<CatalogItemView>,
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
struct CatalogMatches {
    all: u64,
    low: u64,
    sold_out: u64,
    paused: u64,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct CatalogItemView {
    stock: ListedName,
}

struct TenantSale {
    /// The tenant's entry in a node's view.
    health: TenantView,
    name: String,
    is_own: bool,
    catalog: Result<CatalogView, CallError>,
}

/// Returns the flags for further reads. `is_url_down` says that no node of `--url` serves.
pub(super) fn serving_nodes(
    global: &GlobalArgs,
    cluster: &NodeView,
    serving: &[String],
    is_url_down: bool,
) -> GlobalArgs {
    let mut global = global.with_timeout_ms(VIEW_TIMEOUT_MS);
    global.url.retain(|url| serving.iter().any(|at| at == address_of(url)));
    if is_url_down || global.url.is_empty() {
        global.url = vec![global.credentials.url_of(cluster.http_addr.as_str())];
    }
    // A stale node must not use up the time, so the one whose view is shown comes first.
    global.url.sort_by_key(|url| !url.trim_end_matches('/').ends_with(cluster.http_addr.as_str()));
    global
}

/// Examines the tenants in a view, and the command's own one.
pub(super) async fn findings(global: &GlobalArgs, cluster: &NodeView) -> Vec<StatusAlert> {
    let own = match &global.tenant {
        Some(name) => name.clone(),
        None => read::<TenantWithLimits>(global, "/v1/self").await.unwrap_or_default().tenant,
    };
    let mut tenants = cluster.tenants.clone();
    if !own.is_empty() && tenants.iter().all(|one| one.tenant != own) {
        tenants.push(TenantView { tenant: own.clone(), ..TenantView::default() });
    }
    let shops = stream::iter(tenants).map(|health| TenantSale::read(global, health, &own));
    let mut shops: Vec<TenantSale> = shops.buffered(CONCURRENCY).collect().await;
    shops.retain(|shop| shop.catalog.is_err() || shop.counts().all > 0);
    let is_partial = cluster.tenants.len() >= TENANTS_SHOWN_MAX;
    let sells_nothing = !is_partial && shops.iter().all(TenantSale::is_stopped);
    let of = |shop: &TenantSale| {
        let counts = shop.is_own || sells_nothing;
        shop.findings(super::restore::is_recent(cluster))
            .into_iter()
            .map(move |one| if counts { one } else { as_note(one) })
    };
    let mut found: Vec<StatusAlert> = shops.iter().flat_map(of).collect();
    if is_partial {
        let what = format!("only the first {TENANTS_SHOWN_MAX} tenants were examined");
        let act = "holdfast status --tenant NAME";
        found.push(as_note(warning(&what, "another one may have paused items", act)));
    }
    found.sort_by_key(StatusAlert::is_note);
    found
}

/// Describes the paused items of `--tenant`, or else of each tenant in a node's view.
pub(crate) async fn paused_items(global: &GlobalArgs) -> Result<Vec<String>, CliError> {
    let tenants = match global.tenant.clone() {
        Some(tenant) => vec![TenantView { tenant, ..TenantView::default() }],
        None => NodeView::fetch(&global.client()?).await?.tenants,
    };
    let describe = async |health: TenantView| {
        let mut shop = TenantSale::read(global, health, "").await;
        if shop.counts().paused > 0 {
            // The node's replicas may not have applied the latest resumptions yet.
            sleep(SECOND_POLL_DELAY).await;
            shop = TenantSale::read(global, shop.health, "").await;
        }
        let catalog = shop.catalog?;
        let tenant = shell_quote(&shop.name);
        Ok::<_, CliError>((catalog.matches.paused > 0).then(|| {
            escape_controls(&format!(
                "tenant {tenant} still has {}. To sell one whose paid sales are recorded: \
                 holdfast item resume ITEM --tenant {tenant}",
                catalog.paused_text()
            ))
        }))
    };
    let lines = stream::iter(tenants).map(|health| Box::pin(describe(health)));
    let lines: Vec<_> = lines.buffered(CONCURRENCY).collect().await;
    lines.into_iter().filter_map(Result::transpose).collect()
}

pub(super) async fn read<T: DeserializeOwned>(
    global: &GlobalArgs,
    path: &str,
) -> Result<T, CallError> {
    decode(&global.impatient_client(&global.url, VIEW_TIMEOUT)?.get(path).await?.body)
}

impl CatalogView {
    fn paused_text(&self) -> String {
        let CatalogMatches { all, paused, .. } = self.matches;
        let names = listed(self.items.iter().map(|one| one.stock.item.as_str()));
        let more = if paused > NAMED_MAX as u64 { ", …" } else { "" };
        format!("{paused} of {} paused: {names}{more}", counted(all as usize, "item"))
    }
}

impl TenantSale {
    async fn read(global: &GlobalArgs, health: TenantView, own: &str) -> TenantSale {
        let name = health.tenant.clone();
        let global = GlobalArgs { tenant: Some(name.clone()), ..global.clone() };
        // With this `low`, every item on sale counts as low or as sold out.
        let path = format!("/v1/catalog?filter=paused&limit={NAMED_MAX}&low={UNITS_MAX}");
        let catalog = match read(&global, &format!("{path}&max_age_ms=0")).await {
            // The node's build does not know that parameter.
            Err(CallError::Refused(problem)) if problem.status == 400 => read(&global, &path).await,
            // The node's build has no catalogue.
            Err(CallError::Refused(problem)) if problem.status == 404 => Ok(CatalogView::default()),
            catalog => catalog,
        };
        TenantSale { health, is_own: name == own, name, catalog }
    }

    fn counts(&self) -> CatalogMatches {
        self.catalog.as_ref().map_or_default(|catalog| catalog.matches)
    }

    fn has_nothing_on_sale(&self) -> bool {
        self.catalog.is_ok() && self.counts().low == 0 && self.counts().sold_out == 0
    }

    fn is_stopped(&self) -> bool {
        self.has_nothing_on_sale() || self.health.at_holds_limit
    }

    fn findings(&self, is_restored: bool) -> Vec<StatusAlert> {
        let flag = format!("--tenant {}", shell_quote(&self.name));
        let finding = |what: &str, why: &str, act: &str| {
            warning(&escape_controls(&format!("tenant {}: {what}", self.name)), why, act)
        };
        let mut found = Vec::new();
        if self.health.at_holds_limit {
            let why = "a shard refuses its new holds with 429, until it has forgotten old ones";
            let act = format!("holdfast tenant set {} --holds MORE", shell_quote(&self.name));
            found.push(finding("its limit of holds is reached", why, &act));
        }
        if self.health.lacks_seller {
            let why = "tokens are required, so only an operator token can place holds";
            let resume = if is_restored { "holdfast reopen --tokens, or " } else { "" };
            let act = format!("{resume}holdfast token create {flag} --scope sell --name NAME");
            found.push(as_note(finding("no valid token has the scope `sell`", why, &act)));
        }
        let list = format!("holdfast item list {flag}");
        let all = counted(self.counts().all as usize, "item");
        let paused = self.counts().paused;
        match &self.catalog {
            Err(error) => {
                let what = "its items could not be counted";
                found.push(as_note(finding(what, &error.to_string(), &list)));
            }
            Ok(catalog) if paused > 0 => {
                let what = catalog.paused_text();
                let why = "a paused item grants no hold. A restore or a recovery pauses all items";
                let one = format!("holdfast item resume ITEM {flag}");
                let first = "first record the paid sales, and settle what the restore has listed";
                let act = match is_restored && self.has_nothing_on_sale() {
                    true => format!(
                        "{first}. Then: holdfast reopen --from DIR.resume.csv. For an item that \
                         this file lacks: {one}"
                    ),
                    false => format!("{one}; after a restore, {first}"),
                };
                found.push(match self.has_nothing_on_sale() {
                    true => finding(&format!("nothing is on sale, with {what}"), why, &act),
                    false => as_note(finding(&what, why, &act)),
                });
            }
            Ok(_) if self.has_nothing_on_sale() => {
                let why = "every item is closed, or outside its sale window";
                found.push(as_note(finding(&format!("nothing is on sale, of {all}"), why, &list)));
            }
            Ok(_) => {}
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::response::fixtures::assert_documented;

    #[test]
    fn responses_are_read_by_their_documented_members() {
        assert_documented::<CatalogView>("Catalog");
    }
}
