//! Faults of wall clocks, through libfaketime. Monotonic time is left alone.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::{Fault, Injection, Nemesis, Undo};
use crate::cluster::Cluster;
use crate::wire;

/// Jumps, in ms: just within what Holdfast tolerates, beyond it, and far beyond.
const JUMPS_MS: [i64; 8] = [1_500, -1_500, 4_000, -4_000, 60_000, -60_000, 3_600_000, -3_600_000];
/// How much a drifting clock gains a second, in ms.
const DRIFTS_MS: [i64; 4] = [100, -100, 700, -700];
/// How often a drifting clock is moved.
const DRIFT_EVERY: Duration = Duration::from_millis(100);

impl Nemesis {
    pub(super) async fn clock(
        &mut self,
        cluster: &mut Cluster,
        fault: Fault,
    ) -> Result<Injection, String> {
        let any = self.any(cluster);
        let node =
            if fault == Fault::ClockJumpLeader { self.leader_or_any(cluster).await } else { any };
        let before = offset_ms(cluster, node).await?;
        self.skew(cluster, fault, node, before).await
    }

    /// Skews a clock whose offset was `before` ms. A failure resets the clock at once, because a
    /// failed fault is not healed later.
    pub(super) async fn skew(
        &mut self,
        cluster: &mut Cluster,
        fault: Fault,
        node: u64,
        before: i64,
    ) -> Result<Injection, String> {
        let skewed = if fault == Fault::ClockDrift {
            self.drift(cluster, node, before).await
        } else {
            self.jump(cluster, node, before).await
        };
        if skewed.is_err()
            && let Err(why) = cluster.node(node).set_clock(0)
        {
            self.broken.get_or_insert(format!("node {node}'s clock stays wrong: {why}"));
        }
        skewed
    }

    async fn jump(
        &mut self,
        cluster: &mut Cluster,
        node: u64,
        before: i64,
    ) -> Result<Injection, String> {
        let jump = *self.rng.pick(&JUMPS_MS).expect("the list is not empty");
        cluster.node(node).set_clock(jump)?;
        let after = offset_ms(cluster, node).await?;
        let moved = after - before;
        let proof = format!("node {node}'s reported time moved by {moved} ms");
        let effective = (moved - jump).abs() < jump.abs() / 2;
        Ok(Injection::new(vec![node], proof, effective, Undo::Clock(node, None)))
    }

    async fn drift(
        &mut self,
        cluster: &mut Cluster,
        node: u64,
        before: i64,
    ) -> Result<Injection, String> {
        let gain = *self.rng.pick(&DRIFTS_MS).expect("the list is not empty");
        let clock = cluster.node(node).clock();
        let task = tokio::spawn(async move {
            let began = tokio::time::Instant::now();
            loop {
                let ms = i64::try_from(began.elapsed().as_millis()).unwrap_or(0);
                let _ = clock.set(gain * ms / 1_000);
                tokio::time::sleep(DRIFT_EVERY).await;
            }
        });
        // Long enough for the slowest drift to show.
        tokio::time::sleep(Duration::from_millis(700)).await;
        let after = match offset_ms(cluster, node).await {
            Ok(after) => after,
            Err(why) => {
                task.abort();
                let _ = task.await;
                return Err(why);
            }
        };
        let undo = Undo::Clock(node, Some(task));
        let moved = after - before;
        let proof = format!("drift of {gain} ms a second; the reported time moved by {moved} ms");
        let effective = moved.signum() == gain.signum() && moved.abs() >= 30;
        Ok(Injection::new(vec![node], proof, effective, undo))
    }
}

/// Returns the offset of a node's reported wall clock from this machine's.
async fn offset_ms(cluster: &mut Cluster, node: u64) -> Result<i64, String> {
    let view = cluster.view(node).await.ok_or(format!("node {node} does not answer"))?;
    let reported = wire::unix_ms(&view["wall_clock"]).ok_or("the node reports no time")?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_err(|e| e.to_string())?;
    let now = i64::try_from(now.as_millis()).unwrap_or(i64::MAX);
    Ok(i64::try_from(reported).unwrap_or(i64::MAX) - now)
}
