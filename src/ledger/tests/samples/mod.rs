//! Commands that the unit tests of the ledger and of the server both send. Each crate includes this
//! file, because a feature for tests would compile the ledger a second time.

use holdfast_ledger::events::EventCursor;
use holdfast_ledger::webhooks::WebhookSpec;
use holdfast_ledger::{
    Answer, BucketRef, Command, CopyAnswered, Duty, LimitChange, SetLimits, SetWebhook,
    SettleStock, ShardId,
};

pub(crate) fn set_history(ms: u64) -> Command {
    let change = LimitChange { history_ms: Some(ms), ..LimitChange::default() };
    Command::SetLimits(SetLimits { shard: ShardId(0), change })
}

pub(crate) fn cursor(indexes: &[u64]) -> EventCursor {
    let positions: String = indexes.iter().map(|index| format!(".{index}")).collect();
    format!("c1.00009f2c{positions}").parse().expect("a cursor")
}

pub(crate) fn new_webhook(generation: u64) -> SetWebhook {
    let (tenant, name, url) = ("shop".into(), "orders".into(), "http://shop.test/in".into());
    let spec = WebhookSpec { tenant, name, url, item: None, types: None };
    let start = cursor(&[0, 0]);
    SetWebhook { generation, spec, secret_version: None, start, moves_cursor: false }
}

/// Sends a duty's command to the other shard, and returns the command that tells `own` the answer.
/// Returns `None` after a refusal, and for a duty that needs no other shard.
pub(crate) fn carry_duty(
    own: ShardId,
    duty: Duty,
    send: impl FnOnce(ShardId, Command) -> Answer,
) -> Option<Command> {
    let (item, shard, command) = match duty {
        Duty::Deliver { accept, shard } => {
            let answer = send(shard.unwrap_or(own), Command::AcceptStock(accept));
            let Answer::Accepted { accepted } = answer else { return None };
            let (from, to) = (BucketRef { bucket: accept.from, ..accept.to }, accept.to.bucket);
            return Some(Command::SettleStock(SettleStock { from, to, accepted }));
        }
        Duty::Configure { shard, configure } => {
            (configure.item, shard, Command::Configure(configure))
        }
        Duty::Erase { shard, erase } => (erase.item, shard, Command::EraseCopy(erase)),
        Duty::Lower { .. } | Duty::Delete { .. } => return None,
    };
    let Answer::Copy(state) = send(shard, command) else { return None };
    Some(Command::CopyAnswered(CopyAnswered { item, shard, state }))
}
