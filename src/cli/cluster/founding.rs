//! The two choices of a founding that cannot change later: the shards, and the homes of items.

use clap::{Args, ValueEnum};
use holdfast_ledger::{HomeRule, Homes, SchemaVersion};
use holdfast_server::config::{ClusterSection, ItemHomes};

use crate::CliError;
use crate::status::view::NodeView;

#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct HomesArgs {
    /// With `tenant`, the default, all items of a tenant share a shard, and old sales move into the
    /// history. With `item`, each item's name chooses its shard, and a shop has fewer abilities.
    #[arg(long, value_name = "RULE")]
    homes: Option<HomesWord>,
    /// The same as --homes tenant.
    #[arg(long, conflicts_with = "homes")]
    shop: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum HomesWord {
    Tenant,
    Item,
}

impl HomesArgs {
    /// Returns the rule that the flags spell out.
    pub(crate) fn chosen(self) -> Option<HomeRule> {
        match self.homes {
            Some(HomesWord::Item) => Some(HomeRule::Item),
            Some(HomesWord::Tenant) => Some(HomeRule::Tenant),
            None => self.shop.then_some(HomeRule::Tenant),
        }
    }
}

/// The choices that a user has spelt out. Only these are compared with an existing cluster.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct FoundingChoice {
    pub(crate) shards: Option<u16>,
    pub(crate) rule: Option<HomeRule>,
}

impl FoundingChoice {
    /// Returns the choice of settings that no file has supplied.
    pub(crate) fn of_settings(settings: &ClusterSection) -> FoundingChoice {
        let rule = (settings.homes == ItemHomes::Item).then_some(HomeRule::Item);
        FoundingChoice { shards: None, rule }
    }

    /// Returns the homes of a new cluster.
    ///
    /// # Errors
    ///
    /// [`CliError::Usage`] if only a file asks for homes by item. Every copy of the configuration
    /// of 0.1.1 does, whether its owner has chosen that or not.
    pub(super) fn homes(self, proposed: &ClusterSection) -> Result<Homes, CliError> {
        if self.rule.is_none() && proposed.homes == ItemHomes::Item {
            return Err(CliError::Usage(format!(
                "the file of --config has `homes = \"item\"`, the default of 0.1.1. Such a cluster \
                 lacks:\n  - {}\nRemove that line to found a shop, or add --homes item; nothing \
                 was changed",
                SHOP_ABILITIES.join("\n  - ")
            )));
        }
        let rule = self.rule.unwrap_or(HomeRule::Tenant);
        Ok(Homes { shards: self.shards.unwrap_or(proposed.shards), rule })
    }
}

/// Refuses a node that could not sell in the new cluster, before the first one is adopted.
pub(super) fn require_schema(nodes: &[String], views: &[NodeView]) -> Result<(), CliError> {
    let needed = SchemaVersion::OLDEST_SERVED.0;
    let older = nodes.iter().zip(views).find(|(_, view)| view.newest_schema() < needed);
    older.map_or(Ok(()), |(url, _)| {
        Err(CliError::Usage(format!(
            "a new cluster needs schema version {needed}, which {url} does not read. Install this \
             build there; nothing was changed"
        )))
    })
}

/// The abilities that need all items of a tenant on one shard, as `docs/operating/regroup.md` lists
/// them.
pub(crate) const SHOP_ABILITIES: [&str; 8] = [
    "the list of orders to ship",
    "edits, changes and exchanges of orders",
    "the late confirm of an expired order",
    "a line's choice among warehouses (`from`)",
    "orders of more than 32 lines",
    "keeping an order's units while its payment is open (`hold_for_payment_ms`)",
    "changing the stock of several items at once, as `item receive` and `item move` do",
    "the history of old sales, so these stay in memory or are forgotten",
];

/// Says what a shop lacks in a cluster with these homes, if anything.
pub(crate) fn lacking(homes: Homes) -> Option<String> {
    (!homes.keeps_tenants_whole()).then(|| {
        let abilities = SHOP_ABILITIES.join("\n  - ");
        format!(
            "note: with homes by item, orders sell more slowly, and this cluster lacks:\n  - \
             {abilities}\n`holdfast regroup` makes it a shop"
        )
    })
}
