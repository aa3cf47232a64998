//! The two choices of a founding that cannot change later: the shards, and the homes of items.

use holdfast_ledger::{HomeRule, Homes};
use holdfast_server::config::{ClusterSection, ItemHomes};

use crate::CliError;
use crate::status::view::NodeView;

/// The choices that a user has spelt out. Only these are compared with an existing cluster.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct FoundingChoice {
    pub(crate) shards: Option<u16>,
    pub(crate) is_shop: bool,
}

impl FoundingChoice {
    /// Returns the homes of a new cluster.
    pub(super) fn homes(self, proposed: &ClusterSection) -> Homes {
        let is_shop = self.is_shop || proposed.homes == ItemHomes::Tenant;
        let rule = if is_shop { HomeRule::Tenant } else { HomeRule::Item };
        Homes { shards: self.shards.unwrap_or(proposed.shards), rule }
    }
}

/// Refuses unless every node can follow the rule, before the first one is adopted.
pub(super) fn require_rule(
    rule: HomeRule,
    nodes: &[String],
    views: &[Option<NodeView>],
) -> Result<(), CliError> {
    let needed = rule.since().0;
    let reads = |view: &Option<NodeView>| view.as_ref().map_or(1, NodeView::newest_schema);
    let older = nodes.iter().zip(views).find(|(_, view)| reads(view) < needed);
    older.map_or(Ok(()), |(url, _)| {
        Err(CliError::Usage(format!(
            "--shop needs schema version {needed}, which {url} does not read. Install this build \
             there, or remove its `node.schema_max`; nothing was changed"
        )))
    })
}

/// The abilities that need all items of a tenant on one shard, as `docs/reference/older.md` lists
/// them.
pub(crate) const SHOP_ABILITIES: [&str; 8] = [
    "the list of orders to ship",
    "edits, changes and exchanges of orders",
    "the late confirm of an expired order",
    "a line's choice among warehouses (`from`)",
    "orders of more than 32 lines",
    "keeping an order's units while its payment is open (`hold_for_payment_ms`)",
    "changing the stock of several items at once, as `item receive` and `item move` do",
    "the history of old sales, which are forgotten after their retention",
];

/// Says what a shop lacks in a cluster with these homes, if anything. `remedy` gets it `--shop`.
pub(crate) fn lacking(homes: Homes, remedy: &str) -> Option<String> {
    (!homes.keeps_tenants_whole()).then(|| {
        let abilities = SHOP_ABILITIES.join("\n  - ");
        format!(
            "note: without --shop, orders sell more slowly, and this cluster lacks:\n  - \
             {abilities}\n{remedy}"
        )
    })
}
