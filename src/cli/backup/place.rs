//! The arguments that say where a backup is, and which keys it has.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use clap::builder::{PathBufValueParser, TypedValueParser};
use holdfast_server::offline::backup::{BackupKeys, BackupStore};
use indicatif::ProgressBar;

use super::bucket::{BucketUrl, S3Bucket};
use crate::json::read_input;
use crate::output::Console;
use crate::{CliError, paths};

#[derive(Debug, Clone)]
pub(super) enum BackupPlace {
    Local(PathBuf),
    Bucket(BucketUrl),
}

impl BackupPlace {
    pub(super) fn parser() -> impl TypedValueParser<Value = BackupPlace> {
        PathBufValueParser::new().try_map(|path| {
            match path.to_str().and_then(|text| text.split_once("://")) {
                Some(("s3" | "S3", rest)) => BucketUrl::read(rest).map(BackupPlace::Bucket),
                _ if path.starts_with("~") => {
                    paths::require_local(&path).map(|()| Self::Local(path))
                }
                _ if paths::require_local(&path).is_ok() => Ok(BackupPlace::Local(path)),
                _ => Err(
                    "a backup is at a local path or at s3://BUCKET/PREFIX. For a service other \
                          than AWS, also set AWS_ENDPOINT_URL. If you mean a local path of this \
                          name, write ./ before it",
                ),
            }
        })
    }
}

/// A backup that a command reads.
#[derive(Debug, Args)]
pub(crate) struct BackupSourceArgs {
    /// A directory or s3://BUCKET/PREFIX that `holdfast backup` has written, or one base.
    #[arg(value_name = "BACKUP", value_parser = BackupPlace::parser())]
    place: BackupPlace,
    /// A file from `age-keygen` with the private key of an encrypted backup (repeatable).
    #[arg(long, short, value_name = "FILE")]
    identity: Vec<PathBuf>,
}

impl BackupSourceArgs {
    pub(crate) fn store(&self, console: Console) -> Result<BackupStore, CliError> {
        let mut keys = BackupKeys::default();
        for file in &self.identity {
            if file.to_string_lossy().contains("AGE-SECRET-KEY") {
                return Err(CliError::Usage("--identity takes a file, not the key itself".into()));
            }
            keys.add_identities(&read_input(file)?).map_err(|cause| CliError::file(file, cause))?;
        }
        Ok(match &self.place {
            BackupPlace::Local(path) => BackupStore { keys, ..BackupStore::local(path) },
            BackupPlace::Bucket(url) => {
                let bucket = S3Bucket::connect(url, console, ProgressBar::hidden())?;
                BackupStore { path: url.path(), bucket: Some(Arc::new(bucket)), keys }
            }
        })
    }
}

/// Reads the values of `--encrypt-to`. An error never repeats one, which may be a private key.
pub(super) fn public_keys(texts: &[String]) -> Result<BackupKeys, CliError> {
    let keys: Result<_, &str> = texts.iter().map(|text| text.parse()).collect();
    let keys = keys.map_err(str::to_owned).and_then(BackupKeys::encrypting_to);
    keys.map_err(|cause| CliError::Usage(format!("--encrypt-to: {cause}")))
}
