//! Completes the commands that messages advise, so that they work when pasted.
//!
//! A pasted command inherits the environment, but not the flags of the command that advised it.
//! Without them it would call the default URL, in plain HTTP and without a token. Nodes write much
//! of the advice and cannot know those flags, so they are added when a text is printed for people.
//!
//! In a message, a command ends at a backtick, at punctuation, at two spaces or with its line.

use std::ops::Range;
use std::path::Path;
use std::sync::LazyLock;

use clap::parser::ValueSource;
use clap::{ArgMatches, Command, CommandFactory};
use parking_lot::Mutex;

use super::advice::shell_quote;
use crate::CommandLine;

const PROGRAM: &str = "holdfast ";
const ENDS: [&str; 9] = ["`", "\n", ";", ")", " (", ", ", ". ", ".\n", "  "];
/// The verbs that call no cluster, or create another than their flags name.
const UNCONNECTED: [&str; 6] = ["serve", "demo", "tls", "restore", "recover", "regroup"];
/// The flags that take the place of `--url`.
const ADDRESSES: [&str; 2] = ["--nodes", "--data-dir"];

static GRAMMAR: LazyLock<Command> = LazyLock::new(CommandLine::command);
/// The flags to pass on, with their values.
static FLAGS: Mutex<Vec<(&str, String)>> = Mutex::new(Vec::new());

/// Remembers the flags of this command line that say how to reach the cluster.
pub(crate) fn remember(matches: &ArgMatches) {
    let is_connected = matches.subcommand_name().is_some_and(|verb| !UNCONNECTED.contains(&verb));
    let typed = |(id, flag)| {
        matches.value_source(id).filter(|it| is_connected && *it == ValueSource::CommandLine)?;
        let value = Vec::from_iter(matches.get_raw(id)?.map(|it| it.to_string_lossy())).join(",");
        // A pipe, as in `<(pass show token)`, ends with this process.
        let is_pipe = ["/dev", "/proc"].iter().any(|dir| Path::new(&value).starts_with(dir))
            && !Path::new(&value).is_file();
        Some((flag, if is_pipe { "FILE".to_owned() } else { value }))
    };
    let flags =
        [("url", "--url"), ("ca", "--ca"), ("token_file", "--token-file"), ("tenant", "--tenant")];
    *FLAGS.lock() = flags.into_iter().filter_map(typed).collect();
}

/// Directs all further advice to `url`, because the nodes of `--url` could not carry it out.
pub(crate) fn direct_to(url: String) {
    let mut flags = FLAGS.lock();
    flags.retain(|(flag, _)| *flag != "--url");
    flags.insert(0, ("--url", url));
}

/// Adds the remembered flags to each command in a text that lacks them.
pub(crate) fn complete(text: &str) -> String {
    with_flags(text, &FLAGS.lock())
}

fn with_flags(text: &str, flags: &[(&str, String)]) -> String {
    let mut completed = text.to_owned();
    if flags.is_empty() {
        return completed;
    }
    for span in spans(text).into_iter().rev() {
        let words = Vec::from_iter(text[span.clone()].split(' ').skip(1));
        let has = |flag: &str| {
            words.iter().any(|word| *word == flag || (flag == "--url" && ADDRESSES.contains(word)))
        };
        if calls_cluster(&words) {
            let missing = flags.iter().filter(|(flag, _)| !has(flag));
            let added = missing.map(|(flag, value)| format!(" {flag} {}", shell_quote(value)));
            completed.insert_str(span.end, &String::from_iter(added));
        }
    }
    completed
}

/// Returns the byte ranges of the commands in a text.
pub(super) fn spans(text: &str) -> Vec<Range<usize>> {
    let mut found: Vec<Range<usize>> = Vec::new();
    for (start, _) in text.match_indices(PROGRAM) {
        let end = start + length(&text[start..]);
        let is_apart = text[..start].chars().next_back().is_none_or(|it| " \n`(".contains(it))
            && found.last().is_none_or(|last| last.end <= start);
        let verb = text[start..end].split(' ').nth(1).unwrap_or_default();
        if is_apart && (verb == "--url" || GRAMMAR.find_subcommand(verb).is_some()) {
            found.push(start..end);
        }
    }
    found
}

/// Returns the length of the command with which a text begins.
fn length(text: &str) -> usize {
    let mut is_quoted = false;
    for (at, character) in text.char_indices() {
        let (before, rest) = text.split_at(at);
        if character == '\'' && (is_quoted || !before.ends_with('\\')) {
            is_quoted = !is_quoted;
        } else if !is_quoted && (rest == "." || ENDS.iter().any(|end| rest.starts_with(end))) {
            return at;
        }
    }
    text.len()
}

/// Returns whether the words call a cluster. The mere name of a verb or of a flag does not.
fn calls_cluster(words: &[&str]) -> bool {
    let mut command = &*GRAMMAR;
    let mut rest = words;
    if let ["--url", _, after @ ..] = rest {
        rest = after;
    }
    // `doctor` passes flags on to its advice, but needs none itself.
    if rest.first().is_none_or(|verb| UNCONNECTED.contains(verb) || *verb == "doctor") {
        return false;
    }
    while let Some(inner) = rest.first().and_then(|word| command.find_subcommand(word)) {
        command = inner;
        rest = &rest[1..];
    }
    let last_flag = rest.last().and_then(|word| word.strip_prefix("--"));
    let lacks_argument = command.get_arguments().any(|argument| match argument.get_long() {
        Some(flag) if Some(flag) == last_flag => argument.get_action().takes_values(),
        Some(_) => argument.is_required_set() && rest.is_empty(),
        None => argument.is_required_set() && rest.first().is_none_or(|it| it.starts_with("--")),
    });
    !lacks_argument && !command.is_subcommand_required_set() && last_flag != Some("help")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advised_commands_get_the_flags_that_they_lack_and_other_text_stays() {
        let flags = [("--url", "https://n1:1".to_owned()), ("--ca", "my ca.pem".to_owned())];
        // `@` marks the place of `--url`, and `+` that of `--ca`.
        for marked in [
            "then: holdfast reopen --machines URL,URL@+",
            "holdfast reopen --webhooks@+. Otherwise: holdfast webhook list@+; see the manual",
            "check `holdfast status@+`, or run holdfast audit@+.",
            "holdfast access require@+ (docs/operating/access.md)",
            r"holdfast item adjust 'it'\''s, holdfast audit' --delta 2@+   # größer",
            "(holdfast audit --url https://n2:1+)\nholdfast --url https://n2:1 node replace 3+",
            "holdfast cluster init --nodes URL,URL,URL+",
            "use `holdfast hold`, `holdfast item adjust --delta` or `holdfast hold list --buyer`",
            "see `holdfast backup --help`, `holdfast doctor DIR` and `holdfast serve --dev`",
            "journalctl -u holdfast -n 50; this holdfast reads 8; /srv/holdfast status; holdfast ",
        ] {
            let expected = marked.replace('@', " --url https://n1:1");
            let expected = expected.replace('+', " --ca 'my ca.pem'");
            assert_eq!(with_flags(&marked.replace(['@', '+'], ""), &flags), expected);
            assert_eq!(with_flags(&expected, &flags), expected);
        }
    }
}
