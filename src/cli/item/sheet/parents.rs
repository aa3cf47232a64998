//! Finds *parents*: rows of products whose units may also be in the rows of their variants.
//!
//! Some shops keep separate units in both, so a parent is only named, never left out. A sum alone
//! proves nothing: sizes with 2, 1 and 1 units are common.

use std::collections::{HashMap, HashSet};

use super::families::{Families, GROUPS, ROLE_BYTES_MAX, ROLES};
use super::header::SheetHeader;
use super::rivals::PLACES;
use super::words::{has_only_words, has_word, is_listed};

/// The most columns of each kind that are examined. Each may cost a pass over the file.
const COLUMNS_MAX: usize = 4;

const TITLES: &str = "name title item-name product product-name article artikel artikelname \
    bezeichnung titel nom titre produit model modell";
const OPTIONS: &str = "option options variant variants variante varianten variation variations \
    combination attribute attributes size colour color größe grösse groesse farbe ausführung \
    taille couleur déclinaison talla taglia maat kleur";
const OPTION_DETAILS: &str = "value values s details relationship wert valeur";
/// Options whose header is not made of those words.
const OTHER_OPTIONS: &str = "variation-name variant-name variant-title relationship-details";
/// The cells of an option that stand for all variants.
const ALL: &str = "all all-sizes all-variants total alle gesamt summe tous toutes";

const PARENT_ROLES: &str = "parent variable configurable master variation-parent \
    parent-product vater* hauptartikel elternartikel";
const VARIANT_ROLES: &str = "child variation variant variante kindartikel déclinaison combination";

/// A row that puts its units on sale.
pub(super) struct CountedRow {
    pub(super) number: usize,
    pub(super) item: String,
    pub(super) units: i64,
}

/// A row of a product, with the cells that tell it from the product's other rows.
struct FamilyRow<'a> {
    row: &'a CountedRow,
    options: Vec<String>,
}

/// Returns the parents that have units, possibly several times. `rows` are in the file's order.
pub(super) fn find<'a>(
    header: &SheetHeader<'_>,
    families: &Families<'_>,
    rows: &'a [CountedRow],
) -> Vec<&'a CountedRow> {
    let variants = rows.iter().filter(|row| row.units > 0);
    let named = variants.filter_map(|row| numbered(rows, families.parent(row.number)?));
    let mut parents = Vec::from_iter(named);
    if !families.has_parents() {
        for at in columns(header, |name| has_word(name, ROLES)) {
            parents.extend(by_role(header, at, rows));
        }
    }
    parents.extend(by_options(header, rows));
    parents.extend(by_name(rows));
    parents.retain(|parent| parent.units > 0);
    parents
}

/// Finds the rows that a column calls parents. eBay marks only the variants below a parent.
fn by_role<'a>(header: &SheetHeader<'_>, at: usize, rows: &'a [CountedRow]) -> Vec<&'a CountedRow> {
    let mut parents = Vec::new();
    let mut unmarked = None;
    for record in header.rows() {
        let role = record.cell(at);
        let is = |roles| role.len() <= ROLE_BYTES_MAX && is_listed(role, roles);
        let row = numbered(rows, record.number);
        if role.is_empty() {
            unmarked = row;
        } else if !is(VARIANT_ROLES) {
            parents.extend(row.filter(|_| is(PARENT_ROLES)));
            unmarked = None;
        } else if row.is_some_and(|variant| variant.units > 0) {
            parents.extend(unmarked.take());
        }
    }
    parents
}

/// Finds the rows that have no option, or list those of the product's other rows.
fn by_options<'a>(header: &SheetHeader<'_>, rows: &'a [CountedRow]) -> Vec<&'a CountedRow> {
    let name_parts = header.name_parts();
    let mut options = columns(header, |name| {
        is_listed(name, OTHER_OPTIONS)
            || (has_word(name, OPTIONS) && has_only_words(name, &[OPTIONS, OPTION_DETAILS]))
    });
    let later_parts = name_parts.iter().skip(1);
    options.extend(later_parts.filter(|at| !has_word(header.record.cell(**at), PLACES)));
    options.sort_unstable();
    options.dedup();
    if options.is_empty() {
        return Vec::new();
    }
    let mut groups = columns(header, |name| is_listed(name, GROUPS) || is_listed(name, TITLES));
    groups.extend(name_parts.first().filter(|at| !groups.contains(at)).copied());
    let mut parents = Vec::new();
    for group in groups {
        let mut products: HashMap<String, Vec<FamilyRow<'_>>> = HashMap::new();
        for record in header.rows().filter(|record| !record.cell(group).is_empty()) {
            let Some(row) = numbered(rows, record.number) else { continue };
            let options = options.iter().map(|at| record.cell(*at).to_lowercase()).collect();
            let family = products.entry(record.cell(group).to_owned()).or_default();
            family.push(FamilyRow { row, options });
        }
        for family in products.values().filter(|family| family.len() > 1) {
            parents.extend(without_options(family));
            parents.extend((0..options.len()).flat_map(|option| with_lists(family, option)));
        }
    }
    parents
}

