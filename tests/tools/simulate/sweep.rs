//! Runs many seeds in several processes and shows the progress.

use std::io::IsTerminal as _;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};

use crate::simulation::stage::SCENES;
use crate::simulation::verdict::Verdict;
use crate::summary::Summary;
use crate::worker::Worker;

/// One seed in this many is repeated in a second process, which must produce the same trace.
const REPEAT_EVERY: u64 = 100;
/// The interval between progress lines when stderr is not a terminal.
const LINE_EVERY: Duration = Duration::from_secs(30);

/// The options of a sweep.
#[derive(Args)]
pub(crate) struct Options {
    /// The number of seeds.
    #[arg(long, default_value_t = 500)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Play this scene under each seed, instead of the seed's own run.
    #[arg(long, value_parser = SCENES.map(|(name, _)| name))]
    scene: Option<String>,
    /// The number of processes; one for each core by default.
    #[arg(long)]
    jobs: Option<usize>,
    /// Continue after a failure and collect all failures.
    #[arg(long)]
    keep_going: bool,
    /// Print the summary as JSON.
    #[arg(long)]
    json: bool,
}

/// The state that the threads share.
struct Sweep<'a> {
    options: &'a Options,
    next: AtomicU64,
    stop: AtomicBool,
    summary: Mutex<Summary>,
    bar: ProgressBar,
    began: Instant,
    last_line: Mutex<Instant>,
}

/// Runs the seeds; returns whether all were clean.
pub(crate) fn run(options: &Options) -> bool {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let jobs = options.jobs.unwrap_or(cores).max(1);
    let bar = if options.json { ProgressBar::hidden() } else { ProgressBar::new(options.seeds) };
    let style = ProgressStyle::with_template("{bar:30} {pos}/{len} seeds  {elapsed}  {msg}");
    bar.set_style(style.expect("the template is well formed"));
    let sweep = Sweep {
        options,
        next: AtomicU64::new(options.from),
        stop: AtomicBool::new(false),
        summary: Mutex::new(Summary::default()),
        bar,
        began: Instant::now(),
        last_line: Mutex::new(Instant::now()),
    };
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| sweep.work());
        }
    });
    sweep.bar.finish_and_clear();
    let took = sweep.began.elapsed();
    let summary = sweep.summary.into_inner().unwrap_or_else(PoisonError::into_inner);
    let is_clean = summary.is_clean();
    if options.json {
        println!("{}", crate::to_json(&summary.figures(options.from, jobs, took)));
    } else {
        println!("{}", summary.report(options.from, jobs, took));
    }
    is_clean
}

impl Sweep<'_> {
    fn summary(&self) -> MutexGuard<'_, Summary> {
        self.summary.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn work(&self) {
        let mut worker = match Worker::start(self.options.scene.as_deref()) {
            Ok(worker) => worker,
            Err(error) => return self.give_up(&format!("a worker does not start: {error}")),
        };
        while !self.stop.load(Ordering::Relaxed) {
            let seed = self.next.fetch_add(1, Ordering::Relaxed);
            if seed >= self.options.from + self.options.seeds {
                return;
            }
            let mut verdict = Verdict { scene: self.options.scene.clone(), ..worker.run(seed) };
            if !verdict.is_clean() {
                // A failure may have corrupted the worker's state.
                match Worker::start(self.options.scene.as_deref()) {
                    Ok(fresh) => worker = fresh,
                    Err(error) => self.give_up(&format!("a worker does not start: {error}")),
                }
            } else if seed % REPEAT_EVERY == self.options.from % REPEAT_EVERY {
                self.repeat(&mut verdict);
            }
            self.note(verdict);
        }
    }

    /// Runs a seed again in a process of its own: the trace must be the same.
    fn repeat(&self, verdict: &mut Verdict) {
        let again = match Worker::start(self.options.scene.as_deref()) {
            Ok(mut other) => other.run(verdict.seed),
            Err(error) => return self.give_up(&format!("a worker does not start: {error}")),
        };
        self.summary().repeated += 1;
        if again.hash != verdict.hash {
            let message = format!("another trace in another process: {}", again.hash);
            verdict.broken.push(message);
        }
    }

    fn give_up(&self, message: &str) {
        eprintln!("{message}");
        self.summary().errors.push(message.to_owned());
        self.stop.store(true, Ordering::Relaxed);
    }

    fn note(&self, verdict: Verdict) {
        if !verdict.is_clean() {
            if !self.options.keep_going {
                self.stop.store(true, Ordering::Relaxed);
            }
            let replay = verdict.replay_command();
            let message =
                format!("seed {} breaks: {}\n  {replay}", verdict.seed, verdict.broken[0]);
            self.bar.suspend(|| eprintln!("{message}"));
        }
        let mut summary = self.summary();
        summary.add(verdict);
        let message = summary.progress(self.began.elapsed());
        self.bar.set_message(message.clone());
        self.bar.set_position(summary.seeds);
        if !self.options.json && !std::io::stderr().is_terminal() {
            let mut last = self.last_line.lock().unwrap_or_else(PoisonError::into_inner);
            if last.elapsed() >= LINE_EVERY {
                *last = Instant::now();
                eprintln!("{}/{} seeds  {message}", summary.seeds, self.options.seeds);
            }
        }
    }
}
