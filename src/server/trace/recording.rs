//! Collects the timings of one request while its future runs.
//!
//! The recorder is in a thread-local during each poll, so no function passes it on.

use std::cell::RefCell;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use holdfast_ledger::{CommitPoint, NodeId, ShardId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::runtime::{self, Instant};

/// The most spans below one call. Batches and polling calls could otherwise make thousands.
const SPANS_MAX: usize = 64;

thread_local! {
    static CURRENT: RefCell<Option<Arc<Recorder>>> = const { RefCell::new(None) };
}

/// The kind of a span. Travels between nodes: append only.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum SpanStage {
    /// The round trip to the leader on this other node.
    Hop(NodeId),
    /// The time in the leader's queue.
    Waiting,
    /// The time in which a dry bucket gets stock from the others.
    WaitingForStock,
    /// The time from proposal to answer, with the log entry if the outcome is known.
    Commit(Option<CommitPoint>),
}

/// A span, timed in ns since its recorder began.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct TimedSpan {
    pub(super) stage: SpanStage,
    pub(super) shard: ShardId,
    pub(super) start_ns: u64,
    pub(super) end_ns: u64,
    /// The position of the enclosing hop, if any.
    pub(super) parent: Option<usize>,
}

/// The spans of a finished future.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct SpanTimings {
    pub(super) took_ns: u64,
    pub(super) spans: Vec<TimedSpan>,
}

/// The spans of a request in progress.
#[derive(Debug)]
pub(crate) struct Recorder {
    began: Instant,
    spans: Mutex<Vec<TimedSpan>>,
}

/// Restores the thread's recorder, also after a panic.
struct RestoreRecorder(Option<Arc<Recorder>>);

impl Drop for RestoreRecorder {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

impl Recorder {
    /// Runs `work`, and returns its output with the spans that it recorded.
    pub(crate) async fn record<T>(mut work: BoxFuture<'_, T>) -> (T, SpanTimings) {
        let recorder = Arc::new(Recorder { began: runtime::now(), spans: Mutex::default() });
        let output = std::future::poll_fn(|context| {
            let _restore = RestoreRecorder(CURRENT.replace(Some(Arc::clone(&recorder))));
            work.as_mut().poll(context)
        })
        .await;
        let spans = std::mem::take(&mut *recorder.spans.lock());
        (output, SpanTimings { took_ns: recorder.offset_ns(runtime::now()), spans })
    }

    /// Returns the recorder of the running request, if that is traced.
    pub(crate) fn current() -> Option<Arc<Recorder>> {
        CURRENT.with_borrow(Clone::clone)
    }

    pub(crate) fn span(&self, stage: SpanStage, shard: ShardId, start: Instant, end: Instant) {
        let start_ns = self.offset_ns(start);
        let end_ns = self.offset_ns(end);
        self.push(TimedSpan { stage, shard, start_ns, end_ns, parent: None });
    }

    /// Records a hop that ends now. The leader's spans are centred in it, which assumes that both
    /// directions took equally long.
    pub(crate) fn hop(&self, to: NodeId, shard: ShardId, start: Instant, leader: SpanTimings) {
        let start_ns = self.offset_ns(start);
        let end_ns = self.offset_ns(runtime::now());
        let stage = SpanStage::Hop(to);
        let parent = self.push(TimedSpan { stage, shard, start_ns, end_ns, parent: None });
        let arrival_ns = start_ns + (end_ns - start_ns).saturating_sub(leader.took_ns) / 2;
        let shift = |ns: u64| arrival_ns.saturating_add(ns).min(end_ns);
        for span in leader.spans {
            let start_ns = shift(span.start_ns);
            let end_ns = shift(span.end_ns);
            self.push(TimedSpan { start_ns, end_ns, parent, ..span });
        }
    }

    /// Adds a span if there is room, and returns its position.
    fn push(&self, span: TimedSpan) -> Option<usize> {
        let mut spans = self.spans.lock();
        (spans.len() < SPANS_MAX).then(|| {
            spans.push(span);
            spans.len() - 1
        })
    }

    fn offset_ns(&self, at: Instant) -> u64 {
        u64::try_from((at.max(self.began) - self.began).as_nanos()).unwrap_or(u64::MAX)
    }
}
