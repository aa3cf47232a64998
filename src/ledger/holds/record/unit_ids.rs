//! The named units of a hold, and the choice of them in a placement.

use serde::{Deserialize, Serialize};

/// Ids of units, one per line, so that a list takes one allocation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnitIds(pub String);

impl UnitIds {
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.split('\n')
    }

    /// Returns the ids in the form in which retries are compared.
    pub(crate) fn sorted(&self) -> Vec<&str> {
        let mut ids = Vec::from_iter(self.iter());
        ids.sort_unstable();
        ids
    }
}

/// The units that a placement asks for. Without a choice it gets the best of the whole item.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnitChoice {
    Named(UnitIds),
    Best(Box<UnitFilter>),
}

impl UnitChoice {
    /// Returns the first field of the request that expresses this choice.
    pub(crate) fn field(&self) -> &'static str {
        match self {
            UnitChoice::Named(_) => "units",
            UnitChoice::Best(filter) if filter.category.is_some() => "category",
            UnitChoice::Best(filter) if filter.section.is_some() => "section",
            UnitChoice::Best(filter) if filter.row.is_some() => "row",
            UnitChoice::Best(_) => "adjacent",
        }
    }
}

/// Restricts the search for the best units.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnitFilter {
    pub category: Option<String>,
    pub section: Option<String>,
    pub row: Option<String>,
    pub adjacent: bool,
}
