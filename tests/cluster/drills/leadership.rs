//! Leadership returns to a process that lost an election. The probes are in `../leadership`.

use crate::leadership::{Loss, run_probes};

#[tokio::test]
async fn leader_starts_afresh_after_an_election_that_it_lost_alive() {
    run_probes(Loss::Election).await;
}
