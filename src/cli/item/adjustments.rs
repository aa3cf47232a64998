//! `holdfast item adjust`, `count` and `adjustments`: changes or counts an item's stock, and lists
//! the changes.

use clap::{ArgGroup, Args};
use holdfast_client::api::AdjustmentList;
use holdfast_client::api::{LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX, UNITS_MAX};
use holdfast_client::{CallError, Client, ItemInfo, Problem};
use http::Method;
use serde_json::{Value, json};

use super::barcodes::refuse_barcode;
use super::findings::AcceptedFindings;
use super::includes::unchanged_parts;
use super::outline::{decode_item, find_item, has_regions, is_on_one_shard, is_spread, parts_of};
use super::protection::{advise_floor, warn_if_restored};
use super::sheet::print_note;
use crate::CliError;
use crate::json::without_nulls;
use crate::output::advice::shell_quote;
use crate::output::{Console, list_in, present, rows};
use crate::parse::{signed_units, total_units};
use crate::request::{KeyArg, invalid_field, item_path, next_cursor, with_key};
use crate::response::decode;

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("change").required(true).multiple(true)
    .args(["delta", "set_total", "on_hand", "allowance"])))]
#[command(group(ArgGroup::new("shelf").multiple(true).args(["on_hand", "shipped", "allowance"])
    .conflicts_with_all(["delta", "set_total", "region"])))]
pub(crate) struct AdjustArgs {
    /// The item's id.
    item: String,
    /// Units to add, or to remove if negative.
    #[arg(long, value_name = "UNITS", allow_negative_numbers = true, conflicts_with = "set_total")]
    delta: Option<i64>,
    /// With a negative --delta: refuse unless the units are available and on the shelf. Use it to
    /// move units in a cluster with homes by item, which lacks `item move`.
    #[arg(long, requires = "delta", conflicts_with_all = ["set_total", "shelf"])]
    only_free: bool,
    /// The region whose quota changes too. Required to remove units from an item with regions on
    /// several shards.
    #[arg(long, value_name = "NAME", conflicts_with = "set_total")]
    region: Option<String>,
    /// With a positive --delta and --region: raise the region's floor over the new units, so that
    /// no other region can buy them.
    #[arg(long, requires_all = ["delta", "region"], conflicts_with = "only_free")]
    protect: bool,
    /// The new total. Requires --if-match.
    #[arg(long, value_name = "UNITS", value_parser = total_units, requires = "if_match",
            allow_negative_numbers = true)]
    set_total: Option<u64>,
    /// The units counted on the shelf, including those that are held or sold but not shipped.
    /// Requires --shipped and --if-match.
    #[arg(long, value_name = "UNITS", value_parser = signed_units, allow_negative_numbers = true)]
    on_hand: Option<i64>,
    /// The item's `shipped`, as `item availability` showed it BEFORE the units were counted.
    #[arg(long, value_name = "UNITS", value_parser = total_units, requires = "on_hand",
            allow_negative_numbers = true)]
    shipped: Option<u64>,
    /// The units to sell beyond the shelf, or to keep back if negative. Requires --if-match.
    #[arg(long, value_name = "UNITS", value_parser = signed_units, allow_negative_numbers = true)]
    allowance: Option<i64>,
    /// Apply the change only if the item still has this revision (from `item get` or `item
    /// availability`).
    #[arg(long, value_name = "REVISION", alias = "if-revision", conflicts_with = "delta")]
    if_match: Option<u64>,
    /// The reason to record; `item adjustments` shows it.
    #[arg(long, default_value = "operator")]
    reason: String,
    #[command(flatten)]
    key: KeyArg,
    #[command(flatten)]
    accepted: AcceptedFindings,
}

