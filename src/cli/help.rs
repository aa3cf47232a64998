//! The layout of `--help`: commands grouped by their reader, and the global flags apart.
//!
//! clap has one heading for all commands, so the top page has a template of its own. No command is
//! hidden for it, and man pages and completions therefore list them all.

use clap::Command;

use super::output::width;

const GLOBAL_HEADING: &str = "Global options";
/// The widest line of help, in columns.
pub(super) const WIDTH_MAX: usize = 100;

/// The headings and their commands. A test fails if a command is missing here.
const GROUPS: [(&str, &[&str]); 7] = [
    ("Getting started", &["demo", "serve"]),
    ("Selling", &["order", "hold", "sales", "events", "webhook"]),
    ("Stock", &["item", "unit", "audit", "link"]),
    ("Operating", &["status", "ready", "cluster", "node", "shard", "history", "regroup", "bench"]),
    ("Security", &["token", "access", "tenant", "tls"]),
    ("Backup and recovery", &["backup", "restore", "reopen", "doctor", "recover"]),
    ("Help", &["help", "man", "completions"]),
];

/// Returns the indented commands that sell a first order. Each ends with `flags`.
pub(super) fn first_order(flags: &str) -> String {
    let steps = [
        "item create mug --total 5",
        "order place --buyer ann --reference o1 --line mug=2",
        "order confirm o1",
        "order ship o1",
    ];
    steps.map(|step| format!("  holdfast {step}{flags}")).join("\n")
}

/// Gives the top command its page, and the global flags their heading on every page.
pub(super) fn arrange(command: Command) -> Command {
    let header = *command.get_styles().get_header();
    let mut page = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    let columns = width::of_terminal().unwrap_or(WIDTH_MAX).min(WIDTH_MAX);
    page += &format!("\n{header}A first order, while `holdfast demo` runs:{header:#}\n");
    page += &(first_order("") + "\n");
    for (heading, names) in GROUPS {
        page += &format!("\n{header}{heading}:{header:#}\n");
        page.extend(names.iter().map(|name| entry(&command, name, columns)));
    }
    page += &format!("\n{header}{GLOBAL_HEADING}:{header:#}\n{{options}}{{after-help}}");
    command.help_template(page).mut_args(|flag| match flag.is_global_set() {
        true => flag.help_heading(GLOBAL_HEADING),
        false => flag,
    })
}

/// Formats a command's name and summary.
fn entry(command: &Command, name: &str, columns: usize) -> String {
    // clap adds the command `help` only when it parses.
    let about = command.find_subcommand(name).and_then(Command::get_about);
    let about = about.map_or("Print the help of a command".to_owned(), ToString::to_string);
    let label = format!("  {name:<11}  ");
    let text = width::wrap(&format!("{label}{about}"), label.len(), Some(columns));
    let literal = command.get_styles().get_literal();
    text.replacen(name, &format!("{literal}{name}{literal:#}"), 1) + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_in_one_group() {
        let mut command = crate::command();
        let page = command.render_help().to_string();
        let mut defined = Vec::from_iter(command.get_subcommands().map(Command::get_name));
        let mut grouped = GROUPS.map(|(_, names)| names).concat();
        defined.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, defined);
        for name in defined {
            assert!(page.contains(&format!("\n  {name}  ")), "{name}: {page}");
        }
        assert!(page.contains("--url") && page.contains("Exit codes"), "{page}");
    }

    #[test]
    fn global_flags_follow_a_commands_own_under_their_heading() {
        let line = ["holdfast", "node", "add", "--help"];
        let page = crate::command().try_get_matches_from(line).expect_err("help").to_string();
        let (own, global) = page.split_once("Global options:").expect("the heading");
        assert!(own.contains("--valid-ms") && !own.contains("--timeout-ms"), "{page}");
        assert!(global.contains("--timeout-ms") && !global.contains("--valid-ms"), "{page}");
    }
}
