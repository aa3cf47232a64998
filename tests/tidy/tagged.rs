//! The names of tagged values are stored data, so `tests/formats/tagged-names.txt` lists them all.
//!
//! A reader ignores a field that it does not know. After a rename, old data would therefore load
//! without that field, and a sample notices this only for the fields that it happens to set.

use std::collections::{BTreeMap, BTreeSet};

use syn::parse::{ParseStream, Parser};
use syn::visit::{self, Visit};
use syn::{Attribute, Fields, Item, LitInt, LitStr, Token, Variant};

use super::boundary::POSITIONAL;
use super::project::{read, sources};
use super::{Source, assert_none, enforce, finds};

const LIST: &str = "tests/formats/tagged-names.txt";

/// The files that write or read tagged values, with the types that they name first.
const ROOTS: [(&str, &[&str]); 14] = [
    ("holds/bucket/pages.rs", &["Shelf"]),
    ("events/figures.rs", &["ShelfFigures"]),
    ("events/form.rs", &[]),
    ("events/reader.rs", &[]),
    ("events/recorder.rs", &["HoldFacts", "ItemView"]),
    (
        "format/positional/codec.rs",
        &["Command", "FormerCommand", "Answer", "Query", "Found", "FormerFound"],
    ),
    ("holds/item/adjustments.rs", &["CountReceipt", "StoredRefusal"]),
    ("holds/item/pages.rs", &["Definition"]),
    ("shop/link/pages.rs", &["PeerLink"]),
    ("lib.rs", &["StoredLimits"]),
    ("format/page/load.rs", &["Shelf"]),
    ("format/page/tagged/mod.rs", &[]),
    ("format/page/tagged/reader.rs", &[]),
    ("shop/seats/pages.rs", &["SectionTail"]),
];

/// The ways to a tagged value.
const CODECS: [&str; 6] = [
    "rmp_serde",
    "tagged::encode",
    "tagged::decode",
    "tagged::Tagged",
    "form::encode",
    "form::decode",
];

/// Types of other crates, whose names do not change here.
const FOREIGN: &str = "Arc BTreeMap BTreeSet Box Bytes NonZeroU32 NonZeroU64 Option Result String \
    Vec bool i64 str u8 u16 u32 u64 u128 usize";

/// The stored names of each struct, enum and variant with fields, in their order. A field that may
/// be absent ends with `?`.
pub(super) type Names = BTreeMap<String, Vec<String>>;

/// One type's stored names, and the types of its fields.
#[derive(Default)]
struct Shape {
    names: Names,
    parts: BTreeSet<String>,
}

impl Visit<'_> for Shape {
    fn visit_type_path(&mut self, path: &syn::TypePath) {
        self.parts.extend(path.path.segments.last().map(|last| last.ident.to_string()));
        visit::visit_type_path(self, path);
    }
}

impl Shape {
    fn add_fields(&mut self, owner: &str, owner_attributes: &[Attribute], fields: &Fields) {
        let has_defaults = serde_options(owner_attributes).contains_key("default");
        for field in fields {
            let options = serde_options(&field.attrs);
            if options.contains_key("skip") {
                continue;
            }
            self.visit_type(&field.ty);
            let Some(name) = &field.ident else { continue };
            let is_option = matches!(&field.ty, syn::Type::Path(it)
                if it.path.segments.last().is_some_and(|last| last.ident == "Option"));
            let is_optional = has_defaults
                || options.contains_key("default")
                || is_option && !options.contains_key("with");
            let name = options.get("rename").cloned().unwrap_or_else(|| name.to_string());
            let mark = if is_optional { "?" } else { "" };
            self.names.entry(owner.to_owned()).or_default().push(name + mark);
        }
    }

    fn add_variants<'a>(&mut self, owner: &str, variants: impl IntoIterator<Item = &'a Variant>) {
        for variant in variants {
            if variant.attrs.iter().any(|it| it.path().is_ident("cfg")) {
                continue;
            }
            let renamed = serde_options(&variant.attrs).remove("rename");
            let name = renamed.unwrap_or_else(|| variant.ident.to_string());
            self.add_fields(&format!("{owner}::{name}"), &[], &variant.fields);
            self.names.entry(owner.to_owned()).or_default().push(name);
        }
    }

    /// Lists the options that change all of a type's names, such as `rename_all`.
    fn add_options(&mut self, owner: &str, attributes: &[Attribute]) {
        for (option, value) in serde_options(attributes) {
            if option != "default" && option != "remote" {
                self.names.entry(owner.to_owned()).or_default().push(format!("{option}={value}"));
            }
        }
    }
}

