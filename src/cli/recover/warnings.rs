//! The warnings about rows of paid sales.

use holdfast_ledger::shop::paid::{PaidSale, RowKind, SeatQueue};
use holdfast_server::offline::recover::WarnedRows;

use crate::output::format::{counted, listed};

/// The most rows that a warning names. `--json` has all.
const ROWS_SHOWN: usize = 30;

const UNKNOWN_PREDECESSORS: &str = "`returns` took nothing back in ROWS: no hold has the id in \
    `replaces`. If that order's own row includes the exchanged units, they now count twice: return \
    them. `key:KEY` in `replaces` avoids this";
const UNDATED: &str = "ROWS without `checkout_paid_at` took units of items that have forgotten or \
    filed their oldest sales. A sale that is forgotten, or filed in another spelling, then counts \
    twice: restore with that column, or return the sale";
const MISSPELT: &str = "a spreadsheet or an export seems to have changed the key or the buyer in \
    ROWS, and may have changed others. A lost sale or refund is recorded as its row spells it, so \
    its repeated callback would buy again. Compare the rows with your shop's records. If they \
    differ, export the whole file again as text, and restore with it before you reopen. On an open \
    cluster, first pause the items of those rows. Then return each misspelt sale as a whole, and \
    pass the new file to `holdfast sales record --from`";
const ASSUMED_PARTS: &str = "the bundles of ROWS took the parts that they include now. If they \
    were sold with others, those would sell again. In that case, restore again with a row for each \
    part, marked in `line_included`";
const WITHOUT_REGION: &str = "ROWS without a `region` took units of an item with several regions, \
    and went to its default one. A sale of another region then counts against the wrong \
    floor and limit, and its repeated callback can buy again. In that case, restore again with the \
    column `region`, or return those sales and record them with it";
const REPEATED: &str = "the item of ROWS stands again in the same order, and each row counts as a \
    line. If two exports overlap, correct the file and restore again, or return the surplus lines. \
    `holdfast sales record` does not take them back";
const TIED: &str = "ROWS share seats and have equal or no times, so the upper row gets its seat \
    first. If that buyer came later, sort the rows by their payments, and restore again";

pub(crate) fn warnings(warned: &WarnedRows) -> impl Iterator<Item = String> {
    let WarnedRows { unknown_predecessors, undated, misspelt, assumed_parts, without_region } =
        warned.clone();
    let texts = [UNKNOWN_PREDECESSORS, UNDATED, MISSPELT, ASSUMED_PARTS, WITHOUT_REGION];
    let rows = [unknown_predecessors, undated, misspelt, assumed_parts, without_region];
    rows.into_iter().zip(texts).filter_map(warning)
}

pub(super) fn notes_on_file(sales: &[PaidSale]) -> impl Iterator<Item = String> {
    let repeated = sales.iter().filter(|it| it.kind == RowKind::Paid && it.line_units.len() > 1);
    let rows = [repeated.map(|it| it.row).collect(), SeatQueue::of(sales).ties.concat()];
    rows.into_iter().zip([REPEATED, TIED]).filter_map(warning)
}

fn warning((mut rows, text): (Vec<usize>, &str)) -> Option<String> {
    rows.sort_unstable();
    rows.dedup();
    let count = counted(rows.len(), "row");
    let first = listed(rows.iter().take(ROWS_SHOWN));
    let more = if rows.len() > ROWS_SHOWN { ", …" } else { "" };
    let text = text.replace("ROWS", &format!("{count} ({first}{more})"));
    (!rows.is_empty()).then(|| format!("warning: {text}"))
}
