//! `holdfast status`: shows the health of nodes and shards, with a remedy for each problem.
//!
//! The command gets the member list from one node, then fetches every member's view: only a node
//! knows its own disk and clock, and only leaders know the lag. A second poll confirms problems,
//! because nodes exchange reports once per second and may still miss a node that just returned.

mod alert;
mod backup;
mod best_report;
pub(super) mod discovery;
#[cfg(test)]
mod fixtures;
mod history;
mod homes;
mod memory;
mod poll;
mod restore;
mod retention;
mod schema;
pub(super) mod shops;
mod shortage;
mod tables;
pub(super) mod unknown_nodes;
pub(super) mod view;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use holdfast_client::api::{Node, NodeDisk, Shard};
use holdfast_server::http::AlertKind;
use holdfast_server::offline::recover::members_in;
use holdfast_server::runtime::{now, sleep_until};
use serde_json::{Value, json};

use super::json::without_nulls;
use super::output::commands;
use super::output::format::{listed, span};
use super::output::{Console, width};
use super::{CliError, GlobalArgs};
use alert::{AlertLevel, StatusAlert, silence, warning};
use poll::{ClusterPoll, Failures, is_stale, stale_alert, stalled_shards};
use unknown_nodes::address_of;
use view::{NodeView, UnknownNode};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  holdfast status
  holdfast status --json | jq '.shards[] | select(.paused)'
  holdfast status --data-dir /var/lib/holdfast
  watch -n 2 holdfast status

Exits 3 if a shard has no leader, is paused, commits nothing or lacks the disk space or memory for
new orders, or if no node of --url is serving.
Exits 4 if all shards are serving but something needs attention, such as a node that is catching up,
a suspended or expiring token, or a tenant whose items are all paused. A finding marked · may be
intended, and exits 0.

