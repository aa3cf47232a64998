//! `holdfast backup`: copies a running cluster into files, and checks those files.

mod bucket;
mod job;
mod nodes;
mod place;
mod verify;

use std::io::IsTerminal;
use std::path::Path;
use std::time::Duration;

use clap::{Args, Subcommand};
use holdfast_client::api::Timestamp;
use holdfast_server::backup::{BackupMark, EVERY_MS_MAX, EVERY_MS_MIN, MissingVolumes};
use holdfast_server::offline::backup::{BackupFileError, BackupJob, FileFault};

use self::job::BackupRun;
use self::place::BackupPlace;
pub(super) use self::place::BackupSourceArgs;
use self::verify::VerifyArgs;
pub(super) use self::verify::replay;
use super::{CliError, GlobalArgs, parse};

#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "Examples:
  holdfast backup --to /backup --keep 7d
  holdfast backup --to s3://bucket/shop --follow --encrypt-to age1...
  holdfast backup --to - > holdfast.base
  holdfast backup verify /backup --max-age 26h

Sales go on meanwhile. The first node of --url that can serve sends the whole cluster, so name a
follower first. If tokens are required, pass one for all tenants with the scope `backup`.
The files contain every buyer and the cluster's signing key, so only their owner can read them.

A bucket needs --encrypt-to or --unencrypted; AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or
AWS_PROFILE; AWS_REGION; and AWS_ENDPOINT_URL for a service other than AWS. With a bucket or
--encrypt-to, each file first waits in TMPDIR, by default /var/tmp.

Exits 4 if the file is written, but the node could not reach the leader of every shard, or no
node had a copy of a volume of history."
)]
pub(super) struct BackupArgs {
    #[command(subcommand)]
    verb: Option<BackupVerb>,
    /// A directory, which is created if necessary, or s3://BUCKET/PREFIX, or - for stdout.
    #[arg(long, value_name = "PLACE", required = true, value_parser = BackupPlace::parser())]
    to: Option<BackupPlace>,
    /// Encrypt the files to this public key from `age-keygen`. Up to 8, separated by commas.
    #[arg(long, value_name = "KEY", value_delimiter = ',')]
    encrypt_to: Vec<String>,
    /// Write to a bucket without a key, although its readers get every buyer and the signing key.
    #[arg(long, conflicts_with = "encrypt_to")]
    unencrypted: bool,
    /// Keep copying the log until interrupted, through failures of nodes. Continues the directory's
    /// newest file, or begins with a base.
    #[arg(long, short)]
    follow: bool,
    /// With --follow, the time between two files, from 1s to 1h.
    #[arg(long, requires = "follow")]
    #[arg(value_name = "SPAN", default_value = "10s", value_parser = period)]
    every: Duration,
    /// Afterwards, and when the disk is full, delete the files that no restore to a time within
    /// this span needs, such as 7d.
    #[arg(long, value_name = "SPAN", value_parser = parse::span_ms)]
    keep: Option<u64>,
}

#[derive(Debug, Subcommand)]
enum BackupVerb {
    /// Check that a backup is whole and restores; exits 1 if it does not, or is too old.
    Verify(VerifyArgs),
}

fn period(text: &str) -> Result<Duration, &'static str> {
    let ms = parse::span_ms(text).ok().filter(|ms| (EVERY_MS_MIN..=EVERY_MS_MAX).contains(ms));
    ms.map(Duration::from_millis).ok_or("must be from 1s to 1h, with its unit, like 10s")
}

impl From<BackupFileError> for CliError {
    fn from(error: BackupFileError) -> CliError {
        if matches!(error.fault, FileFault::Locked | FileFault::Unreachable(_)) {
            return CliError::Unavailable(error.to_string());
        }
        if error.fault == FileFault::Full {
            return CliError::Usage(format!("{error}: free some space"));
        }
        CliError::Usage(error.to_string())
    }
}

impl BackupArgs {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        if let Some(BackupVerb::Verify(verify)) = self.verb {
            return verify.run(global.console());
        }
        let keys = place::public_keys(&self.encrypt_to)?;
        let job = if self.follow { BackupJob::Follow(self.every) } else { BackupJob::Base };
        match self.to.expect("the command line has a verb or --to") {
            BackupPlace::Bucket(_) if !keys.encrypts() && !self.unencrypted => {
                let cause = "a backup has every buyer and the cluster's signing key, and a bucket \
                             may have other readers. Pass --encrypt-to with a key from \
                             `age-keygen`, or --unencrypted";
                return Err(CliError::Usage(cause.to_owned()));
            }
            BackupPlace::Bucket(url) => {
                let run = BackupRun::new(global, job, self.keep)?;
                return Box::pin(run.write_bucket(&url, keys)).await;
            }
            BackupPlace::Local(dir) if dir != Path::new("-") => {
                return BackupRun::new(global, job, self.keep)?.write_directory(&dir, keys).await;
            }
            BackupPlace::Local(_) => {}
        }
        if self.follow || self.keep.is_some() || global.json {
            let cause =
                "--to - writes one base and nothing else: leave out --follow, --keep and --json";
            return Err(CliError::Usage(cause.to_owned()));
        }
        if std::io::stdout().is_terminal() {
            let cause = "a backup is binary: send stdout to a file or a pipe, or pass --to DIR";
            return Err(CliError::Usage(cause.to_owned()));
        }
        BackupRun::new(global, BackupJob::Base, None)?.write_stdout(&keys).await
    }
}

/// Ends a command with exit code 4 if the newest base lacks a part of the history.
fn require_volumes(missing: &MissingVolumes) -> Result<(), CliError> {
    if missing.is_empty() {
        return Ok(());
    }
    Err(CliError::Attention(format!(
        "the newest base restores, but its history lacks {missing}: no node gave a good copy. It \
         therefore replaces no older file. Start any stopped node, or run `holdfast history \
         restore BACKUP --to DATA_DIR` on one, and back up again. If no copy is left anywhere, \
         `holdfast history give-up` forgets those sales"
    )))
}

/// Describes what the state at a mark is sure to have.
pub(super) fn coverage(mark: &BackupMark) -> String {
    match mark.from {
        Some(from) => format!("everything acknowledged before {}", Timestamp(from.0)),
        None => format!(
            "the state of one node at {}, which could not reach every leader and may have lagged",
            Timestamp(mark.to.0)
        ),
    }
}
