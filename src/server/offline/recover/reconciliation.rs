//! Turns the shards' last states into the first state of a new cluster.
//!
//! | step | reason for its place |
//! |---|---|
//! | suspend the waiting lists | any entry can make offers, even the one that pauses an item |
//! | repeat a lost upgrade | |
//! | repeat the lost moves of lines | the next steps look for a line where its cart expects it |
//! | confirm the paid holds | each shard's time is still that of its log, so none has expired |
//! | reconcile carts | a cart whose confirm was lost must be sold before time expires it |
//! | reconcile returns | a part has its bundle's return only if both are sold |
//! | advance all shards to the latest one's time | expired holds block no deletion or transfer |
//! | pause every item | the copies that it restores can receive stock |
//! | reconcile transfers | |
//! | set the lost ids and numbers aside | only this step reads a clock |
//! | place the other paid sales | their holds must not get the ids of lost ones |
//! | repeat their shipments | |
//! | pause the order books | a new book must not get the number of a lost item |

use std::collections::BTreeSet;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::shop::cart::{
    BrokenCart, CartHold, LostReturn, reconcile_carts, reconcile_returns, reconcile_totals,
    repeat_lost_moves,
};
use holdfast_ledger::shop::paid::cart_id;
use holdfast_ledger::{Batch, HoldView, ItemName, Ledger, LogIndex, UnixMs};

use super::sales::{self, PaidSale, SalesReport};
use super::{ItemWarning, links, pause, roster, shelves, transfers};
use crate::clock::WallClock;
use crate::offline::volumes::{OfflineVolumes, VolumeProgress};

/// The most that a recovery adds to a ledger time that is ahead of the wall clock, in ms. Holds
/// expire that much earlier.
const AHEAD_MS_MAX: u64 = 10_000;

/// The changes that an operator asks of a recovery or a restore.
#[derive(Default)]
pub struct RecoveryOptions {
    /// The sales that the shop knows to be paid, and the clock that dates those which were lost.
    pub sales: Option<(Vec<PaidSale>, WallClock)>,
    /// Whether to close every item for good, instead of pausing it.
    pub closes: bool,
    /// Whether the ledgers have every acknowledged change, so that no link is in doubt.
    pub is_lossless: bool,
    /// The display of the passes over the history.
    pub progress: VolumeProgress,
}

/// The findings of [`reconcile_shards`].
#[derive(Debug)]
pub(super) struct Reconciliation {
    /// The items that were open.
    pub(super) paused: BTreeSet<ItemName>,
    /// The tenants whose order books are paused, once the cluster has its own ids.
    pub(super) tenants: BTreeSet<String>,
    pub(super) doubts: Vec<ItemWarning>,
    pub(super) broken_carts: Vec<BrokenCart>,
    pub(super) sales: SalesReport,
    /// Whether [`set_lost_ids_aside`] has run.
    pub(super) has_own_ids: bool,
    pub(super) upgrade: Option<String>,
}

/// Brings `ledgers`, which is indexed by shard, into agreement and pauses every item.
///
/// # Errors
///
/// A message if an item is still open, which is a bug.
pub(super) fn reconcile_shards(
    ledgers: &mut [Ledger],
    options: &RecoveryOptions,
    volumes: &OfflineVolumes,
) -> Result<Reconciliation, String> {
    ledgers.iter_mut().for_each(Ledger::suspend_waiting_lists);
    let upgrade = roster::describe_upgrade(ledgers);
    roster::restore_schema(ledgers)?;
    repeat_lost_moves(ledgers);
    let paid = options.sales.as_ref().map_or(&[][..], |(sales, _)| sales);
    let filed = sales::fetch_filed(ledgers, volumes, paid, &options.progress);
    let mut sales = sales::confirm_held(ledgers, paid, &filed);
    let mut broken_carts = reconcile_carts(ledgers);
    let lost_changes = reconcile_totals(ledgers);
    let lost_returns = reconcile_returns(ledgers);
    sales.find_lost(ledgers);
    let stamp = latest_time(ledgers);
    for ledger in &mut *ledgers {
        ledger
            .apply_entry(LogIndex(ledger.applied().0 + 1), &Batch { stamp, commands: Vec::new() });
    }
    let (paused, mut doubts) = pause::pause_all(ledgers)?;
    doubts.extend(transfers::reconcile(ledgers));
    let deficits = shelves::deficits(ledgers);
    if let Some((_, wall)) = &options.sales {
        set_lost_ids_aside(ledgers, wall.now());
        sales.place_lost(ledgers, &mut broken_carts);
    }
    let overdrawn = shelves::warnings(ledgers, &deficits);
    let (sales, unrecorded) = sales.into_report();
    doubts.extend(unrecorded.into_iter().chain(overdrawn));
    for cart in &broken_carts {
        doubts.extend(cart.missing.iter().map(|hold| cart_warning(cart, hold)));
    }
    doubts.extend(lost_returns.iter().map(return_warning));
    doubts.extend(lost_changes.iter().map(change_warning));
    if options.closes {
        pause::close_all(ledgers);
    } else if !options.is_lossless {
        doubts.extend(links::warnings(ledgers));
    }
    // The resume of an item resumes its book, so a tenant with nothing to resume keeps an open one.
    let tenants = paused.iter().filter(|_| !options.closes).map(|it| it.tenant.clone());
    let tenants = tenants.collect_tree();
    let paused = paused.into_iter().collect_tree();
    let has_own_ids = options.sales.is_some();
    if has_own_ids {
        pause::pause_order_books(ledgers, &tenants);
    }
    Ok(Reconciliation { paused, tenants, doubts, broken_carts, sales, has_own_ids, upgrade })
}