Node states: DOWN does not respond to this command, STALE has lost contact with leaders, BEHIND is
catching up, EMPTY has lost its data, OTHER belongs to another cluster.")]
pub(super) struct Status {
    /// Ask the members that this data directory lists, instead of --url. Its node may be down.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

/// How long each other node may take to return its view.
const VIEW_TIMEOUT_MS: u64 = 1_500;
const VIEW_TIMEOUT: Duration = Duration::from_millis(VIEW_TIMEOUT_MS);
/// The time between the starts of both polls: long enough for all nodes to exchange reports.
const SECOND_POLL_DELAY: Duration = Duration::from_millis(1_200);

impl Status {
    pub(super) async fn run(self, mut global: GlobalArgs) -> Result<(), CliError> {
        if let Some(dir) = &self.data_dir {
            let members = members_in(dir).map_err(|error| CliError::file(dir, error))?;
            global.url =
                members.iter().map(|one| global.credentials.url_of(&one.http_addr)).collect();
        }
        let console = global.console();
        // Polls omit the nodes that fail, so report invalid flags first.
        global.client()?;
        let began = now();
        let mut failures = Failures::new();
        let mut seen = ClusterPoll::fetch(&global, &mut failures).await?;
        let earlier = seen.views.clone();
        if seen.needs_second_poll() {
            sleep_until(began + SECOND_POLL_DELAY).await;
            // If the second poll fails, keep the first result.
            seen = ClusterPoll::fetch(&global, &mut failures).await.unwrap_or(seen);
        }
        let ClusterPoll { mut cluster, views, mut alerts, from_other_member, serving } = seen;
        if !cluster.takes_part() {
            commands::direct_to("MEMBER_URL".to_owned());
        } else if from_other_member || self.data_dir.is_some() {
            commands::direct_to(global.credentials.url_of(&cluster.http_addr));
        }
        // A backup reports only to the nodes that it knows and can reach.
        cluster.backup_age_ms = views.iter().filter_map(|view| view.backup_age_ms).min();
        cluster.backup_overdue_ms = views.iter().filter_map(|view| view.backup_overdue_ms).min();
        let mut sale_findings = None;
        if cluster.takes_part() && cluster.unavailable_shards().is_empty() {
            let mut of_shops = Vec::new();
            let mut of_retention = Vec::new();
            if !cluster.nodes.is_empty() {
                let serving = shops::serving_nodes(&global, &cluster, &serving, from_other_member);
                of_shops = shops::findings(&serving, &cluster).await;
                of_retention = Box::pin(retention::notes(&serving, &cluster)).await;
            }
            let mut findings = of_shops.clone();
            findings.extend(restore::notes(&cluster, &views));
            findings.extend(backup::notes(&cluster));
            findings.extend(history::notes(&views));
            findings.extend(memory::notes(&views));
            findings.extend(of_retention);
            findings.extend(schema::finding(&cluster, &views));
            alerts.extend(findings.iter().cloned());
            restore::sort_as_steps(&mut alerts, &cluster, of_shops);
            sale_findings = Some(findings);
        }
        if console.is_json() {
            console.object(&as_json(&cluster, &views[1..], sale_findings));
        } else {
            show(console, &cluster, &views, &stalled_shards(&earlier, &views), &alerts);
        }
        if let Some(why) = cluster.stopped.as_deref() {
            return Err(CliError::Unavailable(format!("this node takes no part: {why}")));
        }
        if cluster.cluster_id.is_none() {
            return Err(CliError::Unavailable(uninitialised(&cluster)));
        }
        if from_other_member {
            let addresses = listed(global.url.iter().map(|url| address_of(url)));
            let message = format!("{addresses} is not serving: the above is from other members");
            return Err(CliError::Unavailable(message));
        }
        let mut outage = cluster.unavailable_shards();
        if outage.is_empty() {
            let stalls = alerts.iter().filter(|one| one.kind == Some(AlertKind::NoCommit));
            outage.extend(stalls.map(|one| one.what.clone()));
            outage.extend(shortage::stopped_shards(&cluster, &views));
        }
        let migrating = alerts.iter().filter(|one| one.kind == Some(AlertKind::AwaitsUpgrade));
        outage.extend(migrating.map(|one| one.what.clone()));
        if !outage.is_empty() {
            return Err(CliError::Unavailable(format!("not serving: {}", outage.join(", "))));
        }
        if unknown_nodes::are_two_clusters(&cluster) {
            return Err(CliError::Attention(
                "these are nodes of TWO CLUSTERS: see above".to_owned(),
            ));
        }
        match alerts.iter().filter(|one| !one.is_note()).count() {
            0 => Ok(()),
            1 => Err(CliError::Attention("one problem needs attention".to_owned())),
            more => Err(CliError::Attention(format!("{more} problems need attention"))),
        }
    }
}

/// Merges the alerts of all nodes, without duplicates and worst first. Adds one for each member
/// that does not respond, with its entry in `failures`: a refused certificate or token looks alike.
fn all_alerts(cluster: &NodeView, views: &[NodeView], failures: &Failures) -> Vec<StatusAlert> {
    let mut found = unknown_nodes::alerts(cluster);
    let mut down = Vec::new();
    let recovery = ", once a majority is back. If a majority is lost: holdfast recover --help";
    let recovery = if lacks_majority(cluster, views) { recovery } else { "" };
    let has_moved_node = views.iter().any(|view| view.reports(AlertKind::Moved));
    for node in cluster.nodes.iter().filter(|node| view_of(views, node).is_none()) {
        let id = node.id;
        let address = node.http_addr.as_str();
        down.push(node);
        if unknown_node_at(cluster, node).is_some() {
            continue;
        }
        let failure = failures.get(address).map(|error| format!(". The request failed: {error}"));
        let failure = failure.unwrap_or_default();
        let why = format!("every shard has one replica fewer while the node is down{failure}");
        let otherwise = if has_moved_node {
            "If the step above names this node, take it".to_owned()
        } else {
            format!("If the machine is lost: holdfast node replace {id}{recovery}")
        };
        let act = format!(
            "on its machine: systemctl status holdfast; journalctl -u holdfast -n 50. {otherwise}"
        );
        found.push(warning(&silence(node), &why, &act));
    }
    found.extend(views.iter().filter(|view| is_stale(cluster, view)).map(stale_alert));
    found.extend(differing_settings(views));
    let reported = views.iter().flat_map(|view| {
        // A stale node mistakes its own isolation for a loss of quorum, and of the other nodes.
        let is_mistaken = move |one: &&StatusAlert| {
            let is_silence = cluster.nodes.iter().any(|node| one.is_silence_of(node));
            is_stale(cluster, view) && (one.is_about_quorum() || is_silence)
        };
        let alerts = view.troubles.iter().filter(move |one| !is_mistaken(one));
        alerts.map(|one| with_advice_for_a_cut(one, view, views))
    });
    let is_stopped = |node: &&Node| view_of(views, node).is_some_and(|view| !view.takes_part());
    down.extend(cluster.nodes.iter().filter(is_stopped));
    for one in reported {
        // Skip "node 2 (…) does not answer node 1" if node 2 is reported as down or stopped.
        let is_implied = down.iter().any(|node| one.is_silence_of(node));
        if !is_implied && !found.iter().any(|known| known.what == one.what) {
            found.push(one);
        }
    }
    found.sort_by_key(|one| one.severity != AlertLevel::Broken);
    found
}

/// Corrects the advice about a member that is silent only towards the `reporter`.
fn with_advice_for_a_cut(
    alert: &StatusAlert,
    reporter: &NodeView,
    views: &[NodeView],
) -> StatusAlert {
    let runs = |node: &u64| views.iter().any(|view| view.node == *node && view.takes_part());
    let Some(node) = alert.silent_node.filter(runs) else { return alert.clone() };
    StatusAlert {
        why: "both nodes run, but neither can replicate to the other".to_owned(),
        act: format!(
            "check the route and the firewall between the peer ports of nodes {} and {node}",
            reporter.node
        ),
        ..alert.clone()
    }
}

/// Reports settings that must be equal on all nodes but differ.
fn differing_settings(views: &[NodeView]) -> Option<StatusAlert> {
    let mut differing = BTreeMap::new();
    let mut known: BTreeMap<String, (u64, Value)> = BTreeMap::new();
    for view in views.iter().filter(|view| view.takes_part()) {
        let node = view.node;
        let timers = view.timers.iter().map(|(name, ms)| (format!("raft.{name}"), ms.clone()));
        let bound =
            view.clock.iter().map(|it| ("clock.offset_ms_max".into(), json!(it.offset_ms_max)));
        for (name, ms) in timers.chain(bound) {
            let (first, has) = known.entry(name.clone()).or_insert((node, ms.clone()));
            if *has != ms {
                let message = format!("{name} is {has} on node {first} and {ms} on node {node}");
                differing.entry(name).or_insert(message);
            }
        }
    }
    let what = differing.into_values().collect::<Vec<_>>().join("; ");
    let why = "the shortest timers decide when a shard pauses, or nodes disagree about whose \
               clock is wrong";
    let act = "give every node the same [raft] and [clock] and restart them one by one";
    (!what.is_empty()).then(|| warning(&what, why, act))
}

/// Returns the shown view as its node sent it, with the members that this command adds.
fn as_json(cluster: &NodeView, others: &[NodeView], findings: Option<Vec<StatusAlert>>) -> Value {
    let added = without_nulls(json!({
        "strays": Some(&cluster.unknown_nodes).filter(|nodes| !nodes.is_empty()),
        "sale_findings": findings,
        "views": Vec::from_iter(others.iter().map(|view| &view.raw)),
        "backup_age_ms": cluster.backup_age_ms,
        "backup_overdue_ms": cluster.backup_overdue_ms,
    }));
    let mut body = cluster.raw.clone();
    if let (Value::Object(members), Value::Object(added)) = (&mut body, added) {
        members.extend(added);
    }
    body
}

fn show(
    console: Console,
    cluster: &NodeView,
    views: &[NodeView],
    stalled: &[u16],
    alerts: &[StatusAlert],
) {
    console.line(&width::wrap(&head(cluster, views), 0, width::of_terminal()));
    if !cluster.nodes.is_empty() {
        console.table(tables::nodes(cluster, views));
    }
    if !cluster.shards.is_empty() {
        console.table(tables::shards(cluster, views, stalled));
    }
    alerts.iter().for_each(|one| console.line(&one.text()));
    if alerts.is_empty() && cluster.cluster_id.is_some() {
        console.line("all nodes are serving; nothing to act on");
    }
    if let Some(note) = homes::note(cluster) {
        console.line(&note.text());
    }
    if let Some(warning) = super::access::exposure_warning(views) {
        console.line(&warning);
    }
}

/// Describes a node that belongs to no cluster, and the next step.
fn uninitialised(cluster: &NodeView) -> String {
    let names = [cluster.name.as_str(), cluster.http_addr.as_str()];
    let named = names.into_iter().filter(|name| !name.is_empty()).collect::<Vec<_>>().join(", at ");
    format!(
        "the node {named} belongs to no cluster: create one with `holdfast cluster init \
         --nodes URL,URL,URL`. If the node was wiped and its cluster still runs, do not create a \
         second one: add a member to --url, and this command prints the `holdfast node replace ID` \
         that restores it"
    )
}

fn head(cluster: &NodeView, views: &[NodeView]) -> String {
    let Some(id) = cluster.cluster_id.as_deref() else {
        return "cluster (none)".to_owned();
    };
    if cluster.stopped.is_some() {
        return format!("cluster {id}: this node takes no part in it");
    }
    let nodes = cluster.nodes.len();
    let shards = cluster.shards.len();
    let up = cluster.nodes.iter().filter(|node| view_of(views, node).is_some()).count();
    let active = cluster.active_schema();
    let homes = if cluster.homes.is_implied() { "   homes by item" } else { "" };
    let more = may_fail(cluster, views);
    let few = if lacks_majority(cluster, views) { " (NO MAJORITY)" } else { "" };
    let backup = match cluster.backup_age_ms {
        Some(ms) => format!("last backup {} ago", span(ms)),
        None => "no backup is known: see `holdfast backup --help`".to_owned(),
    };
    let lines = [memory::fullest(views), history::summary(cluster)];
    let sizes = String::from_iter(lines.iter().flatten().flat_map(|line| ["\n", line.as_str()]));
    format!(
        "cluster {id}   schema version {active}{homes}\n{up} of {nodes} nodes answer{few}, \
         {shards} shards; {more} more may fail\n{backup}{sizes}"
    )
}

/// Returns whether at least half of some shard's voters are silent.
fn lacks_majority(cluster: &NodeView, views: &[NodeView]) -> bool {
    cluster.shards.iter().any(|Shard { voters, .. }| {
        let votes = |id: u64| views.iter().any(|view| view.node == id && view.stopped.is_none());
        let silent = voters.iter().filter(|id| !votes(**id));
        2 * silent.count() >= voters.len().max(1)
    })
}

/// Returns how many more nodes may fail while every shard still grants. A shard needs a majority
/// with writable logs that have caught up, including one node with enough disk space to lead.
fn may_fail(cluster: &NodeView, views: &[NodeView]) -> usize {
    let writes = |view: &&NodeView| {
        let is_blocked = |it: &NodeDisk| it.log_failed.is_some() || it.waits_for_room_ms.is_some();
        let is_current = !is_stale(cluster, view) && !view.reports(AlertKind::Behind);
        view.takes_part() && is_current && !view.disk.iter().any(is_blocked)
    };
    let more = |shard: &Shard| {
        let voters = &shard.voters;
        let seen = |id: &u64| views.iter().find(|view| view.node == *id);
        let writing: Vec<_> = voters.iter().filter_map(seen).filter(writes).collect();
        let selling = writing.iter().filter(|view| view.disk.iter().all(|it| !it.full)).count();
        writing.len().saturating_sub(voters.len() / 2 + 1).min(selling.saturating_sub(1))
    };
    cluster.shards.iter().map(more).min().unwrap_or_default()
}

/// Finds a member's own view.
fn view_of<'a>(views: &'a [NodeView], node: &Node) -> Option<&'a NodeView> {
    views.iter().find(|view| view.node == node.id)
}

