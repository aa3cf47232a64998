//! The final phase: voids unsettled keys, then reads every item from its leader and each replica.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::check::bundles::are_settled;
use crate::check::index::FINAL;
use crate::history::{Action, Kind, Process, Value};
use crate::observer::Observer;
use crate::recorder::Recorder;
use crate::worker::{Context, Placed, Worker};
use crate::workload::Workload;

/// Attempts per read or void.
const TRIES: u32 = 12;
/// The pause between two tries.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// The phase's timeout, and its increase per item.
const PHASE_TIMEOUT: Duration = Duration::from_secs(60);
const PER_ITEM: Duration = Duration::from_millis(60);
/// How long the replicas may take to reach the same index.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long the last carts may take to expire, to end their lines and to deliver their returns.
const CARTS_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs the phase under a generous timeout. Returns a description if it could not finish.
pub(crate) async fn phase(
    worker: &mut Worker,
    context: &Context,
    observer: &mut Observer,
    items: &[Value],
    now: &Arc<Mutex<String>>,
) -> Option<String> {
    // A thousand items take half a minute.
    let within = PHASE_TIMEOUT + PER_ITEM * u32::try_from(items.len()).unwrap_or(u32::MAX);
    let phase = settle_and_read(worker, context, observer, items, now);
    match tokio::time::timeout(within, phase).await {
        Ok(done) => done,
        Err(_) => Some(format!("the final reads were not done within {within:?}")),
    }
}

async fn settle_and_read(
    worker: &mut Worker,
    context: &Context,
    observer: &mut Observer,
    items: &[Value],
    now: &Arc<Mutex<String>>,
) -> Option<String> {
    let set_activity =
        |text: &str| text.clone_into(&mut now.lock().expect("the lock is not poisoned"));
    set_activity("voiding unsettled keys");
    settle(worker, context).await;
    set_activity("waiting for the last carts to end");
    await_carts(worker, items).await;
    note(&context.recorder);
    for (at, item) in items.iter().enumerate() {
        set_activity(&format!("final reads, {} of {}", at + 1, items.len()));
        for action in [Action::Holds, Action::Audit, Action::Stock] {
            read(worker, action, item).await;
        }
        if item.seats.is_some() {
            read(worker, Action::Map, item).await;
        }
    }
    set_activity("waiting for the replicas to converge");
    let converged = observer.wait_until_converged(CONVERGENCE_TIMEOUT).await;
    for node in context.roster.members() {
        set_activity(&format!("reading replica {node}"));
        if !read_replica(worker, node, items).await {
            break;
        }
    }
    observer.digests().await;
    (!converged).then(|| format!("the replicas did not converge within {CONVERGENCE_TIMEOUT:?}"))
}

/// Waits until carts hold no units and owe no returns. The checker reports a line that outlasts the
/// wait.
async fn await_carts(worker: &mut Worker, items: &[Value]) {
    let began = Instant::now();
    for item in items.iter().filter(|item| Workload::Carts.owns(item)) {
        while began.elapsed() < CARTS_TIMEOUT
            && worker.call(Action::Stock, read_request(item, "linearizable")).await.value.held
                != Some(0)
        {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
    for bundle in items.iter().filter(|item| item.includes.is_some()) {
        while began.elapsed() < CARTS_TIMEOUT && !is_at_rest(worker, bundle).await {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

/// Lists the holds of a bundle and of its parts, and returns whether none will change any more.
async fn is_at_rest(worker: &mut Worker, bundle: &Value) -> bool {
    let mut rows = Vec::new();
    for item in Workload::Bundles.companions(bundle).iter().chain([bundle]) {
        let listed = worker.call(Action::Holds, read_request(item, "linearizable")).await;
        let Some(listed) = listed.value.rows else { return false };
        rows.extend(listed);
    }
    are_settled(&rows)
}

/// Reads every item from one replica; `false` when it does not answer.
async fn read_replica(worker: &mut Worker, node: u64, items: &[Value]) -> bool {
    for item in items {
        if item.seats.is_some() {
            worker.call_at(node, Action::Map, read_request(item, "local")).await;
        }
        let mut tries = 0;
        loop {
            let read = worker.call_at(node, Action::Holds, read_request(item, "local")).await;
            if read.kind == Kind::Ok {
                break;
            }
            tries += 1;
            if tries == TRIES {
                return false;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
    true
}

fn read_request(item: &Value, consistency: &str) -> Value {
    Value {
        item: item.item.clone(),
        workload: item.workload.clone(),
        consistency: Some(consistency.to_owned()),
        ..Value::default()
    }
}

fn note(recorder: &Recorder) {
    let value = Value { note: Some(FINAL.to_owned()), ..Value::default() };
    recorder.record_info(Process::nemesis(), Action::Note, value);
}

async fn read(worker: &mut Worker, action: Action, item: &Value) {
    for _ in 0..TRIES {
        if worker.call(action, read_request(item, "linearizable")).await.kind == Kind::Ok {
            return;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn settle(worker: &mut Worker, context: &Context) {
    for _ in 0..TRIES {
        let open = context.unsettled.take();
        if open.is_empty() {
            return;
        }
        for input in open {
            // An unanswered void returns its key to the unsettled list.
            if let Placed::Unknown = worker.void(input).await {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}