/// Returns the options of `#[serde(…)]`, each with its text if it has one.
pub(super) fn serde_options(attributes: &[Attribute]) -> BTreeMap<String, String> {
    let mut options = BTreeMap::new();
    for attribute in attributes.iter().filter(|it| it.path().is_ident("serde")) {
        let parsed = attribute.parse_nested_meta(|option| {
            let has_text = option.input.peek(Token![=]);
            let text =
                if has_text { option.value()?.parse::<LitStr>()?.value() } else { "".into() };
            options.insert(option.path.require_ident()?.to_string(), text);
            Ok(())
        });
        parsed.expect("serde's options have the form `name` or `name = \"text\"`");
    }
    options
}

/// Reads the table of `commands!`. The macro itself adds `Advance`.
fn commands(table: ParseStream<'_>) -> syn::Result<Vec<Variant>> {
    let mut variants = vec![syn::parse_str("Advance")?];
    while !table.is_empty() {
        let attrs = table.call(Attribute::parse_outer)?;
        table.parse::<LitInt>()?;
        variants.push(Variant { attrs, ..table.parse()? });
        table.parse::<Token![,]>()?;
    }
    Ok(variants)
}

/// Returns the shapes of the types that these files ship. Of two with one name, the first counts.
fn shapes<'a>(files: impl IntoIterator<Item = &'a Source>) -> BTreeMap<String, Shape> {
    let mut shapes = BTreeMap::new();
    for file in files.into_iter().filter(|file| !file.is_test) {
        for item in syn::parse_file(&file.text).expect("the file parses").items {
            let mut shape = Shape::default();
            let (name, generics) = if let Item::Struct(it) = &item {
                shape.add_options(&it.ident.to_string(), &it.attrs);
                shape.add_fields(&it.ident.to_string(), &it.attrs, &it.fields);
                (it.ident.to_string(), Some(&it.generics))
            } else if let Item::Enum(it) = &item {
                shape.add_options(&it.ident.to_string(), &it.attrs);
                // The codec reads these as further variants of `Command` and `Found`.
                let owner = it.ident.to_string().replace("Former", "");
                shape.add_variants(&owner, &it.variants);
                (it.ident.to_string(), Some(&it.generics))
            } else if let Item::Type(it) = &item {
                shape.visit_type(&it.ty);
                (it.ident.to_string(), Some(&it.generics))
            } else if let Item::Macro(it) = &item
                && it.mac.path.is_ident("commands")
            {
                let table = commands.parse2(it.mac.tokens.clone()).expect("the table parses");
                shape.add_variants("Command", &table);
                ("Command".to_owned(), None)
            } else {
                continue;
            };
            for parameter in generics.into_iter().flat_map(syn::Generics::type_params) {
                shape.parts.remove(&parameter.ident.to_string());
            }
            shapes.entry(name).or_insert(shape);
        }
        // The remaining types are the numbers that `number!` defines.
        for (_, name) in &file.types {
            shapes.entry(name.clone()).or_default();
        }
    }
    shapes
}

/// Returns the names of these types, and of every type within them.
fn stored_names(shapes: &BTreeMap<String, Shape>, roots: &[&str]) -> Names {
    let (mut names, mut open) = (Names::new(), roots.to_vec());
    let mut seen: BTreeSet<&str> = FOREIGN.split_whitespace().collect();
    let mut unknown = Vec::new();
    while let Some(name) = open.pop() {
        if seen.insert(name) {
            let Some(shape) = shapes.get(name) else {
                unknown.push(format!("`{name}` is neither a type of the ledger nor in `FOREIGN`"));
                continue;
            };
            for (owner, own) in shape.names.clone() {
                names.entry(owner).or_default().extend(own);
            }
            open.extend(shape.parts.iter().map(String::as_str));
        }
    }
    assert_none(unknown);
    names
}

