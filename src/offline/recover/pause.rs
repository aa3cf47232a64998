//! Pauses every item of a cluster whose shards are all in memory: at home first, then every copy,
//! by the very steps by which a running cluster does it.
//!
//! Each shard was taken to an end of its own, so a copy may know more than its home. No item keeps
//! the others from being paused: a copy that its home cannot pause is paused by itself, and named.

use std::collections::BTreeMap;

use super::Doubt;
use crate::ledger::{
    Answer, Batch, Command, CopyAnswered, Define, Definition, Delete, Duty, Foreseen, Found,
    HoldRules, ItemName, ItemNumber, ItemRef, Ledger, LogIndex, Mode, Query, Refusal, Retire,
    RollEntry, SetMode, ShardId, home_shard,
};

/// Duties that one look takes on.
const DUTIES_A_LOOK: u32 = 4_096;

/// Pauses every item of these ledgers, one a shard, in order. Returns how many items there are that
/// grant nothing now and did before, and those of which a copy had to be paused by itself.
///
/// # Errors
///
/// Words, when something is open still: that is a fault of ours.
pub(super) fn pause_all(ledgers: &mut [Ledger]) -> Result<(usize, Vec<Doubt>), String> {
    let open = |ledgers: &[Ledger]| -> Vec<RollEntry> {
        let all = ledgers.iter().flat_map(Ledger::roll);
        all.filter(|entry| entry.mode == Mode::Open && !entry.is_going).collect()
    };
    let homes: Vec<RollEntry> = open(ledgers).into_iter().filter(|one| one.is_home).collect();
    for entry in &homes {
        set_mode(ledgers, entry, Mode::Paused);
    }
    let strays = loop {
        let mut went_on = settle_copies(ledgers);
        went_on |= give_up_deletions(ledgers);
        let strays = strays(ledgers);
        for (_, copy) in &strays {
            went_on |= overtake(ledgers, copy);
        }
        if !went_on {
            break strays;
        }
    };
    let doubts = pause_alone(ledgers, strays);
    match open(ledgers).first() {
        None => Ok((homes.len(), doubts)),
        Some(entry) => Err(format!(
            "item {} of tenant {} cannot be paused: report this, with what `holdfast doctor` says",
            entry.name.item, entry.name.tenant
        )),
    }
}

fn set_mode(ledgers: &mut [Ledger], entry: &RollEntry, mode: Mode) {
    let command = Command::SetMode(SetMode { name: entry.name.clone(), mode });
    asked(ledgers, entry.item.home, command);
}

/// Brings every copy to the revision that its home wants, as far as that is a later one. Tells
/// whether home has learned anything.
fn settle_copies(ledgers: &mut [Ledger]) -> bool {
    let mut has_learned = false;
    for home in 0..ledgers.len() {
        let query = Query::Duties { after: None, limit: DUTIES_A_LOOK };
        let Found::Duties(duties) = ledgers[home].query(&query) else { continue };
        let home_shard = ShardId(u16::try_from(home).unwrap_or(u16::MAX));
        for duty in duties {
            let (shard, item, command) = match duty {
                Duty::Configure { shard, configure } => {
                    (shard, configure.item, Command::Configure(configure))
                }
                Duty::Erase { shard, erase } => (shard, erase.item, Command::EraseCopy(erase)),
                // Stock on its way, and what was begun, go on when the cluster runs.
                Duty::Deliver { .. } | Duty::Lower { .. } | Duty::Delete { .. } => continue,
            };
            if let Some(Answer::Copy(state)) = asked(ledgers, shard, command) {
                let answered = Command::CopyAnswered(CopyAnswered { item, shard, state });
                if matches!(ledgers[home].foresee(&answered), Foreseen::Admit(_)) {
                    asked(ledgers, home_shard, answered);
                    has_learned = true;
                }
            }
        }
    }
    has_learned
}

/// Gives up the deletions that wait for holds, as the new cluster would at once: that brings back
/// the mode before them, and nobody would have looked. Tells whether there were any.
fn give_up_deletions(ledgers: &mut [Ledger]) -> bool {
    let going: Vec<RollEntry> =
        ledgers.iter().flat_map(Ledger::roll).filter(|entry| entry.is_going).collect();
    let mut were_any = false;
    for entry in going {
        let delete = Delete { name: entry.name.clone(), item: entry.item.item };
        let Some(home) = ledgers.get(usize::from(entry.item.home.0)) else { continue };
        let foreseen = home.foresee(&Command::DeleteCommit(delete.clone()));
        if let Foreseen::Answer(Answer::Refused(Refusal::OpenHolds { .. })) = foreseen {
            asked(ledgers, entry.item.home, Command::DeleteAbort(delete));
            set_mode(ledgers, &entry, Mode::Paused);
            were_any = true;
        }
    }
    were_any
}

/// Returns the revision that an item's home wants of its copies; `None` when it has no such item.
fn wanted(ledgers: &[Ledger], item: ItemRef) -> Option<u64> {
    let found = ledgers.get(usize::from(item.home.0))?.query(&Query::Levels(item));
    let Found::Levels(levels) = found else { return None };
    levels.layout_version
}