/// Finds the empty or foreign node that responds at a member's address.
fn unknown_node_at<'a>(cluster: &'a NodeView, node: &Node) -> Option<&'a UnknownNode> {
    cluster.unknown_nodes.iter().find(|unknown_node| unknown_node.in_place_of == Some(node.id))
}

#[cfg(test)]
mod tests {
    use super::fixtures::parsed;
    use super::tables::{nodes, preferred, shards};
    use super::*;

    fn cluster() -> NodeView {
        parsed(json!({
            "cluster_id": "c", "node": 1, "failures_tolerated": 1,
            "nodes": [
                {"id": 1, "answers": true, "http_addr": "h:1", "leads": [0], "lag": 0},
                {"id": 2, "answers": false, "http_addr": "h:2", "leads": []}],
            "shards": [
                {"shard": 0, "leader": 1, "quorum_age_ms": 20, "applied": 7},
                {"shard": 1, "leader": null},
                {"shard": 2, "leader": 3, "paused": "quorum-lost"}],
            "disk": {"free_bytes": 1_u64 << 30, "total_bytes": 4_u64 << 30, "full": false,
                     "sync_p50_us": 310},
            "troubles": [{"severity": "warning", "what": "w", "why": "y", "act": "a"}]
        }))
    }

    #[test]
    fn removed_or_empty_node_takes_no_part() {
        let serving = json!({"cluster_id": "cb63", "stopped": null});
        let removed = json!({"cluster_id": "cb63", "stopped": "node 4 was removed"});
        let empty = json!({"cluster_id": null, "stopped": null});
        assert_eq!(
            [serving, removed, empty].map(|one| parsed(one).takes_part()),
            [true, false, false]
        );
    }

