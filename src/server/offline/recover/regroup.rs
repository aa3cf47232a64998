//! Builds a cluster in which each tenant has one home, from a stopped one, for `holdfast regroup`.
//!
//! This is a recovery that loses nothing. Some log of any majority has each acknowledged entry, so
//! it needs intact directories of a majority, and must reach the end of each shard's best log.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use holdfast_client::collect::CollectTree;
use holdfast_ledger::events::{EventCursor, EventPosition};
use holdfast_ledger::shop::history::SHOP_HISTORY_MS;
use holdfast_ledger::{
    Answer, Command, HomeRule, Homes, Ledger, LimitChange, NodeId, SchemaVersion, SetLimits,
    ShardId, regroup as regroup_ledgers,
};
use serde::Serialize;

use super::pause::apply_command;
use super::{
    ClusterRecovery, OldCluster, RecoverError, RecoveredShard, RecoveryOptions, Voters, refusal,
};

/// The least number of shards that a regroup gives unasked: that of a new cluster.
const SHARDS_USUAL: u16 = 4;

/// The changes that a regroup would make.
#[derive(Debug, Serialize)]
pub struct RegroupPlan {
    pub shards_before: u16,
    pub homes_before: HomeRule,
    pub schema_before: SchemaVersion,
    pub shards: u16,
    pub history_ms: u64,
    pub tenants: BTreeMap<String, TenantMove>,
    /// The voters whose directories were not given, and are therefore not retired.
    pub absent_nodes: Vec<NodeId>,
    /// The tenant and the name of each webhook that may not have delivered all its events.
    pub lagging_webhooks: Vec<(String, String)>,
}

#[derive(Debug, Default, Serialize)]
pub struct TenantMove {
    pub home: ShardId,
    pub items: usize,
    /// The items that have had another home.
    pub moved: usize,
}

/// A stopped cluster with every item paused, and the plan for it.
pub struct ClusterRegroup {
    pub recovery: ClusterRecovery,
    pub plan: RegroupPlan,
}

impl ClusterRegroup {
    /// Reads the directories, and writes only temporary copies in `scratch`.
    ///
    /// # Errors
    ///
    /// [`RecoverError`] if they might lack an acknowledged change, or `shards` is too small.
    pub fn read(
        dirs: &[PathBuf],
        scratch: &Path,
        shards: Option<u16>,
    ) -> Result<ClusterRegroup, RecoverError> {
        let (old, ends, ledgers) = OldCluster::read(dirs, scratch, false)?;
        let absent_nodes = old.require_majority(&ledgers[0])?;
        ends.iter().try_for_each(|end| old.require_best_log(end, scratch))?;
        require_no_volumes(&ledgers)?;
        let before = old.identity.homes();
        let shards = shards.unwrap_or(before.shards.max(SHARDS_USUAL));
        if shards < before.shards {
            return Err(refusal(format!(
                "the cluster has {0} shards, and cannot get fewer: pass --shards {0} or more",
                before.shards
            )));
        }
        let history_ms = ledgers.iter().map(|it| it.capacity().history_ms).max();
        let plan = RegroupPlan {
            shards_before: before.shards,
            homes_before: before.rule,
            schema_before: ledgers[0].schema(),
            shards,
            history_ms: history_ms.filter(|ms| *ms > 0).unwrap_or(SHOP_HISTORY_MS),
            tenants: moves(&ledgers, Homes { shards, rule: HomeRule::Tenant }),
            absent_nodes,
            lagging_webhooks: lagging_webhooks(&ledgers, old.identity.cluster_id),
        };
        let options = RecoveryOptions { is_lossless: true, ..RecoveryOptions::default() };
        let recovery = ClusterRecovery::reconcile(old, ends, ledgers, &options)?;
        Ok(ClusterRegroup { recovery, plan })
    }

    /// Moves the items in memory. `progress` gets the finished steps, and the number of all.
    ///
    /// # Errors
    ///
    /// [`RecoverError`] if an item would change, which is a bug.
    pub fn move_items(
        self,
        progress: &dyn Fn(usize, usize),
    ) -> Result<ClusterRecovery, RecoverError> {
        let ClusterRegroup { mut recovery, plan } = self;
        let ledgers = std::mem::take(&mut recovery.ledgers);
        recovery.ledgers = regrouped(ledgers, &plan, progress).map_err(|why| {
            refusal(format!(
                "nothing was written, and the old cluster still starts. Report this: {why}"
            ))
        })?;
        let identity = &mut recovery.old.identity;
        identity.settings.shards = plan.shards;
        identity.rule = HomeRule::Tenant;
        Ok(recovery)
    }
}