#[derive(Debug, Args)]
pub(crate) struct ShelfCountArgs {
    /// The item's id.
    item: String,
    /// The units counted on the shelf, including those that are held or sold but not shipped. A
    /// negative count is a debt that deliveries cover first, not a change; see `item adjust`.
    #[arg(long, value_name = "UNITS", value_parser = signed_units, allow_negative_numbers = true)]
    on_hand: i64,
    // `check_shelf` requires the next two, because clap cannot say when to read them.
    /// Required: the item's `shipped`, as `item availability` showed it BEFORE the count.
    #[arg(long, value_name = "UNITS", value_parser = total_units, allow_negative_numbers = true)]
    shipped: Option<u64>,
    /// Required: the item's `revision`, read together with `shipped`.
    #[arg(long, value_name = "REVISION", alias = "if-revision")]
    if_match: Option<u64>,
    /// Also set the units to sell beyond the shelf, or to keep back if negative.
    #[arg(long, value_name = "UNITS", value_parser = signed_units, allow_negative_numbers = true)]
    allowance: Option<i64>,
    /// The reason to record; `item adjustments` shows it.
    #[arg(long, default_value = "operator")]
    reason: String,
    #[command(flatten)]
    key: KeyArg,
    #[command(flatten)]
    accepted: AcceptedFindings,
}

impl ShelfCountArgs {
    pub(super) fn into_adjustment(self) -> AdjustArgs {
        let ShelfCountArgs { item, on_hand, shipped, if_match, allowance, reason, key, accepted } =
            self;
        AdjustArgs {
            item,
            delta: None,
            only_free: false,
            region: None,
            protect: false,
            set_total: None,
            on_hand: Some(on_hand),
            shipped,
            allowance,
            if_match,
            reason,
            key,
            accepted,
        }
    }
}

impl AdjustArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<Value, CliError> {
        self.check_shelf()?;
        if self.only_free && self.delta >= Some(0) {
            return Err(CliError::Usage("--only-free needs a negative --delta".to_owned()));
        }
        if self.protect && self.delta <= Some(0) {
            return Err(CliError::Usage("--protect needs a positive --delta".to_owned()));
        }
        refuse_barcode("--delta", self.delta, &self.accepted)?;
        refuse_barcode("--set-total", self.set_total.map(u64::cast_signed), &self.accepted)?;
        refuse_barcode("--on-hand", self.on_hand, &self.accepted)?;
        refuse_barcode("--allowance", self.allowance, &self.accepted)?;
        let AdjustArgs { on_hand, shipped, allowance, only_free, protect, .. } = self;
        let AdjustArgs { item, delta, region, set_total, if_match, reason, key, .. } = self;
        let body = without_nulls(json!({
            "delta": delta, "region": region, "set_total": set_total, "reason": reason,
            "on_hand": on_hand, "shipped": shipped, "allowance": allowance,
            "only_free": only_free.then_some(true), "protect": protect.then_some(true),
        }));
        let key = key.or_fresh(client);
        let path = item_path(&item, "/adjustments");
        let deadline = client.deadline();
        let sent = async {
            match if_match {
                None => client.send(Method::POST, &path, Some(&body), Some(&key), deadline).await,
                Some(revision) => {
                    client.send_if_match(&path, &body, &key, revision, deadline).await
                }
            }
        };
        let units = delta.and_then(|delta| u64::try_from(delta).ok());
        let delivery = region.as_deref().zip(units);
        let delivery = delivery.map(|(region, units)| RegionDelivery { region, units, protect });
        let problem = match with_key(&key, sent).await? {
            Err(CallError::Refused(problem)) => problem,
            answered => {
                let body = answered?.body;
                let parts = decode_item(&body).map_or_default(parts_of);
                if let Some(note) = unchanged_parts(&item, &parts) {
                    print_note(&note, console);
                }
                if let Ok(item) = decode_item(&body) {
                    note_losses(&item, delta.is_none_or(|delta| delta < 0), console);
                }
                if let Some((delivery, found)) = delivery.zip(decode_item(&body).ok()) {
                    delivery.warn_of_floor(client, &found, console).await;
                }
                return Ok(body);
            }
        };
        if problem.slug == "idempotency-key-reused" {
            return Err(CliError::Refused(with_key_advice(problem, client, &item, delivery).await));
        }
        if on_hand.is_some() && problem.slug == "revision-mismatch" {
            return Err(CliError::Refused(with_recount_advice(problem, &item)));
        }
        // For a valid removal, only the regions' quotas and floors can make the amount wrong.
        let may_remove = delta.is_none_or(|delta| delta < 0 && delta.unsigned_abs() <= UNITS_MAX);
        let is_below_quotas = may_remove
            && is_about_the_amount(&problem)
            && (region.is_some() || has_several_regions(client, &item).await);
        Err(CliError::Refused(match is_below_quotas {
            true => with_quota_advice(problem, &item, region.is_some()),
            false => problem,
        }))
    }

    /// Refuses a count or an allowance without the figures that must be read first. The command
    /// cannot read them itself: `shipped` from after the count can oversell.
    fn check_shelf(&self) -> Result<(), CliError> {
        let read = format!("`holdfast item availability {}`", shell_quote(&self.item));
        if self.on_hand.is_some() && (self.shipped.is_none() || self.if_match.is_none()) {
            return Err(CliError::Usage(format!(
                "--on-hand needs --shipped and --if-match. First read `shipped` and `revision` \
                 with {read}, then count the shelf, then send all three. Figures that are read \
                 after the count put the parcels that left meanwhile on sale again"
            )));
        }
        if self.allowance.is_some() && self.if_match.is_none() {
            return Err(CliError::Usage(format!(
                "--allowance needs --if-match with the `revision` that {read} shows"
            )));
        }
        Ok(())
    }
}

