//! The final phase: what is unsettled is settled, everything is read back, from the leaders and
//! from each replica.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::check::index::FINAL;
use crate::history::{Action, Kind, Process, Value};
use crate::observer::Observer;
use crate::recorder::Recorder;
use crate::worker::{Context, Placed, Worker};

/// How often a read or a void is tried before it is left.
const TRIES: u32 = 12;
/// The pause between two tries.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// How long everything may take, and how much longer for each item.
const PHASE_TIMEOUT: Duration = Duration::from_secs(60);
const PER_ITEM: Duration = Duration::from_millis(60);
/// How long the replicas may take to stand at one index.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(15);

/// Settles and reads, within a time that a cluster that works never needs. Returns what could not
/// be done, in words.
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
        |text: &str| text.clone_into(&mut now.lock().expect("nobody panics with it"));
    set_activity("settling what is unknown");
    settle(worker, context).await;
    note(&context.recorder);
    for (at, item) in items.iter().enumerate() {
        set_activity(&format!("final reads, {} of {}", at + 1, items.len()));
        for action in [Action::Holds, Action::Audit, Action::Stock] {
            read(worker, action, item).await;
        }
    }
    set_activity("waiting until the replicas are level");
    let converged = observer.wait_until_converged(CONVERGENCE_TIMEOUT).await;
    for node in context.roster.members() {
        set_activity(&format!("reading replica {node}"));
        if !read_replica(worker, node, items).await {
            break;
        }
    }
    observer.digests().await;
    (!converged)
        .then(|| format!("the replicas did not stand at one index within {CONVERGENCE_TIMEOUT:?}"))
}

/// Reads every item from one replica; `false` when it does not answer.
async fn read_replica(worker: &mut Worker, node: u64, items: &[Value]) -> bool {
    for item in items {
        let mut tries = 0;
        loop {
            let read = worker.call_at(node, Action::Holds, input(item, "local")).await;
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

fn input(item: &Value, consistency: &str) -> Value {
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
        if worker.call(action, input(item, "linearizable")).await.kind == Kind::Ok {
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
            // A void that is not answered puts the key back.
            if let Placed::Unknown = worker.void(input).await {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}
