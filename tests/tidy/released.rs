//! An engine type that `compat` exports says so at its definition, and no other type does.
//!
//! A `#[non_exhaustive]` type can grow and has no mark. Neither have the old formats, whose whole
//! module is fixed. A member that is public only for our other crates is hidden, or the next pin
//! would promise it.

use std::collections::{BTreeMap, BTreeSet};

use syn::visit::{self, Visit};

use super::boundary::FROZEN;
use super::project::{COMPAT, LEDGER, SERVER, sources, texts};
use super::{Source, assert_none};

/// The line directly above the type's name.
const MARK: &str = "// Released: its public shape is fixed.";

/// The names that `pub use` takes from the engine, each with the names under which it is released.
/// A type name has one meaning in the engine.
#[derive(Default)]
struct Exports(BTreeMap<String, Vec<String>>);

impl Exports {
    fn of(files: &[&Source]) -> Exports {
        let mut exports = Exports::default();
        for file in files {
            exports.visit_file(&syn::parse_file(&file.text).expect("the file parses"));
        }
        exports
    }
}

impl Visit<'_> for Exports {
    fn visit_item_use(&mut self, item: &syn::ItemUse) {
        if matches!(item.vis, syn::Visibility::Public(_)) {
            self.visit_use_tree(&item.tree);
        }
    }

    fn visit_use_path(&mut self, path: &syn::UsePath) {
        if !["self", "super", "compat", "frozen"].iter().any(|it| path.ident == it) {
            visit::visit_use_path(self, path);
        }
    }

    fn visit_use_name(&mut self, name: &syn::UseName) {
        self.0.entry(name.ident.to_string()).or_default().push(name.ident.to_string());
    }

    fn visit_use_rename(&mut self, name: &syn::UseRename) {
        self.0.entry(name.ident.to_string()).or_default().push(name.rename.to_string());
    }
}

/// Returns a file's types by line, with those that the body of a `macro_rules!` names.
fn definitions(file: &Source) -> BTreeMap<usize, &String> {
    let names = file.tokens.names.iter().filter(|it| it.before == "struct" || it.before == "enum");
    let named = names.filter(|it| file.is_shipped(it.at)).map(|it| (it.at.line, &it.segments[0]));
    file.types.iter().map(|(at, name)| (at.line, name)).chain(named).collect()
}

fn wrong_marks(file: &Source, exports: &Exports) -> Vec<String> {
    let lines: Vec<&str> = file.text.lines().map(str::trim).collect();
    let mut marks: BTreeSet<usize> = (1..=lines.len()).filter(|n| lines[n - 1] == MARK).collect();
    let mut faults = Vec::new();
    let is_engine = file.is_in(&[LEDGER, SERVER])
        && !file.is_in(&[FROZEN])
        && !file.is_in(COMPAT)
        && !file.is_test;
    for (number, name) in definitions(file) {
        if !is_engine || !exports.0.contains_key(name) {
            continue;
        }
        let mut head = lines[..number - 1].iter().rev().take_while(|it| it.starts_with(['#', '/']));
        if !head.any(|line| *line == "#[non_exhaustive]") && !marks.remove(&(number - 1)) {
            faults
                .push(format!("{}:{number}: `{name}` is released: put `{MARK}` above", file.path));
        }
    }
    let advice = "the next line defines no type that `compat` fixes: remove the mark";
    faults.extend(marks.iter().map(|line| format!("{}:{line}: {advice}", file.path)));
    faults
}

#[test]
fn exactly_the_released_types_are_marked() {
    let exports = Exports::of(&sources(COMPAT));
    assert_none(sources(&["src/"]).into_iter().flat_map(|file| wrong_marks(file, &exports)));
}

#[test]
fn missing_or_needless_mark_is_noticed() {
    let compat = "pub mod m { pub use crate::{A, B as C, frozen::D}; } use crate::E;";
    let exports = Exports::of(&[&Source::new("src/server/compat/a.rs", compat)]);
    for (code, is_fixed) in [
        ("@pub struct A;", true),
        ("#[derive(Debug)]\n@pub enum B {}", true),
        ("macro_rules! m { () => {\n@pub struct A; } }", true),
        ("number! {\n@A(u8) }", true),
        ("#[non_exhaustive]\n@pub struct A;", false),
        ("@pub struct C;", false),
        ("@pub struct D;", false),
        ("@pub struct E;", false),
    ] {
        let passes = |mark: &str| {
            let file = Source::new("src/server/a.rs", &code.replace('@', mark));
            wrong_marks(&file, &exports).is_empty()
        };
        assert_eq!((passes(&format!("{MARK}\n")), passes("")), (is_fixed, !is_fixed), "{code}");
    }
}

