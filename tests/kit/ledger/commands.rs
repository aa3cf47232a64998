//! Commands that the tests of several crates send.

use holdfast_ledger::cluster::webhooks::WebhookSpec;
use holdfast_ledger::events::EventCursor;
use holdfast_ledger::shop::seats::{UnitChoice, UnitIds};
use holdfast_ledger::{
    Answer, BucketId, BucketRef, Command, CopyAnswered, Duty, ItemName, LimitChange, NoteWriteOffs,
    Place, SetLimits, SetWebhook, SettleStock, ShardId,
};

/// Returns a placement without options.
pub(crate) fn place(name: ItemName, buyer: Option<&str>, key: &str, quantity: u64) -> Place {
    Place { name, buyer: buyer.map(String::from), key: key.into(), quantity, ..Place::default() }
}

/// Reads a line of an order: `item`, `item*quantity`, `first|second` or `hall:seat,seat`.
pub(crate) fn line(tenant: &str, text: &str) -> Place {
    let (text, quantity) = text.split_once('*').unwrap_or((text, "1"));
    let (text, seats) = text.split_once(':').unwrap_or((text, ""));
    let mut items = Vec::from_iter(text.split('|').map(String::from));
    let name = ItemName { tenant: tenant.into(), item: items.remove(0) };
    let mut line = place(name, None, "k", quantity.parse().expect("a number"));
    line.options.alternatives = (!items.is_empty()).then(|| items.into());
    if !seats.is_empty() {
        line.quantity = seats.split(',').count() as u64;
        line.options.choice = Some(UnitChoice::Named(UnitIds(seats.replace(',', "\n"))));
    }
    line
}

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
/// Returns `None` after a refusal, and for a duty that is not one message to another shard.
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
        Duty::ReportWriteOffs { note, home } => {
            let at = BucketRef { bucket: BucketId(0), ..note.at };
            let answer = send(home, Command::NoteWriteOffs(NoteWriteOffs { at, ..note }));
            return (answer == Answer::Noted).then_some(Command::NoteWriteOffs(note));
        }
        Duty::Lower { .. }
        | Duty::Delete { .. }
        | Duty::Drain(_)
        | Duty::CallOff { .. }
        | Duty::TellOrders { .. } => {
            return None;
        }
    };
    let Answer::Copy(state) = send(shard, command) else { return None };
    Some(Command::CopyAnswered(CopyAnswered { item, shard, state }))
}
