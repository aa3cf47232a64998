//! An engine type that `compat` exports says so at its definition, and no other type does.
//!
//! A `#[non_exhaustive]` type can grow and has no mark. Neither have the old formats, whose whole
//! module is fixed.

use std::collections::{BTreeMap, BTreeSet};

use syn::visit::{self, Visit};

use super::boundary::FROZEN;
use super::project::sources;
use super::{Source, assert_none};

/// The line directly above the type's name.
const MARK: &str = "// Released: its public shape is fixed.";

/// The names that `pub use` takes from the engine. A type name has one meaning there.
#[derive(Default)]
struct Exports(BTreeSet<String>);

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
        if !["self", "super", "frozen"].iter().any(|it| path.ident == it) {
            visit::visit_use_path(self, path);
        }
    }

    fn visit_use_name(&mut self, name: &syn::UseName) {
        self.0.insert(name.ident.to_string());
    }

    fn visit_use_rename(&mut self, name: &syn::UseRename) {
        self.0.insert(name.ident.to_string());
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
    let is_engine = file.is_in(&["src/server/"]) && !file.is_in(&[FROZEN]) && !file.is_test;
    for (number, name) in definitions(file) {
        if !is_engine || !exports.0.contains(name) {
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
    let exports = Exports::of(&sources(&["src/compat/"]));
    assert_none(sources(&["src/"]).into_iter().flat_map(|file| wrong_marks(file, &exports)));
}

#[test]
fn missing_or_needless_mark_is_noticed() {
    let compat = "pub mod m { pub use crate::server::{A, B as C, frozen::D}; } use crate::E;";
    let exports = Exports::of(&[&Source::new("src/compat/a.rs", compat)]);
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
