//! Only a backup can be in a bucket. In any other path, a URL would name a folder such as `s3:`,
//! and the command would succeed although its files never left the machine.

use std::any::TypeId;
use std::fs::Permissions;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use clap::Command;
use clap::builder::{OsStringValueParser, PathBufValueParser, TypedValueParser};
use tempfile::TempDir;

use crate::CliError;

/// Names that storage tools write before a colon without slashes, as in `s3:bucket/folder`.
const STORAGE_SCHEMES: [&str; 9] =
    ["azure", "b2", "gcs", "gs", "rclone", "rest", "s3", "sftp", "swift"];

/// Creates a directory that only its owner can read. Dropping it removes it.
pub(super) fn temporary_dir(prefix: &str) -> Result<TempDir, CliError> {
    let made = tempfile::Builder::new()
        .prefix(prefix)
        .permissions(Permissions::from_mode(0o700))
        .tempdir();
    made.map_err(|e| CliError::Usage(format!("{e}: set TMPDIR to a writable directory")))
}

/// Makes every path argument of a command and its subcommands refuse a remote address. Only the
/// global `--token-file` may be empty.
pub(super) fn refuse_remote(command: Command) -> Command {
    let local = |path: PathBuf| require_local(&path).map(|()| path);
    command.mut_subcommands(refuse_remote).mut_args(|argument| {
        if argument.is_global_set() && argument.get_id() == "token_file" {
            let path = OsStringValueParser::new().map(PathBuf::from);
            return argument.value_parser(path.try_map(local));
        }
        if argument.get_value_parser().type_id() != TypeId::of::<PathBuf>() {
            return argument;
        }
        argument.value_parser(PathBufValueParser::new().try_map(local))
    })
}

/// Refuses a path that its writer has probably meant as something else, and says why.
pub(super) fn require_local(path: &Path) -> Result<(), &'static str> {
    let text = path.to_string_lossy();
    let first = text.split('/').next().unwrap_or_default();
    if first == "~" && !Path::new(first).exists() {
        return Err("the shell has not replaced `~` here: write the whole path");
    }
    let Some((before, after)) = first.split_once(':') else { return Ok(()) };
    let is_storage = STORAGE_SCHEMES.iter().any(|scheme| before.eq_ignore_ascii_case(scheme));
    let is_login = before.contains('@') && !after.starts_with(|it: char| it.is_ascii_digit());
    // These forms are refused even if they exist: earlier builds made such folders by mistake.
    let is_address = is_storage || is_login || after.is_empty() && first != text;
    if is_address || !is_time(before, after) && !Path::new(first).exists() {
        return Err("this is a URL or a remote address, and this argument takes only local \
            files. Name a local path, and copy the files with a tool such as rclone. If you mean a \
            local path of this name, write ./ before it");
    }
    Ok(())
}

/// Returns whether the colon between two texts separates hours and minutes, and follows no host.
fn is_time(before: &str, after: &str) -> bool {
    let stem = before.trim_end_matches(|it: char| it.is_ascii_digit());
    let has_hour = match before.len() - stem.len() {
        0 => false,
        1 => !stem.ends_with(char::is_lowercase),
        _ => true,
    };
    let has_minute = after.bytes().take_while(u8::is_ascii_digit).count() == 2 && after < "6";
    let host = before.rsplit('@').next().unwrap_or_default();
    let is_ipv6 = host.starts_with('[') && after.contains("]:");
    has_hour && has_minute && !is_ipv6 && host.parse::<Ipv4Addr>().is_err()
}

#[cfg(test)]
mod tests {
    use clap::error::ErrorKind;

    use super::*;

    #[test]
    fn remote_addresses_are_refused_and_local_names_with_a_colon_are_not() {
        let remote = "s3://bucket/x S3://bucket gs://b https://example.com/a.csv file:///backup \
            s3:/bucket s3:bucket/x nas:/backup ann@nas:backup sftp:ann@nas:/backup ~/backup";
        for path in remote.split_whitespace() {
            assert!(require_local(Path::new(path)).is_err(), "{path}");
        }
        let local = "backup - /s3:/bucket ./s3://bucket/x a/s3://b 2026-12-27T10:00/backup \
            stock@10:30.csv s3 ~backup ./~";
        for path in local.split_whitespace() {
            assert_eq!(require_local(Path::new(path)), Ok(()), "{path}");
        }
    }

    /// An argument that holds a path in another type than `PathBuf` would escape the rule.
    #[test]
    fn every_argument_that_names_a_file_or_directory_refuses_a_url() {
        let (mut open, mut paths) = (vec![crate::command()], 0);
        while let Some(command) = open.pop() {
            for argument in command.get_arguments() {
                let names = argument.get_value_names().unwrap_or_default();
                let is_path = argument.get_value_parser().type_id() == TypeId::of::<PathBuf>()
                    || names.iter().any(|it| ["DIR", "FILE", "PATH"].contains(&it.as_str()));
                if is_path {
                    let value =
                        clap::Arg::new("it").value_parser(argument.get_value_parser().clone());
                    let parsed =
                        Command::new("x").arg(value).try_get_matches_from(["x", "s3://b/x"]);
                    let (verb, kind) = (command.get_name(), parsed.err().map(|it| it.kind()));
                    assert_eq!(kind, Some(ErrorKind::ValueValidation), "{verb} {argument:?}");
                    paths += 1;
                }
            }
            open.extend(command.get_subcommands().cloned());
        }
        assert!(paths >= 24, "only {paths} arguments were tried");
    }
}
