//! Forbids import cycles between the files of the rooms on a request's path.

use std::collections::{BTreeMap, BTreeSet};

use super::Source;
use super::project::sources;

/// Rooms whose files may not import each other in a cycle.
const LAYERED_ROOMS: [&str; 7] =
    ["duties", "feed", "membership", "routing", "service", "shard", "transfer"];

/// Maps each module to the modules that it imports.
type Imports = BTreeMap<String, BTreeSet<String>>;

/// Collects the imports between the files of one room. A submodule counts as part of its parent.
/// `mod.rs` imports every file, so a name taken from its re-exports always closes a cycle.
fn imports_within(files: &[&Source]) -> Imports {
    let mut imports = Imports::new();
    for file in files {
        let Some((room, [from, ..])) = file.module.split_at_checked(2) else { continue };
        let names = file.imports().filter(|name| file.is_shipped(name.at));
        let targets = names.filter_map(|name| name.segments.strip_prefix(room)?.first().cloned());
        imports.entry(from.clone()).or_default().extend(targets);
    }
    let modules: BTreeSet<String> = imports.keys().cloned().collect();
    for targets in imports.values_mut().filter(|targets| !targets.is_subset(&modules)) {
        targets.insert("mod".to_owned());
    }
    imports.insert("mod".to_owned(), modules);
    imports
}

/// Returns one cycle, as `a -> b -> a`.
fn find_cycle(mut imports: Imports) -> Option<String> {
    let next = |imports: &Imports, from: &String| {
        imports[from].iter().find(|to| *to != from && imports.contains_key(*to)).cloned()
    };
    while let Some(leaf) = imports.keys().find(|from| next(&imports, from).is_none()).cloned() {
        imports.remove(&leaf);
    }
    // Every remaining module imports another, so any walk ends in a cycle.
    let mut path = vec![imports.keys().next()?.clone()];
    loop {
        let to = next(&imports, path.last()?)?;
        if let Some(start) = path.iter().position(|seen| *seen == to) {
            return Some(format!("{} -> {to}", path[start..].join(" -> ")));
        }
        path.push(to);
    }
}

#[test]
fn files_of_layered_rooms_have_no_import_cycle() {
    for room in LAYERED_ROOMS {
        let cycle = find_cycle(imports_within(&sources(&[&format!("src/server/{room}/")])));
        assert_eq!(cycle, None, "in src/server/{room}: move the shared item to a lower file");
    }
}

#[test]
fn cycle_between_files_is_noticed() {
    for (path, text, expected) in [
        ("c.rs", "use super::a::A;", Some("a -> b -> c -> a")),
        ("c.rs", "fn f() { crate::shard::b::g() }", Some("b -> c -> b")),
        ("c/d.rs", "use super::super::{b::B};", Some("b -> c -> b")),
        ("c.rs", "use super::A;", Some("a -> b -> c -> mod -> a")),
        ("c/d.rs", "use super::C;", None),
        ("c.rs", "#[cfg(test)]\nmod tests { use crate::shard::a::A; }", None),
    ] {
        let files = [
            Source::new("src/server/shard/a.rs", "use super::b::B;"),
            Source::new("src/server/shard/b.rs", "use super::c::C;"),
            Source::new(&format!("src/server/shard/{path}"), text),
        ];
        assert_eq!(find_cycle(imports_within(&files.each_ref())).as_deref(), expected, "{text}");
    }
}
