//! Lists, reads, creates and deletes the objects of an S3 bucket. `rusty-s3` signs the requests.

mod settings;
mod transport;
mod upload;
mod xml;

use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use holdfast_server::offline::backup::{FileFault, ObjectContent, RemoteFiles};
use indicatif::ProgressBar;
use rusty_s3::actions::ListObjectsV2;

pub(super) use self::settings::BucketUrl;
use self::transport::{S3Transport, signed};
use crate::CliError;
use crate::output::Console;

#[derive(Debug)]
pub(super) struct S3Bucket {
    address: rusty_s3::Bucket,
    transport: S3Transport,
    /// Whether the service has answered `If-None-Match` with 501.
    lacks_conditions: AtomicBool,
    is_interrupted: AtomicBool,
}

impl S3Bucket {
    /// Checks the variables, and sends nothing yet. `bar` shows the progress of uploads.
    pub(super) fn connect(
        url: &BucketUrl,
        console: Console,
        bar: ProgressBar,
    ) -> Result<Self, CliError> {
        let invalid = |cause| CliError::file(&url.path(), cause);
        let address = settings::credentials().and_then(|_| url.locate()).map_err(invalid)?;
        let origin = address.base_url().origin().ascii_serialization();
        let transport = S3Transport::new(origin, console, bar).map_err(invalid)?;
        Ok(S3Bucket {
            address,
            transport,
            lacks_conditions: AtomicBool::new(false),
            is_interrupted: AtomicBool::new(false),
        })
    }

    /// Makes a multipart upload stop after its present part, and delete its parts.
    pub(super) fn interrupt(&self) {
        self.is_interrupted.store(true, Ordering::Relaxed);
    }
}

/// Returns the part of a URL after `s3://BUCKET/`.
fn key_of(url: &Path) -> &str {
    url.to_str().and_then(|url| url.splitn(4, '/').nth(3)).unwrap_or_default()
}

impl RemoteFiles for S3Bucket {
    fn list(&self, dir: &Path, most: usize) -> Result<Vec<String>, FileFault> {
        let prefix = format!("{}/", key_of(dir)).trim_start_matches('/').to_owned();
        let mut names = Vec::new();
        let mut token = None::<String>;
        loop {
            let response = self.transport.send(&|credentials| {
                let mut action = self.address.list_objects_v2(credentials);
                action.with_prefix(prefix.as_str());
                action.with_delimiter("/");
                if let Some(token) = token.as_deref() {
                    action.with_continuation_token(token);
                }
                signed(action, &[], &Bytes::new())
            })?;
            let page =
                ListObjectsV2::parse_response(&self.transport.accept("list", response)?.xml());
            let page = page.map_err(|error| self.transport.not_s3(error))?;
            let folders = page.common_prefixes.iter().map(|folder| &folder.prefix);
            let keys = page.contents.iter().map(|object| &object.key).chain(folders);
            // Services differ in how they encode the prefix, so only the last segment is read.
            let keys = keys.filter(|key| **key != prefix);
            names.extend(
                keys.filter_map(|key| key.split_inclusive('/').next_back()).map(String::from),
            );
            // Even an empty page may have a successor.
            match page.next_continuation_token.filter(|_| names.len() < most) {
                None => return Ok(names),
                next if next == token => return Err(self.transport.not_s3("a page repeats")),
                next => token = next,
            }
        }
    }

    fn read(&self, path: &Path, range: Range<u64>) -> Result<(Bytes, u64), FileFault> {
        let headers = [("range", format!("bytes={}-{}", range.start, range.end - 1))];
        let response = self.transport.send(&|credentials| {
            signed(self.address.get_object(credentials, key_of(path)), &headers, &Bytes::new())
        })?;
        let response = match (response.status, response.code()) {
            (404, "NoSuchKey") => return Err(FileFault::Absent),
            (416, _) => return Ok((Bytes::new(), range.start)),
            _ => self.transport.accept("read", response)?,
        };
        let received = response.body.len() as u64;
        let size = match response.header("content-range") {
            Some(text) => text.rsplit('/').next().and_then(|size| size.parse::<u64>().ok()),
            None => Some(received),
        };
        let size = size.filter(|size| range.start + received == range.end.min(*size));
        Ok((response.body, size.ok_or_else(|| self.transport.not_s3("it sends another range"))?))
    }

    fn create(
        &self,
        path: &Path,
        bytes: u64,
        content: ObjectContent<'_>,
    ) -> Result<Option<u64>, FileFault> {
        upload::ObjectUpload::new(self, path, bytes).run(content)
    }

    fn delete(&self, path: &Path) -> Result<(), FileFault> {
        let response = self.transport.send(&|credentials| {
            signed(self.address.delete_object(credentials, key_of(path)), &[], &Bytes::new())
        })?;
        if response.code() == "NoSuchKey" {
            return Ok(());
        }
        self.transport.accept("delete", response).map(drop)
    }
}