fn without_options<'a>(family: &[FamilyRow<'a>]) -> Vec<&'a CountedRow> {
    let is_general = |cell: &String| cell.is_empty() || cell == "-" || is_listed(cell, ALL);
    let (general, variants): (Vec<_>, Vec<_>) =
        family.iter().partition(|member| member.options.iter().all(is_general));
    let units = sum(&variants);
    let is_parent = |row: &&CountedRow| units > 0 && (variants.len() > 1 || row.units == units);
    general.iter().map(|member| member.row).filter(is_parent).collect()
}

/// Finds the rows with the longest cell of an option, if that lists the cells of all other rows.
fn with_lists<'a>(family: &[FamilyRow<'a>], option: usize) -> Vec<&'a CountedRow> {
    let cells = family.iter().map(|member| member.options[option].as_str());
    let longest = cells.max_by_key(|cell| cell.len()).unwrap_or_default();
    if !longest.contains([';', '|', ',', '/']) {
        return Vec::new();
    }
    let listed: HashSet<&str> = terms(longest).collect();
    let (lists, variants): (Vec<_>, Vec<_>) =
        family.iter().partition(|member| member.options[option] == longest);
    let is_part = |member: &&FamilyRow<'_>| {
        let own: HashSet<&str> = terms(&member.options[option]).collect();
        own.len() < listed.len() && own.is_subset(&listed)
    };
    let units = sum(&variants);
    if units <= 0 || !variants.iter().all(is_part) {
        return Vec::new();
    }
    // `black/white` and `1,5 kg` are variants themselves.
    let is_list =
        longest.contains([';', '|']) || longest.contains(", ") || longest.matches(',').count() > 1;
    let is_parent = |row: &&CountedRow| row.units == units || (is_list && variants.len() > 1);
    lists.iter().map(|member| member.row).filter(is_parent).collect()
}

/// Finds the rows whose name begins several others, such as `tee` for `tee-s` and `tee-m`, and
/// whose units are the sum of theirs.
fn by_name(rows: &[CountedRow]) -> Vec<&CountedRow> {
    let named: HashMap<&str, &CountedRow> = rows.iter().map(|it| (it.item.as_str(), it)).collect();
    let mut variants: HashMap<&str, Vec<i64>> = HashMap::new();
    for row in rows {
        let ends = row.item.rmatch_indices(['-', '_', '.', '/', ' ']);
        let mut starts = ends.map(|(end, _)| &row.item[..end]);
        if let Some(parent) = starts.find(|start| named.contains_key(start)) {
            variants.entry(parent).or_default().push(row.units);
        }
    }
    let parents = variants.into_iter().filter_map(|(name, units)| {
        let parent = named[name];
        let total = units.iter().copied().fold(0, i64::saturating_add);
        (units.len() > 1 && total == parent.units).then_some(parent)
    });
    parents.collect()
}

fn columns(header: &SheetHeader<'_>, is_wanted: impl Fn(&str) -> bool) -> Vec<usize> {
    let all = 0..header.record.cells.len();
    all.filter(|at| is_wanted(header.record.cell(*at))).take(COLUMNS_MAX).collect()
}

fn numbered(rows: &[CountedRow], number: usize) -> Option<&CountedRow> {
    rows.binary_search_by_key(&number, |row| row.number).ok().map(|at| &rows[at])
}

fn sum(members: &[&FamilyRow<'_>]) -> i64 {
    members.iter().map(|member| member.row.units.max(0)).fold(0, i64::saturating_add)
}

fn terms(cell: &str) -> impl Iterator<Item = &str> {
    cell.split(|c: char| !c.is_alphanumeric()).filter(|term| !term.is_empty())
}
