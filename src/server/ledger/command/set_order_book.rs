//! Creates a tenant's order book, or changes its rules.

use super::prelude::*;

/// The most books of one shard. They do not count as items, and a seller may create one.
const BOOKS_MAX: usize = 65_536;

/// Creates the book if it is missing. An absent field keeps its value, so a first order cannot undo
/// an operator's change. Answers with the book as an item.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetOrderBook {
    pub tenant: String,
    pub rules: Option<HoldRules>,
    /// See [`ItemSettings::sold_retention_ms`].
    pub sold_retention_ms: Option<u64>,
}

impl SetOrderBook {
    /// Returns the command that only creates a missing book.
    pub fn open(tenant: &str) -> SetOrderBook {
        SetOrderBook { tenant: tenant.to_owned(), rules: None, sold_retention_ms: None }
    }
}

impl Handler for SetOrderBook {
    type Plan = (Define, DefinePlan);

    fn destination(set: &Self) -> Destination<'_> {
        Destination::Home(OrderBook::of(&set.tenant))
    }

    fn scope(set: &Self) -> Scope<'_> {
        Scope::Item(OrderBook::of(&set.tenant))
    }

    fn check(set: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let name = OrderBook::of(&set.tenant);
        let known = ledger.named(name).map(|(_, book)| book.rules.hold);
        let rule = "cannot have orders: 65,536 other tenants of its shard have";
        require(known.is_some() || ledger.names.books() < BOOKS_MAX, "tenant", rule)?;
        let mut define = Define { name: name.owned(), ..Define::default() };
        define.total = known.is_none().then_some(QUANTITY_MAX);
        define.definition.rules = set.rules.or(known).unwrap_or_default();
        define.definition.settings.sold_retention_ms = set.sold_retention_ms;
        Define::check(&define, ledger).map(|plan| (define, plan))
    }

    fn apply(_: &Self, (define, plan): Self::Plan, ledger: &mut Ledger) -> Answer {
        Define::apply(&define, plan, ledger)
    }
}
