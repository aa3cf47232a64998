//! Remembers the callers that still send no token while a cluster changes over.

use std::net::IpAddr;

use holdfast_ledger::UnixMs;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The most callers that a node remembers. The least recent one makes room.
const CALLERS_MAX: usize = 64;
const AGENT_BYTES_MAX: usize = 64;

/// A caller without a token. Part of the peer format.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct AnonymousCaller {
    pub address: Option<IpAddr>,
    pub tenant: String,
    pub user_agent: String,
    pub calls: u64,
    pub last_at: UnixMs,
}

/// The most recent callers without a token.
#[derive(Debug, Default)]
pub(crate) struct AnonymousCallers(Mutex<Vec<AnonymousCaller>>);

impl AnonymousCallers {
    /// Counts a call. `agent` must be ASCII.
    pub(crate) fn note(&self, address: Option<IpAddr>, tenant: &str, agent: &str, now: UnixMs) {
        let agent = agent.get(..AGENT_BYTES_MAX).unwrap_or(agent);
        let mut callers = self.0.lock();
        let key = (address, tenant, agent);
        let mut all = callers.iter_mut();
        if let Some(known) = all.find(|one| (one.address, &*one.tenant, &*one.user_agent) == key) {
            known.calls += 1;
            known.last_at = now;
            return;
        }
        callers.sort_by_key(|one| std::cmp::Reverse(one.last_at));
        callers.truncate(CALLERS_MAX - 1);
        let tenant = tenant.to_owned();
        let user_agent = agent.to_owned();
        callers.push(AnonymousCaller { address, tenant, user_agent, calls: 1, last_at: now });
    }

    pub(super) fn list(&self) -> Vec<AnonymousCaller> {
        self.0.lock().clone()
    }
}
