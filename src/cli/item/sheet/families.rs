//! Finds the rows that belong to one product: its own row and those of its variants.
//!
//! A variant names its *parent* in a column, or is marked as a variant below its parent, or shares
//! a cell such as a listing's number with the product's first row.

use std::collections::{HashMap, HashSet};

use super::CsvRecord;
use super::header::SheetHeader;
use super::words::{has_only_words, has_word, is_listed};

/// The most columns that are tried as the one to which a variant refers.
const KEY_COLUMNS_MAX: usize = 16;
/// The most columns that are tried as that of the roles. Each costs a pass over the file.
const ROLE_COLUMNS_MAX: usize = 4;
/// The longest cell that is taken for a role, in bytes.
pub(super) const ROLE_BYTES_MAX: usize = 40;

pub(super) const PARENTS: &str = "parent parentid parentsku master vater* eltern* hauptartikel* \
    übergeordnet* padre genitore hoofdproduct";
const KEYS: &str = "id uuid sku ugs asin code number no nr ref reference référence \
    artikelnummer artikelnr produktnummer";
const PRODUCTS: &str = "product item article artikel produkt produit du de";
/// The headers of columns that have the same cell in all rows of a product.
pub(super) const GROUPS: &str = "handle url-handle listing listing-id item-number item-id \
    product-id id-product item-group-id group-id style style-code";

/// The headers of columns that say whether a row is a product or a variant.
pub(super) const ROLES: &str = "type typ producttype artikeltyp produkttyp art kind level role \
    relationship parentage parent-child";
/// The roles of a row that its variants follow. Any product may have none.
const PRODUCT_ROLES: &str = "product produkt produit";
const FOLLOWING_ROLES: &str = "variant variante variation sku";

/// The products that have variants in a file.
#[derive(Default)]
pub(super) struct Families<'a> {
    /// For each variant with a parent: the number of the parent's row.
    parents: HashMap<usize, usize>,
    /// For each later row of a product: the number of its first row.
    first_rows: HashMap<usize, usize>,
    /// The rows that those numbers stand for.
    products: HashMap<usize, CsvRecord<'a>>,
}

impl<'a> Families<'a> {
    /// Reads the relations of all rows. `name_parts` has the columns that are joined into a name.
    pub(super) fn of(header: &SheetHeader<'a>, name_parts: &[usize]) -> Self {
        let parents = find_parents(header, name_parts).or_else(|| find_preceding(header));
        let parents = parents.unwrap_or_default();
        let first_rows = find_first_rows(header, name_parts).unwrap_or_default();
        let numbers: HashSet<usize> =
            parents.values().chain(first_rows.values()).copied().collect();
        let rows = header.rows().filter(|row| numbers.contains(&row.number)).take(numbers.len());
        let products = rows.map(|row| (row.number, row)).collect();
        Families { parents, first_rows, products }
    }

    /// Returns the number of the row of a variant's parent.
    pub(super) fn parent(&self, row: usize) -> Option<usize> {
        self.parents.get(&row).copied()
    }

    /// Returns whether the file shows the parents of its variants.
    pub(super) fn has_parents(&self) -> bool {
        !self.parents.is_empty()
    }

    /// Returns the cells of a column that apply to a row: its own and its parent's. An empty cell
    /// of a variant stands for the product's.
    pub(super) fn cells<'r>(
        &'r self,
        row: &'r CsvRecord<'_>,
        at: usize,
    ) -> impl Iterator<Item = &'r str> {
        let own = row.cell(at);
        let first_row = self.first_rows.get(&row.number).filter(|_| own.is_empty());
        let product = self.parents.get(&row.number).or(first_row);
        let inherited = product.and_then(|number| self.products.get(number));
        let inherited = inherited.map(|product| product.cell(at));
        let own = Some(own).filter(|own| !own.is_empty() || inherited.is_none());
        own.into_iter().chain(inherited.filter(|cell| !cell.is_empty() || own.is_none()))
    }
}

fn find_parents(header: &SheetHeader<'_>, name_parts: &[usize]) -> Option<HashMap<usize, usize>> {
    let names = &header.record.cells;
    let is_link =
        |name: &str| has_word(name, PARENTS) && has_only_words(name, &[PARENTS, KEYS, PRODUCTS]);
    let link = names.iter().position(is_link)?;
    let links = header.rows().filter(|row| !row.cell(link).is_empty());
    let links: HashMap<_, _> = links.map(|row| (row.number, row.cell(link).to_owned())).collect();
    let wanted: HashSet<&str> = links.values().map(String::as_str).collect();

    let keys = (0..names.len()).filter(|at| has_word(&names[*at], KEYS));
    let keys = name_parts.iter().copied().chain(keys).filter(|at| *at != link);
    let keys = Vec::from_iter(keys.take(KEY_COLUMNS_MAX));
    let id = names.iter().position(|name| is_listed(name, "id"));
    let mut by_key = vec![HashMap::new(); keys.len()];
    let mut by_id = HashMap::new();
    for row in header.rows() {
        for (at, rows) in keys.iter().zip(&mut by_key) {
            if let Some(key) = wanted.get(row.cell(*at)) {
                rows.entry(*key).or_insert(row.number);
            }
        }
        // WooCommerce refers to a parent without an SKU as `id:` and its id.
        if let Some(key) = id.and_then(|at| wanted.get(format!("id:{}", row.cell(at)).as_str())) {
            by_id.insert(*key, row.number);
        }
    }
    // Numbers may occur in several columns by chance. The one that has most parents is meant.
    let names_id = |at: usize| has_word(&names[at], "id parentid");
    let fit = |(at, rows): &(&usize, HashMap<&str, usize>)| {
        (rows.len(), names_id(**at) == names_id(link))
    };
    let (_, by_key) = keys.iter().zip(by_key).max_by_key(fit)?;
    let parents = links.iter().filter_map(|(variant, key)| {
        let parent = by_id.get(key.as_str()).or_else(|| by_key.get(key.as_str()))?;
        (parent != variant).then_some((*variant, *parent))
    });
    Some(parents.collect())
}

/// Finds the parents in a file that lists each `Product` with its `Variant` rows below it.
fn find_preceding(header: &SheetHeader<'_>) -> Option<HashMap<usize, usize>> {
    let names = &header.record.cells;
    let columns = (0..names.len()).filter(|at| has_word(&names[*at], ROLES));
    columns.take(ROLE_COLUMNS_MAX).find_map(|at| {
        let mut parents = HashMap::new();
        let mut product = None;
        for row in header.rows() {
            let role = row.cell(at);
            if role.len() > ROLE_BYTES_MAX {
                return None;
            }
            if is_listed(role, PRODUCT_ROLES) {
                product = Some(row.number);
            } else if is_listed(role, FOLLOWING_ROLES) {
                parents.insert(row.number, product?);
            }
        }
        (!parents.is_empty()).then_some(parents)
    })
}

fn find_first_rows(
    header: &SheetHeader<'_>,
    name_parts: &[usize],
) -> Option<HashMap<usize, usize>> {
    let named = header.record.cells.iter().position(|name| is_listed(name, GROUPS));
    let group = named.or(name_parts.first().copied().filter(|_| name_parts.len() > 1))?;
    let mut products = HashMap::new();
    let mut first_rows = HashMap::new();
    for row in header.rows().filter(|row| !row.cell(group).is_empty()) {
        let first = *products.entry(row.cell(group).to_owned()).or_insert(row.number);
        if first != row.number {
            first_rows.insert(row.number, first);
        }
    }
    Some(first_rows)
}
