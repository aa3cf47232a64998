//! The tasks that follow shard 0, renew the lease and store the audit log.
//!
//! They send and write nothing until the cluster uses access control, and end with the node.

use std::sync::{Arc, Weak};
use std::time::Duration;

use holdfast_ledger::{Answer, Command, ROSTER_SHARD, RecordActions, SchemaVersion, SetAccess};

use crate::access::AccessControl;
use crate::node::controller::NodeController;
use crate::node::files;
use crate::node::running::RunningNode;
use crate::runtime::{self, vital};
use crate::service::{SURVEY_TIMEOUT, Service};

/// The time between checks of local state, and between surveys without a lease.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time between surveys with a lease.
const RENEW_INTERVAL: Duration = Duration::from_millis(500);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(2);

pub(in crate::node) fn start(controller: &Arc<NodeController>, running: &Arc<RunningNode>) {
    controller.access.set_lacks_replica(false);
    let following = follow(Arc::downgrade(controller), Arc::downgrade(running));
    (running.main_thread)(Box::pin(vital::task("the access watch", following)));
}

async fn follow(controller: Weak<NodeController>, running: Weak<RunningNode>) {
    let mut has_started = false;
    let mut has_failed = false;
    while let Some((controller, live)) = controller.upgrade().zip(running.upgrade()) {
        let access = Arc::clone(&controller.access);
        live.service.follow_access();
        if access.is_in_use() {
            calibrate(&controller, &live);
            let stored = store_mark(&controller).await;
            if let (Err(error), false) = (&stored, has_failed) {
                crate::error!(%error, "cannot store the access revision; retrying");
            }
            has_failed = stored.is_err();
            if !std::mem::replace(&mut has_started, true) {
                let renewing = renew_lease(Arc::clone(&access), running.clone());
                (live.main_thread)(Box::pin(vital::task("the access lease", renewing)));
                let writing = write_ledger(access, running.clone());
                (live.main_thread)(Box::pin(vital::task("the audit log", writing)));
            }
        }
        drop((controller, live));
        runtime::tick(POLL_INTERVAL).await;
    }
}

/// Stores the access mark if the one on disk is out of date.
async fn store_mark(controller: &NodeController) -> std::io::Result<()> {
    if let Some(mark) = controller.access.unstored_mark() {
        controller.store(files::ACCESS, mark).await?;
        controller.access.note_stored(mark);
    }
    Ok(())
}

/// Publishes the median of the members' clocks, and a tenant's share of the queue.
fn calibrate(controller: &NodeController, live: &RunningNode) {
    let share = controller.config.batch.queue_max / 2 / live.service.router.members().len().max(1);
    controller.access.calibrate(live.clocks.median(), u32::try_from(share).unwrap_or(u32::MAX));
}

/// Returns the service alone, so that a pending request does not delay the node's shutdown.
fn service_of(running: &Weak<RunningNode>) -> Option<Arc<Service>> {
    running.upgrade().map(|live| Arc::clone(&live.service))
}

async fn renew_lease(access: Arc<AccessControl>, running: Weak<RunningNode>) {
    while let Some(service) = service_of(&running) {
        // A slow link should cost a node its lease only when it also costs the quorum.
        service.survey_access(false, runtime::now() + 2 * SURVEY_TIMEOUT).await;
        drop(service);
        let is_current = access.report(false).is_current;
        runtime::tick(if is_current { RENEW_INTERVAL } else { POLL_INTERVAL }).await;
    }
}

/// Stores a founder's mode and the waiting actions in shard 0.
async fn write_ledger(access: Arc<AccessControl>, running: Weak<RunningNode>) {
    let mut batch = RecordActions(Vec::new());
    while let Some(service) = service_of(&running) {
        let Some(shard) = service.router.shard(ROSTER_SHARD) else { return };
        if shard.replica.schema.version() >= SchemaVersion::OLDEST_SERVED {
            let has_mode = shard.replica.read().ledger.access().mark().required.is_some();
            if access.is_required() && !has_mode {
                propose(&service, Command::SetAccess(SetAccess::Found)).await;
            }
            if batch.0.is_empty() {
                batch.0 = access.audit.take_batch();
                batch.0.iter_mut().for_each(|action| action.node = service.router.own());
            }
            if !batch.0.is_empty()
                && propose(&service, Command::RecordActions(batch.clone())).await.is_some()
            {
                batch.0.clear();
                continue;
            }
        }
        drop(service);
        runtime::tick(POLL_INTERVAL).await;
    }
}

async fn propose(service: &Service, command: Command) -> Option<Answer> {
    let statement = command.into();
    let deadline = runtime::now() + PROPOSE_TIMEOUT;
    service.router.send_to_shard(ROSTER_SHARD, statement, deadline).await.into_answer()
}
