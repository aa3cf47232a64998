//! Runs one backup job: takes streams from the nodes until a base is stored, or for ever.

mod uploads;

use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use holdfast_client::api::Timestamp;
use holdfast_ledger::UnixMs;
use holdfast_server::backup::{BackupFrame, BackupMark};
use holdfast_server::clock::WallClock;
use holdfast_server::offline::backup::{
    BackupFileError, BackupJob, BackupKeys, BackupStore, BackupWriter, FileFault, StoredFile,
};
use holdfast_server::routing::uuid_hex;
use holdfast_server::runtime::{self, Instant, now, sleep};
use indicatif::ProgressBar;
use parking_lot::Mutex;
use rustix::fs::fsync;
use rustix::io::Errno;
use serde_json::json;

use super::nodes::{BackupNodes, FrameStream, StreamQuery, is_too_old};
use super::{coverage, require_volumes};
use crate::output::format::{counted, listed, size};
use crate::output::{Console, progress, stdout};
use crate::serve::stop_signal;
use crate::{CliError, GlobalArgs};

/// The pause before a following job asks the nodes again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// A following job looks for a better node after this many marks without a shard's leader.
const UNCONFIRMED_MARKS_MAX: u32 = 5;
/// The time between two deletions by a following job. Each lists the whole directory.
const DELETION_INTERVAL: Duration = Duration::from_secs(600);

const CHAIN_LOST: &str = "a base or a log that a restore needs is gone or cut";
const LOG_GONE: &str = "the nodes' logs no longer reach the last file; making a new base";

/// The steps that read or write a whole base run on another thread.
type SharedWriter = Arc<Mutex<BackupWriter>>;

/// Counts the marks in a row for which a stream's node has lacked a leader.
#[derive(Default)]
struct LeaderWatch(u32);

impl LeaderWatch {
    /// Returns the reason to leave this node, once there is one.
    fn see(&mut self, frame: &BackupFrame) -> Option<String> {
        let BackupFrame::Mark(mark) = frame else { return None };
        self.0 = if mark.unconfirmed.is_empty() { 0 } else { self.0 + 1 };
        (self.0 == UNCONFIRMED_MARKS_MAX).then(|| lack_of_leaders(mark))
    }
}

pub(super) struct BackupRun {
    nodes: BackupNodes,
    console: Console,
    job: BackupJob,
    keep_ms: Option<u64>,
    deleted_at: Option<Instant>,
    bar: ProgressBar,
}

enum StreamEnd {
    /// The base of a job that does not follow is stored.
    Stored(Box<StoredFile>),
    Broken(String),
    /// Earlier files are gone, so the log is of no use without a new base.
    ChainLost,
}

impl BackupRun {
    pub(super) fn new(
        global: GlobalArgs,
        job: BackupJob,
        keep_ms: Option<u64>,
    ) -> Result<BackupRun, CliError> {
        let console = global.console();
        let nodes = BackupNodes::new(global)?;
        Ok(BackupRun { nodes, console, job, keep_ms, deleted_at: None, bar: ProgressBar::hidden() })
    }

    fn open_writer(&self, store: &BackupStore) -> Result<BackupWriter, CliError> {
        let writer = BackupWriter::open(store, self.job)?;
        if writer.has_new_keys() {
            self.note(
                "the earlier files are plain or have other keys, and stay so. Give every job the \
                 same --encrypt-to, and try the new key with `holdfast backup verify`",
            );
        } else if store.bucket.is_some() && !store.keys.encrypts() {
            self.note("without --encrypt-to, a reader of the bucket sees every buyer");
        }
        if self.job != BackupJob::Base {
            self.nodes.learn_members();
        }
        Ok(writer)
    }

    pub(super) async fn write_directory(
        mut self,
        dir: &Path,
        keys: BackupKeys,
    ) -> Result<(), CliError> {
        let writer = self.open_writer(&BackupStore { keys, ..BackupStore::local(dir) })?;
        let writer = Arc::new(Mutex::new(writer));
        let done = tokio::select! {
            biased;
            Ok(_) = stop_signal() => None,
            done = self.take_streams(&writer, dir) => Some(done),
        };
        self.bar.finish_and_clear();
        let last = writer.lock().finish();
        if let Some(done) = done {
            return done;
        }
        if let Some(file) = last?
            && !self.announce_if_restorable(&writer, &file)?
        {
            return Err(CliError::file(dir, format!("{CHAIN_LOST}: take a new base")));
        }
        match self.job {
            BackupJob::Follow(_) => Ok(()),
            BackupJob::Base => {
                Err(CliError::Unavailable("interrupted: no file was written".into()))
            }
        }
    }

