//! Sends fewer, larger appends while a shard is busy.
//!
//! A commit needs only a majority. The voters that acknowledge first therefore get each entry at
//! once, and the others get several entries in one append, with one sync. A commit index waits for
//! the next entry. No message is held longer than [`HOLD_MAX`], so to Raft this is network delay.
//! If a prompt voter stalls, another one overtakes it after that time and takes its place.
//!
//! A follower on which a request waits for an entry asks the leader to end its hold.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use holdfast_ledger::format::codec;
use parking_lot::Mutex;

use super::kind;
use crate::raft::group::Group;
use crate::raft::replica::Replica;
use crate::runtime::{self, Instant};

/// The longest time that an append is held back after the previous one.
const HOLD_MAX: Duration = Duration::from_millis(20);

/// The timeout of a follower's request to end its hold.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// The pacing of one shard's replication streams. Clones share the state.
#[derive(Debug, Clone, Default)]
pub(crate) struct Pacing(Arc<Mutex<PacingState>>);

#[derive(Debug, Default)]
struct PacingState {
    is_busy: bool,
    /// Voters and their acknowledged indexes, highest first. The earlier of two equals leads.
    ranking: Vec<(u64, u64)>,
    /// The streams that were held last, by target.
    held: BTreeMap<u64, Waker>,
    /// The targets whose next append is not held.
    released: BTreeSet<u64>,
}

impl PacingState {
    /// Takes a voter out of the ranking. A held stream may now be needed for a majority.
    fn unrank(&mut self, target: u64) {
        let before = self.ranking.len();
        self.ranking.retain(|(voter, _)| *voter != target);
        if self.ranking.len() < before {
            std::mem::take(&mut self.held).into_values().for_each(Waker::wake);
        }
    }
}

impl Pacing {
    /// Sets whether the shard has so many callers that another entry will follow soon.
    pub(crate) fn set_busy(&self, is_busy: bool) {
        self.0.lock().is_busy = is_busy;
    }

    /// Lets the next append to `target` go at once.
    pub(super) fn release(&self, target: u64) {
        let mut state = self.0.lock();
        state.released.insert(target);
        if let Some(stream) = state.held.remove(&target) {
            stream.wake();
        }
    }

    /// Starts pacing a stream to `target`.
    pub(super) fn stream(&self, target: u64) -> StreamPacer {
        StreamPacer { shard: self.clone(), target, needed: None, held_until: None, timer: None }
    }
}

impl Group {
    /// Asks the leader for its held append whenever a request waits for this replica. Never ends.
    pub(crate) async fn request_held_appends(&self) {
        let own = self.context.options.node;
        loop {
            self.replica.awaited.notified().await;
            let leader = self.leader().filter(|leader| *leader != own);
            if let Some(link) = leader.and_then(|leader| self.control_link(leader))
                && let Ok(body) = codec::encode(&own)
            {
                // After a failure, the hold ends by its timer.
                link.send(kind::RELEASE, body.into(), runtime::now() + RELEASE_TIMEOUT).await.ok();
            }
        }
    }
}

/// Decides when one stream sends.
pub(super) struct StreamPacer {
    shard: Pacing,
    target: u64,
    /// The number of followers that a commit needs, if the target is one that may be left out.
    needed: Option<usize>,
    held_until: Option<Instant>,
    /// May end before `held_until`: re-arming it for every append would cost more.
    timer: Option<BoxFuture<'static, ()>>,
}

impl StreamPacer {
    /// Returns the number of followers in a majority, if the target votes and no change of voters
    /// is under way.
    pub(super) fn followers_needed(&self, replica: &Replica) -> Option<usize> {
        let state = replica.read();
        let [voters] = &state.membership().membership().get_joint_config()[..] else { return None };
        voters.contains(&self.target).then_some(voters.len() / 2)
    }

    /// Records an append. With `needed`, the number of followers in a majority, the next may wait.
    pub(super) fn sent(&mut self, needed: Option<usize>) {
        self.needed = needed;
        let mut state = self.shard.0.lock();
        state.released.remove(&self.target);
        self.held_until = (needed.is_some() && state.is_busy).then(|| runtime::now() + HOLD_MAX);
    }

    /// Records that the target has synced the log up to `index`.
    pub(super) fn acknowledged(&self, index: u64) {
        let mut state = self.shard.0.lock();
        if self.needed.is_none() {
            return state.unrank(self.target);
        }
        let ranking = &mut state.ranking;
        if !ranking.contains(&(self.target, index)) {
            ranking.retain(|(voter, _)| *voter != self.target);
            let rank = ranking.partition_point(|(_, reached)| *reached >= index);
            ranking.insert(rank, (self.target, index));
        }
    }

