//! The callers of a crowd. Each has its own connection, and calls again after every answer.
//!
//! A node that gives n answers in [`WAIT`] keeps n such callers waiting for that long. The crowd
//! grows to that size, so the wait is about the same for a slow build and for a fast one. All
//! callers share one thread, and never delay the tasks of the recorded clients.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until};

use super::requests;
use crate::client::{HttpClient, Timeouts};
use crate::roster::Roster;
use crate::run::DEADLINE_MS;

/// The intended wait of a call. A node sheds after half of a call's deadline, and beyond the whole
/// deadline the recorded clients would get no answers to check.
const WAIT: Duration = Duration::from_millis(DEADLINE_MS * 3 / 5);
/// The first callers of each node, and the most of a whole crowd.
pub(super) const CALLERS_MIN: u64 = 32;
pub(super) const CALLERS_MAX: u64 = 2_000;
/// A crowd leaves by itself after this time, which no round of faults reaches.
const LASTS_MAX: Duration = Duration::from_secs(60);
/// How often a caller sends one request before it takes a new key.
const TRIES: u32 = 8;

/// The first callers of each node hang up after every call, and at the latest after [`PATIENCE`].
const IMPATIENT_CALLERS: u64 = 8;
const PATIENCE: Duration = Duration::from_millis(150);
/// The least interval between two connections of a caller. A closed one blocks its port for a
/// minute, and the recorded clients need ports too.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(200);

/// A running crowd. It also leaves when this is dropped.
#[derive(Debug)]
pub(crate) struct Crowd {
    running: oneshot::Sender<()>,
    thread: std::thread::JoinHandle<()>,
    entrances: Vec<Arc<Entrance>>,
}

/// The counts of a crowd.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Tally {
    pub(super) callers: u64,
    pub(super) answers: u64,
    /// The answers with the status 503.
    pub(super) unavailable: u64,
    /// The sum of the times that the answers took.
    waited: Duration,
}

/// The state that the callers of one node share.
#[derive(Debug)]
struct Entrance {
    roster: Roster,
    node: u64,
    /// The start of every key.
    prefix: String,
    has_orders: bool,
    callers_max: u64,
    tally: Mutex<Tally>,
}

impl Crowd {
    /// Starts the callers of `nodes`. Crowds with different ids share no key.
    ///
    /// # Errors
    ///
    /// Fails if the process cannot get the files of another runtime.
    pub(crate) fn start(
        roster: &Roster,
        nodes: &[u64],
        id: u64,
        has_orders: bool,
    ) -> Result<Crowd, String> {
        let callers_max = CALLERS_MAX.min(raise_open_files() / 2) / nodes.len() as u64;
        let entrance = |node: &u64| Entrance {
            roster: roster.clone(),
            node: *node,
            prefix: format!("crowd{id}-{node}"),
            has_orders,
            callers_max,
            tally: Mutex::default(),
        };
        let entrances = Vec::from_iter(nodes.iter().map(entrance).map(Arc::new));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| format!("cannot start a crowd: {error}"))?;
        for entrance in &entrances {
            runtime.spawn(Arc::clone(entrance).grow());
        }
        let (running, stopped) = oneshot::channel();
        // Dropping the runtime ends every caller, and closes its connection.
        let thread = std::thread::spawn(move || {
            let _ = runtime.block_on(async { tokio::time::timeout(LASTS_MAX, stopped).await });
        });
        Ok(Crowd { running, thread, entrances })
    }

    /// Returns the counts so far, summed over the nodes.
    pub(super) fn tally(&self) -> Tally {
        let mut sum = Tally::default();
        for entrance in &self.entrances {
            let tally = entrance.tally();
            sum.callers += tally.callers;
            sum.answers += tally.answers;
            sum.unavailable += tally.unavailable;
            sum.waited += tally.waited;
        }
        sum
    }

    /// Closes all connections, and describes the crowd.
    pub(crate) async fn stop(self) -> String {
        let tally = self.tally();
        drop(self.running);
        let joined = tokio::task::spawn_blocking(|| self.thread.join()).await;
        joined.expect("joining does not panic").expect("the crowd does not panic");
        tally.to_string()
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Tally { callers, answers, unavailable, waited } = self;
        let mean_ms = waited.as_millis() / u128::from(*answers).max(1);
        write!(
            out,
            "{callers} callers got {answers} answers, on average after {mean_ms} ms; \
             {unavailable} were 503"
        )
    }
}

impl Entrance {
    fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock().expect("the lock is not poisoned")
    }

    /// Keeps adding callers, up to the most answers that the node has given in one [`WAIT`].
    async fn grow(self: Arc<Entrance>) {
        let mut wanted = CALLERS_MIN;
        loop {
            let before = *self.tally();
            for caller in before.callers..wanted.min(self.callers_max) {
                self.tally().callers += 1;
                tokio::spawn(Arc::clone(&self).call(caller));
            }
            sleep(WAIT).await;
            wanted = self.tally().answers - before.answers;
        }
    }

    /// Runs one caller, who ignores `Retry-After`.
    async fn call(self: Arc<Entrance>, caller: u64) {
        let is_patient = caller >= IMPATIENT_CALLERS;
        let mut timeouts = Timeouts::of_ms(DEADLINE_MS);
        if !is_patient {
            timeouts.client = PATIENCE;
        }
        let mut http = HttpClient::new(&self.roster);
        for number in 0_u64.. {
            let key = format!("{}-{caller}-{number}", self.prefix);
            let request = requests::request(caller, &key, self.has_orders);
            let Ok(bytes) = http.compose(self.node, &request, timeouts) else { return };
            for _ in 0..TRIES {
                let began = Instant::now();
                let answer = http.send_composed(self.node, &bytes, timeouts).await;
                if let Ok(response) = &answer {
                    self.count(response.status, began.elapsed());
                }
                if answer.is_err() || !is_patient {
                    http = HttpClient::new(&self.roster);
                    sleep_until(began + RECONNECT_INTERVAL).await;
                }
            }
        }
    }

    fn count(&self, status: u16, waited: Duration) {
        let mut tally = self.tally();
        tally.answers += 1;
        tally.unavailable += u64::from(status == 503);
        tally.waited += waited;
    }
}

/// Raises the limit of open files, which is often 1,024, as far as allowed. Returns the limit.
fn raise_open_files() -> u64 {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // With the old limit, the crowd is only smaller.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}
