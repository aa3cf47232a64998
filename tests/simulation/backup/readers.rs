//! Two jobs write one directory: one follows the log from node to node, the other takes bases.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use axum::body::Bytes;
use futures_util::future::try_join3;
use holdfast_server::backup::{BackupFrame, BackupMark, FrameDecoder};
use holdfast_server::offline::backup::{BackupFileError, BackupJob, BackupStore, BackupWriter};
use holdfast_server::runtime::{self, now};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::super::call::Ask;
use super::super::plan::NODES;
use super::super::side_sale::pause;
use super::super::world::World;

/// Longer than the interval of a stream's idle frames.
const SILENCE_MAX: Duration = Duration::from_secs(3);

pub(super) struct BackupReaders<'a> {
    world: &'a Arc<World>,
    stop: &'a AtomicBool,
    dir: &'a Path,
    /// The machine that the following job asks.
    followed: AtomicUsize,
    /// Every mark that a writer has taken.
    marks: Mutex<Vec<BackupMark>>,
}

fn unwritten(error: BackupFileError) -> String {
    format!("a stream cannot be stored: {error}")
}

impl<'a> BackupReaders<'a> {
    pub(super) fn new(
        world: &'a Arc<World>,
        stop: &'a AtomicBool,
        dir: &'a Path,
    ) -> BackupReaders<'a> {
        BackupReaders { world, stop, dir, followed: AtomicUsize::new(0), marks: Mutex::default() }
    }

    /// Runs both jobs until the faults end.
    pub(super) async fn run(&self) -> Result<(), String> {
        try_join3(self.follow(), self.take_bases(), self.isolate()).await.map(drop)
    }

    pub(super) fn into_marks(self) -> Vec<BackupMark> {
        self.marks.into_inner()
    }

    /// Continues the files on each node in turn, and begins with a base if no log reaches them.
    async fn follow(&self) -> Result<(), String> {
        let job = BackupJob::Follow(Duration::from_secs(3));
        let (mut writer, mut gaps) =
            (BackupWriter::open(&BackupStore::local(self.dir), job).map_err(unwritten)?, 0);
        for at in (0..NODES).cycle().take_while(|_| !self.stop.load(Relaxed)) {
            self.followed.store(at, Relaxed);
            let after = writer.resume_point().filter(|_| gaps < NODES).map(|indexes| {
                let indexes: Vec<_> = indexes.iter().map(|index| index.0.to_string()).collect();
                format!("&after={}", indexes.join(","))
            });
            let query = format!("follow=true{}", after.as_deref().unwrap_or_default());
            match self.request(at, &query, &mut writer).await? {
                Some(200) => {
                    self.world.ordered("continued stream", after.is_some());
                    gaps = 0;
                    // A long pause lets the nodes purge their logs.
                    pause(self.world, 0..[50, 50, 50, 4_000][self.world.pick(4)]).await;
                }
                Some(410) => {
                    self.world.ordered("purged log", true);
                    gaps += 1;
                    writer.refresh().map_err(unwritten)?;
                }
                _ => pause(self.world, 10..100).await,
            }
        }
        Ok(())
    }

    async fn take_bases(&self) -> Result<(), String> {
        while !self.stop.load(Relaxed) {
            pause(self.world, 500..6_000).await;
            let mut writer = BackupWriter::open(&BackupStore::local(self.dir), BackupJob::Base)
                .map_err(unwritten)?;
            self.request(self.world.pick(NODES), "follow=false", &mut writer).await?;
        }
        Ok(())
    }

    /// Cuts off the followed node for longer than a mark waits for a leader. If it still reaches
    /// one peer, its shards may drift seconds apart.
    async fn isolate(&self) -> Result<(), String> {
        while !self.stop.load(Relaxed) {
            pause(self.world, 2_000..8_000).await;
            let (at, peers) = (self.followed.load(Relaxed), 1 + self.world.pick(NODES - 1));
            let cut = |on| {
                for other in (1..=peers).map(|step| (at + step) % NODES) {
                    self.world.cut_link(at, other, on);
                    self.world.cut_link(other, at, on);
                }
            };
            self.world.trace.say("backup", format!("n{} loses {peers} of its links", at + 1));
            cut(true);
            pause(self.world, 2_000..4_000).await;
            cut(false);
        }
        Ok(())
    }

    /// Asks a node for a stream and stores it. Returns the status, if the node has answered.
    async fn request(
        &self,
        at: usize,
        query: &str,
        writer: &mut BackupWriter,
    ) -> Result<Option<u16>, String> {
        let path = format!("/admin/v1/backup?{query}&current={}", self.world.pick(2) == 0);
        let opened = self.world.open_stream(at, Ask::get(&path)).await;
        let Some((status, pieces)) = opened else { return Ok(None) };
        self.world.trace.say_of(at as u64 + 1, format!("GET {path} → {status}"));
        match status {
            200 => self.copy(pieces, writer).await?,
            410 | 503 => {}
            _ => return Err(format!("a backup is refused: {status} to {path}")),
        }
        writer.finish().map_err(unwritten)?;
        Ok(Some(status))
    }

    /// Stores frames until the stream ends or falls silent, and for a few seconds at most.
    async fn copy(
        &self,
        mut pieces: mpsc::Receiver<Bytes>,
        writer: &mut BackupWriter,
    ) -> Result<(), String> {
        let world = self.world;
        let until = now() + Duration::from_millis(world.draw(1_000..10_000));
        let mut decoder = FrameDecoder::default();
        while now() < until
            && let Ok(Some(piece)) = runtime::timeout(SILENCE_MAX, pieces.recv()).await
        {
            decoder.push(&piece);
            while let Some(frame) = decoder.next_frame().map_err(|it| format!("a frame {it}"))? {
                if let Some(file) = writer.push(&frame).map_err(unwritten)? {
                    world.ordered("base", file.is_base);
                }
                if let BackupFrame::Mark(mark) | BackupFrame::End(mark) = frame {
                    world.trace.say("backup", describe(&mark));
                    self.marks.lock().push(mark);
                } else if let BackupFrame::Failure(reason) = frame {
                    world.trace.say("backup", reason);
                }
            }
            pause(world, 0..40).await;
        }
        Ok(())
    }
}

pub(super) fn describe(mark: &BackupMark) -> String {
    let (from, to) = (mark.from.map(|from| from.0), mark.to.0);
    let indexes: Vec<_> = mark.indexes().iter().map(|index| index.0).collect();
    format!("the mark {indexes:?} from {from:?} to {to}, unconfirmed {:?}", mark.unconfirmed)
}
