//! `holdfast completions` and `holdfast man`, both generated from the definition of `--help`.

use std::io;
use std::path::{Path, PathBuf};

use clap::{Args, Command};
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use serde_json::json;

use super::CliError;
use super::output::Console;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  source <(holdfast completions bash)
  holdfast completions fish | source")]
pub(super) struct CompletionsArgs {
    /// The shell.
    shell: Shell,
}

impl CompletionsArgs {
    pub(super) fn run(self, mut command: Command, console: Console) -> Result<(), CliError> {
        // The generator panics on a closed pipe, so it writes to memory.
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut command, "holdfast", &mut script);
        let script = String::from_utf8(script).map_err(io::Error::other)?;
        console.report(&json!({ "script": script }), || script.trim_end().to_owned());
        Ok(())
    }
}

#[derive(Debug, Args)]
#[command(after_help = "Example:
  holdfast man pages && man -l pages/holdfast-item-import.1")]
pub(super) struct ManArgs {
    /// The directory for the pages. It is created if it is missing.
    dir: PathBuf,
}

impl ManArgs {
    pub(super) fn run(self, command: Command, console: Console) -> Result<(), CliError> {
        let mut command = command.disable_help_subcommand(true);
        command.build();
        let pages = std::fs::create_dir_all(&self.dir)
            .and_then(|()| write_pages(&command, &self.dir))
            .map_err(|error| CliError::file(&self.dir, error))?;
        let text = || format!("wrote {pages} pages to {}", self.dir.display());
        console.report(&json!({ "pages": pages }), text);
        Ok(())
    }
}

/// Writes the pages of a command and its subcommands. Returns their number.
fn write_pages(command: &Command, dir: &Path) -> io::Result<usize> {
    let man = Man::new(command.clone().after_help(None::<&str>))
        .source(concat!("holdfast ", env!("CARGO_PKG_VERSION")));
    let mut page = Vec::new();
    man.render(&mut page)?;
    // The generator would join the lines of the examples into one paragraph.
    if let Some(notes) = command.get_after_help() {
        let mut section = Roff::new();
        section.control("SH", ["NOTES"]);
        for line in notes.to_string().lines() {
            section.text([roman(line)]).control("br", []);
        }
        section.to_writer(&mut page)?;
    }
    std::fs::write(dir.join(man.get_filename()), page)?;
    let mut visible = command.get_subcommands().filter(|inner| !inner.is_hide_set());
    visible.try_fold(1, |pages, inner| Ok(pages + write_pages(inner, dir)?))
}
