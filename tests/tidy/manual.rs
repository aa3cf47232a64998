//! Every page and heading that a message, an alert or a package names must exist.

use std::fs;

use super::assert_none;
use super::project::{root, texts};
use super::text::anchors;

/// The places whose files reach users.
const SHIPPED: [&str; 6] =
    ["src/", "clients/rust/src/", "config/", "docs/deploy/", "packaging/", "Containerfile"];

/// Returns each `docs/….md` of a text whose page or anchor does not exist.
fn dead_mentions(path: &str, text: &str) -> Vec<String> {
    let ends_link = |c: char| !c.is_ascii_alphanumeric() && !"/._-#".contains(c);
    let is_dead = |link: &&str| {
        let (page, anchor) = link.split_once('#').unwrap_or((link, ""));
        let has_anchor =
            |text: String| anchor.is_empty() || anchors(&text).iter().any(|it| it == anchor);
        page.ends_with(".md") && !fs::read_to_string(root().join(page)).is_ok_and(has_anchor)
    };
    let links =
        text.match_indices("docs/").filter_map(|(at, _)| text[at..].split(ends_link).next());
    let dead = links.map(|link| link.trim_end_matches('.')).filter(is_dead);
    dead.map(|link| format!("{path}: `{link}` leads nowhere")).collect()
}

#[test]
fn product_names_only_pages_and_headings_that_exist() {
    let files = texts(|path| SHIPPED.iter().any(|place| path.starts_with(place)));
    assert_none(files.iter().flat_map(|(path, text)| dead_mentions(path, text)));
}

#[test]
fn dead_mention_is_noticed() {
    let count = |text: &str| dead_mentions("src/a.rs", text).len();
    assert_eq!(count("See docs/gone.md. Or (holdfast/docs/reference/alerts.md#gone)"), 2);
    assert_eq!(count("See docs/reference/alerts.md#node-down. Or `docs/README.md`, /docs/a.js"), 0);
}
