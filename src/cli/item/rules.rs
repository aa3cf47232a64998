//! The flags for an item's rules, shared by `item create` and `item set`.

use clap::Args;
use holdfast_client::Client;
use holdfast_client::api::{HoldRules, Timestamp};
use holdfast_ledger::cluster::capacity::SOLD_RETENTION_MS_MAX;
use serde_json::{Map, Value, json};

use super::includes::IncludesArgs;
use super::waiting::WaitingArgs;
use crate::output::Console;
use crate::output::advice::shell_quote;
use crate::output::format::span;
use crate::parse::{any_span_ms, pair, quantity, whole_ms};

/// The rules of an item.
#[derive(Debug, Args)]
pub(crate) struct RuleArgs {
    /// Default lifetime of a single hold, in ms. Orders take theirs from `order rules`.
    #[arg(long, value_name = "MS", value_parser = whole_ms)]
    ttl_ms: Option<u64>,
    /// Maximum lifetime that a single hold may ask for, in ms. For orders, see --max-lifetime-ms.
    #[arg(long, value_name = "MS", value_parser = whole_ms)]
    max_ttl_ms: Option<u64>,
    /// Maximum number of extensions of a single hold.
    #[arg(long, value_name = "N")]
    max_extends: Option<u32>,
    /// Maximum time from placement to expiry, including extensions, in ms. This also limits every
    /// order with the item, unless `order rules --hold-for-payment` allows more during a payment.
    #[arg(long, value_name = "MS", value_parser = whole_ms)]
    max_lifetime_ms: Option<u64>,
    /// Maximum units held or sold per buyer. Each hold then needs a buyer.
    #[arg(long, value_name = "UNITS", value_parser = quantity)]
    limit_per_buyer: Option<u64>,
    /// Count a sale against the limit only for this long, like 30d. With 0, as by default, it
    /// counts until the item is closed.
    #[arg(long, value_name = "TIME", value_parser = retention_ms)]
    limit_period: Option<u64>,
    /// Give a buyer the limit in each region. Regions on several shards cannot share one limit.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_missing_value = "true")]
    limit_per_region: Option<bool>,
    /// Refuse holds that name no buyer, also without a limit; --buyer-required=false ends that.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_missing_value = "true")]
    buyer_required: Option<bool>,
    #[command(flatten)]
    waiting: WaitingArgs,
    #[command(flatten)]
    includes: IncludesArgs,
    /// Start of the sale, with a time zone, such as 2026-12-23T10:00:00+01:00.
    #[arg(long, value_name = "TIME", value_parser = timestamp)]
    opens_at: Option<Timestamp>,
    /// End of the sale (exclusive), with a time zone, such as 2026-12-24T18:00:00Z.
    #[arg(long, value_name = "TIME", value_parser = timestamp)]
    closes_at: Option<Timestamp>,
    /// Admit buyers by a draw whose random value will come from this source (see `item draw`).
    /// Needs a future --opens-at, and cannot be undone.
    #[arg(long, value_name = "TEXT", value_parser = super::draw::source)]
    draw_source: Option<String>,
    /// Keep each sale in memory for at least this long, like 400d, and so on the item's lists. With
    /// 0, only the cluster's retention applies.
    #[arg(long, value_name = "TIME", value_parser = retention_ms)]
    sold_retention: Option<u64>,
    /// Keep the item off pick lists, as for a ticket or a gift card. The return of a whole order
    /// never writes it off. This applies to lines that are placed from now on.
    #[arg(long)]
    no_shipping: bool,
    /// Undo --no-shipping.
    #[arg(long, conflicts_with = "no_shipping")]
    shipping: bool,
    /// Keep all regions on the item's home shard, as a shop does by default if each has one bucket.
    /// --local-regions=false gives new regions leaders on other shards. Buckets never move.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_missing_value = "true")]
    local_regions: Option<bool>,
    /// Attach your own metadata (repeatable).
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair)]
    metadata: Vec<(String, String)>,
}

/// Parses a time by the API's rules.
fn timestamp(text: &str) -> Result<Timestamp, String> {
    Timestamp::read(text).map_err(str::to_owned)
}

pub(crate) fn retention_ms(text: &str) -> Result<u64, String> {
    let ms = if text == "0" { Some(0) } else { any_span_ms(text) };
    let rule = "must be 0, or a time with its unit, like 400d, up to 3660d";
    ms.filter(|ms| *ms <= SOLD_RETENTION_MS_MAX).ok_or_else(|| rule.to_owned())
}

/// Returns the `given` rules, completed by the `old` ones. An old lifetime is shortened so that it
/// fits under a new limit.
pub(crate) fn completed(given: &HoldRules, old: &HoldRules) -> HoldRules {
    let capped = |ms: Option<u64>, limit: Option<u64>| ms.map(|ms| ms.min(limit.unwrap_or(ms)));
    let max_ttl_ms = given.max_ttl_ms.or(capped(old.max_ttl_ms, given.max_lifetime_ms));
    HoldRules {
        ttl_ms: given.ttl_ms.or(capped(old.ttl_ms, max_ttl_ms)),
        max_ttl_ms,
        max_extends: given.max_extends.or(old.max_extends),
        max_lifetime_ms: given.max_lifetime_ms.or(old.max_lifetime_ms),
    }
}

