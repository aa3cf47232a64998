//! The planted bugs: the hooks in the product, and the patches beside the ladder.

use std::path::Path;
use std::{fmt, fs, io};

use holdfast_ledger::planted::{Fault, VARIABLE};

use crate::{ROOT, patch, switches};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Bug {
    pub(crate) name: &'static str,
    /// The numbers of the broken laws, and a description.
    pub(crate) rule: &'static str,
    /// The text of the patch; `None` for a hook.
    pub(crate) patch: Option<&'static str>,
}

impl Bug {
    /// Returns the environment variable that enables the bug if it holds the bug's name.
    pub(crate) fn variable(self) -> &'static str {
        if self.patch.is_some() { switches::VARIABLE } else { VARIABLE }
    }
}

impl fmt::Display for Bug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// Returns the hooks in the order of their table, and then the patches by name.
pub(crate) fn all() -> Result<Vec<Bug>, String> {
    let hooks = Fault::ALL.iter().map(|it| Bug { name: it.name(), rule: it.rule(), patch: None });
    let patches = patches().map_err(|error| format!("{}: {error}", patch::FOLDER))?;
    Ok(hooks.chain(patches).collect())
}

fn patches() -> io::Result<Vec<Bug>> {
    let mut bugs = Vec::new();
    for entry in fs::read_dir(Path::new(ROOT).join(patch::FOLDER))? {
        let entry = entry?;
        if let Some(name) = entry.file_name().to_string_lossy().strip_suffix(".patch") {
            let text: &str = fs::read_to_string(entry.path())?.leak();
            let rule = text.lines().next().unwrap_or_default();
            bugs.push(Bug { name: name.to_owned().leak(), rule, patch: Some(text) });
        }
    }
    bugs.sort_by_key(|bug| bug.name);
    Ok(bugs)
}
