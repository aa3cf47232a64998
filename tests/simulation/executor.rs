//! The contract of openraft's runtimes, and the order that makes a run repeatable.

use std::task::Poll;
use std::time::Duration;

use holdfast_client::runtime::sim::{OrderedWatch, SimInstant, SimRuntime};
use openraft_rt::testing::Suite;
use openraft_rt::{
    AsyncRuntime as _, Instant as _, Watch as _, WatchReceiver as _, WatchSender as _,
};
use rand::RngExt as _;

const HOUR: Duration = Duration::from_secs(3_600);

#[test]
fn runtime_passes_the_suite_of_openraft() {
    Suite::<SimRuntime>::test_all();
}

#[test]
fn tasks_timers_and_watchers_keep_their_order() {
    let (log, logged) = std::sync::mpsc::channel();
    SimRuntime::run(async {
        let (sender, receiver) = OrderedWatch::channel(());
        for number in 0..50 {
            let (log, mut receiver) = (log.clone(), receiver.clone());
            drop(SimRuntime::spawn(async move {
                SimRuntime::sleep(HOUR).await;
                receiver.changed().await.unwrap();
                log.send((number, SimInstant::now().elapsed_since_start())).unwrap();
            }));
        }
        SimRuntime::sleep(2 * HOUR).await;
        sender.send(()).unwrap();
        SimRuntime::sleep(HOUR).await;
    });
    assert!(logged.try_iter().eq((0..50).map(|number| (number, 2 * HOUR))));
}

#[test]
fn seed_decides_the_random_numbers() {
    let draw = |()| SimRuntime::thread_rng().random::<u64>();
    let numbers = |seed| SimRuntime::with_seed(seed).block_on(async { [(); 2].map(draw) });
    assert_eq!(numbers(1), numbers(1));
    assert_ne!(numbers(1), numbers(2));
    assert_ne!(numbers(1)[0], numbers(1)[1]);
}

#[test]
#[should_panic(expected = "a deadlock")]
fn deadlock_ends_the_run() {
    SimRuntime::run(std::future::pending::<()>());
}

#[test]
#[should_panic(expected = "a busy loop")]
fn busy_loop_ends_the_run() {
    SimRuntime::run(std::future::poll_fn(|cx| {
        cx.waker().wake_by_ref();
        Poll::<()>::Pending
    }));
}
