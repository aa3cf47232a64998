//! Finds the rows that would count a known sale twice, because the file spells it differently.
//!
//! A hold does not show its key. So for a row whose key is unknown, the other spellings of that key
//! are looked up wherever nearly the same buyer has units of the row's item.

use std::collections::{BTreeMap, BTreeSet};

use super::hold_of_key;
use crate::api::ID_BYTES_MAX;
use crate::cli::hold::outline::{HoldOutline, HoldStanding, PageOfHolds};
use crate::cli::request::find_as;
use crate::client::{CallError, Client, path_segment};
use crate::server::clock::WallClock;
use crate::server::ledger::{ItemName, KeyScope, UnixMs};
use crate::server::offline::recover::{LineTraits, PaidSale, loose};

/// The most owners of one buyer and item that a row is compared with. The last listed ones count.
const OWNERS_MAX: usize = 16;
/// The most digits of a number from which a spreadsheet drops only the leading zeros.
const DIGITS_MAX: usize = 15;

/// The place of a key that has bought units.
#[derive(PartialEq)]
enum KeyOwner {
    Hold { buyer: Option<String>, region: String },
    Cart { id: String, sold_line: Option<LineTraits> },
}

/// The holds that the rows of one tenant may mean.
pub(super) struct KnownHolds<'a> {
    /// By item and loose buyer.
    owners: BTreeMap<&'a str, BTreeMap<Option<String>, Vec<KeyOwner>>>,
    /// By row, the earlier row that it repeats.
    repeated: &'a BTreeMap<usize, usize>,
}

impl<'a> KnownHolds<'a> {
    /// Lists the holds of the rows' items once, and keeps those of the rows' buyers.
    pub(super) async fn read(
        client: &Client,
        rows: &[&'a PaidSale],
        repeated: &'a BTreeMap<usize, usize>,
    ) -> Result<Self, CallError> {
        let mut owners: BTreeMap<_, BTreeMap<_, Vec<_>>> = BTreeMap::new();
        for PaidSale { scope, .. } in rows {
            let buyers = owners.entry(scope.name.item.as_str()).or_default();
            buyers.insert(scope.buyer.as_deref().map(loose), Vec::new());
        }
        let now = WallClock::system().now();
        for (item, buyers) in &mut owners {
            let first = format!("/v1/holds?item={}&limit=1000", path_segment(item));
            let mut next = Some(first.clone());
            while let Some(path) = next {
                let Some(page) = find_as::<PageOfHolds>(client, &path).await? else { break };
                for hold in page.holds.iter().filter(|it| has_units(it) || is_late_line(it)) {
                    if let Some(own) = buyers.get_mut(&hold.buyer.as_deref().map(loose)) {
                        KeyOwner::of(hold, now).add_to(own);
                    }
                }
                let cursor = page.next_cursor.as_deref();
                next = cursor.map(|cursor| format!("{first}&cursor={}", path_segment(cursor)));
            }
        }
        Ok(KnownHolds { owners, repeated })
    }

    /// Returns the reason why the rows of one buyer and key must not be recorded, if there is one.
    pub(super) async fn doubt_about(
        &self,
        client: &Client,
        order: &[&PaidSale],
    ) -> Result<Option<String>, CallError> {
        for &sale in order {
            let PaidSale { row, scope, .. } = sale;
            let owners = &self.owners[scope.name.item.as_str()][&scope.buyer.as_deref().map(loose)];
            let repeated = self.repeated.get(row);
            if (owners.is_empty() && repeated.is_none())
                || hold_of_key(client, scope).await?.is_some()
            {
                continue;
            }
            let mut doubt =
                repeated.map(|other| format!("repeats row {other} in another spelling"));
            for owner in owners {
                if doubt.is_none() {
                    doubt = owner.compare(client, sale, order).await?;
                }
            }
            if let Some(doubt) = doubt {
                return Ok(Some(format!(
                    "the sale of {:?} {doubt}. Correct or omit it. If it is a further sale, \
                     record it alone with --further",
                    scope.name.item
                )));
            }
        }
        Ok(None)
    }
}

impl KeyOwner {
    fn of(hold: &HoldOutline, now: UnixMs) -> KeyOwner {
        match hold.cart.as_deref() {
            Some(id) => {
                let sold_line = (hold.sold > 0).then(|| traits_of(hold, now));
                KeyOwner::Cart { id: id.to_owned(), sold_line }
            }
            None => KeyOwner::Hold { buyer: hold.buyer.clone(), region: hold.region.clone() },
        }
    }

    fn add_to(self, owners: &mut Vec<KeyOwner>) {
        owners.retain(|other| *other != self);
        owners.insert(0, self);
        owners.truncate(OWNERS_MAX);
    }