impl RuleArgs {
    /// Writes the given rules into a definition and keeps its other fields.
    pub(super) fn write_into(&self, definition: &mut Map<String, Value>) {
        let old = |name: &str| definition.get("hold").and_then(|hold| hold[name].as_u64());
        let old = HoldRules {
            ttl_ms: old("ttl_ms"),
            max_ttl_ms: old("max_ttl_ms"),
            ..HoldRules::default()
        };
        let RuleArgs { ttl_ms, max_ttl_ms, max_extends, max_lifetime_ms, .. } = *self;
        let hold = completed(&HoldRules { ttl_ms, max_ttl_ms, max_extends, max_lifetime_ms }, &old);
        let nested = [
            ("hold", "ttl_ms", json!(hold.ttl_ms)),
            ("hold", "max_ttl_ms", json!(hold.max_ttl_ms)),
            ("hold", "max_extends", json!(hold.max_extends)),
            ("hold", "max_lifetime_ms", json!(hold.max_lifetime_ms)),
            ("sale", "opens_at", json!(self.opens_at)),
            ("sale", "closes_at", json!(self.closes_at)),
            ("draw", "source", json!(self.draw_source)),
        ];
        let given = nested.into_iter().filter(|(.., value)| !value.is_null());
        let metadata = self.metadata.iter().map(|(name, text)| ("metadata", &**name, json!(text)));
        for (parent, name, value) in given.chain(metadata) {
            let parent = definition.entry(parent).or_insert(Value::Null);
            if !parent.is_object() {
                *parent = json!({});
            }
            parent[name] = value;
        }
        self.waiting.write_into(definition);
        self.includes.write_into(definition);
        if let Some(limit) = self.limit_per_buyer {
            definition.insert("limit_per_buyer".to_owned(), json!(limit));
        }
        if let Some(ms) = self.limit_period {
            definition.insert("limit_period_ms".to_owned(), json!(ms));
        }
        if let Some(is_per_region) = self.limit_per_region {
            definition.insert("limit_per_region".to_owned(), json!(is_per_region));
        }
        if let Some(ms) = self.sold_retention {
            definition.insert("sold_retention_ms".to_owned(), json!(ms));
        }
        if self.shipping || self.no_shipping {
            definition.insert("ships".to_owned(), json!(self.shipping));
        }
        if let Some(is_local) = self.local_regions {
            definition.insert("local_regions".to_owned(), json!(is_local));
        }
        if let Some(required) = self.buyer_required {
            definition.insert("buyer_required".to_owned(), json!(required));
        }
    }

    /// Warns if an order can hold the item for longer than these flags suggest.
    pub(super) async fn warn_of_orders(&self, client: &Client, item: &Value, console: Console) {
        let Some(lifetime_ms) = item["hold"]["max_lifetime_ms"].as_u64() else { return };
        if self.max_lifetime_ms.is_some() {
            // The item is stored, so a failure of this read must not fail the command.
            let payment_ms = client.order_book().await.ok().and_then(|it| it.hold_for_payment_ms);
            if let Some(ms) = payment_ms.filter(|ms| *ms > lifetime_ms) {
                console.message(&format!(
                    "warning: `order rules --hold-for-payment` lets an order hold this item for up \
                     to {} during its payment. Give such orders a short `pay_within_ms`",
                    span(ms)
                ));
            }
        } else if let Some(ms) = self.max_ttl_ms.or(self.ttl_ms).filter(|ms| *ms < lifetime_ms) {
            console.message(&format!(
                "warning: --ttl-ms and --max-ttl-ms apply only to single holds, and this item \
                 allows an order {}. To limit both: holdfast item set {} --max-lifetime-ms {ms}",
                span(lifetime_ms),
                shell_quote(item["item"].as_str().unwrap_or("ITEM"))
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_rule_leaves_its_neighbours_as_they_were() {
        let rules = RuleArgs {
            ttl_ms: Some(5),
            max_ttl_ms: None,
            max_extends: None,
            max_lifetime_ms: None,
            limit_per_buyer: None,
            limit_period: None,
            limit_per_region: None,
            buyer_required: None,
            waiting: WaitingArgs::default(),
            includes: IncludesArgs::default(),
            opens_at: None,
            closes_at: None,
            draw_source: None,
            sold_retention: None,
            no_shipping: false,
            shipping: false,
            local_regions: None,
            metadata: vec![("a".into(), "b".into())],
        };
        let mut body = Map::new();
        body.insert("hold".into(), json!({"ttl_ms": 1, "max_extends": 3}));
        rules.write_into(&mut body);
        let expected = json!({"hold": {"ttl_ms": 5, "max_extends": 3}, "metadata": {"a": "b"}});
        assert_eq!(Value::Object(body), expected);
    }

    #[test]
    fn time_of_any_zone_is_sent_in_utc_and_a_wrong_one_is_shown_a_right_one() {
        let sent = |text: &str| timestamp(text).map(|at| at.to_string());
        let ten_in_paris = Ok("2026-12-23T09:00:00.000Z".to_owned());
        assert_eq!(sent("2026-12-23T10:00:00+01:00"), ten_in_paris);
        assert_eq!(sent("2026-12-23T09:00:00Z"), ten_in_paris);
        assert_eq!(sent("2026-12-23T03:30:00.000999-05:30"), ten_in_paris);
        for wrong in ["", "tomorrow", "2026-12-23", "2026-12-23T10:00:00", "1969-12-31T23:59:59Z"] {
            let response = timestamp(wrong).expect_err(wrong);
            assert!(response.contains("2026-12-23T10:00:00+01:00"), "{wrong}: {response}");
        }
    }
}
