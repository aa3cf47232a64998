//! Layout routes: read an item's buckets, and change its regions.

use std::collections::BTreeMap;

use axum::http::{StatusCode, header};
use axum::response::Response;
use holdfast_client::api::{self, ProblemKind};
use holdfast_ledger::{
    Answer, BucketId, Choice, Command, Found, ItemName, ItemView, LOCAL_REGIONS_RULE, Level,
    Levels, Query, Refusal, RegionOrdinal, RegionPlan, Rule, SetLayout, ShardId,
};
use utoipa::openapi::Required;

use super::{conditions, operation, region_change, spread};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::choices::CHOICE_REQUIRED;
use crate::http::problem::refusals::refusal;
use crate::http::problem::{BrokenRule, HttpError, Origin, Violations};
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult};
use crate::http::seats;
use crate::http::seats::problems::UNITS_ARE_NAMED;
use crate::http::state::HttpState;
use crate::service::shards_of;
use crate::shard::Consistency;

/// Reads the levels of an item's buckets on all its shards.
pub(super) async fn read_levels(
    state: &HttpState,
    call: &HttpCall,
    item: &ItemView,
    consistency: Consistency,
) -> Result<Vec<Levels>, HttpError> {
    let query = Query::Levels(item.item_ref());
    let mut levels = Vec::new();
    for found in state.find_all(call, &shards_of(item), &query, consistency).await? {
        let Found::Levels(one) = found else { return Err(HttpError::unexpected(&found)) };
        levels.push(*one);
    }
    Ok(levels)
}

pub(super) struct ItemLevels {
    pub item: Box<ItemView>,
    levels: Vec<Levels>,
}

impl ItemLevels {
    /// Reads an item from its home shard, then the levels of all its buckets.
    pub(super) async fn read(
        state: &HttpState,
        call: &HttpCall,
        name: &ItemName,
        consistency: Consistency,
    ) -> Result<ItemLevels, HttpError> {
        let (item, _) = state.find_item(call, name, consistency).await?;
        let levels = read_levels(state, call, &item, consistency).await?;
        Ok(ItemLevels { item, levels })
    }

    pub(super) fn level(&self, bucket: BucketId) -> Option<&Level> {
        self.levels.iter().flat_map(|one| &one.buckets).find(|level| level.bucket == bucket)
    }

    fn region_name(&self, ordinal: RegionOrdinal) -> String {
        let found = self.item.region_list.iter().find(|info| info.ordinal == ordinal);
        found.map(|info| info.name.clone()).unwrap_or_default()
    }

    /// Returns the units that donors have sent and receivers have not accepted.
    fn in_transit(&self) -> u64 {
        let pairs = self.pairs().into_values();
        let units = pairs.map(|(sent, accepted)| sent.saturating_sub(accepted));
        units.fold(0, u64::saturating_add)
    }

    /// (donor, receiver) → (sent, accepted).
    pub(super) fn pairs(&self) -> BTreeMap<(u16, u16), (u64, u64)> {
        let mut pairs: BTreeMap<(u16, u16), (u64, u64)> = BTreeMap::new();
        for level in self.levels.iter().flat_map(|one| &one.buckets) {
            for pair in &level.pairs {
                if pair.sent > 0 {
                    pairs.entry((level.bucket.0, pair.peer.0)).or_default().0 = pair.sent;
                }
                if pair.accepted > 0 {
                    pairs.entry((pair.peer.0, level.bucket.0)).or_default().1 = pair.accepted;
                }
            }
        }
        pairs
    }

