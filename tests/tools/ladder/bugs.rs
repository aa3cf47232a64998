//! The planted bugs, which are the patches beside the ladder.

use std::path::Path;
use std::{fmt, fs, io};

use crate::{ROOT, patch};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Bug {
    pub(crate) name: &'static str,
    /// The numbers of the broken laws, and a description.
    pub(crate) rule: &'static str,
    pub(crate) patch: &'static str,
}

impl fmt::Display for Bug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// Returns the bugs by name.
pub(crate) fn all() -> Result<Vec<Bug>, String> {
    patches().map_err(|error| format!("{}: {error}", patch::FOLDER))
}

fn patches() -> io::Result<Vec<Bug>> {
    let mut bugs = Vec::new();
    for entry in fs::read_dir(Path::new(ROOT).join(patch::FOLDER))? {
        let entry = entry?;
        if let Some(name) = entry.file_name().to_string_lossy().strip_suffix(".patch") {
            let text: &str = fs::read_to_string(entry.path())?.leak();
            let rule = text.lines().next().unwrap_or_default();
            bugs.push(Bug { name: name.to_owned().leak(), rule, patch: text });
        }
    }
    bugs.sort_by_key(|bug| bug.name);
    Ok(bugs)
}
