//! Pauses every item of the recovered ledgers with ordinary commands: first on its home shard, then
//! in every copy. Pauses the order books of their tenants too.
//!
//! A copy may be ahead of its home shard. If the home shard cannot pause it, the copy is paused
//! directly and reported, so one item never blocks the recovery.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::collect::CollectTree;
use holdfast_ledger::{
    Answer, Batch, Command, CopyAnswered, Delete, Destination, Duty, Found, Homes, ItemCursor,
    ItemName, ItemRef, ItemSummary, Ledger, LogIndex, Mode, OrderBook, Precheck, Query, Refusal,
    SetMode, SetOrderBook, ShardId,
};

use super::ItemWarning;

const DUTIES_PER_QUERY: u32 = 4_096;

/// Pauses every item in `ledgers`, which is indexed by shard. Returns the items that were on sale,
/// and a warning for each whose copy had to be paused directly.
///
/// # Errors
///
/// A message if an item is still open, which is a bug.
pub(super) fn pause_all(
    ledgers: &mut [Ledger],
) -> Result<(Vec<ItemName>, Vec<ItemWarning>), String> {
    let open = |ledgers: &[Ledger]| -> Vec<ItemSummary> {
        let all = ledgers.iter().flat_map(Ledger::stock_items);
        all.filter(|entry| entry.mode == Mode::Open && !entry.is_going).collect()
    };
    let homes: Vec<ItemSummary> = open(ledgers).into_iter().filter(|one| one.is_home).collect();
    for entry in &homes {
        set_mode(ledgers, entry, Mode::Paused);
    }
    restore_copies(ledgers);
    let divergent_copies = loop {
        let mut progressed = settle_copies(ledgers);
        progressed |= abort_deletions(ledgers);
        let divergent_copies = divergent_copies(ledgers);
        for (_, copy) in &divergent_copies {
            progressed |= advance_home_past(ledgers, copy);
        }
        if !progressed {
            break divergent_copies;
        }
    };
    let doubts = pause_directly(ledgers, divergent_copies);
    let names: BTreeSet<_> = homes.iter().map(|entry| &entry.name).collect_tree();
    ledgers.iter_mut().for_each(|it| it.note_recovery_pause(&|name| names.contains(name)));
    match open(ledgers).first() {
        None => Ok((homes.into_iter().map(|entry| entry.name).collect(), doubts)),
        Some(entry) => Err(format!(
            "item {} of tenant {} cannot be paused: report this, with the output of `holdfast \
             doctor`",
            entry.name.item, entry.name.tenant
        )),
    }
}

/// Pauses the order books of `tenants`. Creates a missing one, which the lost log may have had.
/// Call this after the lost numbers are set aside, so that a new book takes none of them.
pub(super) fn pause_order_books(ledgers: &mut [Ledger], tenants: &BTreeSet<String>) {
    for tenant in tenants {
        let home = open_book(ledgers, tenant);
        let name = OrderBook::of(tenant).owned();
        apply_command(ledgers, home, Command::SetMode(SetMode { name, mode: Mode::Paused }));
    }
}

/// Creates a tenant's book if it is missing, and returns its shard.
pub(super) fn open_book(ledgers: &mut [Ledger], tenant: &str) -> ShardId {
    let home = Homes::among(ledgers).of(OrderBook::of(tenant));
    apply_command(ledgers, home, Command::SetOrderBook(SetOrderBook::open(tenant)));
    home
}

/// Closes every item for good, in every copy that its home shard can reach. The other copies are
/// paused, and only their home shard could resume them.
pub(super) fn close_all(ledgers: &mut [Ledger]) {
    let homes = ledgers.iter().flat_map(Ledger::stock_items).filter(|entry| entry.is_home);
    for entry in homes.collect::<Vec<_>>() {
        // A deletion in progress would otherwise refuse the close, and then erase the sales.
        let delete = Delete { name: entry.name.clone(), item: entry.item.item };
        if entry.is_going {
            apply_at_home(ledgers, &entry, Command::DeleteAbort(delete));
        }
        set_mode(ledgers, &entry, Mode::Closed);
    }
    restore_copies(ledgers);
    while settle_copies(ledgers) {}
}

