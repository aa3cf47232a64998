//! `holdfast reopen`: takes a restored or recovered cluster back into service.
//!
//! The nodes come first, so that no sale rests on one disk. Each step skips what is done, so a
//! second run completes an interrupted one.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};

use clap::Args;
use http::Method;
use serde_json::json;

use super::item::resume::ResumeFile;
use super::output::Console;
use super::request::send;
use super::status::view::{NodeView, TenantWebhook};
use super::{CliError, GlobalArgs, node, status, token, webhook};

#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
#[command(after_help = "Example:
  holdfast reopen --machines n2:7101,n3:7101 --from new.resume.csv --webhooks --tokens

After a restore or a recovery, first record the paid sales, or their units sell again. If that
command had no --sales, use `holdfast sales record`.

The steps run in this order, and the command is safe to repeat. If the cluster requires tokens,
give all nodes one operator token, and pass it with --token-file. With --tenant, only that tenant's
items, orders, webhooks and tokens are resumed. With --json, each change prints one line.")]
pub(super) struct ReopenArgs {
    /// Add the running, empty nodes at these URLs as voters.
    #[arg(long, value_name = "URL", value_delimiter = ',')]
    machines: Vec<String>,
    /// Audit and resume the items in the resume file that the restore has written, and with them
    /// the orders of their tenants.
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Resume the orders of every tenant, also of one that has no item to resume.
    #[arg(long)]
    orders: bool,
    /// Let the webhooks go on with this cluster's first events. Their receivers learn nothing of
    /// what the restore has lost or added. Exits 4 if a receiver had not acknowledged all events.
    #[arg(long)]
    webhooks: bool,
    /// Activate all suspended tokens. First revoke any that you have revoked since the backup.
    #[arg(long)]
    tokens: bool,
}

impl ReopenArgs {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let console = global.console();
        let global = &global;
        let items = self.from.as_ref().map(|file| ResumeFile::read(file, global)).transpose()?;
        let client = global.client()?;
        // Only the leader answers this, so the node has loaded its data afterwards.
        client.get("/admin/v1/nodes").await?;
        let NodeView { restore: Some(restore), cluster_id: Some(cluster), .. } =
            NodeView::fetch(&client).await?
        else {
            let cause = "no restore or recovery has made this cluster, or its nodes are older than \
                         this command. Give --url the restored node; nothing was changed";
            return Err(CliError::Broken(cause.to_owned()));
        };
        let items = items.zip(self.from.as_ref());
        let mut items = items.map(|(it, file)| (ResumeMark::of(&it, file, &cluster), it));
        if items.take_if(|(mark, _)| mark.is_set()).is_some() {
            console.message(
                "these items were resumed already, so a later pause stands. `holdfast item resume \
                 --from FILE` resumes them again",
            );
        }
        if let Some((_, items)) = &items {
            Box::pin(items.audit(global)).await?;
        }
        Box::pin(node::add_machines(global, &self.machines)).await.inspect_err(|_| {
            console.message("nothing was resumed. Mend the node, or leave it out of --machines");
        })?;
        // One item or receiver must not keep the whole shop closed.
        let mut failures = Vec::new();
        if let Some((mark, items)) = items {
            match Box::pin(items.resume(global)).await {
                Err(refusals @ CliError::Broken(_)) => failures.push(refusals),
                done => done.map(|()| mark.set(console))?,
            }
        }
        if self.orders {
            Box::pin(resume_order_books(global)).await?;
        }
        let mut hooks = restore.webhooks;
        hooks.retain(|it| {
            self.webhooks && global.tenant.as_deref().is_none_or(|own| it.tenant == own)
        });
        for hook in &hooks {
            let tenant = hook.tenant.as_str();
            let name = hook.name.as_str();
            // The restart erases this fact, so it is printed first.
            undelivered(hook).inspect(|loss| console.message(loss));
            match webhook::restart(global, tenant, name).await {
                Err(refusal @ CliError::Refused(_)) => failures.push(CliError::Broken(format!(
                    "webhook {name:?} of tenant {tenant} stays stopped: {refusal}"
                ))),
                done => done?,
            }
        }
        if !hooks.is_empty() {
            console.message("note: a receiver that keeps a copy of the stock needs a new snapshot");
        }
        if self.tokens {
            failures.extend(token::resume_all(global).await.err());
        }
        let last = failures.pop();
        failures.iter().for_each(|failure| console.message(&failure.to_string()));
        Box::pin(self.print_open_steps(global)).await;
        let has_gap = hooks.iter().any(|hook| hook.undelivered_since.is_some());
        let gap = "every step is done, but the receivers named above have missed events";
        last.or(has_gap.then(|| CliError::Attention(gap.to_owned()))).map_or(Ok(()), Err)
    }

    async fn print_open_steps(&self, global: &GlobalArgs) {
        let console = global.console();
        if self.from.is_some() || self.orders {
            console.message(
                "note: if a restore or a recovery had no --sales, and you have not recorded the \
                 paid sales since, their units can now sell again. In that case, pause their \
                 items at once, and run `holdfast sales record --from PAID_CSV`",
            );
            match status::shops::paused_items(global).await {
                Ok(tenants) => tenants.iter().for_each(|line| console.message(line)),
                Err(error) => console.message(&format!("items may still be paused: {error}")),
            }
        }
        console.message("`holdfast status` lists what is still open");
    }
}