    async fn take_streams(&mut self, writer: &SharedWriter, dir: &Path) -> Result<(), CliError> {
        let follows = self.job != BackupJob::Base;
        let mut streams = 0;
        loop {
            self.bar = progress::spinner("asking the nodes");
            let mut stream = match self.open(writer, follows).await {
                Err(CliError::Refused(problem)) if problem.slug == "backup-gap" => {
                    return Err(other_cluster(writer.lock().cluster_id(), dir));
                }
                Err(CliError::Unavailable(cause)) if follows && streams > 0 => {
                    self.note(&format!("{cause}; still trying"));
                    sleep(RETRY_PAUSE).await;
                    continue;
                }
                stream => stream?,
            };
            streams += 1;
            let cause = match self.store(&mut stream, writer).await {
                Ok(StreamEnd::Stored(file)) => return self.conclude(writer, &file).await,
                Ok(StreamEnd::Broken(cause)) => cause,
                Err(error) if error.fault == FileFault::Absent && !follows => {
                    return Err(error.into());
                }
                Ok(StreamEnd::ChainLost)
                | Err(BackupFileError { fault: FileFault::Absent, .. }) => {
                    drop(stream);
                    sleep(RETRY_PAUSE).await;
                    writer.lock().start_over()?;
                    self.note(&format!("{}: {CHAIN_LOST}; making a new base", dir.display()));
                    continue;
                }
                Err(error) if error.fault == FileFault::Full => {
                    drop(stream);
                    self.make_room(writer, &error)?;
                    // No node has failed.
                    streams -= usize::from(!follows);
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            if !follows && streams >= self.nodes.count() {
                return Err(CliError::Unavailable(format!("no file was written: {cause}")));
            }
            self.note(&format!("{cause}; asking the nodes again"));
            self.nodes.avoid(&stream);
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Opens a stream that continues the files if the job follows, or else begins with a base.
    async fn open(&self, writer: &SharedWriter, follows: bool) -> Result<FrameStream, CliError> {
        let mut query =
            StreamQuery { cluster_id: writer.lock().cluster_id(), after: None, follows };
        let resume_point = || writer.lock().resume_point().filter(|_| follows).map(<[_]>::to_vec);
        while let Some(after) = resume_point() {
            if query.after.replace(after.clone()).is_some_and(|tried| tried == after) {
                self.note(LOG_GONE);
                break;
            }
            match self.nodes.open(&query).await {
                // Another job may have stored a newer base.
                Err(CliError::Refused(problem)) if is_too_old(&problem) => {
                    writer.lock().refresh()?;
                }
                stream => return stream,
            }
        }
        self.nodes.open(&StreamQuery { after: None, ..query }).await
    }

    /// Stores a stream, and at its end the log that it leaves unfinished.
    async fn store(
        &mut self,
        stream: &mut FrameStream,
        writer: &SharedWriter,
    ) -> Result<StreamEnd, BackupFileError> {
        let end = self.copy(stream, writer).await?;
        let last = writer.lock().finish()?;
        match last {
            Some(file) if !self.announce_if_restorable(writer, &file)? => Ok(StreamEnd::ChainLost),
            Some(_) | None => Ok(end),
        }
    }

    async fn copy(
        &mut self,
        stream: &mut FrameStream,
        writer: &SharedWriter,
    ) -> Result<StreamEnd, BackupFileError> {
        let mut leaders = LeaderWatch::default();
        loop {
            let frame = match stream.next_frame().await {
                Ok(frame) => frame,
                Err(cause) => return Ok(StreamEnd::Broken(cause)),
            };
            self.show(&frame, stream);
            if let Some(file) = self.push(&frame, stream, writer).await? {
                if self.job == BackupJob::Base {
                    return Ok(StreamEnd::Stored(Box::new(file)));
                }
                if !self.announce_if_restorable(writer, &file)? {
                    return Ok(StreamEnd::ChainLost);
                }
                if let Err(failure) = stream.receive_during(self.delete_old(writer)).await {
                    self.note(&failure.to_string());
                }
            }
            if let Some(cause) = leaders.see(&frame) {
                return Ok(StreamEnd::Broken(cause));
            }
        }
    }

    async fn push(
        &mut self,
        frame: &BackupFrame,
        stream: &mut FrameStream,
        writer: &SharedWriter,
    ) -> Result<Option<StoredFile>, BackupFileError> {
        let BackupFrame::End(end) = frame else { return writer.lock().push(frame) };
        self.bar = progress::spinner("storing the base");
        if self.job == BackupJob::Base {
            return writer.lock().push(frame);
        }
        let end = BackupFrame::End(end.clone());
        let writer = Arc::clone(writer);
        stream.receive_during(on_thread(move || writer.lock().push(&end))).await
    }

    pub(super) async fn write_stdout(mut self, keys: &BackupKeys) -> Result<(), CliError> {
        if !keys.encrypts() {
            stdout::keep_private("every buyer and the cluster's key")?;
        }
        self.bar = progress::spinner("asking the nodes");
        let mut stream = self.nodes.open(&StreamQuery::default()).await?;
        let incomplete =
            |cause| CliError::Unavailable(format!("the output is incomplete: {cause}"));
        let unwritten = |error| CliError::file(Path::new("stdout"), error);
        let encrypted = keys.encrypts().then(|| keys.encrypt_stream(std::io::stdout()));
        let mut encrypted = encrypted.transpose().map_err(unwritten)?;
        let mut cluster_id = [0; 16];
        let end = loop {
            let frame = stream.next_frame().await.map_err(incomplete)?;
            self.show(&frame, &stream);
            let bytes = frame.encode().map_err(|error| incomplete(error.to_string()))?;
            let written = match &mut encrypted {
                Some(encrypted) => encrypted.write_all(&bytes),
                None => std::io::stdout().write_all(&bytes),
            };
            written.and_then(|()| std::io::stdout().flush()).map_err(unwritten)?;
            if let BackupFrame::Head(head) = &frame {
                cluster_id = head.cluster_id;
            } else if let BackupFrame::End(end) = frame {
                break end;
            }
        };
        encrypted.map(|it| it.finish()?.flush()).transpose().map_err(unwritten)?;
        // Only a file can be synced. The reader of a pipe answers for the rest.
        if let Some(error) = fsync(std::io::stdout()).err().filter(|it| *it != Errno::INVAL) {
            return Err(CliError::file(Path::new("stdout"), error));
        }
        self.bar.finish_and_clear();
        self.console.message(&format!("{} with {}", size(stream.received_bytes()), coverage(&end)));
        if stdout::is_discarded() {
            self.note("stdout keeps nothing, so the nodes do not count this as a backup");
            return Ok(());
        }
        self.report(cluster_id, &end).await
    }

    fn show(&mut self, frame: &BackupFrame, stream: &FrameStream) {
        if let BackupFrame::Head(head) = frame {
            self.bar = match head.after {
                None => progress::bytes(head.page_bytes, "base"),
                Some(_) => progress::spinner("following the log"),
            };
        } else if let BackupFrame::Mark(mark) = frame {
            if self.bar.length().is_some() {
                self.bar = progress::spinner("");
            }
            self.bar.set_message(format!("following the log at {}", Timestamp(mark.to.0)));
        } else if let Some(length) = self.bar.length() {
            // The log after the pages has no known size.
            self.bar.set_length(length.max(stream.received_bytes()));
            self.bar.set_position(stream.received_bytes());
        }
    }

    /// Announces a stored file, unless it continues files that are gone. Returns whether it has.
    fn announce_if_restorable(
        &self,
        writer: &SharedWriter,
        file: &StoredFile,
    ) -> Result<bool, BackupFileError> {
        let is_restorable = writer.lock().check_chain()?;
        if is_restorable {
            self.announce(writer.lock().cluster_id(), file);
        }
        Ok(is_restorable)
    }

    /// Prints a stored file. A following job also tells the nodes, without waiting for them.
    fn announce(&self, cluster_id: Option<[u8; 16]>, file: &StoredFile) {
        let StoredFile { path, is_base, bytes, end } = file;
        let value = json!({
            "file": path.display().to_string(),
            "kind": if *is_base { "base" } else { "log" },
            "bytes": bytes,
            "cluster_id": cluster_id.as_ref().map(uuid_hex),
            "from": end.from.map(|from| Timestamp(from.0)),
            "to": Timestamp(end.to.0),
            "unconfirmed_shards": end.unconfirmed,
            "missing_volumes": end.missing.count,
        });
        let text = || format!("{}: {} with {}", path.display(), size(*bytes), coverage(end));
        self.bar.suspend(|| self.console.report(&value, text));
        if let (BackupJob::Follow(_), Err(lack)) = (self.job, require_volumes(&end.missing)) {
            self.note(&lack.to_string());
        }
        if let (BackupJob::Follow(every), Some(id), Some(from)) = (self.job, cluster_id, end.from) {
            drop(runtime::spawn(self.nodes.report(id, from, Some(every))));
        }
    }

    async fn conclude(&mut self, writer: &SharedWriter, file: &StoredFile) -> Result<(), CliError> {
        self.bar.finish_and_clear();
        let cluster_id = writer.lock().cluster_id();
        self.announce(cluster_id, file);
        self.report(cluster_id.unwrap_or_default(), &file.end).await?;
        self.bar = progress::spinner("checking the base that replaces older files");
        self.delete_old(writer).await
    }

    /// Tells the nodes of a stored base. Fails if the base may lack acknowledged changes.
    async fn report(&self, cluster_id: [u8; 16], end: &BackupMark) -> Result<(), CliError> {
        if let Some(from) = end.from
            && !self.nodes.report(cluster_id, from, None).await
        {
            self.note("no node could be told of this backup, so their metric shows an older one");
        }
        let whole = require_volumes(&end.missing);
        if end.unconfirmed.is_empty() {
            return whole;
        }
        whole.unwrap_or_else(|lack| self.note(&lack.to_string()));
        Err(CliError::Attention(format!(
            "the backup is written, but {}. It may lack later changes: run `holdfast status`, and \
             back up again",
            lack_of_leaders(end)
        )))
    }

    async fn delete_old(&mut self, writer: &SharedWriter) -> Result<(), CliError> {
        let is_due = self.deleted_at.is_none_or(|at| now() >= at + DELETION_INTERVAL);
        let Some(since) = self.kept_since().filter(|_| is_due) else { return Ok(()) };
        self.deleted_at = Some(now());
        let writer = Arc::clone(writer);
        let delete = move || writer.lock().refresh()?.delete_older(since);
        // A signal must not make a job whose only base is stored look interrupted.
        let deleted = if self.job == BackupJob::Base { delete() } else { on_thread(delete).await };
        self.report_deletion(deleted, since)
    }

    fn report_deletion(
        &self,
        deleted: Result<usize, BackupFileError>,
        since: UnixMs,
    ) -> Result<(), CliError> {
        let deleted = deleted.map_err(|error| {
            CliError::Attention(format!("the backup is written, but old files remain: {error}"))
        })?;
        self.announce_deleted(deleted, since);
        Ok(())
    }

    /// Deletes the expired files of a full disk. Fails if there are none.
    fn make_room(&self, writer: &SharedWriter, full: &BackupFileError) -> Result<(), CliError> {
        let Some(since) = self.kept_since() else {
            return Err(CliError::Usage(format!("{full}: free some space, or pass --keep")));
        };
        let deleted = writer.lock().refresh()?.make_room(since)?;
        let damaged = writer.lock().refresh()?.damaged_bases();
        damaged.iter().for_each(|damage| self.note(&damage.to_string()));
        if deleted == 0 && !damaged.is_empty() {
            return Err(CliError::Usage(format!(
                "{full}, and a damaged base cannot replace older files. Move {} away or enlarge \
                 the disk, and back up again",
                listed(damaged.iter().map(|damage| damage.path.display()))
            )));
        }
        if deleted == 0 {
            return Err(CliError::Usage(format!(
                "{full}, and a restore within the span of --keep needs every file. The last whole \
                 base always stays, so the disk needs room for two: enlarge it, or shorten --keep"
            )));
        }
        self.note("the disk is full; making room and trying again");
        self.announce_deleted(deleted, since);
        Ok(())
    }

    /// Returns the earliest time to which a restore must stay possible, if `--keep` limits that.
    fn kept_since(&self) -> Option<UnixMs> {
        Some(UnixMs(WallClock::system().now().0.saturating_sub(self.keep_ms?)))
    }

    fn announce_deleted(&self, count: usize, since: UnixMs) {
        if count > 0 {
            let text =
                format!("deleted {} from before {}", counted(count, "file"), Timestamp(since.0));
            self.bar.suspend(|| self.console.message(&text));
        }
    }

    fn note(&self, text: &str) {
        self.bar.suspend(|| self.console.message(&format!("note: {text}")));
    }
}

/// As [`runtime::blocking`], for work without which the job cannot go on.
async fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    runtime::blocking(work).await.expect("a thread starts, and the work never panics")
}

fn lack_of_leaders(mark: &BackupMark) -> String {
    format!("the node could not reach a leader of these shards: {}", listed(&mark.unconfirmed))
}

fn other_cluster(own: Option<[u8; 16]>, dir: &Path) -> CliError {
    let own = uuid_hex(&own.unwrap_or_default());
    let cause = format!(
        "its files are of cluster {own}, and the node belongs to another. Nothing was written. \
         Give each cluster a directory or prefix of its own; a restored cluster is a new one"
    );
    CliError::file(dir, cause)
}