/// A volume never changes, and its rows could belong to several new shards.
fn require_no_volumes(ledgers: &[Ledger]) -> Result<(), RecoverError> {
    if ledgers.iter().all(|ledger| ledger.history().is_empty()) {
        return Ok(());
    }
    Err(refusal(
        "the cluster has filed sales, and a regroup cannot move them. Nothing was written: start \
         the nodes again. Each tenant already has one home, so no feature needs a regroup, and \
         further tenants can get a cluster of their own. To regroup anyway, keep a backup, forget \
         the filed sales for good with `holdfast cluster limits --history off`, and wait until \
         `holdfast history` shows no volume",
    ))
}

/// Upgrades and regroups reconciled ledgers, and turns their history on.
fn regrouped(
    ledgers: Vec<Ledger>,
    plan: &RegroupPlan,
    progress: &dyn Fn(usize, usize),
) -> Result<Vec<Ledger>, String> {
    let mut ledgers = regroup_ledgers(ledgers, plan.shards, progress)?;
    ledgers.iter_mut().for_each(Ledger::suspend_waiting_lists);
    let change = LimitChange { history_ms: Some(plan.history_ms), ..LimitChange::default() };
    for shard in (0..plan.shards).map(ShardId) {
        match apply_command(&mut ledgers, shard, Command::SetLimits(SetLimits { shard, change })) {
            Some(Answer::Noted) => {}
            other => return Err(format!("shard {shard} refuses a history: {other:?}")),
        }
    }
    Ok(ledgers)
}

impl OldCluster {
    /// Returns the voters that are absent. A directory that an earlier run has retired counts.
    fn require_majority(&self, first: &Ledger) -> Result<Vec<NodeId>, RecoverError> {
        let intact = self.sources.iter().filter(|source| source.is_intact);
        let members = self.members.iter().map(|member| member.node).collect_tree();
        let Voters { all, sound, is_majority } = Voters::count(intact, members, first.roster());
        let absent = Vec::from_iter(all.difference(&sound).copied());
        if is_majority {
            return Ok(absent);
        }
        let absent = Vec::from_iter(absent.iter().map(ToString::to_string)).join(", ");
        Err(refusal(format!(
            "these directories are no majority of the cluster, so they may lack sales. Nothing was \
             written. Name those of all nodes (missing: {absent}), after any resize has ended. If \
             they are lost, use `holdfast recover` first"
        )))
    }

    /// A recovery falls back on a shorter log if it cannot read the best one.
    fn require_best_log(&self, end: &RecoveredShard, scratch: &Path) -> Result<(), RecoverError> {
        let mut sources = self.sources.iter();
        let better = sources.find(|it| it.last_position(end.shard, scratch) > Some(end.end()));
        better.map(|source| source.visit.path().display()).map_or(Ok(()), |dir| {
            Err(refusal(format!(
                "the newest entries of shard {} are in {dir}, and cannot be read. Nothing was \
                 written. Check the space in --scratch, and run `holdfast doctor {dir}`",
                end.shard
            )))
        })
    }
}

fn moves(ledgers: &[Ledger], new: Homes) -> BTreeMap<String, TenantMove> {
    let old = Homes::among(ledgers);
    let mut tenants = BTreeMap::<_, TenantMove>::new();
    for item in ledgers.iter().flat_map(Ledger::stock_items).filter(|item| item.is_home) {
        let [from, home] = [old, new].map(|homes| homes.of(item.name.borrowed()));
        let tenant = tenants.entry(item.name.tenant).or_default();
        tenant.home = home;
        tenant.items += 1;
        tenant.moved += usize::from(from != home);
    }
    tenants
}

/// Lists the webhooks whose stored cursor has not passed every shard's last change.
fn lagging_webhooks(ledgers: &[Ledger], [a, b, c, d, ..]: [u8; 16]) -> Vec<(String, String)> {
    let end_of = |it: &Ledger| EventPosition::end_of(it.last_change().unwrap_or(it.applied()).0);
    let cluster = u32::from_be_bytes([a, b, c, d]);
    let end = EventCursor { cluster, shards: ledgers.iter().map(end_of).collect() };
    let lagging = ledgers[0].webhooks().filter(|hook| !hook.progress.cursor.covers(&end));
    lagging.map(|hook| (hook.spec.shown_tenant().to_owned(), hook.spec.name.clone())).collect()
}
