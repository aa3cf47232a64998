//! The units that a placement asks for, and the sold ones that it gives back.

use serde::Serialize;

use super::encoding::is_true;

/// The units to take from one item.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Selection {
    /// The number of units.
    pub quantity: u64,
    /// The ids of the units, at most 64. If empty, the node chooses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub units: Vec<String>,
    /// Restricts the node's choice to a category.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub category: Option<String>,
    /// Restricts the node's choice to a section.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub section: Option<String>,
    /// Restricts the node's choice to a row.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub row: Option<String>,
    /// Whether the chosen units must be side by side.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub adjacent: bool,
}

impl Selection {
    /// Asks for any `quantity` units. A distinct item gives its best.
    pub fn any(quantity: u64) -> Selection {
        Selection { quantity, ..Selection::default() }
    }

    /// Asks for these units, all or none.
    pub fn named(units: impl IntoIterator<Item = impl Into<String>>) -> Selection {
        let units: Vec<String> = units.into_iter().map(Into::into).collect();
        Selection { quantity: units.len() as u64, units, ..Selection::default() }
    }

    /// Asks for the best `quantity` units that are side by side.
    pub fn adjacent(quantity: u64) -> Selection {
        Selection { adjacent: true, ..Selection::any(quantity) }
    }

    /// Restricts the choice to a category.
    #[must_use]
    pub fn in_category(self, category: impl Into<String>) -> Selection {
        Selection { category: Some(category.into()), ..self }
    }
}

/// Sold units that a [`super::Purchase`] takes back, by number or by name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SoldUnits {
    /// The id of the sold hold.
    pub hold: String,
    /// The number of units.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quantity: Option<u64>,
    /// The ids of the units on a distinct item.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub units: Option<Vec<String>>,
    /// Whether shipped units come back, instead of unshipped ones.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub after_shipment: bool,
    /// Whether the units can be sold again. Otherwise they are written off.
    #[serde(skip_serializing_if = "is_true")]
    pub restock: bool,
}

impl SoldUnits {
    /// Names `quantity` units of a sold hold.
    pub fn any(hold: impl Into<String>, quantity: u64) -> SoldUnits {
        let hold = hold.into();
        let quantity = Some(quantity);
        SoldUnits { hold, quantity, units: None, after_shipment: false, restock: true }
    }

    /// Names these units of a sold hold.
    pub fn named(
        hold: impl Into<String>,
        units: impl IntoIterator<Item = impl Into<String>>,
    ) -> SoldUnits {
        let units = Some(units.into_iter().map(Into::into).collect());
        SoldUnits { hold: hold.into(), quantity: None, units, after_shipment: false, restock: true }
    }

    /// Takes back shipped units instead.
    #[must_use]
    pub fn after_shipment(self) -> SoldUnits {
        SoldUnits { after_shipment: true, ..self }
    }

    /// Writes the units off, so the new hold needs others.
    #[must_use]
    pub fn without_restock(self) -> SoldUnits {
        SoldUnits { restock: false, ..self }
    }
}
