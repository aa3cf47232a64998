//! Generated completions and man pages.

use std::process::Command;

fn output(arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_holdfast")).args(arguments).output();
    let output = output.expect("the binary runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("UTF-8")
}

#[test]
fn completions_know_the_flags_of_nested_verbs() {
    for shell in ["bash", "zsh", "fish"] {
        assert!(output(&["completions", shell]).contains("limit-per-buyer"), "{shell}");
    }
}

#[test]
fn man_pages_keep_each_example_on_its_own_line() {
    let dir = tempfile::tempdir().expect("a directory");
    let pages = dir.path().join("man1");
    output(&["man", &pages.to_string_lossy()]);
    let page = std::fs::read_to_string(pages.join("holdfast-item-import.1")).expect("a page");
    assert!(page.contains("holdfast item import stock.csv\n.br"), "{page}");
}