    /// Checks that each lowered quota covers its region's held and sold units. Closing a region is
    /// always allowed. The home shard checks its own buckets again.
    fn quotas_cover(&self, regions: &BTreeMap<String, RegionPlan>) -> Result<(), HttpError> {
        for info in &self.item.region_list {
            let Some((was, plan)) = self.item.regions.get(&info.name).zip(regions.get(&info.name))
            else {
                continue;
            };
            let own = self.levels.iter().flat_map(|one| &one.buckets);
            let own = own.filter(|level| level.region == info.ordinal);
            let (held, sold) = own.fold((0_u64, 0_u64), |(held, sold), level| {
                (held.saturating_add(level.held), sold.saturating_add(level.sold))
            });
            let needed = held.saturating_add(sold);
            if plan.quota > 0 && plan.quota < was.quota && needed > plan.quota {
                let available = plan.quota;
                let mut problem =
                    refusal(Refusal::StockCommitted { needed, available, held, sold });
                problem.detail = format!(
                    "The region {} holds {held} and has sold {sold}, {needed} together: more than \
                     the new quota of {available}. Lower it by less, wait for holds to end, or \
                     close the region with quota 0.",
                    info.name
                )
                .into();
                return Err(problem.into());
            }
        }
        Ok(())
    }

    pub(super) fn layout(&self) -> api::ItemLayout {
        let item = &self.item;
        let mut regions: BTreeMap<String, api::RegionStock> = BTreeMap::new();
        for info in &item.region_list {
            let plan = item.regions.get(&info.name);
            let stock = api::RegionStock {
                quota: plan.map_or(0, |plan| plan.quota),
                floor: info.floor,
                buckets: plan.map_or(0, |plan| plan.buckets),
                buyers_seed: format!("{:016x}", item.buyers_seed(info.ordinal)),
                closed: info.closed,
                ..api::RegionStock::default()
            };
            regions.insert(info.name.clone(), stock);
        }
        let mut buckets = Vec::new();
        for place in &item.buckets {
            let region = self.region_name(place.region);
            let peers = item.buckets.iter().filter(|other| other.region == place.region).count();
            let mut view = api::BucketLevel {
                id: place.bucket.0,
                shard: place.shard.0,
                region: region.clone(),
                share_of_buyers: 1.0 / f64::from(u16::try_from(peers.max(1)).unwrap_or(u16::MAX)),
                ..api::BucketLevel::default()
            };
            if let Some(level) = self.level(place.bucket) {
                view.available = level.free;
                view.held = level.held;
                view.sold = level.sold;
                view.in_transit = level.in_transit;
                view.floor = level.floor;
                view.earmarked = level.earmarked;
                if let Some(sum) = regions.get_mut(&region) {
                    sum.available = sum.available.saturating_add(level.free);
                    sum.held = sum.held.saturating_add(level.held);
                    sum.sold = sum.sold.saturating_add(level.sold);
                }
            }
            buckets.push(view);
        }
        let as_of = self.levels.iter().map(|one| one.as_of).min().unwrap_or_default();
        api::ItemLayout {
            item: item.name.item.clone(),
            number: item.number.0,
            version: item.config,
            revision: item.revision,
            default_region: item.default_region.clone(),
            total: item.total,
            in_transit: self.in_transit(),
            regions,
            buckets,
            behind: item.behind().map(|shard| shard.0).collect(),
            operation: match (&item.lowering, item.deleting) {
                (_, true) => Some("deletion".to_owned()),
                (Some(_), false) => Some("lowering".to_owned()),
                (None, false) => None,
            },
            as_of: response::time(as_of),
        }
    }
}

/// `GET /v1/items/{item}/layout`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let consistency = call.consistency()?;
    let current = ItemLevels::read(state, call, &call.item()?, consistency).await?;
    Ok(layout_response(StatusCode::OK, &current))
}

pub(crate) fn read_doc() -> RouteDoc {
    RouteDoc::lookup::<api::ItemLayout>(
        "layout",
        "Reads the shard and the stock of each bucket of an item",
    )
}

fn layout_response(status: StatusCode, current: &ItemLevels) -> Response {
    let mut response = response::json(status, &current.layout(), &Origin::default());
    response.headers_mut().insert(header::ETAG, response::etag(current.item.revision));
    response
}