/// Resumes the order book of `--tenant`, or else all paused ones. A view lists only the first few.
async fn resume_order_books(global: &GlobalArgs) -> Result<(), CliError> {
    let client = global.client()?;
    let mut resumed = BTreeSet::new();
    loop {
        let mut tenants = match &global.tenant {
            Some(own) => vec![own.clone()],
            None => NodeView::fetch(&client).await?.restore.unwrap_or_default().order_books,
        };
        tenants.retain(|tenant| resumed.insert(tenant.clone()));
        if tenants.is_empty() {
            return Ok(());
        }
        for tenant in tenants {
            let own = GlobalArgs { tenant: Some(tenant.clone()), ..global.clone() }.client()?;
            send(&own, Method::POST, "/v1/order-book/resume", None).await?;
            let text = || format!("the orders of tenant {tenant} are resumed");
            global.console().report(&json!({"tenant": tenant, "orders": "resumed"}), text);
        }
    }
}

/// Describes the events that the lost cluster still owed a receiver.
fn undelivered(
    TenantWebhook { tenant, name, undelivered_since }: &TenantWebhook,
) -> Option<String> {
    Some(format!(
        "webhook {name:?} of tenant {tenant} had not delivered its events since {}, and they are \
         lost. Give its receiver those sales from your orders, or from `holdfast hold list`",
        undelivered_since.as_ref()?
    ))
}

/// A line in `FILE.done`, which says that a cluster has resumed all chosen items of `FILE`. The
/// cluster cannot tell an operator's later pause from that of the restore.
struct ResumeMark {
    /// `None` for a pipe.
    path: Option<PathBuf>,
    line: String,
}

impl ResumeMark {
    fn of(items: &ResumeFile, file: &Path, cluster: &str) -> ResumeMark {
        let path = file.is_file().then(|| file.with_added_extension("done"));
        ResumeMark { path, line: format!("{cluster} {:016x}\n", items.fingerprint()) }
    }

    fn is_set(&self) -> bool {
        self.path.iter().flat_map(fs::read_to_string).any(|text| text.contains(&self.line))
    }

    fn set(&self, console: Console) {
        let append = |path| {
            OpenOptions::new().create(true).append(true).open(path)?.write_all(self.line.as_bytes())
        };
        if self.path.as_ref().is_none_or(|path| append(path).is_err()) {
            console.message("note: leave --from out of a repeat, or it ends any later pause too");
        }
    }
}
