//! One poll of a cluster: finds a node that answers, asks all members, and picks the view to show.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_client::CallError;
use holdfast_server::http::AlertKind;

use super::alert::{AlertLevel, StatusAlert, warning};
use super::best_report::{adopt_best_reports, recency};
use super::discovery::{local_siblings, members_of, poll_members};
use super::unknown_nodes::{self, NodeReply, address_of, other_known_urls};
use super::view::NodeView;
use super::{VIEW_TIMEOUT, all_alerts};
use crate::{CliError, GlobalArgs};

/// How long to retry when none of the given nodes accepts a connection.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_millis(500);

/// Why each node gave no view, by `host:port`. A silent node is waited for only once.
pub(super) type Failures = BTreeMap<String, CallError>;

pub(super) struct ClusterPoll {
    /// The view to show: a named node's, unless another member sees more shards serve.
    pub(super) cluster: NodeView,
    /// That view, then those of the other members that answer.
    pub(super) views: Vec<NodeView>,
    pub(super) alerts: Vec<StatusAlert>,
    /// The view is not from a named node: each of them is down, empty or stale.
    pub(super) from_other_member: bool,
    /// The addresses of `--url` at which a node takes part in a cluster.
    pub(super) serving: Vec<String>,
}

impl ClusterPoll {
    pub(super) async fn fetch(
        global: &GlobalArgs,
        failures: &mut Failures,
    ) -> Result<ClusterPoll, CliError> {
        let (first, named) = first_contact(global, failures).await?;
        let id = first.cluster_id.as_deref();
        let own = first.http_addr.as_str();
        let urls = members_of(&global.credentials, &first);
        let skipped = Vec::from_iter(failures.keys().map(String::as_str).chain([own]));
        let replies = poll_members(global, id, urls, &skipped, VIEW_TIMEOUT).await;
        failures.extend(replies.failures);
        let (others, unknown) = unknown_nodes::partition(&first, replies.answers, &named);
        let mut views: Vec<NodeView> = std::iter::once(first).chain(others).collect();
        let is_named = |view: &NodeView| {
            let is_same = |one: &NodeReply| {
                one.view.cluster_id == view.cluster_id && one.view.node == view.node
            };
            named.iter().any(is_same)
        };
        let best = (0..views.len())
            .filter(|at| views[*at].takes_part() && !views[*at].shards.is_empty())
            .min_by_key(|at| (views[*at].unavailable_shards().len(), !is_named(&views[*at])));
        views.swap(0, best.unwrap_or(0));
        let mut cluster = NodeView { unknown_nodes: unknown, ..views[0].clone() };
        adopt_best_reports(&mut cluster, &views);
        let mut alerts = all_alerts(&cluster, &views, failures);
        for alert in &mut alerts {
            alert.act = global.credentials.secure_advice(&alert.act);
            if matches!(alert.kind, Some(AlertKind::DistantLearner | AlertKind::LedgerTime)) {
                alert.severity = AlertLevel::Note;
            }
        }
        let from_other_member = !is_named(&cluster);
        let serving = named.into_iter().filter(|one| one.view.takes_part()).map(|one| one.at);
        Ok(ClusterPoll { from_other_member, serving: serving.collect(), cluster, views, alerts })
    }

    pub(super) fn needs_second_poll(&self) -> bool {
        self.cluster.takes_part()
            && !(self.alerts.is_empty() && self.cluster.unavailable_shards().is_empty())
    }
}