    #[test]
    fn leaderless_or_paused_shard_is_unavailable() {
        assert_eq!(
            cluster().unavailable_shards(),
            ["shard 1 has no leader", "shard 2 is paused (quorum-lost)"]
        );
    }

    #[test]
    fn differing_settings_are_reported_and_unknown_ones_are_not() {
        let node = |id: u64, ms: u64, bound: u64| {
            let timers = json!({"heartbeat_ms": ms, "pause_after_ms": 300});
            parsed(json!({"cluster_id": "c", "node": id, "timers": timers,
                "clock": {"offset_ms_max": bound}}))
        };
        let old = parsed(json!({"cluster_id": "c", "node": 4}));
        assert_eq!(differing_settings(&[old.clone(), node(1, 50, 9), node(2, 50, 9)]), None);
        let found = differing_settings(&[old, node(1, 50, 9), node(2, 50, 9), node(3, 60, 8)]);
        let expected = "clock.offset_ms_max is 9 on node 1 and 8 on node 3; \
                        raft.heartbeat_ms is 50 on node 1 and 60 on node 3";
        assert_eq!(found.expect("a trouble").what, expected);
    }

    #[test]
    fn wrong_clock_is_shown_on_its_own_node() {
        let view = parsed(json!({"cluster_id": "c", "node": 1,
            "clock": {"wild": true, "offset_ms_max": 2_000},
            "nodes": [{"id": 1, "http_addr": "h:1"},
                {"id": 2, "http_addr": "h:2", "clock_offset_ms": -95_004},
                {"id": 3, "http_addr": "h:3", "clock_offset_ms": -95_000}]}));
        let text = nodes(&view, std::slice::from_ref(&view)).to_string();
        for (address, offset) in [("h:1", " +95000 ms"), ("h:2", " -4 ms"), ("h:3", " +0 ms")] {
            let row = text.lines().find(|row| row.contains(address)).expect("a row");
            assert!(row.contains(offset), "{text}");
        }
    }

