//! Gives up a volume of which no copy is left, so that lookups are complete again.

use super::prelude::*;

/// Takes a volume off the list. Its sales are then forgotten. A repetition changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GiveUpVolume {
    pub shard: ShardId,
    pub volume: u32,
}

impl Handler for GiveUpVolume {
    type Plan = ();

    fn destination(lost: &Self) -> Destination<'_> {
        Destination::Shard(lost.shard)
    }

    fn check(lost: &Self, ledger: &Ledger) -> Checked<()> {
        ledger.check_shard(lost.shard)?;
        ledger.history().volume(lost.volume).map_or_else(|| answer_now(Answer::Noted), |_| Ok(()))
    }

    fn apply(lost: &Self, (): (), ledger: &mut Ledger) -> Answer {
        ledger.note_forgotten(ledger.history().newest_in(lost.volume));
        ledger.volumes.remove(lost.volume, &mut ledger.context);
        Answer::Noted
    }
}
