//! A value that is encoded by position names no field, so the layout of its type is stored data.
//! `tests/formats/positional-layouts.txt` lists the layouts of all such types.
//!
//! A sample of bytes would notice a change only in the variants and options that it happens to
//! have. The list covers all of them, and the samples in `tests/formats` cover the codecs.

use std::collections::{BTreeMap, BTreeSet};

use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{Attribute, Fields, Item};

use super::boundary::POSITIONAL;
use super::project::{LEDGER, SERVER, read, sources};
use super::tagged::{serde_options, split_line, tagged_names};
use super::{Source, assert_none};

const LIST: &str = "tests/formats/positional-layouts.txt";
/// The folder whose types are read from JSON.
const HTTP: &str = "src/server/http/";
/// The prefix that keeps an old form apart from the engine's type of the same name.
const OLD: &str = "positional::";

/// The fields of each struct and variant as `name:Type`, and the variants of each enum, in order.
type Layouts = BTreeMap<String, Vec<String>>;

/// One type's layouts, and the types that its fields encode by position.
#[derive(Default)]
struct PositionalType {
    layouts: Layouts,
    parts: BTreeSet<String>,
}

impl Visit<'_> for PositionalType {
    fn visit_type_path(&mut self, path: &syn::TypePath) {
        let Some(last) = path.path.segments.last().filter(|it| it.ident != "Tagged") else {
            return;
        };
        self.parts.insert(last.ident.to_string());
        visit::visit_type_path(self, path);
    }
}

impl PositionalType {
    fn add_fields(&mut self, owner: String, fields: &Fields) {
        let is_written = |field: &&syn::Field| !serde_options(&field.attrs).contains_key("skip");
        for (at, field) in fields.iter().filter(is_written).enumerate() {
            // A codec of its own writes the field as another type.
            if !serde_options(&field.attrs).contains_key("with") {
                self.visit_type(&field.ty);
            }
            let name = field.ident.as_ref().map_or(at.to_string(), ToString::to_string);
            let text = field.ty.span().source_text().expect("the file was parsed from text");
            let member = format!("{name}:{}", String::from_iter(text.split_whitespace()));
            self.layouts.entry(owner.clone()).or_default().push(member);
        }
    }

    fn add_variants(&mut self, owner: &str, of: &syn::ItemEnum) {
        for variant in &of.variants {
            self.add_fields(format!("{owner}::{}", variant.ident), &variant.fields);
            self.layouts.entry(owner.to_owned()).or_default().push(variant.ident.to_string());
        }
    }
}

/// Returns whether serde reads a type by its derived code. With `remote`, a codec stands between.
fn is_read_as_derived(attributes: &[Attribute]) -> bool {
    let derives = |it: &Attribute| {
        let list = it.meta.require_list();
        it.path().is_ident("derive")
            && list.is_ok_and(|list| list.tokens.to_string().contains("Deserialize"))
    };
    attributes.iter().any(derives) && !serde_options(attributes).contains_key("remote")
}

fn types_of<'a>(files: impl IntoIterator<Item = &'a Source>) -> BTreeMap<String, PositionalType> {
    let mut types = BTreeMap::new();
    for file in files.into_iter().filter(|file| !file.is_test) {
        let prefix = if file.is_in(&[POSITIONAL]) { OLD } else { "" };
        for item in syn::parse_file(&file.text).expect("the file parses").items {
            let mut found = PositionalType::default();
            let name = if let Item::Struct(it) = &item
                && is_read_as_derived(&it.attrs)
            {
                found.add_fields(format!("{prefix}{}", it.ident), &it.fields);
                &it.ident
            } else if let Item::Enum(it) = &item
                && is_read_as_derived(&it.attrs)
            {
                found.add_variants(&format!("{prefix}{}", it.ident), it);
                &it.ident
            } else {
                continue;
            };
            types.insert(format!("{prefix}{name}"), found);
        }
    }
    types
}

/// Returns the layouts of the types that are not `tagged`, and of every type within them.
fn stored_layouts(
    mut types: BTreeMap<String, PositionalType>,
    tagged: &BTreeSet<String>,
) -> Layouts {
    let old_names = BTreeSet::from_iter(types.keys().filter(|it| it.starts_with(OLD)).cloned());
    let mut open = Vec::from_iter(types.keys().filter(|name| !tagged.contains(*name)).cloned());
    let mut layouts = Layouts::new();
    while let Some(name) = open.pop() {
        let Some(found) = types.remove(&name) else { continue };
        layouts.extend(found.layouts);
        for part in found.parts {
            let old = format!("{OLD}{part}");
            open.push(if name.starts_with(OLD) && old_names.contains(&old) { old } else { part });
        }
    }
    layouts
}

/// Compares the list with the code's layouts. An enum may gain variants at its end.
fn differences(list: &str, stored: &Layouts) -> Vec<String> {
    let lines = list.lines().filter(|line| !line.starts_with('#'));
    let listed = BTreeMap::from_iter(lines.filter_map(split_line));
    let mut faults = Vec::new();
    for (owner, members) in &listed {
        let today = stored.get(*owner).map_or(&[][..], Vec::as_slice);
        let is_enum = members.iter().all(|member| !member.contains(':'));
        let kept = if is_enum { &today[..today.len().min(members.len())] } else { today };
        if kept != *members {
            faults.push(format!(
                "stored data has `{owner}` as {members:?}, and the code as {today:?}: keep the \
                 layout. If only a name has changed, change that in {LIST}"
            ));
        } else if today.len() > members.len() {
            faults.push(format!("add the new variants in {LIST}: {owner}: {}", today.join(" ")));
        }
    }
    for (owner, members) in stored.iter().filter(|(it, _)| !listed.contains_key(it.as_str())) {
        faults.push(format!("add to {LIST}: {owner}: {}", members.join(" ")));
    }
    faults
}

#[test]
fn every_positional_layout_is_listed_and_every_listed_layout_is_kept() {
    let mut files = sources(&[LEDGER, SERVER]);
    files.retain(|file| !file.is_in(&[HTTP]));
    let former = ["FormerCommand", "FormerFound"].map(|name| format!("{OLD}{name}"));
    let tagged = tagged_names().into_keys().chain(former).collect();
    assert_none(differences(&read(LIST), &stored_layouts(types_of(files), &tagged)));
}

#[test]
fn changed_layout_is_noticed() {
    let count = |step: &str, release: &str| {
        let code = format!(
            "#[derive(Deserialize)] enum Step {{ {step} }} \
             #[derive(Deserialize)] struct Release {{ {release} }} \
             #[derive(Deserialize)] struct Limits {{ items: u8 }}"
        );
        let types = types_of([&Source::new("src/ledger/a.rs", &code)]);
        let tagged = ["Release", "Limits"].map(str::to_owned).into();
        let list = "Step: Wait End\nStep::End: 0:Release 1:Tagged<Limits>\nRelease: at:u64 by:u64";
        differences(list, &stored_layouts(types, &tagged)).len()
    };
    let step = "Wait, End(Release, Tagged<Limits>)";
    let release = "at: u64, by: u64";
    assert_eq!(count(step, release), 0);
    assert_eq!(count(step, "at: u64, by: u64, #[serde(skip)] cached: u8"), 0);
    assert_eq!(count(step, "at: u64, by: u64, note: Option<u8>"), 1);
    assert_eq!(count(step, "by: u64, at: u64"), 1);
    assert_eq!(count(step, "at: u32, by: u64"), 1);
    assert_eq!(count("End(Release, Tagged<Limits>), Wait", release), 1);
    assert_eq!(count("Wait, End(Release, Tagged<Limits>), Later", release), 1);
}
