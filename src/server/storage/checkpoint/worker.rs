//! The worker for blocking jobs on page databases.
//!
//! In a real build it is a dedicated thread, so that no async runtime waits for sled. Callers time
//! out, and a stuck thread is replaced. In the simulator a job runs inline, before or after a
//! virtual delay, so that a crash can fall on either side of it.
//!
//! Jobs run one at a time in order of submission, unless one is stuck.

use std::io;

/// The capacity of the job queue.
const WAITING_MAX: usize = 256;

#[cfg(not(feature = "sim"))]
mod real {
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::sync::Arc;
    use std::time::Duration;

    use parking_lot::Mutex;
    use tokio::sync::{mpsc, oneshot};

    use super::{WAITING_MAX, io};
    use crate::runtime;

    type Job = Box<dyn FnOnce() + Send>;

    /// The thread counts as stuck if a job takes this long, including its time in the queue.
    const JOB_TIMEOUT: Duration = Duration::from_secs(300);
    /// The thread's `nice` increment. Beside one busy thread it gets a quarter of a processor,
    /// enough to finish a checkpoint before the next is due.
    #[cfg(target_os = "linux")]
    const NICENESS: i32 = 5;
    /// The most stuck threads that are replaced before the node stops.
    const STUCK_MAX: u32 = 4;

    /// A thread for blocking work on page databases. Clones share it.
    #[derive(Debug, Clone)]
    pub struct PageWorker {
        thread: Arc<Mutex<WorkerThread>>,
    }

    #[derive(Debug)]
    struct WorkerThread {
        jobs: mpsc::Sender<Job>,
        stuck: u32,
        name: &'static str,
    }

    impl PageWorker {
        /// Starts the thread. It exits once all clones are dropped and its queue is empty.
        ///
        /// # Errors
        ///
        /// Fails if the thread cannot be spawned.
        pub fn start() -> io::Result<PageWorker> {
            PageWorker::named("pages")
        }

        /// Like [`PageWorker::start`], for other blocking work of low priority.
        pub(crate) fn named(name: &'static str) -> io::Result<PageWorker> {
            let thread = WorkerThread { jobs: start_thread(name)?, stuck: 0, name };
            Ok(PageWorker { thread: Arc::new(Mutex::new(thread)) })
        }

        /// Queues `job` and returns its result. Dropping the future does not cancel a queued job.
        ///
        /// # Errors
        ///
        /// [`io::ErrorKind::TimedOut`] if the thread is stuck. Other kinds if the job panicked or
        /// the thread could not be replaced.
        pub async fn run<T: Send + 'static>(
            &self,
            job: impl FnOnce() -> T + Send + 'static,
        ) -> io::Result<T> {
            let (answer, answered) = oneshot::channel();
            let jobs = self.thread.lock().jobs.clone();
            let job: Job = Box::new(move || {
                // The caller may have stopped waiting.
                let _ = answer.send(job());
            });
            let work = async {
                let gone = |_| io::Error::other("the thread of the page databases is gone");
                jobs.send(job).await.map_err(gone)?;
                answered.await.map_err(|_| io::Error::other("work on a page database panicked"))
            };
            match runtime::timeout(JOB_TIMEOUT, work).await {
                Ok(done) => done,
                Err(runtime::Elapsed) => {
                    self.replace(&jobs)?;
                    Err(io::ErrorKind::TimedOut.into())
                }
            }
        }

        /// Queues `job` without waiting for it.
        pub fn post(&self, job: impl FnOnce() + Send + 'static) {
            let jobs = self.thread.lock().jobs.clone();
            if let Err(rejected) = jobs.try_send(Box::new(job)) {
                // Posted jobs are cleanup, which may run out of order but must not be lost.
                let job = rejected.into_inner();
                let spawned = std::thread::Builder::new().name("pages-late".into()).spawn(job);
                if let Err(error) = spawned {
                    crate::warn!(%error, "clean-up of a page database is left to the next start");
                }
            }
        }

