//! Every planted bug's patch still applies, and cites a law.

use super::assert_none;
use super::patch::{FOLDER, apply};
use super::project::{read, root, texts};
use super::switches::plant;

const KNOWN_TESTS: &str = "tests/tools/ladder/known.txt";
const LAWS: &str = "docs/internals/laws.md";

#[test]
fn every_patch_applies_and_names_its_test() {
    let (known, mut faults) = (read(KNOWN_TESTS), Vec::new());
    let patches = texts(|path| path.starts_with(FOLDER) && path.ends_with(".patch"));
    assert!(!patches.is_empty(), "no patch in {FOLDER}");
    for (path, text) in patches {
        let read = |file: &str| std::fs::read_to_string(root().join(file)).ok();
        if let Err(why) = plant([(&*path, &*text)], read) {
            faults.push(format!("{why}; plant the same bug in today's code"));
        }
        let mut names = known.lines().filter_map(|line| line.split(' ').next());
        if !names.any(|name| path == format!("{FOLDER}/{name}.patch")) {
            faults.push(format!("{path}: name its test in {KNOWN_TESTS}"));
        }
    }
    assert_none(faults);
}

#[test]
fn every_bug_cites_a_law_of_the_list() {
    let laws = read(LAWS);
    let patches = texts(|path| path.starts_with(FOLDER) && path.ends_with(".patch"));
    let of_patches = patches.iter().filter_map(|(_, text)| text.lines().next());
    let is_listed = |number: &str| laws.contains(&format!("\n| {number} | **"));
    let cites_laws = |bug: &str| {
        bug.split_once(':').is_some_and(|(numbers, _)| numbers.split(", ").all(is_listed))
    };
    let faulty = of_patches.filter(|bug| !cites_laws(bug));
    assert_none(faulty.map(|bug| format!("`{bug}`: begin with a law of {LAWS}, as in `2: …`")));
}

#[test]
fn every_guarantee_of_the_readme_is_a_law() {
    let (laws, readme) = (read(LAWS), read("README.md"));
    let numbers = readme.lines().filter_map(|line| Some(line.split_once(". **")?.0));
    let guarantees = Vec::from_iter(numbers.filter(|number| number.parse::<u8>().is_ok()));
    assert!(!guarantees.is_empty(), "the README lists no guarantee");
    let missing = guarantees.iter().filter(|number| !laws.contains(&format!("| {number} |\n")));
    assert_none(missing.map(|number| format!("{LAWS}: guarantee {number} has no law")));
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