fn set_mode(ledgers: &mut [Ledger], entry: &ItemSummary, mode: Mode) {
    let command = Command::SetMode(SetMode { name: entry.name.clone(), mode });
    apply_at_home(ledgers, entry, command);
}

fn apply_at_home(ledgers: &mut [Ledger], entry: &ItemSummary, command: Command) {
    apply_command(ledgers, home_of(ledgers, &entry.name), command);
}

pub(super) fn home_of(ledgers: &[Ledger], name: &ItemName) -> ShardId {
    Homes::among(ledgers).of(name.borrowed())
}

/// Sends every copy its home shard's definition. A home shard that has logged a copy's answer never
/// repeats the definition, although the copy's shard may have lost it.
fn restore_copies(ledgers: &mut [Ledger]) {
    let spread =
        ledgers.iter().flat_map(|home| home.spread_from(ItemCursor::default(), usize::MAX).0);
    for (item, _) in spread.collect::<Vec<_>>() {
        for shard in (0_u16..).map(ShardId).take(ledgers.len()) {
            let mut found = ledgers.iter().map(|it| it.run_query(&Query::Copy { item, shard }));
            if let Some(Found::Copy(configure)) = found.find(|it| matches!(it, Found::Copy(_))) {
                apply_command(ledgers, shard, Command::Configure(configure));
            }
        }
    }
}

/// Updates every copy that its home shard knows to be behind. Returns whether a home shard changed.
fn settle_copies(ledgers: &mut [Ledger]) -> bool {
    let mut progressed = false;
    for home in 0..ledgers.len() {
        let query = Query::Duties { after: None, limit: DUTIES_PER_QUERY };
        let Found::Duties(duties) = ledgers[home].run_query(&query) else { continue };
        let home_shard = ShardId(u16::try_from(home).unwrap_or(u16::MAX));
        for duty in duties {
            let (shard, item, command) = match duty {
                Duty::Configure { shard, configure } => {
                    (shard, configure.item, Command::Configure(configure))
                }
                Duty::Erase { shard, erase } => (shard, erase.item, Command::EraseCopy(erase)),
                // Transfers and pending operations resume once the cluster runs.
                Duty::Deliver { .. }
                | Duty::Drain(_)
                | Duty::CallOff { .. }
                | Duty::ReportWriteOffs { .. }
                | Duty::TellOrders { .. }
                | Duty::Lower { .. }
                | Duty::Delete { .. } => continue,
            };
            if let Some(Answer::Copy(state)) = apply_command(ledgers, shard, command) {
                let answered = Command::CopyAnswered(CopyAnswered { item, shard, state });
                if matches!(ledgers[home].precheck(&answered), Precheck::Admit(_)) {
                    apply_command(ledgers, home_shard, answered);
                    progressed = true;
                }
            }
        }
    }
    progressed
}

/// Aborts deletions that are blocked by holds, and pauses their items. The new cluster would abort
/// them too, reopening the items without review. Returns whether there were any.
fn abort_deletions(ledgers: &mut [Ledger]) -> bool {
    let going: Vec<ItemSummary> =
        ledgers.iter().flat_map(Ledger::roll).filter(|entry| entry.is_going).collect();
    let mut were_any = false;
    for entry in going {
        let delete = Delete { name: entry.name.clone(), item: entry.item.item };
        let Some(home) = ledgers.get(usize::from(home_of(ledgers, &entry.name).0)) else {
            continue;
        };
        let precheck = home.precheck(&Command::DeleteCommit(delete.clone()));
        if let Precheck::Answer(Answer::Refused(Refusal::OpenHolds { .. })) = precheck {
            apply_at_home(ledgers, &entry, Command::DeleteAbort(delete));
            set_mode(ledgers, &entry, Mode::Paused);
            were_any = true;
        }
    }
    were_any
}

/// Returns the revision that the home shard requires of copies, or `None` if it lacks the item.
fn home_revision(ledgers: &[Ledger], copy: &ItemSummary) -> Option<u64> {
    let found = ledgers
        .get(usize::from(home_of(ledgers, &copy.name).0))?
        .run_query(&Query::Levels(copy.item));
    let Found::Levels(levels) = found else { return None };
    levels.layout_version
}

