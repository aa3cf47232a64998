//! Records the loss of a task or thread that the process cannot work without.
//!
//! A panic ends only its own task. The node waits on [`lost`] and exits, so that its supervisor
//! starts it again.

use std::panic::AssertUnwindSafe;
use std::sync::LazyLock;

use futures_util::FutureExt;
use tokio::sync::watch;

static LOSS: LazyLock<watch::Sender<Option<String>>> = LazyLock::new(|| watch::Sender::new(None));

/// Reports a loss. The first reason is kept: later ones usually follow from it.
pub(crate) fn report(why: String) {
    LOSS.send_modify(|first| {
        first.get_or_insert(why);
    });
}

/// Waits for the first loss and returns its reason.
pub(crate) async fn lost() -> String {
    let mut loss = LOSS.subscribe();
    let first = loss.wait_for(Option::is_some).await.expect("the sender is static");
    first.clone().unwrap_or_default()
}

/// Runs a task and reports a loss if it panics. The panic continues.
pub(crate) fn task<F: Future>(name: &'static str, work: F) -> impl Future<Output = F::Output> {
    AssertUnwindSafe(work).catch_unwind().map(move |ended| {
        ended.unwrap_or_else(|panic| {
            report(format!("{name} panicked"));
            std::panic::resume_unwind(panic)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn panic_of_a_vital_task_is_reported_and_its_normal_end_is_not() {
        task("the first task", async {}).await;
        let panicked = tokio::spawn(task("the second task", async { panic!("on purpose") }));
        assert!(panicked.await.is_err());
        report("a consequence".to_owned());
        assert_eq!(lost().await, "the second task panicked");
    }
}
