//! Some code reads every configuration key. A key without an effect misleads operators.

use std::collections::BTreeSet;

use super::project::{read, sources};
use super::{Source, assert_none};

/// Keys that are read through a method of their section: (key, method).
const KEY_METHODS: [(&str, &str); 4] = [
    ("advertise", "advertised"),
    ("probe_port", "probe_listen"),
    ("threads", "thread_count"),
    ("finish_lane_percent", "finish_lane"),
];

fn keys_without_effect(toml: &str, files: &[&Source]) -> Vec<String> {
    let mut members = BTreeSet::new();
    // That folder only declares the keys.
    for file in files.iter().filter(|file| !file.is_in(&["src/server/config/"])) {
        let names =
            file.tokens.names.iter().filter(|it| it.before == "." && file.is_shipped(it.at));
        members.extend(names.map(|name| name.segments[0].as_str()));
    }
    let (mut section, mut faults) = ("", Vec::new());
    for line in toml.lines().filter(|line| !line.starts_with('#')) {
        if let Some(name) = line.strip_prefix('[') {
            section = name.trim_end_matches(']');
        } else if let Some((key, _)) = line.split_once(" = ")
            && !members.contains(key)
            && !KEY_METHODS.iter().any(|(of, method)| *of == key && members.contains(method))
        {
            faults.push(format!("{section}.{key}: no code reads this key; read it or delete it"));
        }
    }
    faults
}

#[test]
fn every_key_of_the_configuration_has_an_effect() {
    assert_none(keys_without_effect(&read("config/holdfast.toml"), &sources(&["src/"])));
}

#[test]
fn key_without_effect_is_noticed() {
    let toml = "# x = 1\n[http]\nlisten = 1\nadvertise = 1\nbatch_max = 1\nthreads = 0\n";
    let files = [
        Source::new("src/server/config/keys.rs", "fn f(c: &C) { c.batch_max }"),
        Source::new("src/server/node.rs", "fn f(c: &C) { c.http.listen; c.http.advertised() }"),
        Source::new("src/cli/lib.rs", "fn f(threads: u8) { threads }"),
    ];
    let faults = keys_without_effect(toml, &files.each_ref());
    assert_eq!(faults.len(), 2, "{faults:?}");
}