/// Compares the list with the code's names.
fn differences(list: &str, stored: &Names) -> Vec<String> {
    let (mut listed, mut faults) = (BTreeMap::<&str, Vec<&str>>::new(), Vec::new());
    for (owner, names) in list.lines().filter(|it| !it.starts_with('#')).flat_map(split_line) {
        let required =
            names.iter().find(|it| it.starts_with(char::is_lowercase) && !it.ends_with('?'));
        if let Some(field) = required.filter(|_| listed.contains_key(owner)) {
            faults.push(format!("old data lacks `{owner}.{field}`: give it `#[serde(default)]`"));
        }
        listed.entry(owner).or_default().extend(names);
    }
    for (owner, names) in &listed {
        let today = stored.get(*owner).map_or(&[][..], Vec::as_slice);
        let lost: Vec<_> =
            names.iter().filter(|name| !today.iter().any(|it| it == *name)).collect();
        if !lost.is_empty() {
            faults.push(format!(
                "stored data has {lost:?} in `{owner}`: keep each name with `#[serde(rename)]`, \
                 and each `?` optional. If only the type is renamed, change that in {LIST}"
            ));
        }
    }
    for (owner, names) in stored {
        let known = listed.get(owner.as_str()).map_or(&[][..], Vec::as_slice);
        let new = names.iter().map(String::as_str).filter(|name| !known.contains(name));
        let new = new.collect::<Vec<_>>().join(" ");
        if !new.is_empty() {
            faults.push(format!("add to the open version in {LIST}: {owner}: {new}"));
        }
    }
    faults
}

pub(super) fn split_line(line: &str) -> Option<(&str, Vec<&str>)> {
    line.split_once(": ").map(|(owner, names)| (owner, names.split(' ').collect()))
}

/// Returns the names in all tagged values of the ledger.
pub(super) fn tagged_names() -> Names {
    let mut files = sources(&["src/ledger/"]);
    files.sort_by_key(|file| file.is_in(&[POSITIONAL]));
    let roots: Vec<&str> = ROOTS.iter().flat_map(|(_, types)| *types).copied().collect();
    stored_names(&shapes(files), &roots)
}

#[test]
fn every_tagged_name_is_listed_and_every_listed_name_is_kept() {
    assert_none(differences(&read(LIST), &tagged_names()));
}

#[test]
fn changed_name_is_noticed() {
    let count = |list: &str, filter: &str| {
        let code = format!("enum Query {{ All, Units {{ only: Vec<Filter> }} }} {filter}");
        let shapes = shapes([&Source::new("src/ledger/a.rs", &code)]);
        let list = format!("Query: All Units\nQuery::Units: only\nFilter: row?\n{list}");
        differences(&list, &stored_names(&shapes, &["Query"])).len()
    };
    assert_eq!(count("", "struct Filter { row: Option<u8> }"), 0);
    assert_eq!(count("", "struct Filter { #[serde(rename = \"row\")] line: Option<u8> }"), 0);
    assert_eq!(count("", "struct Filter { line: Option<u8> }"), 2);
    assert_eq!(count("", "struct Filter { row: u8 }"), 2);
    assert_eq!(count("", "struct Filter { #[serde(skip)] row: Option<u8> }"), 1);
    assert_eq!(
        count("", "#[serde(rename_all = \"UPPERCASE\")] struct Filter { row: Option<u8> }"),
        1
    );
    let grown = "struct Filter { row: Option<u8>, seat: u8 }";
    assert_eq!(count("", grown), 1);
    assert_eq!(count("Filter: seat", grown), 1);
    assert_eq!(count("Filter: seat?", &format!("#[serde(default)] {grown}")), 0);
}

fn unlisted_codecs(file: &Source) -> Vec<String> {
    if ROOTS.iter().any(|(path, _)| file.path == format!("src/ledger/{path}")) {
        return Vec::new();
    }
    let advice = "names become stored data here: add the file and its types to `ROOTS`";
    CODECS.iter().flat_map(|path| file.uses(path)).map(|it| file.fault(it.at, advice)).collect()
}

#[test]
fn only_listed_files_store_tagged_values() {
    enforce(unlisted_codecs, &["src/"]);
}

#[test]
fn unlisted_file_that_stores_a_tagged_value_is_noticed() {
    let code = "fn f() { tagged::encode(&shelf, out) }";
    finds(unlisted_codecs, "src/ledger/shop/draw/mod.rs", code, 1);
    finds(unlisted_codecs, "src/ledger/holds/bucket/pages.rs", code, 0);
}
