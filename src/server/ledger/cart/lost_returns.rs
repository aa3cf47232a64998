//! Brings bundles and their parts into agreement after `holdfast recover`, in which either may
//! have lost a return that the other has.

use super::bundle::{BundleLine, PartSite};
use super::returns::{ReturnDebt, ReturnTotals};
use super::{LineRef, RecordAddress};
use crate::server::ledger::record::HoldRecord;
use crate::server::ledger::{Command, HoldView, Ledger, Return, ReturnOptions, ReturnWith};

/// A return that a bundle's shard has lost, and that a part proves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LostReturn {
    /// The bundle's hold after the recovery. It still has sold units, so a retry of the return
    /// would take back more.
    pub(crate) hold: HoldView,
    pub(crate) units: u64,
    /// False if the return could not be repeated, because it does not name its seats.
    pub(crate) is_repeated: bool,
}

/// Repeats the returns that only parts know of, and delivers every return again. `ledgers` are all
/// shards, in order, and their carts must be reconciled. Returns those that need an operator.
pub(crate) fn reconcile_returns(ledgers: &mut [Ledger]) -> Vec<LostReturn> {
    let bundles = find(ledgers, |record| record.has_bundle_parts()).into_iter();
    let lost = bundles.filter_map(|(shard, at)| repeat_lost(ledgers, shard, at)).collect();
    // A cart's delivery may give one of its lines a return to pass on.
    for _ in 0..2 {
        for (shard, at) in find(ledgers, |record| record.parts.has::<ReturnDebt>()) {
            deliver(ledgers, shard, at);
        }
    }
    lost
}

/// Returns the shard and the address of each sold or returned record of some kind.
fn find(ledgers: &[Ledger], is_wanted: fn(&HoldRecord<'_>) -> bool) -> Vec<(usize, RecordAddress)> {
    let shards = ledgers.iter().enumerate();
    let records = shards.flat_map(|(shard, it)| it.sold_records().map(move |it| (shard, it)));
    records.filter(|(_, (_, record))| is_wanted(record)).map(|(shard, it)| (shard, it.0)).collect()
}

fn repeat_lost(ledgers: &mut [Ledger], shard: usize, at: RecordAddress) -> Option<LostReturn> {
    let hold = ledgers[shard].view_at(at)?;
    let known = hold.bundle()?.returns.unwrap_or_default().owed.own;
    let seen = hold.bundle_parts().into_iter().filter_map(|part| seen_by(ledgers, &hold, part));
    let proven = seen.fold(known, |most, seen| most.with(seen, u64::max));
    let lost = Some(proven.with(known, u64::saturating_sub)).filter(|lost| lost.units() > 0)?;
    for (units, write_off) in [(lost.written_off, true), (lost.restocked, false)] {
        if units > 0 {
            let key = format!("holdfast recover {} {write_off}", proven.units());
            let tenant = hold.name.tenant.clone();
            let returned = Return { hold: hold.id, tenant, key, quantity: Some(units) };
            let options = ReturnOptions { write_off, lines: false };
            let command = Command::ReturnWith(ReturnWith { returned, units: None, options });
            ledgers[shard].decide_now(command);
        }
    }
    let after = *ledgers[shard].view_at(at).filter(|after| after.sold > 0)?;
    Some(LostReturn { units: lost.units(), is_repeated: after.sold < hold.sold, hold: after })
}

/// Returns the totals, in units of the bundle, that one of its parts has received.
fn seen_by(ledgers: &[Ledger], bundle: &HoldView, part: PartSite) -> Option<ReturnTotals> {
    let line = line_view(ledgers, &bundle.line_of(part))?;
    let Some(BundleLine::Part(seen)) = line.bundle()?.line else { return None };
    Some(seen.scaled(part.each, |units, each| units.checked_div(each).unwrap_or(0)))
}

fn line_view(ledgers: &[Ledger], line: &LineRef) -> Option<Box<HoldView>> {
    ledgers.get(usize::from(line.site.shard.0))?.line_view(line)
}

fn deliver(ledgers: &mut [Ledger], shard: usize, at: RecordAddress) -> Option<()> {
    let delivery = ledgers[shard].view_at(at)?.all_returns()?;
    let answers = delivery
        .messages()
        .map(|(shard, command)| Some(ledgers.get_mut(usize::from(shard.0))?.decide_now(command)));
    let answers: Vec<_> = answers.collect();
    ledgers[shard].decide_now(delivery.conclusion_from(&answers)?);
    Some(())
}