    /// Returns whether the next append must wait. If so, `cx` is woken when the hold ends.
    pub(super) fn holds(&mut self, has_entries: bool, cx: &mut Context<'_>) -> bool {
        let Some(until) = self.held_until else { return false };
        if has_entries && self.is_prompt() {
            return false;
        }
        let mut state = self.shard.0.lock();
        if state.released.contains(&self.target) {
            return false;
        }
        state.held.insert(self.target, cx.waker().clone());
        drop(state);
        while self.timer.as_mut().is_none_or(|timer| timer.poll_unpin(cx).is_ready()) {
            if runtime::now() >= until {
                self.held_until = None;
                self.timer = None;
                return false;
            }
            self.timer = Some(runtime::sleep_until(until).boxed());
        }
        true
    }

    fn is_prompt(&self) -> bool {
        let state = self.shard.0.lock();
        let rank = state.ranking.iter().take_while(|(voter, _)| *voter != self.target).count();
        !state.is_busy || self.needed.is_none_or(|needed| rank < needed)
    }
}

impl Drop for StreamPacer {
    fn drop(&mut self) {
        let mut state = self.shard.0.lock();
        state.held.remove(&self.target);
        state.unrank(self.target);
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::future::poll_fn;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::task::{Poll, Wake};

    use super::*;
    use crate::raft::fixtures::run;

    /// Returns the streams of a busy shard of five, whose followers acknowledged in this order.
    fn followers() -> (Pacing, Vec<StreamPacer>) {
        let shard = Pacing::default();
        shard.set_busy(true);
        let mut streams: Vec<_> = (2..=5).map(|target| shard.stream(target)).collect();
        for stream in &mut streams {
            stream.sent(Some(2));
            stream.acknowledged(7);
        }
        (shard, streams)
    }

    fn prompt(streams: &[StreamPacer]) -> Vec<u64> {
        streams.iter().filter(|stream| stream.is_prompt()).map(|stream| stream.target).collect()
    }

    #[test]
    fn majority_that_acknowledges_first_gets_entries_at_once() {
        run(async {
            let (shard, mut streams) = followers();
            assert_eq!(prompt(&streams), [2, 3]);
            streams[0].acknowledged(7);
            assert_eq!(prompt(&streams), [2, 3], "a repeated index keeps its rank");
            streams[1].acknowledged(8);
            streams[3].acknowledged(8);
            assert_eq!(prompt(&streams), [3, 5], "node 2 has stalled");
            streams.pop();
            assert_eq!(prompt(&streams), [2, 3], "node 5 is gone");
            shard.set_busy(false);
            assert_eq!(prompt(&streams), [2, 3, 4]);
        });
    }

    #[test]
    fn learner_is_never_held_and_displaces_no_voter() {
        run(async {
            let (shard, streams) = followers();
            let mut learner = shard.stream(9);
            learner.sent(None);
            learner.acknowledged(8);
            assert!(!learner.holds(false, &mut Context::from_waker(Waker::noop())));
            assert_eq!(prompt(&streams), [2, 3]);
        });
    }

    #[derive(Default)]
    pub(crate) struct Woken(AtomicBool);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    impl Woken {
        /// Returns whether a stream holds its append back, given a timer that never ends.
        pub(in crate::raft::network) fn is_held(
            self: &Arc<Self>,
            stream: &mut StreamPacer,
            has_entries: bool,
        ) -> bool {
            stream.held_until = Some(runtime::now() + Duration::from_secs(3_600));
            stream.holds(has_entries, &mut Context::from_waker(&Waker::from(Arc::clone(self))))
        }

        pub(crate) fn take(&self) -> bool {
            self.0.swap(false, Ordering::Relaxed)
        }
    }

    #[test]
    fn release_wakes_one_stream_for_one_append() {
        run(async {
            let ((shard, mut streams), task) = (followers(), Arc::new(Woken::default()));
            assert!(task.is_held(&mut streams[3], true));
            shard.release(5);
            assert!(task.take() && !task.is_held(&mut streams[3], true));
            assert!(task.is_held(&mut streams[2], true), "another follower stays held");
            streams[3].sent(Some(2));
            assert!(task.is_held(&mut streams[3], true));
        });
    }

    #[test]
    fn held_stream_is_woken_when_a_prompt_voter_leaves_the_ranking() {
        run(async {
            let ((_, mut streams), task) = (followers(), Arc::new(Woken::default()));
            assert!(task.is_held(&mut streams[2], true));
            streams[0].sent(None);
            streams[0].acknowledged(8);
            assert!(task.take() && !task.is_held(&mut streams[2], true));
            assert!(task.is_held(&mut streams[3], true));
            streams.remove(1);
            assert!(task.take() && !task.is_held(&mut streams[2], true), "node 5 follows node 3");
        });
    }

    #[test]
    fn hold_ends_without_another_entry() {
        run(async {
            let began = runtime::now();
            let (_, mut streams) = followers();
            for (stream, has_entries) in streams.iter_mut().zip([false, false, true, true]) {
                let released = poll_fn(|cx| {
                    if stream.holds(has_entries, cx) { Poll::Pending } else { Poll::Ready(()) }
                });
                released.await;
                assert!(runtime::now() - began >= HOLD_MAX);
            }
        });
    }
}