/// `PUT /v1/items/{item}/layout`
pub(crate) async fn put(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let dry_run = call.query(&["dry_run"])?.flag("dry_run")?;
    let name = call.item()?;
    let if_revision = conditions::revision(state, call).await?.ok_or_else(|| {
        HttpError::new(
            ProblemKind::PreconditionRequired,
            "A layout change needs If-Match with the layout's ETag, so that it cannot overwrite a \
             concurrent change.",
        )
    })?;
    let mut fields = call.fields()?;
    let changes = fields.required().objects("regions", region_change::read);
    fields.finish()?;
    let current = ItemLevels::read(state, call, &name, Consistency::Leader).await?;
    seats::require_counted(state, &current.item)?;
    // Omitted fields must keep the values that the caller read. A dry run never reaches the
    // ledger's own check.
    let revision = current.item.revision;
    if (dry_run || region_change::is_partial(&changes)) && if_revision != revision {
        return Err(Refusal::RevisionMismatch { revision }.into());
    }
    let mut violations = Violations::default();
    let regions = region_change::complete(changes, &current.item.regions, &mut violations);
    let regions = violations.check(Some(regions))?;
    let shards = new_shards(state, &current.item, &regions)?;
    if if_revision == revision {
        current.quotas_cover(&regions)?;
    }
    if dry_run {
        check_limit(state, &current.item, &shards)?;
        return response::ok(&plan(&current.item, &regions, &shards)?);
    }
    let item = current.item.number;
    let set = SetLayout { name, item, if_revision, regions, shards };
    let (answer, _) = state.change(call, Command::SetLayout(set)).await?;
    let Answer::Item { item, .. } = answer else { return Err(HttpError::unexpected(&answer)) };
    let name = item.name.clone();
    let location = operation::path(&item);
    let (_, propagation) = spread::await_propagation(state, call, item).await?;
    let current = await_floors(state, call, &name).await?;
    let status =
        if current.layout().is_filling_floor() { StatusCode::ACCEPTED } else { propagation };
    let mut response = layout_response(status, &current);
    if status == StatusCode::ACCEPTED {
        response::set_location(&mut response, location);
    }
    Ok(response)
}

/// Reads an item's levels until no further stock can reach a floor, or the deadline is near.
async fn await_floors(
    state: &HttpState,
    call: &HttpCall,
    name: &ItemName,
) -> Result<ItemLevels, HttpError> {
    let steps = state.item_steps(call)?;
    let read = || ItemLevels::read(state, call, name, Consistency::Leader);
    // The change is committed, so a failed read must not be reported as a refusal.
    let mut current = read().await.map_err(|_| HttpError::unknown())?;
    while current.layout().is_filling_floor() && steps.pause().await.is_ok() {
        let Ok(next) = read().await else { break };
        current = next;
    }
    Ok(current)
}

pub(crate) fn put_doc() -> RouteDoc {
    let running = "A shard lacks the change, or other regions can still buy the units of a floor. \
                   `Location` names the operation.";
    RouteDoc::change("layout", "Changes quotas and floors, opens and closes regions")
        .conditional()
        .or(&[UNITS_ARE_NAMED, CHOICE_REQUIRED])
        .body::<api::PutLayout>(Required::True)
        .returns_or_plans::<api::ItemLayout, api::LayoutPlan>()
        .returns::<api::ItemLayout>(202, running)
        .or(&[ProblemKind::PreconditionRequired, ProblemKind::StockCommitted])
}

/// Chooses shards for the regions that the item does not have.
fn new_shards(
    state: &HttpState,
    item: &ItemView,
    regions: &BTreeMap<String, RegionPlan>,
) -> Result<BTreeMap<String, Vec<ShardId>>, HttpError> {
    let mut new = regions.clone();
    new.retain(|name, _| !item.regions.contains_key(name));
    if new.is_empty() {
        return Ok(BTreeMap::new());
    }
    state.all_shards()?;
    Ok(state.gateway.shards_for_regions(item, &new))
}