        /// Abandons the stuck thread and starts another.
        fn replace(&self, stuck: &mpsc::Sender<Job>) -> io::Result<()> {
            let mut thread = self.thread.lock();
            if !thread.jobs.same_channel(stuck) {
                return Ok(());
            }
            if thread.stuck == STUCK_MAX {
                let why = "the page databases keep getting stuck";
                runtime::vital::report(why.to_owned());
                return Err(io::Error::other(why));
            }
            crate::error!("work on a page database is stuck: its thread is replaced");
            thread.stuck += 1;
            thread.jobs = start_thread(thread.name)?;
            Ok(())
        }
    }

    /// Lowers the priority of this thread and of the threads that sled starts from it. Requests
    /// wait for log entries, but not for checkpoints.
    fn lower_priority() {
        // On other systems this call affects the whole process.
        #[cfg(target_os = "linux")]
        if let Err(error) = rustix::process::getpriority_process(None)
            .and_then(|own| rustix::process::setpriority_process(None, own + NICENESS))
        {
            crate::debug!(%error, "cannot lower the priority of the checkpoint thread");
        }
    }

    fn start_thread(name: &str) -> io::Result<mpsc::Sender<Job>> {
        let (jobs, mut next) = mpsc::channel::<Job>(WAITING_MAX);
        std::thread::Builder::new().name(name.into()).spawn(move || {
            lower_priority();
            while let Some(job) = next.blocking_recv() {
                // A panic drops the job's sender, which reports it to the caller.
                let _ = catch_unwind(AssertUnwindSafe(job));
            }
        })?;
        Ok(jobs)
    }
}

#[cfg(feature = "sim")]
mod sim {
    use std::sync::Arc;
    use std::time::Duration;

    use tokio::sync::Semaphore;

    use super::{WAITING_MAX, io};
    use crate::runtime::{self, random::SplitMix64};

    /// The longest that one job takes, in microseconds of virtual time.
    const JOB_US_MAX: u64 = 4_000;

    /// The simulator's worker, which runs jobs inline in virtual time. Clones share it.
    #[derive(Debug, Clone)]
    pub struct PageWorker {
        turn: Arc<Semaphore>,
        waiting: Arc<Semaphore>,
        random: Arc<SplitMix64>,
    }

    impl PageWorker {
        /// Returns a worker with a fixed seed.
        ///
        /// # Errors
        ///
        /// Never fails in the simulator.
        pub fn start() -> io::Result<PageWorker> {
            Ok(PageWorker::seeded(0))
        }

        pub(crate) fn named(_: &'static str) -> io::Result<PageWorker> {
            PageWorker::start()
        }

        /// Returns a worker whose delays derive from `seed`.
        pub fn seeded(seed: u64) -> PageWorker {
            PageWorker {
                turn: Arc::new(Semaphore::new(1)),
                waiting: Arc::new(Semaphore::new(WAITING_MAX)),
                random: Arc::new(SplitMix64::new(seed)),
            }
        }

        /// Runs `job` in order, before or after a delay, and returns its result.
        ///
        /// # Errors
        ///
        /// Never fails in the simulator.
        pub async fn run<T: Send + 'static>(
            &self,
            job: impl FnOnce() -> T + Send + 'static,
        ) -> io::Result<T> {
            let closed = |_| io::Error::other("the worker is closed");
            let _waiting = self.waiting.acquire().await.map_err(closed)?;
            let _turn = self.turn.acquire().await.map_err(closed)?;
            let random = self.random.next_u64();
            let delay = Duration::from_micros((random >> 1) % JOB_US_MAX);
            if random & 1 == 0 {
                runtime::sleep(delay).await;
                return Ok(job());
            }
            let done = job();
            runtime::sleep(delay).await;
            Ok(done)
        }

        /// Runs `job` immediately.
        pub fn post(&self, job: impl FnOnce() + Send + 'static) {
            job();
        }
    }
}

#[cfg(not(feature = "sim"))]
pub use real::PageWorker;
#[cfg(feature = "sim")]
pub use sim::PageWorker;