    #[test]
    fn a_dead_node_a_full_disk_and_a_lost_leader_stand_out_in_the_tables() {
        let mut view = cluster();
        let text = nodes(&view, &[view.clone()]).to_string();
        assert!(text.contains("DOWN") && text.contains("1.0 GiB") && text.contains("0.31 ms"));
        let disk = view.disk.as_mut().expect("a disk");
        disk.waits_for_room_ms = Some(900);
        disk.log_failed = Some("it broke".to_owned());
        let text = nodes(&view, &[view.clone()]).to_string();
        assert!(text.contains("NO ROOM") && text.contains("FAILED"), "{text}");
        let text = shards(&view, &[view.clone()], &[]).to_string();
        assert!(text.contains("NONE") && text.contains("20 ms"), "{text}");
        assert!(head(&view, &[view.clone()]).contains("0 more may fail"));
    }

    #[test]
    fn busy_shard_of_a_stalled_leader_is_not_stalled() {
        let view = |applied_by_busy: u64| {
            parsed(json!({"node": 1, "troubles": [{"kind": "no-commit"}], "shards": [
                {"shard": 0, "leader": 1, "applied": 7, "last_log": 9},
                {"shard": 1, "leader": 1, "applied": applied_by_busy, "last_log": 99},
                {"shard": 2, "leader": 1, "applied": 7, "last_log": 7}]}))
        };
        assert_eq!(stalled_shards(&[view(20)], &[view(98)]), [0]);
    }

    #[test]
    fn lost_majority_is_named_with_the_way_to_recover() {
        let (nodes, shards) =
            ([1, 2, 3].map(|id| json!({"id": id})), json!([{"voters": [1, 2, 3]}]));
        let view = |id| json!({"cluster_id": "c", "node": id, "nodes": nodes, "shards": shards});
        let views = [1, 2].map(view).map(parsed);
        for (up, is_lost) in [(&views[..], false), (&views[..1], true)] {
            assert_eq!(head(&up[0], up).contains("NO MAJORITY"), is_lost);
            let alerts = all_alerts(&up[0], up, &BTreeMap::new());
            assert_eq!(alerts.iter().any(|it| it.text().contains("recover")), is_lost);
        }
    }

