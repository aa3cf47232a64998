//! The flags for the parts of a bundle, and the warning about their stock.

use clap::Args;
use holdfast_client::BundlePart;
use serde_json::{Map, Value, json};

use crate::output::format::listed;
use crate::parse::quantity;

#[derive(Debug, Default, Args)]
pub(super) struct IncludesArgs {
    /// Make each unit take units of another item too, like saturday or sunday=2 (repeatable).
    /// Replaces the item's whole list.
    #[arg(long, value_name = "ITEM[=UNITS]", value_parser = part)]
    includes: Vec<Value>,
    /// Remove the item's list of included items.
    #[arg(long, conflicts_with = "includes")]
    no_includes: bool,
    /// Change the list although bundles are held or sold. Such bundles keep their old parts, and
    /// take no units of the new ones.
    #[arg(long)]
    sold_keep_parts: bool,
}

/// Parses `item` or `item=quantity`. A name with `=` needs its quantity.
fn part(text: &str) -> Result<Value, String> {
    let (item, units) = text.rsplit_once('=').unwrap_or((text, "1"));
    if item.is_empty() {
        return Err("must look like saturday or sunday=2".to_owned());
    }
    let quantity = quantity(units).map_err(|rule| format!("the quantity after = {rule}"))?;
    Ok(json!({"item": item, "quantity": quantity}))
}

impl IncludesArgs {
    pub(super) fn write_into(&self, definition: &mut Map<String, Value>) {
        if self.no_includes {
            // A node refuses a definition that merely omits a bundle's parts.
            definition.insert("includes".to_owned(), json!([]));
        } else if !self.includes.is_empty() {
            definition.insert("includes".to_owned(), json!(self.includes));
        }
        if self.sold_keep_parts {
            definition.insert("sold_keep_parts".to_owned(), json!(true));
        }
    }
}

/// Returns the parts of an item as `--includes` takes them.
pub(crate) fn spelled(parts: &[BundlePart]) -> Vec<String> {
    parts.iter().map(|part| format!("{}={}", part.item, part.quantity)).collect()
}

/// Says that a change of a bundle's stock leaves its parts alone. Returns `None` for another item.
pub(super) fn unchanged_parts(item: &str, parts: &[String]) -> Option<String> {
    let names = listed(parts.iter().map(|part| format!("{part:?}")));
    (!parts.is_empty()).then(|| format!(
"{item:?} is a bundle, so only its own limit changes. Its parts do not follow: if goods \
             have come or gone, also change the stock of {names}"))
}