/// Gives the new cluster hold ids, item numbers and revisions of its own. They depend on the moment
/// of the recovery, which must therefore differ between two recoveries of the same data, even if
/// `wall` is behind that data.
pub(super) fn set_lost_ids_aside(ledgers: &mut [Ledger], wall: UnixMs) {
    let end = latest_time(ledgers);
    let moment = if wall >= end { wall } else { UnixMs(end.0 + wall.0 % AHEAD_MS_MAX) };
    for ledger in ledgers {
        ledger.skip_lost_numbers(moment.0 - end.0);
        ledger.set_lost_ids_aside(moment);
    }
}

fn latest_time(ledgers: &[Ledger]) -> UnixMs {
    ledgers.iter().map(Ledger::now).max().unwrap_or_default()
}

/// Warns about the item of a missing hold. If that item is lost too, warns about a sold hold's.
fn cart_warning(cart: &BrokenCart, missing: &CartHold) -> ItemWarning {
    let BrokenCart { tenant, cart: id, buyer, sold, .. } = cart;
    let hold = missing.line.map_or("its own hold".to_owned(), |line| format!("its line {line}"));
    let state = missing.state;
    let lost_order = "a retry of the order would buy again. Return its lines, and record it with \
                      `holdfast sales record`";
    let problem = match missing.item.as_deref() {
        Some("") => format!("{hold} is {state}, so {lost_order}"),
        None if missing.line.is_none() => format!(
            "{hold} is lost together with its item. Create that item again without those units, or \
             refund the buyer. If it was placed as an order, {lost_order}"
        ),
        Some(_) => format!(
            "{hold} on this item is {state}, so those units can sell again. Take them off sale, or \
             refund the buyer"
        ),
        None => format!(
            "{hold} is lost together with its item. Create that item again without those units, or \
             refund the buyer"
        ),
    };
    let sold_items: Vec<&str> = sold.iter().filter_map(stock_item).collect();
    let item = stock_item(missing).or(sold_items.first().copied()).unwrap_or_default();
    let bought = match sold_items.is_empty() {
        true => "is sold".to_owned(),
        false => format!("has bought {}", sold_items.join(", ")),
    };
    let why = format!("cart {id} of buyer {buyer:?} {bought}, but {problem}");
    ItemWarning { tenant: tenant.clone(), item: item.to_owned(), units_over: 0, why }
}

fn stock_item(hold: &CartHold) -> Option<&str> {
    hold.item.as_deref().filter(|item| !item.is_empty())
}

/// Warns about a line whose order has lost a change, and with it that change's receipt.
fn change_warning((line, units): &(HoldView, u64)) -> ItemWarning {
    let order = cart_id(line);
    let buyer = line.buyer.as_deref().unwrap_or_default();
    let why = format!(
        "order {order} of buyer {buyer:?} has lost a change or a return, for which its line {} has \
         given back {units} already. Repeat a change without that return",
        line.id
    );
    ItemWarning::new(&line.name, 0, why)
}

/// Warns about a bundle whose shard has lost a return, and with it that return's receipt.
fn return_warning(LostReturn { hold, units, is_repeated }: &LostReturn) -> ItemWarning {
    let advice = match is_repeated {
        true => "It was repeated without its key, so do not send it again",
        false => "Send it again, with its seats",
    };
    let id = hold.id;
    let buyer = hold.buyer.as_deref().unwrap_or_default();
    let why = format!(
        "hold {id} of buyer {buyer:?} had lost a return of {units} of its units, which its parts \
         prove. {advice}"
    );
    ItemWarning::new(&hold.name, 0, why)
}