/// Returns a view to begin with, and the answers of the nodes that `--url` names.
async fn first_contact(
    global: &GlobalArgs,
    failures: &mut Failures,
) -> Result<(NodeView, Vec<NodeReply>), CliError> {
    let mut named = Vec::new();
    if global.url.len() > 1 {
        let mut urls = global.url.clone();
        urls.retain(|url| !failures.contains_key(address_of(url)));
        let replies = NodeReply::try_all(global, &urls, VIEW_TIMEOUT).await;
        failures.extend(replies.failures);
        named = replies.answers;
    }
    if named.is_empty() {
        let client = global.impatient_client(&global.url, UNREACHABLE_TIMEOUT)?;
        match NodeView::fetch(&client).await {
            Ok(view) => {
                let at = global.url.first().map_or("", |url| address_of(url)).to_owned();
                named.push(NodeReply { at, view });
            }
            Err(error) => {
                let silent: Vec<_> = global.url.iter().map(|url| NodeReply::unasked(url)).collect();
                let siblings = local_siblings(&global.credentials, &global.url);
                let view = cluster_of(global, &silent, &siblings).await;
                return view.map(|view| (view, named)).ok_or_else(|| with_next_steps(error.into()));
            }
        }
    }
    let first = named.iter().find(|one| one.view.takes_part()).or(named.first());
    let mut view = first.map(|one| one.view.clone()).unwrap_or_default();
    for other in named.iter().map(|one| &one.view) {
        // A stale node may list none of the present members.
        let has_other_members =
            !other.nodes.iter().map(|it| it.id).eq(view.nodes.iter().map(|it| it.id));
        if other.cluster_id == view.cluster_id
            && has_other_members
            && recency(other) > recency(&view)
        {
            view = other.clone();
        }
    }
    if view.cluster_id.is_none() {
        let others = other_known_urls(global, &global.url);
        view = cluster_of(global, &named, &others).await.unwrap_or(view);
    }
    Ok((view, named))
}

/// Searches `urls` for a cluster that lists one of these nodes as a member.
async fn cluster_of(global: &GlobalArgs, nodes: &[NodeReply], urls: &[String]) -> Option<NodeView> {
    let others = NodeReply::fetch_all(global, urls, Duration::ZERO).await;
    let lists = |other: &NodeReply| nodes.iter().any(|one| one.member_of(&other.view).is_some());
    others.into_iter().find(|other| other.view.takes_part() && lists(other)).map(|one| one.view)
}

fn with_next_steps(failure: CliError) -> CliError {
    let CliError::Unavailable(why) = failure else { return failure };
    CliError::Unavailable(format!(
        "{why}\nThe other nodes may still serve. To find out more:\n  \
         holdfast status --url URL,URL,URL   asks the nodes that you name\n  \
         holdfast status --data-dir DIR      asks the members that a directory lists\n  \
         holdfast doctor DIR                 examines a stopped node's data"
    ))
}

/// Returns the shards whose leader reports a stall, and has applied none of its waiting entries
/// since an `earlier` poll. The report alone does not say which of the leader's shards stalls.
pub(super) fn stalled_shards(earlier: &[NodeView], views: &[NodeView]) -> Vec<u16> {
    let mut stalled = Vec::new();
    for view in views.iter().filter(|view| view.reports(AlertKind::NoCommit)) {
        let before = earlier.iter().find(|before| before.node == view.node).unwrap_or(view);
        for (shard, before) in view.shards.iter().zip(&before.shards) {
            let has_backlog = shard.last_log > shard.applied;
            if shard.leader == Some(view.node) && has_backlog && shard.applied == before.applied {
                stalled.push(shard.shard);
            }
        }
    }
    stalled
}

/// Returns whether a node misses a quorum or a leader that the shown view has.
pub(super) fn is_stale(cluster: &NodeView, view: &NodeView) -> bool {
    view.takes_part() && view.unavailable_shards().len() > cluster.unavailable_shards().len()
}

pub(super) fn stale_alert(view: &NodeView) -> StatusAlert {
    let node = &view.node;
    let at = view.http_addr.as_str();
    let what = format!("node {node} ({at}) is stale: it has lost touch with shards that serve");
    let act = format!("check its peer connections: curl 'http://{at}/readyz?verbose'");
    let why = "requests that reach this node fail, and its local reads may be old";
    warning(&what, why, &act)
}
