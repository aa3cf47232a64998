//! Creates a tenant's order book, or changes its rules.

use super::prelude::*;

/// The most order books of one shard. They do not count as items, and a seller may create one.
const ORDER_BOOKS_MAX: usize = 65_536;

/// Creates the book if it is missing. An absent field keeps its value, so a first order cannot undo
/// an operator's change. Answers with the book as an item.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetOrderBook {
    pub tenant: String,
    pub rules: Option<HoldRules>,
    /// See [`ItemSettings::sold_retention_ms`].
    pub sold_retention_ms: Option<u64>,
    /// See [`ItemSettings::hold_for_payment_ms`]. Zero removes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold_for_payment_ms: Option<u64>,
}

impl SetOrderBook {
    /// Returns the command that only creates a missing book.
    pub fn open(tenant: &str) -> SetOrderBook {
        SetOrderBook { tenant: tenant.to_owned(), ..SetOrderBook::default() }
    }
}

impl Handler for SetOrderBook {
    type Plan = (Define, DefinePlan);

    fn since(set: &Self) -> SchemaVersion {
        set.hold_for_payment_ms.map_or(SchemaVersion(7), |_| SchemaVersion(8))
    }

    fn destination(set: &Self) -> Destination<'_> {
        Destination::Home(OrderBook::of(&set.tenant))
    }

    fn scope(set: &Self) -> Scope<'_> {
        Scope::Item(OrderBook::of(&set.tenant))
    }

    fn check(set: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let name = OrderBook::of(&set.tenant);
        let known = ledger.named(name).map(|(_, book)| book);
        let rule = "cannot have orders: 65,536 other tenants of its shard have";
        require(known.is_some() || ledger.names.order_books() < ORDER_BOOKS_MAX, "tenant", rule)?;
        let mut define = Define { name: name.owned(), ..Define::default() };
        define.total = known.is_none().then_some(QUANTITY_MAX);
        define.definition.rules = set.rules.or(known.map(|it| it.rules.hold)).unwrap_or_default();
        define.definition.settings.sold_retention_ms = set.sold_retention_ms;
        let hold_ms = set.hold_for_payment_ms.or_else(|| known?.settings().hold_for_payment_ms);
        define.definition.settings.hold_for_payment_ms = hold_ms.filter(|ms| *ms > 0);
        Define::check(&define, ledger).map(|plan| (define, plan))
    }

    fn apply(_: &Self, (define, plan): Self::Plan, ledger: &mut Ledger) -> Answer {
        Define::apply(&define, plan, ledger)
    }
}