/// Returns the copies that are not what their home wants, and where they are.
fn strays(ledgers: &[Ledger]) -> Vec<(ShardId, RollEntry)> {
    let copies = (0_u16..).map(ShardId).zip(ledgers).flat_map(|(shard, ledger)| {
        let copies = ledger.roll().into_iter().filter(|entry| !entry.is_home);
        copies.map(move |copy| (shard, copy))
    });
    let is_stray = |copy: &RollEntry| match wanted(ledgers, copy.item) {
        // What is closed stays so.
        Some(revision) => {
            copy.mode == Mode::Open || (copy.mode == Mode::Paused && copy.revision != revision)
        }
        None => true,
    };
    copies.filter(|(_, copy)| is_stray(copy)).collect()
}

/// Brings home to a later revision than that of a copy which knows more. Tells whether it went on.
fn overtake(ledgers: &mut [Ledger], copy: &RollEntry) -> bool {
    let mut went_on = false;
    while let Some(before) = wanted(ledgers, copy.item).filter(|home| *home <= copy.revision) {
        // The copy has outlived a deletion that home has under way; otherwise this does nothing.
        let delete = Delete { name: copy.name.clone(), item: copy.item.item };
        asked(ledgers, copy.item.home, Command::DeleteAbort(delete));
        set_mode(ledgers, copy, Mode::Open);
        set_mode(ledgers, copy, Mode::Paused);
        if wanted(ledgers, copy.item) == Some(before) {
            break;
        }
        went_on = true;
    }
    went_on
}

/// Pauses copies that their home does not know, or that do not take what it wants.
fn pause_alone(ledgers: &mut [Ledger], strays: Vec<(ShardId, RollEntry)>) -> Vec<Doubt> {
    let mut doubts: BTreeMap<ItemRef, Doubt> = BTreeMap::new();
    let mut unknown: BTreeMap<ShardId, ItemNumber> = BTreeMap::new();
    for (shard, copy) in strays {
        let (mut held, mut sold) = (0_u64, 0_u64);
        if let Some(ledger) = ledgers.get(usize::from(shard.0)) {
            if let Found::Levels(levels) = ledger.query(&Query::Levels(copy.item)) {
                held = levels.buckets.iter().map(|bucket| bucket.held).sum();
                sold = levels.buckets.iter().map(|bucket| bucket.sold).sum();
            }
            if copy.mode == Mode::Open
                && let Some(configure) = ledger.pause_of_copy(copy.item)
            {
                asked(ledgers, shard, Command::Configure(Box::new(configure)));
            }
        }
        let why = if wanted(ledgers, copy.item).is_none() {
            let last = unknown.entry(copy.item.home).or_insert(copy.item.item);
            *last = copy.item.item.max(*last);
            format!(
                "it was created or deleted right before the loss: shard {shard} has it ({held} \
                 held, {sold} sold), and its home shard does not. It sells nothing; if it is still \
                 wanted, create it again with what is left of its stock"
            )
        } else {
            format!(
                "shard {shard} has a later layout of it ({held} held, {sold} sold there) than its \
                 home shard, and stays paused. Sell the rest, or create it again under another name"
            )
        };
        doubts.entry(copy.item).or_insert_with(|| Doubt::new(&copy.name, 0, why));
    }
    for (home, last) in unknown {
        use_up(ledgers, home, last);
    }
    doubts.into_values().collect()
}

/// Uses up the numbers of items that their home shard does not know. It would give them to other
/// items, which would find the old ones' copies on other shards, with their counters.
fn use_up(ledgers: &mut [Ledger], home: ShardId, last: ItemNumber) {
    let Some(ledger) = ledgers.get(usize::from(home.0)) else { return };
    let shards = u16::try_from(ledgers.len()).unwrap_or(u16::MAX);
    let names = (0_u64..).map(|number| ItemName {
        tenant: "holdfast".to_owned(),
        item: format!("number-not-to-be-used-{number}"),
    });
    let is_free = |name: &ItemName| {
        home_shard(name.borrowed(), shards) == home
            && ledger.query(&Query::Item(name.clone())) == Found::NotFound
    };
    let Some(name) = names.into_iter().find(is_free) else { return };
    let definition = Definition {
        rules: HoldRules::default(),
        limit_per_buyer: None,
        opens_at: None,
        closes_at: None,
        metadata: BTreeMap::new(),
    };
    let define = Define {
        name: name.clone(),
        total: Some(0),
        regions: BTreeMap::new(),
        definition,
        if_revision: None,
    };
    while let Some(Answer::Item { item, created: true, .. }) =
        asked(ledgers, home, Command::Define(define.clone()))
    {
        asked(ledgers, home, Command::Retire(Retire { name: name.clone() }));
        if item.number >= last {
            return;
        }
    }
}

/// Applies one command as the next entry of a shard's log would.
pub(super) fn asked(ledgers: &mut [Ledger], shard: ShardId, command: Command) -> Option<Answer> {
    let ledger = ledgers.get_mut(usize::from(shard.0))?;
    let next = LogIndex(ledger.applied().0 + 1);
    let batch = Batch { stamp: ledger.now(), commands: vec![command] };
    ledger.apply(next, &batch).into_iter().next()
}