/// Returns the copies that disagree with their home shard.
fn divergent_copies(ledgers: &[Ledger]) -> Vec<(ShardId, ItemSummary)> {
    let copies = (0_u16..).map(ShardId).zip(ledgers).flat_map(|(shard, ledger)| {
        let copies = ledger.roll().into_iter().filter(|entry| !entry.is_home);
        copies.map(move |copy| (shard, copy))
    });
    let is_divergent = |copy: &ItemSummary| match home_revision(ledgers, copy) {
        // A closed copy stays closed.
        Some(revision) => {
            copy.mode == Mode::Open || (copy.mode == Mode::Paused && copy.revision != revision)
        }
        None => true,
    };
    copies.filter(|(_, copy)| is_divergent(copy)).collect()
}

/// Advances the home shard's revision past that of `copy`. Returns whether it advanced.
fn advance_home_past(ledgers: &mut [Ledger], copy: &ItemSummary) -> bool {
    let mut progressed = false;
    while let Some(before) = home_revision(ledgers, copy).filter(|home| *home <= copy.revision) {
        // Has an effect only if the copy outlived a deletion that is still pending on the home
        // shard.
        let delete = Delete { name: copy.name.clone(), item: copy.item.item };
        apply_at_home(ledgers, copy, Command::DeleteAbort(delete));
        set_mode(ledgers, copy, Mode::Open);
        set_mode(ledgers, copy, Mode::Paused);
        if home_revision(ledgers, copy) == Some(before) {
            break;
        }
        progressed = true;
    }
    progressed
}

/// Pauses copies that their home shard does not know or cannot update.
fn pause_directly(
    ledgers: &mut [Ledger],
    divergent_copies: Vec<(ShardId, ItemSummary)>,
) -> Vec<ItemWarning> {
    let mut doubts: BTreeMap<ItemRef, ItemWarning> = BTreeMap::new();
    for (shard, copy) in divergent_copies {
        let mut held = 0_u64;
        let mut sold = 0_u64;
        if let Some(ledger) = ledgers.get(usize::from(shard.0)) {
            if let Found::Levels(levels) = ledger.run_query(&Query::Levels(copy.item)) {
                held = levels.buckets.iter().map(|bucket| bucket.held).sum();
                sold = levels.buckets.iter().map(|bucket| bucket.sold).sum();
            }
            if copy.mode == Mode::Open
                && let Some(configure) = ledger.copy_pause(copy.item)
            {
                apply_command(ledgers, shard, Command::Configure(Box::new(configure)));
            }
        }
        let why = if home_revision(ledgers, &copy).is_none() {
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
        doubts.entry(copy.item).or_insert_with(|| ItemWarning::new(&copy.name, 0, why));
    }
    doubts.into_values().collect()
}

/// Applies one command as the next entry of a shard's log would.
pub(super) fn apply_command(
    ledgers: &mut [Ledger],
    shard: ShardId,
    command: Command,
) -> Option<Answer> {
    let (shard, command) = referred(ledgers, &command).unwrap_or((shard, command));
    let ledger = ledgers.get_mut(usize::from(shard.0))?;
    let next = LogIndex(ledger.applied().0 + 1);
    let batch = Batch { stamp: ledger.now(), commands: vec![command] };
    ledger.apply_entry(next, &batch).into_iter().next()
}

/// Returns the home shard and the command for it, if a dormant bucket refers a command's key.
pub(super) fn referred(ledgers: &[Ledger], command: &Command) -> Option<(ShardId, Command)> {
    let Destination::Owner(scope) = command.destination() else { return None };
    let home = Homes::among(ledgers).of(scope.name);
    ledgers.get(usize::from(home.0)).filter(|it| it.is_collapsed(scope.name))?;
    let referral = ledgers.iter().find_map(|ledger| {
        let Precheck::Answer(Answer::Refused(why)) = ledger.precheck(command) else { return None };
        if let Refusal::Referred(referral) = why { Some(referral) } else { None }
    })?;
    Some((home, command.clone().referred(&[referral])?))
}
