//! The output that `recover`, `restore` and `regroup` share: findings, files and the next steps.

use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use holdfast_client::api::Timestamp;
use holdfast_ledger::{ItemName, Ledger};
use holdfast_server::backup::MissingVolumes;
use holdfast_server::clock::WallClock;
use holdfast_server::offline::recover::{
    BOOKS_FILE, ClusterRecovery, ItemWarning, OperatorFile, RESUME_FILE, RecoverOverrides,
    RecoveredCluster, RecoveredShard, SalesReport, SalesWindow, UnfitSale,
};
use serde_json::{Value, json};

use crate::item::sheet::guard::UserCell;
use crate::output::advice::shell_quote;
use crate::output::format::{counted, size};
use crate::output::{escape_controls, progress};
use crate::sales::opening;
use crate::{CliError, GlobalArgs};

/// The most rows of `--sales` that are printed as text. `--json` has all.
const ROWS_SHOWN: usize = 100;

/// The kind of cluster that a command writes. `has_sales` says that `--sales` was given.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum NewCluster {
    /// It may have lost changes, and will sell again.
    Restored {
        has_sales: bool,
    },
    /// A copy that never sells.
    Closed {
        has_sales: bool,
    },
    Regrouped,
}

pub(super) fn shard_line(recovered: &RecoveredShard) -> String {
    let RecoveredShard { shard, last, leader, from, items, held, sold, .. } = recovered;
    let term = leader.term;
    let node = leader.node;
    let time = Timestamp(recovered.ledger_now_ms);
    format!(
        "shard {shard}: up to index {last} (term {term}, node {node}) from {from}: {items} items, \
         {held} held, {sold} sold; the newest stamp is {time}"
    )
}

/// Describes a restored state, the result of `--sales`, and the items in doubt.
pub(crate) fn findings(recovery: &ClusterRecovery, kind: NewCluster) -> String {
    let left = recovery.left();
    let sum = |figure: fn(&RecoveredShard) -> u64| left.shards.iter().map(figure).sum::<u64>();
    let items = counted(left.shards.iter().map(|shard| shard.items).sum(), "item");
    let held = sum(|shard| shard.held);
    let sold = sum(|shard| shard.sold);
    let held = counted(held as usize, "unit");
    let mut lines = vec![format!(
        "Cluster {} had {items}, {} of them on sale, with {held} held and {sold} sold.",
        left.cluster_id, left.paused
    )];
    lines.extend(recovery.upgrade_note().map(str::to_owned));
    lines.extend(history_lines(recovery));
    if let NewCluster::Restored { has_sales } | NewCluster::Closed { has_sales: has_sales @ true } =
        kind
    {
        lines.extend(sales_lines(recovery, has_sales));
    }
    lines.extend(doubt_lines(&left.doubts));
    lines.join("\n")
}

/// Returns the number of the listed volumes, and their size in bytes.
fn history_size(recovery: &ClusterRecovery) -> (u64, u64) {
    let shards = recovery.ledgers().iter().map(|ledger| ledger.history().figures());
    shards.fold((0, 0), |(volumes, bytes), it| (volumes + it.volumes, bytes + it.bytes))
}

/// Describes the history, if there is one.
pub(super) fn history_lines(recovery: &ClusterRecovery) -> Vec<String> {
    let ((volumes @ 1.., bytes), missing) = (history_size(recovery), recovery.missing_volumes())
    else {
        return Vec::new();
    };
    let whole = format!(
        "The history has {} with {}. Each node needs that space, and more for their index.",
        counted(volumes as usize, "volume"),
        size(bytes)
    );
    let lack = (!missing.is_empty()).then(|| {
        format!(
            "Warning: there is no good copy of {missing}. `holdfast history restore` can add one \
             to the new directory, from any backup that has it."
        )
    });
    std::iter::once(whole).chain(lack).collect()
}

/// Ends the command with exit code 4 if the new directory lacks a part of its history.
pub(crate) fn require_volumes(missing: &MissingVolumes, to: &Path) -> Result<(), CliError> {
    if missing.is_empty() {
        return Ok(());
    }
    Err(CliError::Attention(format!(
        "the new cluster is written, but its history lacks {missing}, so old and new orders there \
         answer 503. Run `holdfast history restore BACKUP --to {}`, which also searches the older \
         bases. If no copy is left anywhere, start the node, and forget those sales with \
         `holdfast history give-up`. Then settle any other findings above",
        shell_quote(&to.to_string_lossy())
    )))
}

/// Describes the result of `--sales` or the file that it would need, and the tracked items.
pub(super) fn sales_lines(recovery: &ClusterRecovery, has_sales: bool) -> Vec<String> {
    let mut lines = paid_lines(recovery, has_sales);
    if recovery.tracked_items() > 0 {
        lines.push(format!(
            "{} may have lost shipments, deliveries and counts, so `on_hand` may be wrong. First \
             repeat the shipments, then count with a new sheet: holdfast item export --count FILE.",
            counted(recovery.tracked_items(), "tracked item")
        ));
    }
    lines
}

