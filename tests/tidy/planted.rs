//! The product gains no hook for a planted bug, and every bug's patch still applies.

use super::patch::{FOLDER, apply};
use super::project::{COMPAT, PRODUCT, read, root, sources, texts};
use super::switches::plant;
use super::{Source, assert_none};

/// The calls of `planted` in the product. This number may only fall.
const HOOKS: usize = 135;
const KNOWN_TESTS: &str = "tests/tools/ladder/known.txt";

fn hooks(file: &Source) -> usize {
    let calls = file.uses("planted").filter(|name| name.is_called() && name.before != "fn");
    calls.filter(|name| name.segments.last().is_some_and(|last| last == "planted")).count()
}

#[test]
fn count_of_hooks_does_not_grow() {
    let files = sources(PRODUCT).into_iter().filter(|file| !file.is_in(COMPAT));
    let count: usize = files.map(hooks).sum();
    assert!(count <= HOOKS, "{count} hooks, above {HOOKS}: plant the bug as a patch in {FOLDER}");
    assert_eq!(count, HOOKS, "a hook is gone: lower `HOOKS`");
}

#[test]
fn hook_is_counted() {
    let count = |text| hooks(&Source::new("src/server/a.rs", text));
    assert_eq!(count("fn f() { planted(A) || matches!(planted::planted(b), true) }"), 2);
    assert_eq!(count("use a::planted; fn planted() { planted::confession() }"), 0);
}

#[test]
fn every_patch_applies_and_names_its_laws_and_its_test() {
    let (known, mut faults) = (read(KNOWN_TESTS), Vec::new());
    let patches = texts(|path| path.starts_with(FOLDER) && path.ends_with(".patch"));
    assert!(!patches.is_empty(), "no patch in {FOLDER}");
    for (path, text) in patches {
        let read = |file: &str| std::fs::read_to_string(root().join(file)).ok();
        if let Err(why) = plant([(&*path, &*text)], read) {
            faults.push(format!("{why}; plant the same bug in today's code"));
        }
        if !text.starts_with(|c: char| c.is_ascii_digit()) {
            faults.push(format!("{path}: begin with the broken law, as in `2: the bug`"));
        }
        let mut names = known.lines().filter_map(|line| line.split(' ').next());
        if !names.any(|name| path == format!("{FOLDER}/{name}.patch")) {
            faults.push(format!("{path}: name its test in {KNOWN_TESTS}"));
        }
    }
    assert_none(faults);
}

#[test]
fn patch_applies_only_where_its_whole_lines_occur_once() {
    let patch = "1: a bug\n\n--- a/f\n+++ b/f\n@@ -7,2 +7,2 @@ fn f\n a\n-b\n+c\n";
    let on = |text: &str| apply(patch, |_| Some(text.to_owned())).ok()?.remove("f");
    assert_eq!(on("a\nb\nb\n").as_deref(), Some("a\nc\nb\n"));
    for stale in ["a\nc\n", "aa\nb\n", "a\nbb\n", "a\nb\n\na\nb\n"] {
        assert_eq!(on(stale), None, "{stale:?}");
    }
    assert!(apply(patch, |_| None).is_err());
    assert!(apply("1: a bug\n", |_| None).is_err());
}

#[test]
fn patch_gets_a_switch_only_in_a_body_that_can_have_one() {
    let [two, three] = [2, 3].map(|it| format!("1: a bug\n--- a/f\n+++ b/f\n@@\n-1\n+{it}\n"));
    let on = |head: &str, tail: &str| {
        let text = format!("// \u{e4}\nfn g() {{}}\n{head} {{\n1\n}}{tail}");
        plant([("two", &*two), ("three", &*three)], |_| Some(text.clone())).ok()?.remove("f")
    };
    let planted = on("impl A { fn f(_: impl B) -> u8", "}").expect("an ordinary method");
    assert!(syn::parse_file(&planted).is_ok(), "{planted}");
    let parts = ["fn g() {}", "\"two\"", "{\n2\n} else if", "\"three\"", "{\n3\n} else {\n1\n}"];
    assert!(parts.map(|it| planted.find(it).expect(it)).is_sorted(), "{planted}");
    for (head, tail) in
        [("const fn f() -> u8", ""), ("fn f() -> impl B", ""), ("const F: u8 =", ";")]
    {
        assert_eq!(on(head, tail), None, "{head}");
    }
}
