//! Leadership returns to a process that never died: A leads every shard, then B, then A again.
//!
//! Every duty, limit and cache of a leader has a probe. The probe warms A's state, changes the
//! truth under B, and demands under A again that the duty works and that nothing stale answers.
//! All probes share one cluster and run side by side. A new duty is one more line in [`PROBES`].

mod duties;
mod gate;
mod relay;
mod spread;
mod stage;

pub(crate) use relay::{Loss, run_probes};

const PROBES: &[relay::Probe] = &[
    |stage| Box::pin(duties::webhook_delivers_without_its_old_pause(stage)),
    |stage| Box::pin(duties::holds_expire_and_pass_to_the_waiting_list(stage)),
    |stage| Box::pin(duties::lines_follow_their_cart(stage)),
    |stage| Box::pin(duties::mark_rises(stage)),
    |stage| Box::pin(duties::replicas_are_compared(stage)),
    |stage| Box::pin(duties::membership_operations_finish(stage)),
    |stage| Box::pin(duties::audit_records_are_stored(stage)),
    |stage| Box::pin(spread::definitions_lowerings_and_deletions_reach_every_shard(stage)),
    |stage| Box::pin(spread::new_stock_is_distributed(stage)),
    |stage| Box::pin(spread::dry_bucket_pulls(stage)),
    |stage| Box::pin(spread::sold_out_verdict_is_forgotten(stage)),
    |stage| Box::pin(spread::layout_of_a_deleted_item_is_forgotten(stage)),
    |stage| Box::pin(gate::claims_are_released(stage)),
    |stage| Box::pin(gate::refusals_and_replays_are_current_on_every_node(stage)),
    |stage| Box::pin(gate::order_book_is_current_on_every_node(stage)),
    |stage| Box::pin(gate::attempts_are_counted_from_zero(stage)),
    |stage| Box::pin(gate::holds_are_counted_again(stage)),
    |stage| Box::pin(gate::ledger_time_has_run_on(stage)),
];

/// `drills/leadership.rs` runs the same probes through an election.
#[tokio::test]
async fn leader_starts_afresh_when_leadership_is_handed_back() {
    run_probes(Loss::Handover).await;
}
