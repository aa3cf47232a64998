//! Resolves the peers' names, and remembers the last good addresses of each.
//!
//! A name server that is silent or broken must not stop an election. So a dial waits only a moment
//! for the present addresses, and then uses the last ones while the lookup goes on. An outdated
//! address does no harm: the hello and the welcome name the node and its log.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;

use crate::runtime::{self, Instant};

/// How long after the start of a lookup a dial still waits for it, if the name has had addresses.
/// It is a quarter of the shortest default election timeout.
const PATIENCE: Duration = Duration::from_millis(50);
/// A lookup that takes longer counts as a fault.
const SILENT_AFTER: Duration = Duration::from_secs(1);

/// Returns the addresses of `host:port`. Blocks.
type Lookup = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + std::panic::RefUnwindSafe;

/// The names that a node has dialled. The mutex is the standard library's, because the released
/// `Network` is unwind safe.
pub(super) struct NameResolver {
    lookup: Arc<Lookup>,
    names: Mutex<BTreeMap<String, watch::Sender<Resolution>>>,
}

/// The state of one name. At most one lookup of it is in progress.
#[derive(Debug, Clone, Default)]
struct Resolution {
    /// The last good addresses.
    addresses: Vec<SocketAddr>,
    lookup_since: Option<Instant>,
    /// The error of the last lookup that has ended.
    failure: Option<String>,
}

impl NameResolver {
    pub(super) fn of_system() -> NameResolver {
        NameResolver::with(Arc::new(|name| Ok(name.to_socket_addrs()?.collect())))
    }

    fn with(lookup: Arc<Lookup>) -> NameResolver {
        NameResolver { lookup, names: Mutex::default() }
    }

    /// Returns the addresses at which to dial `host:port`.
    ///
    /// # Errors
    ///
    /// The lookup has failed, and no earlier one has succeeded.
    pub(super) async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = name.parse() {
            return Ok(vec![address]);
        }
        let state = self.lock().entry(name.to_owned()).or_default().clone();
        self.begin_lookup(name, &state);
        let Resolution { addresses, lookup_since, .. } = state.borrow().clone();
        let mut changes = state.subscribe();
        let ended = async { drop(changes.wait_for(|state| state.lookup_since.is_none()).await) };
        if addresses.is_empty() {
            ended.await;
        } else if let Some(since) = lookup_since {
            runtime::timeout_at(since + PATIENCE, ended).await.ok();
        }
        let Resolution { addresses, failure, .. } = state.borrow().clone();
        if addresses.is_empty() {
            return Err(io::Error::other(failure.unwrap_or_default()));
        }
        Ok(addresses)
    }

    /// Returns why a name that was dialled does not resolve. It is then looked up again, because
    /// working connections need no dial that would find the fault ended.
    pub(super) fn fault(&self, name: &str) -> Option<String> {
        let state = self.lock().get(name)?.clone();
        let Resolution { lookup_since, failure, .. } = state.borrow().clone();
        if lookup_since.is_some_and(|since| runtime::now() >= since + SILENT_AFTER) {
            return Some("the name server does not answer".to_owned());
        }
        if failure.is_some() {
            self.begin_lookup(name, &state);
        }
        failure
    }

    /// Starts a lookup, unless one is in progress. It outlasts the dial that has started it.
    fn begin_lookup(&self, name: &str, state: &watch::Sender<Resolution>) {
        let now = runtime::now();
        let is_due = state.send_if_modified(|state| {
            let was_idle = state.lookup_since.is_none();
            state.lookup_since.get_or_insert(now);
            was_idle
        });
        if !is_due {
            return;
        }
        let lookup = Arc::clone(&self.lookup);
        let name = name.to_owned();
        let waiting = state.clone();
        let look_up = move || {
            let found = lookup(&name);
            waiting.send_modify(|state| state.end_lookup(found));
        };
        if let Err(error) = std::thread::Builder::new().name("resolver".to_owned()).spawn(look_up) {
            state.send_modify(|state| state.end_lookup(Err(error)));
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, watch::Sender<Resolution>>> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Resolution {
    fn end_lookup(&mut self, found: io::Result<Vec<SocketAddr>>) {
        self.lookup_since = None;
        self.failure = match found {
            Ok(addresses) if addresses.is_empty() => Some("the name has no address".to_owned()),
            Ok(addresses) => {
                self.addresses = addresses;
                None
            }
            Err(error) => Some(error.to_string()),
        };
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const NAME: &str = "n2:7201";
    const ANSWERS_MAX: usize = 3;

    fn at(last_byte: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([192, 0, 2, last_byte], 7201))]
    }

    /// Returns a resolver whose lookups wait for the answers in the channel.
    fn resolver() -> (NameResolver, mpsc::SyncSender<io::Result<Vec<SocketAddr>>>) {
        let (answer, answers) = mpsc::sync_channel(ANSWERS_MAX);
        let answers = Mutex::new(answers);
        let lookup = move |_: &str| answers.lock().expect("no panic").recv().unwrap_or(Ok(vec![]));
        (NameResolver::with(Arc::new(lookup)), answer)
    }

    async fn lookup_ended(resolver: &NameResolver) {
        let mut changes = resolver.lock()[NAME].subscribe();
        changes.wait_for(|state| state.lookup_since.is_none()).await.expect("the name stays");
    }

    /// With a silent name server, no leader was elected after the first had died.
    #[tokio::test]
    async fn silent_name_server_leaves_the_last_address_until_it_answers() {
        let (resolver, answer) = resolver();
        answer.send(Ok(at(1))).expect("it listens");
        for _ in 0..3 {
            assert_eq!(resolver.resolve(NAME).await.expect("an address"), at(1));
        }
        let long_ago = runtime::now() - SILENT_AFTER;
        resolver.lock()[NAME].send_modify(|state| state.lookup_since = Some(long_ago));
        assert_eq!(resolver.fault(NAME).as_deref(), Some("the name server does not answer"));

        answer.send(Ok(at(2))).expect("it listens");
        lookup_ended(&resolver).await;
        assert_eq!(resolver.fault(NAME), None);
        assert_eq!(resolver.resolve(NAME).await.expect("an address"), at(2));
    }

    #[tokio::test]
    async fn failed_lookup_leaves_the_last_address_and_is_repeated_without_a_dial() {
        let (resolver, answer) = resolver();
        for found in [Err(io::Error::other("no such name")), Ok(at(1)), Ok(Vec::new())] {
            answer.send(found).expect("it listens");
        }
        let error = resolver.resolve(NAME).await.expect_err("it has never had an address");
        assert_eq!(error.to_string(), "no such name");
        for _ in 0..2 {
            assert_eq!(resolver.resolve(NAME).await.expect("an address"), at(1));
        }
        lookup_ended(&resolver).await;
        assert_eq!(resolver.fault(NAME).as_deref(), Some("the name has no address"));
        answer.send(Ok(at(1))).expect("it listens");
        lookup_ended(&resolver).await;
        assert_eq!(resolver.fault(NAME), None);
    }

    #[tokio::test]
    async fn address_needs_no_lookup() {
        let (resolver, _silent) = resolver();
        assert_eq!(resolver.resolve("192.0.2.1:7201").await.expect("an address"), at(1));
        assert_eq!(resolver.fault("192.0.2.1:7201"), None);
    }
}