/// Collects the public members that the documentation shows, each after the name of its type.
#[derive(Default)]
struct Members(Vec<(String, syn::Ident)>);

fn is_hidden(attributes: &[syn::Attribute]) -> bool {
    let hides =
        |list: &syn::MetaList| list.path.is_ident("doc") && list.tokens.to_string() == "hidden";
    attributes.iter().any(|it| it.meta.require_list().is_ok_and(hides))
}

impl Visit<'_> for Members {
    fn visit_item_impl(&mut self, block: &syn::ItemImpl) {
        let syn::Type::Path(owner) = &*block.self_ty else { return };
        let Some(owner) = owner.path.segments.last().filter(|_| !is_hidden(&block.attrs)) else {
            return;
        };
        for item in &block.items {
            if let syn::ImplItem::Fn(syn::ImplItemFn {
                attrs,
                vis,
                sig: syn::Signature { ident, .. },
                ..
            })
            | syn::ImplItem::Const(syn::ImplItemConst { attrs, vis, ident, .. }) = item
                && matches!(vis, syn::Visibility::Public(_))
                && !is_hidden(attrs)
            {
                self.0.push((owner.ident.to_string(), ident.clone()));
            }
        }
    }
}

/// Returns all pairs of neighbouring names in a pin, so also `Type::<'a, T>::member`.
fn pinned_pairs(pin: &str) -> impl Iterator<Item = [&str; 2]> {
    let words = pin.split(|c: char| !c.is_alphanumeric() && c != '_' && c != '\'');
    let names = words.filter(|word| word.len() > 1 && !word.starts_with('\''));
    names.clone().zip(names.skip(1)).map(Into::into)
}

fn unpromised_members(
    file: &Source,
    marked: &Exports,
    pinned: &BTreeSet<[&str; 2]>,
) -> Vec<String> {
    let mut members = Members::default();
    members.visit_file(&syn::parse_file(&file.text).expect("the file parses"));
    let unpinned = members.0.iter().filter(|(owner, member)| {
        let is_pinned = |name: &String| pinned.contains(&[name.as_str(), &member.to_string()]);
        marked.0.get(owner).is_some_and(|names| !names.iter().any(is_pinned))
    });
    let advice = "this would become part of a released type: add `#[doc(hidden)]`";
    unpinned.map(|(_, member)| file.fault(member.span().start(), advice)).collect()
}

#[test]
fn released_types_show_only_released_members() {
    let mut files = sources(&[LEDGER, SERVER]);
    files.retain(|file| !file.is_test && !file.is_in(&[FROZEN]) && !file.is_in(COMPAT));
    let mut marked = BTreeSet::new();
    for file in &files {
        let lines: Vec<&str> = file.text.lines().map(str::trim).collect();
        let names = definitions(file).into_iter().filter(|(number, _)| lines[number - 2] == MARK);
        marked.extend(names.map(|(_, name)| name.as_str()));
    }
    let pins = texts(|path| path.ends_with(".pin"));
    let pinned = pins.iter().flat_map(|(_, text)| pinned_pairs(text)).collect();
    let mut exports = Exports::of(&sources(COMPAT));
    exports.0.retain(|name, _| marked.contains(name.as_str()));
    assert_none(files.iter().flat_map(|file| unpromised_members(file, &exports, &pinned)));
}

#[test]
fn unpromised_member_is_noticed() {
    let marked =
        Exports::of(&[&Source::new("src/server/compat/a.rs", "pub use crate::A as Former;")]);
    let pinned = pinned_pairs("Former::<'a, T>::old(a0); Other::new()").collect();
    for (code, count) in [
        ("impl A { pub fn new() {} pub const NEW: u8 = 1; pub fn old() {} }", 2),
        ("impl A { #[doc(hidden)] pub fn new() {} pub(crate) fn own() {} }", 0),
        ("#[doc(hidden)] impl A { pub fn new() {} } impl B { pub fn new() {} }", 0),
    ] {
        let file = Source::new("src/server/a.rs", code);
        assert_eq!(unpromised_members(&file, &marked, &pinned).len(), count, "{code}");
    }
}