fn paid_lines(recovery: &ClusterRecovery, has_sales: bool) -> Vec<String> {
    if !has_sales {
        return window_lines(recovery.sales_window());
    }
    let SalesReport { known, confirmed, placed, ended, shipped, released, warned, unfit } =
        recovery.sales();
    let mut lines = vec![format!(
        "Paid sales: {known} known, {confirmed} confirmed, {placed} placed again, {} not recorded.",
        unfit.len()
    )];
    if *ended > 0 {
        lines.push(format!("Ended the keys of {}.", counted(*ended, "refunded row")));
    }
    if *shipped > 0 {
        lines.push(format!("Repeated {}.", counted(*shipped, "lost shipment")));
    }
    if !released.is_empty() {
        let holds = counted(released.len(), "unpaid hold");
        lines.push(format!("{holds} had to be released for them; --json lists the ids."));
    }
    lines.extend(super::warnings::warnings(warned));
    for UnfitSale { row, tenant, item, key, why } in unfit.iter().take(ROWS_SHOWN) {
        let why = escape_controls(why);
        lines.push(format!("  row {row}: key {key:?} on {item:?} of tenant {tenant}: {why}."));
    }
    if unfit.len() > ROWS_SHOWN {
        lines.push(format!("  … and {} more; --json lists all.", unfit.len() - ROWS_SHOWN));
    }
    lines
}

/// Says which payments the file of `--sales` must have.
fn window_lines(SalesWindow { since, forgotten_before }: SalesWindow) -> Vec<String> {
    let advice = format!(
        "Units whose confirm is lost can sell again, and a refunded order can buy. To prevent \
         that, pass the orders paid, sold or refunded since {} with --sales.",
        Timestamp(since.0)
    );
    let warning = forgotten_before.map(|time| {
        format!(
            "Warning: sales from before {} may be forgotten, and their rows would sell again. Give \
             every row its `checkout_paid_at`, so that such a row is listed instead.",
            Timestamp(time.0)
        )
    });
    std::iter::once(advice).chain(warning).collect()
}

pub(super) fn doubt_lines(doubts: &[ItemWarning]) -> Vec<String> {
    let heading = doubts.first().map(|_| "Review these items before you resume them:".to_owned());
    let line = |it: &ItemWarning| format!("  {} of tenant {}: {}.", it.item, it.tenant, it.why);
    heading.into_iter().chain(doubts.iter().map(line)).collect()
}

/// Ends the command with exit code 4 if rows of `--sales` are not recorded.
pub(crate) fn require_recorded(unfit: usize) -> Result<(), CliError> {
    if unfit == 0 {
        return Ok(());
    }
    Err(CliError::Attention(format!("{} could not be recorded", counted(unfit, "paid sale"))))
}

/// Adds the findings to the output for programs.
pub(crate) fn add_findings(report: &mut Value, recovery: &ClusterRecovery, has_sales: bool) {
    report["left"] = json!(recovery.left());
    report["broken_carts"] = json!(recovery.broken_carts());
    let SalesWindow { since, forgotten_before } = recovery.sales_window();
    report["sales_since"] = json!(Timestamp(since.0));
    report["sales_forgotten_before"] = json!(forgotten_before.map(|time| Timestamp(time.0)));
    report["tracked_items"] = json!(recovery.tracked_items());
    let (volumes, bytes) = history_size(recovery);
    let missing = recovery.missing_volumes().count;
    report["history"] = json!({"volumes": volumes, "bytes": bytes, "missing": missing});
    if has_sales {
        report["sales"] = json!(recovery.sales());
    }
}

/// Writes the new directory, its resume file and its opening balance, and prints the next steps. A
/// closed copy has neither file.
pub(crate) async fn write(
    global: &GlobalArgs,
    report: Value,
    recovery: ClusterRecovery,
    (to, overrides): (&Path, RecoverOverrides),
    kind: NewCluster,
) -> Result<(), CliError> {
    let is_closed = matches!(kind, NewCluster::Closed { .. });
    let resumable = (!is_closed).then(|| recovery.resumable());
    let text = resume_text(resumable.as_deref().unwrap_or_default());
    let wall = WallClock::system();
    let resume = |_: &[Ledger], out: &mut dyn Write| out.write_all(text.as_bytes());
    let files = [
        OperatorFile { name: RESUME_FILE, write: &resume },
        OperatorFile { name: BOOKS_FILE, write: &opening::write },
    ];
    let files = if is_closed { &[] } else { &files[..] };
    let spinner = progress::spinner("writing the new directory");
    let old_cluster = recovery.left().cluster_id.clone();
    let shown = progress::volumes(&spinner);
    let (made, paths) = recovery.write_with(to, &wall, overrides, files, &shown).await?;
    drop(spinner);
    access_notes(&made.dir).iter().for_each(|note| global.console().message(note));
    print_made(global, report, &old_cluster, (&made, kind), &paths);
    Ok(())
}