    #[test]
    fn as_many_more_nodes_may_fail_as_leave_a_majority_that_writes_and_one_that_sells() {
        let node =
            |id: u64, disk: Value| parsed(json!({"cluster_id": "c", "node": id, "disk": disk}));
        let of_three = |disks: [Value; 3]| {
            let cluster = parsed(json!({"shards": [{"voters": [1, 2, 3]}]}));
            let views: Vec<_> = (1..).zip(disks).map(|(id, disk)| node(id, disk)).collect();
            may_fail(&cluster, &views)
        };
        let (well, full) = (json!({"full": false}), json!({"full": true}));
        assert_eq!(of_three([well.clone(), well.clone(), full.clone()]), 1);
        assert_eq!(of_three([well.clone(), full.clone(), full]), 0, "only one sells");
        let stuck = json!({"full": true, "waits_for_room_ms": 0});
        assert_eq!(of_three([well.clone(), well.clone(), stuck]), 0, "its log takes nothing");
        let failed = json!({"full": false, "log_failed": "it broke"});
        assert_eq!(of_three([well.clone(), failed, well]), 0);
    }

    #[test]
    fn a_node_without_a_cluster_is_named_by_what_it_has_a_name_and_an_address() {
        let found = parsed(json!({"node": 0, "name": "n2", "http_addr": "h:7102"}));
        let message = uninitialised(&found);
        assert!(message.starts_with("the node n2, at h:7102 belongs to no cluster"), "{message}");
        let message = uninitialised(&parsed(json!({"node": 0, "http_addr": "h:7102"})));
        assert!(message.starts_with("the node h:7102 belongs to no cluster"), "{message}");
    }

    #[test]
    fn a_node_that_takes_no_part_reports_no_figures_of_its_cluster() {
        let found =
            parsed(json!({"cluster_id": "c", "node": 3, "stopped": "removed", "nodes": []}));
        assert_eq!(
            head(&found, std::slice::from_ref(&found)),
            "cluster c: this node takes no part in it"
        );
    }

    #[test]
    fn preferred_leader_is_shown_beside_the_leader() {
        let mut view = cluster();
        for (at, node) in [1, 1, 1].into_iter().enumerate() {
            view.shards[at].preferred = Some(node);
        }
        let text = shards(&view, &[view.clone()], &[]).to_string();
        assert!(text.contains("preferred"), "{text}");
        assert_eq!(text.lines().filter(|line| line.contains("1 ←")).count(), 2, "{text}");
        assert_eq!(
            (preferred(Some(1), Some(1)), preferred(Some(3), None)),
            ("1".into(), "".into())
        );
    }

    /// The command advised replacing the two healthy nodes.
    #[test]
    fn stale_node_does_not_blame_the_others() {
        let nodes = json!([{"id": 1}, {"id": 2}]);
        let serving = parsed(json!({"cluster_id": "c", "node": 2, "nodes": nodes,
            "shards": [{"shard": 0, "leader": 2}]}));
        let stale = parsed(json!({"cluster_id": "c", "node": 1, "http_addr": "h:1",
            "shards": [{"shard": 0}], "troubles": [{"kind": "silent-node", "silent_node": 2}]}));
        let found = all_alerts(&serving, &[serving.clone(), stale.clone()], &Failures::new());
        assert_eq!(found, [stale_alert(&stale)]);
    }

    #[test]
    fn alerts_are_deduplicated_and_sorted_worst_first() {
        let mut other = cluster();
        let broken = json!({"severity": "broken", "what": "b", "why": "", "act": ""});
        other.troubles.push(serde_json::from_value(broken).expect("an alert"));
        let seen = json!({"severity": "warning", "what": "node 2 (h:2) does not answer node 1",
            "why": "", "act": ""});
        other.troubles.push(serde_json::from_value(seen).expect("an alert"));
        let found = all_alerts(&cluster(), &[cluster(), other], &BTreeMap::new());
        let what: Vec<_> = found.iter().map(|one| one.what.as_str()).collect();
        assert_eq!(what, ["b", "node 2 (h:2) does not answer", "w"]);
    }
}
