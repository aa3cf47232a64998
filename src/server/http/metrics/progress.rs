//! The metrics of waiting commits and of the links to the members.

use super::families::Scrape;
use crate::service::NodeProgress;

pub(super) fn progress_metrics(m: &mut Scrape, progress: &NodeProgress) {
    let waits = Vec::from_iter(progress.shards.iter().map(|it| (it.shard, it.commit_wait)));
    m.by("shard", &waits, |m, wait| {
        let help = "Age of the leader's oldest entry that has not committed";
        m.float("shard_commit_wait_seconds", help, wait.as_secs_f64());
    });
    let links = progress.links.links.iter();
    let round_trips = Vec::from_iter(links.filter_map(|it| Some((it.peer, it.round_trip?))));
    m.by("peer", &round_trips, |m, time| {
        let help = "The shortest of the last three round trips to a peer";
        m.float("peer_round_trip_seconds", help, time.as_secs_f64());
    });
}
