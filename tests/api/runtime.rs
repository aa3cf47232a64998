//! The released aliases of openraft's runtime types, as programs call them. Pins only name them.

use std::time::Duration;

use holdfast::runtime::{self, Instant, JoinHandle, Rt};
use openraft_rt::{AsyncRuntime, Instant as _};

#[test]
fn aliases_work_with_the_traits_of_a_programs_own_dependency() {
    Rt::new(1).block_on(async {
        let (began, step): (Instant, _) = (Instant::now(), Duration::from_millis(1));
        Rt::sleep_until(began + step).await;
        assert!(began.elapsed() >= step && runtime::now() - began >= step);
        assert_eq!(began.saturating_duration_since(runtime::now()), Duration::ZERO);

        let task: JoinHandle<u8> = Rt::spawn(async { 7 });
        assert_eq!(task.await.ok(), Some(7));
        let mut endless: JoinHandle<()> = runtime::spawn(std::future::pending());
        assert!(Rt::timeout(step, &mut endless).await.is_err() && !endless.is_finished());
        endless.abort();
        assert!(!Rt::is_panic(&endless.await.expect_err("it was aborted")));
    });
}