/// Says who cannot use the new directory, and who can read more of it than they should.
fn access_notes(dir: &str) -> Vec<String> {
    let Ok(found) = std::fs::metadata(dir) else { return Vec::new() };
    let mut notes = Vec::new();
    let quoted = shell_quote(dir);
    if found.uid() == 0 && found.mode() & 0o020 == 0 {
        notes.push(format!(
            "note: {dir} belongs to root. For a node that runs as another user: chown -RH USER: \
             {quoted}"
        ));
    }
    if found.mode() & 0o001 != 0 {
        notes.push(format!(
            "note: every user can enter {dir}, and read the files that the node adds to it. To \
             prevent that: chmod o= {quoted}"
        ));
    }
    notes
}

/// Returns the flags that reach the new node, if it is secured as the old cluster was.
fn flags_for_new_node(global: &GlobalArgs) -> String {
    let mut flags = String::new();
    if let Some(ca) = &global.credentials.ca {
        flags += &format!(" --url https://NEW_NODE --ca {}", shell_quote(&ca.to_string_lossy()));
    } else if global.url != [crate::DEFAULT_URL] {
        flags += " --url http://NEW_NODE";
    }
    if global.credentials.token_file.is_some() {
        // The given token may be a suspended one, and the node's configuration is not known here.
        flags += " --token-file OPERATOR_TOKEN_FILE";
    }
    flags
}

fn print_made(
    global: &GlobalArgs,
    mut report: Value,
    old_cluster: &str,
    (made, kind): (&RecoveredCluster, NewCluster),
    paths: &[PathBuf],
) {
    let [file, books] = [0, 1].map(|at| paths.get(at).map(|path| path.display().to_string()));
    report["books_file"] = json!(books);
    report["made"] = json!(made);
    report["resume_file"] = json!(file);
    let RecoveredCluster { cluster_id, node, dir } = made;
    let start = format!(
        "cluster {cluster_id} with node {node} is in {dir}. Next:\n  \
         1. holdfast serve --set node.data_dir={} (and the rest of your keys)\n",
        shell_quote(dir)
    );
    let tokens = format!(
        "Any bearer tokens are suspended. Until you resume them, give --token-file the operator \
         token that you have kept: the file of access.operator_token_file. Only a node without \
         that key creates {} at its start.",
        shell_quote(&format!("{dir}/operator-token"))
    );
    let others = match kind {
        // Only the directories that were read are retired, and they may be copies.
        NewCluster::Regrouped => {
            "keep that directory, empty the old data directory on every other machine, and start \
             their nodes"
        }
        NewCluster::Restored { .. } | NewCluster::Closed { .. } => {
            "start empty nodes on the other machines; repeat lost shipments and returns, and lost \
             changes of orders and items; settle listed rows with `holdfast sales record`"
        }
    };
    let flags = flags_for_new_node(global);
    let sales = match kind {
        NewCluster::Restored { has_sales: false } => format!(
            "holdfast sales record --from PAID_CSV{flags}\n     \
             Warning: without --sales, the last paid orders may be missing, and their units would \
             sell again.\n     Then "
        ),
        NewCluster::Restored { has_sales: true }
        | NewCluster::Closed { .. }
        | NewCluster::Regrouped => String::new(),
    };
    let rest = match &file {
        None => format!(
            "Every item is closed for good. Beside the live cluster, give the node other ports \
             with http.listen and peer.listen.\n{tokens}"
        ),
        Some(file) => format!(
            "  2. {sales}{others}\n  \
             3. holdfast reopen --machines URL,URL --from {} --webhooks --tokens{flags}\n  \
             4. holdfast sales export --tenant NAME --to DIR --accept-gap{flags}, if you keep \
             books\n  \
             5. holdfast backup --to NEW_PLACE --follow --encrypt-to PUBLIC_KEY{flags}\n\
             The opening balance for the books is in {}.\n\
             {tokens}\n\
             Never start a node of the old cluster {old_cluster} again.",
            shell_quote(file),
            books.unwrap_or_default(),
        ),
    };
    global.console().report(&report, || start + &rest);
}

/// Returns the file for `holdfast item resume --from`.
fn resume_text(items: &[ItemName]) -> String {
    let cell = |name: &str| UserCell::Name(name).guarded();
    let rows = items.iter().map(|name| format!("{},{}\n", cell(&name.tenant), cell(&name.item)));
    let text: String = std::iter::once("tenant,item\n".to_owned()).chain(rows).collect();
    // Without a byte order mark, Excel assumes the system's code page.
    if text.is_ascii() { text } else { format!("\u{feff}{text}") }
}