    /// Describes the hold of this owner that a row with an unknown key may mean.
    async fn compare(
        &self,
        client: &Client,
        sale: &PaidSale,
        order: &[&PaidSale],
    ) -> Result<Option<String>, CallError> {
        let cart: Option<HoldOutline> = match self {
            KeyOwner::Cart { id, .. } => find_as(client, &format!("/v1/holds/{id}")).await?,
            KeyOwner::Hold { .. } => None,
        };
        let (item, buyer, region) = match (self, &cart) {
            (_, Some(cart)) => (cart.item.as_str(), cart.buyer.clone(), cart.region.as_str()),
            (KeyOwner::Hold { buyer, region }, None) => {
                (sale.scope.name.item.as_str(), buyer.clone(), region.as_str())
            }
            (KeyOwner::Cart { id, sold_line }, None) => {
                let why = format!("may be a sold line of {id}, a cart or order that is gone");
                return Ok(sold_line.as_ref().filter(|line| line.may_be(sale)).map(|_| why));
            }
        };
        let name = ItemName { item: item.to_owned(), ..sale.scope.name.clone() };
        let mut scope =
            KeyScope { name, region: Some(region.to_owned()), buyer, key: String::new() };
        let is_order = cart.as_ref().is_some_and(|cart| cart.order);
        if is_order {
            scope = scope.in_book();
        }
        for key in spellings(&sale.scope.key) {
            scope.key = key;
            let is_owner =
                |it: &HoldOutline| cart.as_ref().map_or(has_units(it), |cart| cart.id == it.id);
            let Some(hold) = hold_of_key(client, &scope).await?.filter(is_owner) else { continue };
            let (id, KeyScope { name, buyer, key, .. }) = (hold.id, &scope);
            let has_row = (buyer, key) == (&sale.scope.buyer, &sale.scope.key)
                && (is_order
                    || order.iter().any(|it| it.row != sale.row && it.scope.name == *name));
            return Ok(if has_row {
                let is_part = cart.as_ref().is_some_and(|cart| is_part_of(cart, sale));
                is_part.then(|| format!("may be a part of a bundle in hold {id}"))
            } else if is_order {
                let buyer = buyer.as_deref().unwrap_or_default();
                Some(format!(
                    "looks like a line of order {id}, with key {key:?} and buyer {buyer:?}"
                ))
            } else {
                let buyer = buyer.as_deref().unwrap_or_default();
                Some(format!(
                    "looks like hold {id} or a line of it, on {item:?} with key {key:?}, buyer \
                     {buyer:?} and region {region:?}"
                ))
            });
        }
        if let Some(known) =
            cart.filter(|cart| is_order && has_reference_and_line(cart, sale, order))
            && hold_of_key(client, &sale.scope.in_book()).await?.is_none()
        {
            let id = known.id;
            return Ok(Some(format!("has the reference and units of order {id}, but another key")));
        }
        Ok(None)
    }
}

/// Returns whether a sold order has the rows' reference, and a line with the units of one row.
fn has_reference_and_line(known: &HoldOutline, sale: &PaidSale, rows: &[&PaidSale]) -> bool {
    let is_row = |it: &HoldOutline| it.item == sale.scope.name.item && it.quantity == sale.quantity;
    known.state == HoldStanding::Sold
        && known.lines.iter().any(is_row)
        && rows.iter().all(|row| row.predecessor.is_none())
        && rows
            .iter()
            .filter_map(|it| it.order_reference.as_deref())
            .any(|it| known.reference.as_deref() == Some(it))
}

/// Returns whether a row has exactly a cart's units of its item, and some of these are parts.
fn is_part_of(cart: &HoldOutline, sale: &PaidSale) -> bool {
    let lines = || cart.lines.iter().filter(|it| it.item == sale.scope.name.item);
    lines().any(|line| line.included)
        && lines().map(|line| line.quantity).sum::<u64>() == sale.quantity
}

fn traits_of(line: &HoldOutline, now: UnixMs) -> LineTraits {
    LineTraits {
        seats: line.units.clone(),
        reference: line.reference.clone(),
        age_ms: now.0.saturating_sub(line.placed_at.0),
    }
}

fn has_units(hold: &HoldOutline) -> bool {
    hold.state == HoldStanding::Held || hold.was_sold()
}

/// Returns whether a hold is a line that the late confirm of its order would sell.
fn is_late_line(hold: &HoldOutline) -> bool {
    hold.cart.is_some() && hold.state == HoldStanding::Expired
}

/// Returns a key, and then the keys from which a spreadsheet or an export may have made it.
fn spellings(key: &str) -> Vec<String> {
    let (bare, core) = (key.trim_start_matches(['\'', '#']), loose(key));
    let mut others = BTreeSet::from([bare.to_owned(), format!("#{bare}"), core.to_uppercase()]);
    let widest = if core.bytes().all(|it| it.is_ascii_digit()) { DIGITS_MAX } else { 0 };
    others.extend((0..=widest).map(|width| format!("{core:0>width$}")));
    others.retain(|other| other != key && (1..=ID_BYTES_MAX).contains(&other.len()));
    std::iter::once(key.to_owned()).chain(others).collect()
}
