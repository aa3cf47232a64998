//! Raises the marks of a shard's draws. All state is in the log, so any leader continues.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use holdfast_ledger::shop::draw::NUMBER_RANGE;
use holdfast_ledger::{Command, ItemRef, SetMark};
use tokio::sync::watch;

use crate::routing::Router;
use crate::runtime;
use crate::shard::ShardHandle;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(2);
/// The most draws that one poll examines, to keep the read lock short.
const DRAWS_PER_POLL: usize = 512;

/// Raises marks while this node leads the shard, until the node stops.
pub(crate) async fn raise_marks(
    shard: ShardHandle,
    router: Arc<Router>,
    stop: watch::Receiver<bool>,
) {
    let mut cursor = None;
    while !*stop.borrow() {
        if shard.leads() {
            let deadline = runtime::now() + COMMAND_TIMEOUT;
            let propose = |command| router.command_on(shard.shard(), command, deadline);
            // A later poll repeats a command that fails.
            join_all(due_commands(&shard, &mut cursor).into_iter().map(propose)).await;
        }
        runtime::tick(POLL_INTERVAL).await;
    }
}

/// Returns the raises that are due among the next draws, and advances the cursor.
fn due_commands(shard: &ShardHandle, cursor: &mut Option<ItemRef>) -> Vec<Command> {
    let state = shard.replica.read();
    let draws: Vec<_> = state.ledger.draws_after(*cursor).take(DRAWS_PER_POLL).collect();
    *cursor = draws.get(DRAWS_PER_POLL - 1).map(|last| last.item);
    let mut commands = Vec::new();
    for draw in draws {
        let mark = draw.mark();
        if mark.level == NUMBER_RANGE || !draw.is_on_sale() {
            continue;
        }
        // This node has seen no stamp since its start. One entry gives it a time base.
        let Some(now) = state.time() else { return vec![Command::Advance] };
        let stock = shard.admission.stock(draw);
        let raise = |to| SetMark { item: draw.item, from: mark.level, to, taken: stock.taken() };
        commands.extend(mark.next(stock, now).map(|to| Command::SetMark(raise(to))));
    }
    commands
}