const UNMARKED_SHORTAGE: &str = "the item is short, and no missing unit sells again. Sales in its \
    dormant buckets are never marked `short`, so the packing list can promise more than the shelf \
    has";

/// Names the consequences of missing units that the item's figures do not show.
pub(super) fn note_losses(item: &ItemInfo, may_have_lowered: bool, console: Console) {
    if item.collapsed && !is_on_one_shard(item) && item.short > Some(0) {
        print_note(UNMARKED_SHORTAGE, console);
    }
    let floors: u64 = item.regions.values().map(|region| region.floor).sum();
    // A floor falls only until the floors equal the total.
    if may_have_lowered && is_spread(item) && floors == item.total {
        let note = format!(
            "the floors now take the whole total, and any that exceeded it have fallen for good. \
             `holdfast item regions {}` shows and sets them",
            shell_quote(&item.item)
        );
        print_note(&note, console);
    }
}

/// Units that an adjustment adds to one region.
#[derive(Clone, Copy)]
struct RegionDelivery<'a> {
    region: &'a str,
    units: u64,
    protect: bool,
}

impl RegionDelivery<'_> {
    /// Says if the region's floor may not be what the user expects after the delivery.
    async fn warn_of_floor(self, client: &Client, item: &ItemInfo, console: Console) {
        let RegionDelivery { region, units, protect } = self;
        let Some(plan) = item.regions.get(region).filter(|_| has_regions(item)) else { return };
        if protect {
            warn_if_restored(item, region, console);
            return;
        }
        let advice = advise_floor(client, &item.item, region, units).await;
        console.message(&format!(
            "warning: the floor of {region:?} stays at {}, and does not cover the new units: other \
             regions can buy all {units}. Give --protect with the next delivery, but do not repeat \
             this one. {advice}",
            plan.floor
        ));
    }
}