/// Refuses new regions that could not share the item's limit, as the ledger will.
fn check_limit(
    state: &HttpState,
    item: &ItemView,
    new_shards: &BTreeMap<String, Vec<ShardId>>,
) -> Result<(), HttpError> {
    let definition = &item.definition;
    let wants_one_limit = definition.limit_per_buyer.is_some()
        && definition.settings.limit_per_region.is_none()
        && state.node.schema() >= Rule::LimitCoversRegions.since();
    let mut shards = item.buckets.iter().map(|it| &it.shard).chain(new_shards.values().flatten());
    if wants_one_limit && !new_shards.is_empty() && shards.any(|it| *it != item.home_shard()) {
        return Err(Refusal::Undecided(Choice::LimitPerRegion).into());
    }
    Ok(())
}

/// Describes the effects of a layout change. The ledger validates the real change again.
fn plan(
    item: &ItemView,
    regions: &BTreeMap<String, RegionPlan>,
    shards: &BTreeMap<String, Vec<ShardId>>,
) -> Result<api::LayoutPlan, HttpError> {
    let mut violations = Violations::default();
    let quotas = regions.values().fold(0_u64, |sum, plan| sum.saturating_add(plan.quota));
    if quotas > item.total {
        let message = format!(
            "the quotas must sum to at most the total: they sum to {quotas}, it is {}",
            item.total
        );
        violations.add("regions", BrokenRule::Sentence(message));
    }
    let breach = SetLayout::breach_of_collapse(regions, |it| item.regions.contains_key(it));
    if let Some(rule) = breach.filter(|_| item.is_collapsed()) {
        violations.add("regions", BrokenRule::Predicate(rule.to_owned()));
    }
    let mut changes = Vec::new();
    for (name, was) in &item.regions {
        let closed = item.region_list.iter().any(|info| info.name == *name && info.closed);
        let Some(plan) = regions.get(name) else {
            if !closed {
                violations.add(format!("regions.{name}"), "must be kept: close it with quota 0");
            }
            continue;
        };
        if plan.buckets != was.buckets {
            let field = format!("regions.{name}.buckets");
            violations.add(field, format!("must be {}, and cannot be changed", was.buckets));
        }
        if plan.floor > plan.quota {
            let floor = plan.floor;
            let quota = plan.quota;
            let message = format!("must be at most the quota: {floor} is above {quota}");
            violations.add(format!("regions.{name}.floor"), message);
        }
        if plan.quota != was.quota {
            changes.push(format!("{name}: the quota goes from {} to {}", was.quota, plan.quota));
        }
        if plan.floor != was.floor {
            changes.push(format!("{name}: the floor goes from {} to {}", was.floor, plan.floor));
        }
        if plan.quota == 0 && was.quota > 0 {
            changes.push(format!("{name} closes: its existing keys and holds remain valid"));
        }
        if plan.quota > 0 && closed {
            changes.push(format!("{name} opens again"));
        }
    }
    let mut new_buckets = Vec::new();
    for (name, shards) in shards {
        let wanted = regions.get(name).map_or(0, |plan| usize::from(plan.buckets));
        if shards.len() < wanted {
            let field = format!("regions.{name}.buckets");
            violations
                .add(field, format!("must be at most {}, the number of shards", shards.len()));
        }
        if wanted > 1 && item.definition.settings.has_local_regions() {
            violations.add("regions", BrokenRule::Predicate(LOCAL_REGIONS_RULE.to_owned()));
        }
        changes.push(format!("{name} is opened with {wanted} buckets"));
        let bucket = |shard: &ShardId| api::NewBucket { region: name.clone(), shard: shard.0 };
        new_buckets.extend(shards.iter().map(bucket));
    }
    violations.check(Some(api::LayoutPlan { revision: item.revision, changes, new_buckets }))
}
