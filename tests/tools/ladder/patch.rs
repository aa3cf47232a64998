//! Applies a planted bug's patch in memory. The ladder and tidy share this file.
//!
//! A patch is one line with the broken laws and the bug, and then a unified diff of existing files.
//! Line numbers are ignored: the old lines of each hunk must occur exactly once in their file.

use std::collections::BTreeMap;

/// The folder of the patches. A file's stem is the name of its bug.
pub(crate) const FOLDER: &str = "tests/tools/ladder/patches";

/// Returns the new text of each file that the patch changes. `read` gives a file's old text.
pub(crate) fn apply(
    patch: &str,
    read: impl Fn(&str) -> Option<String>,
) -> Result<BTreeMap<&str, String>, String> {
    let mut files = BTreeMap::new();
    for section in patch.split("\n--- a/").skip(1) {
        let path = section.lines().next().unwrap_or_default();
        let original = read(path).ok_or_else(|| format!("{path} cannot be read"))?;
        // With a line break before every line, only whole lines match.
        let mut text = format!("\n{original}");
        for (hunk, number) in section.split("\n@@").skip(1).zip(1..) {
            let old = side(hunk, '-');
            match text.matches(&old).count() {
                1 => text = text.replace(&old, &side(hunk, '+')),
                count => return Err(format!("hunk {number} matches {count} places in {path}")),
            }
        }
        text.remove(0);
        if text != original {
            files.insert(path, text);
        }
    }
    if files.is_empty() { Err("the patch changes nothing".to_owned()) } else { Ok(files) }
}

/// Returns a hunk's context and its lines with this sign, between line breaks.
fn side(hunk: &str, sign: char) -> String {
    let lines = hunk.lines().skip(1);
    // An editor may have trimmed an empty line of context.
    let kept = lines.filter_map(|it| it.strip_prefix([' ', sign]).or(it.is_empty().then_some("")));
    kept.fold("\n".to_owned(), |text, line| text + line + "\n")
}