/// Rewords the refusal of a key that has already acted, with advice that books nothing twice.
async fn with_key_advice(
    problem: Problem,
    client: &Client,
    item: &str,
    delivery: Option<RegionDelivery<'_>>,
) -> Problem {
    let Some(field) = problem.members.get("field").and_then(Value::as_str) else { return problem };
    let protected = delivery.filter(|delivery| delivery.protect);
    let mut detail = if field == "protect" {
        let how = if protected.is_some() { "without" } else { "with" };
        format!("the key has already booked these units, {how} --protect. Do not book them again.")
    } else {
        format!(
            "the key has already made an adjustment with a different `{field}`, which `holdfast \
             item adjustments {}` lists. That one stands, and another key would add this one to \
             it. If its quantity was wrong, book only the difference, under a new key.",
            shell_quote(item)
        )
    };
    if let Some(RegionDelivery { region, units, .. }) = protected {
        // The ledger compares `protect` last, so another field leaves the first floor unknown.
        let doubt = if field == "protect" { "" } else { " It may have raised the floor already." };
        detail += &format!("{doubt} {}", advise_floor(client, item, region, units).await);
    }
    Problem { detail, ..problem }
}

/// Rewords the refusal of an outdated count, which the new revision alone must not repair.
fn with_recount_advice(problem: Problem, item: &str) -> Problem {
    let detail = format!(
        "the item was changed after its figures were read, so the count may be outdated. Read \
         `holdfast item availability {}` again, and then count again.",
        shell_quote(item)
    );
    Problem { detail, ..problem }
}

fn is_about_the_amount(problem: &Problem) -> bool {
    matches!(invalid_field(problem), Some("delta" | "set_total"))
}

async fn has_several_regions(client: &Client, item: &str) -> bool {
    matches!(find_item(client, item).await, Ok(Some(it)) if has_regions(&it))
}

/// Adds advice to a refusal of a total that would no longer cover the regions' quotas.
fn with_quota_advice(problem: Problem, item: &str, has_region: bool) -> Problem {
    let item = shell_quote(item);
    let way = if has_region {
        "A region keeps its floor: remove fewer units, or lower the floor first"
    } else {
        "Use --region to choose the region that loses the units"
    };
    let detail = format!("{} {way}. `holdfast item regions {item}` shows them.", problem.detail);
    Problem { detail, ..problem }
}

/// The page of adjustments to show.
#[derive(Debug, Args)]
pub(crate) struct ListAdjustments {
    /// The item's id.
    item: String,
    /// The most adjustments to show, 1 to 1000.
    #[arg(long, value_name = "N", default_value_t = LIST_LIMIT_DEFAULT,
        value_parser = clap::value_parser!(u32).range(1..=i64::from(LIST_LIMIT_MAX)))]
    limit: u32,
    /// Continue with older adjustments: the cursor that the previous page printed.
    #[arg(long)]
    cursor: Option<u64>,
}

impl ListAdjustments {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let cursor = self.cursor.map(|cursor| format!("&cursor={cursor}")).unwrap_or_default();
        let tail = format!("/adjustments?limit={}{cursor}", self.limit);
        let page = client.get(&item_path(&self.item, &tail)).await?.body;
        let counted = present(list_in(&page), &["on_hand", "shipped", "allowance"]);
        let columns = [&["at", "delta", "set_total"], &counted[..], &["region", "reason"]].concat();
        console.data(&page, || rows(list_in(&page), &columns));
        if let AdjustmentList { forgotten_until: Some(until), .. } = decode(&page)? {
            console.message(&format!("note: adjustments up to {until} may be forgotten"));
        }
        if let Some(cursor) = next_cursor(&page) {
            console.message(&format!("older adjustments follow: add --cursor {cursor}"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fewer_units_than_the_regions_were_given_name_the_flag_that_helps() {
        let refused = |field: &str| {
            let errors = json!([{"field": field, "rule": "is wrong"}]);
            let members = json!({"detail": format!("`{field}` is wrong."), "errors": errors});
            Problem::from_members(422, members.as_object().cloned().unwrap_or_default(), None)
        };
        let response = with_quota_advice(refused("set_total"), "x", false).detail;
        assert!(
            response.contains("--region") && response.contains("holdfast item regions x"),
            "{response}"
        );
        let response = with_quota_advice(refused("delta"), "x", true).detail;
        assert!(response.contains("floor first") && !response.contains("--region"), "{response}");
        assert!(is_about_the_amount(&refused("delta")) && !is_about_the_amount(&refused("region")));
    }
}
