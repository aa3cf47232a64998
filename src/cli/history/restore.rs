//! `holdfast history restore`: copies missing and damaged volumes from a backup to a node.

use std::path::PathBuf;

use clap::Args;
use holdfast_server::backup::MissingVolumes;
use holdfast_server::offline::backup::{BackupDirectory, WantedLogs};
use holdfast_server::offline::history_repair::HistoryRepair;
use serde_json::json;

use crate::backup::BackupSourceArgs;
use crate::output::format::counted;
use crate::output::progress;
use crate::{CliError, GlobalArgs};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  holdfast history restore /backup --to /var/lib/holdfast
  holdfast history restore s3://bucket/shop --identity backup.key --to /var/lib/holdfast

Run it on one node's machine, as that node's user or as root. The node may be running: it notices
the files within seconds, and the other nodes fetch them from it.
The command verifies the node's volumes, and looks for the bad ones in every base. It replays logs
if no base has one, or if the node has filed sales since its last checkpoint. A replay needs as much
memory as a node.

Exits 4 if a volume is still missing.")]
pub(crate) struct HistoryRestoreArgs {
    #[command(flatten)]
    source: BackupSourceArgs,
    /// The node's data directory (`node.data_dir`).
    #[arg(long, value_name = "DATA_DIR")]
    to: PathBuf,
    /// Directory for temporary copies of the page databases, one at a time.
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
}

impl HistoryRestoreArgs {
    pub(crate) fn run(self, global: &GlobalArgs) -> Result<(), CliError> {
        let console = global.console();
        let dir = self.to.display();
        let store = self.source.store(console)?;
        let scratch = self.scratch.unwrap_or_else(std::env::temp_dir);
        let spinner = progress::spinner("listing the files");
        let node = HistoryRepair::open(&self.to, &scratch);
        let node = node.map_err(|error| CliError::file(&self.to, error))?;
        let files = BackupDirectory::list(&store, WantedLogs::All)?;
        spinner.set_message("reading the node's history");
        let mut wanted = node.missing(&progress::volumes(&spinner));
        let listed = node.listed.len();
        let replayed = node.write_replayed().map_err(|error| CliError::file(&self.to, error))?;
        drop(spinner);

        let lacking = replayed + wanted.len();
        let bar = progress::bytes(0, "searching the backup");
        let show = |done, total| {
            bar.set_length(total);
            bar.set_position(done);
        };
        let faults = files.find_volumes(&mut wanted, &mut |at, it| node.write(at, it), &show)?;
        drop(bar);
        faults.iter().for_each(|fault| console.message(&format!("note: passed over {fault}")));

        let restored = lacking - wanted.len();
        let missing = MissingVolumes::from_iter(wanted);
        let value = json!({"volumes": listed, "restored": restored, "missing": missing.count});
        console.report(&value, || match lacking {
            0 => format!("{dir} has {}, and lacks none", counted(listed, "volume")),
            _ => format!("restored {} to {dir}", counted(restored, "volume")),
        });
        if missing.is_empty() {
            return Ok(());
        }
        Err(CliError::Attention(format!(
            "neither {dir} nor this backup has {missing}. Try another backup. If no copy is left \
             anywhere, `holdfast history give-up` forgets those sales"
        )))
    }
}
