//! Asks the old cluster's addresses before a recovery, and decides whether the cluster is lost.
//!
//! An answer can prove that a cluster is alive. Silence proves nothing: the operator has to know
//! that the silent nodes are gone.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{join, join_all};
use holdfast_client::api::Shard;
use holdfast_client::collect::CollectTree;
use holdfast_client::{Outgoing, Problem, Tcp, Transport};
use holdfast_ledger::NodeId;
use holdfast_server::offline::recover::{ClusterRecovery, RecoverOverrides, RecoveryPlan};
use holdfast_server::runtime::now;
use serde::Serialize;

use crate::output::escape_controls;
use crate::output::format::listed;
use crate::status::discovery;
use crate::status::unknown_nodes::address_of;
use crate::status::view::NodeView;
use crate::{CliError, GlobalArgs};

/// How long a peer port may take to answer. A busy node must not pass for a lost one.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an HTTP port may take to answer a second request, after the first has shown no cluster.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The answers of the old cluster's addresses.
#[derive(Debug, Default, Serialize)]
pub(crate) struct OldClusterSurvey {
    /// A description of each address's response.
    answers: BTreeMap<String, String>,
    running: BTreeSet<NodeId>,
    /// Whether one of them reports a shard that grants.
    is_selling: bool,
    /// The voters that they report, which may be newer than the directories' own.
    #[serde(skip)]
    voters: BTreeSet<BTreeSet<NodeId>>,
    /// An address where a cluster runs that looks recovered from the same old one.
    successor: Option<String>,
    /// An address where the cluster runs for which the directories were given up.
    #[serde(skip)]
    heir: Option<String>,
    /// An address where a node runs whose cluster this command could not learn.
    #[serde(skip_serializing_if = "Option::is_none")]
    locked: Option<String>,
}

impl OldClusterSurvey {
    /// Asks both ports of every member on record, the nodes of `--url`, and the members that any
    /// node of the old cluster names.
    pub(crate) async fn take(
        recovery: &ClusterRecovery,
        global: &GlobalArgs,
    ) -> Result<OldClusterSurvey, CliError> {
        let transport = Tcp::trusting(global.credentials.load(&global.url)?);
        let members = recovery.members();
        let left = recovery.left();
        let recorded = members.iter().map(|member| global.credentials.url_of(&member.http_addr));
        let urls: Vec<String> = global.url.iter().cloned().chain(recorded).collect();
        let http = async {
            let id = Some(left.cluster_id.as_str());
            let http = discovery::poll_members(global, id, urls, &[], Duration::ZERO).await;
            let clusterless = http.answers.iter().filter(|one| one.is_empty()).map(|one| &one.at);
            let unclear = http.failures.keys().chain(clusterless);
            let probes = unclear.map(|at| {
                let is_given = |url: &&String| address_of(url) == at;
                let given = global.url.iter().find(is_given).cloned();
                probe(&transport, at.clone(), given.unwrap_or(global.credentials.url_of(at)))
            });
            let probes = join_all(probes).await;
            (http, probes)
        };
        let peers = members.iter().map(|member| recovery.peer_answers(member, PEER_TIMEOUT));
        let ((http, probes), peers) = join(http, join_all(peers)).await;
        let mut survey = OldClusterSurvey::default();
        survey.answers.extend(http.failures.into_keys().map(|at| (at, "no answer".to_owned())));
        for (member, answers) in members.iter().zip(peers) {
            let node = member.node;
            let answer = if answers { "runs" } else { "does not answer" };
            survey.running.extend(answers.then_some(node));
            survey.answers.insert(member.peer_addr.clone(), format!("node {node} {answer}"));
            survey.answers.insert(member.http_addr.clone(), format!("node {node} does not answer"));
        }
        let answered: BTreeSet<String> = http.answers.iter().map(|it| it.at.clone()).collect_tree();
        for one in http.answers {
            survey.note(left, &recovery.lineage(), one.at, one.view);
        }
        for (at, presence) in probes {
            let member = members.iter().find(|member| member.http_addr == at);
            let text = match presence {
                Presence::Loading => {
                    match member {
                        Some(member) => drop(survey.running.insert(member.node)),
                        None => survey.locked = Some(at.clone()),
                    }
                    "a node is loading its data"
                }
                Presence::Node if !answered.contains(&at) => {
                    survey.locked = Some(at.clone());
                    "a node that this command cannot query"
                }
                Presence::Node | Presence::Nobody => continue,
            };
            survey.answers.insert(at, text.to_owned());
        }
        Ok(survey)
    }

    fn note(&mut self, left: &RecoveryPlan, own: &str, address: String, answer: NodeView) {
        let NodeView { cluster_id, lineage, node, stopped, shards, .. } = answer;
        let text = match (cluster_id, stopped) {
            (_, Some(why)) => format!("a node that takes no part: {why}"),
            (None, None) => "an empty node".to_owned(),
            (Some(id), None) if id == left.cluster_id => {
                let grants = |shard: &&Shard| shard.leader.is_some() && shard.paused.is_none();
                let granting = shards.iter().filter(grants).count();
                let all = shards.len();
                self.is_selling |= granting > 0;
                self.running.insert(NodeId(node));
                let voters =
                    shards.into_iter().map(|it| it.voters.into_iter().map(NodeId).collect_tree());
                self.voters.extend(voters.filter(|voters: &BTreeSet<_>| !voters.is_empty()));
                format!("node {node} runs; {granting} of {all} shards grant")
            }
            (Some(id), None) => {
                if lineage.is_some_and(|lineage| lineage == own) {
                    self.successor = Some(address.clone());
                }
                if left.given_up.iter().any(|dir| dir.cluster_id.as_ref() == Some(&id)) {
                    self.heir = Some(address.clone());
                }
                format!("node {node} of another cluster, {id}")
            }
        };
        self.answers.insert(address, text);
    }

    /// Lists the responses as text.
    pub(crate) fn report(&self) -> String {
        let line = |(at, answer)| format!("\n  {}", escape_controls(&format!("{at}: {answer}")));
        let lines: String = self.answers.iter().map(line).collect();
        format!("The old cluster's addresses:{}", if lines.is_empty() { " none" } else { &lines })
    }

    /// Returns the reason to refuse a regroup, if a node of the old cluster runs.
    pub(crate) fn still_running(&self) -> Option<String> {
        let running = listed(self.running.iter().map(|node| node.0));
        (!running.is_empty()).then(|| {
            format!("These nodes still run: {running}. Stop them before you copy any directory")
        })
    }

    /// Returns the reason to refuse a recovery, if the responses give one.
    pub(crate) fn objection(
        &self,
        left: &RecoveryPlan,
        consent: RecoverOverrides,
    ) -> Option<String> {
        let running = listed(self.running.iter().map(|node| node.0));
        if self.is_selling || self.is_majority(left, &self.running) {
            return Some(format!(
                "The old cluster is alive (running nodes: {running}), and a second one would sell \
                 the same stock twice. Start a stopped node as it is, or replace it: `holdfast \
                 node replace ID`"
            ));
        }
        let reachable = self.running.union(&left.voters.sound).copied().collect_tree();
        if !self.running.is_empty()
            && !consent.despite_majority
            && self.is_majority(left, &reachable)
        {
            return Some(format!(
                "The old cluster can form a majority of its running nodes ({running}) and these \
                 directories. Start their nodes as they are, and nothing is lost"
            ));
        }
        if let Some(at) = &self.locked {
            return Some(format!(
                "A node runs at {at} and may be selling this stock, but it could not be queried. \
                 Pass its --ca and --token-file, wait until it has loaded its data, or stop it. If \
                 it belongs to an unrelated cluster, name the old cluster's nodes in --url"
            ));
        }
        if let Some(at) = &self.heir {
            return Some(format!(
                "The cluster at {at} was recovered from this one already and still runs, and a \
                 second one would sell the same stock twice. Join it with `holdfast node add`"
            ));
        }
        // Marked directories have a refusal of their own, which names the new directory.
        let at = self.successor.as_ref().filter(|_| !consent.again && left.given_up.is_empty())?;
        Some(format!(
            "The cluster at {at} seems to be restored or recovered from this one already, or to \
             share its origin, and a second one would sell the same stock twice. Join it with \
             `holdfast node add`. Only if it is unrelated or a closed copy, pass --again"
        ))
    }

    /// Returns whether these nodes are a majority in any shard: one shard is enough to oversell.
    fn is_majority(&self, left: &RecoveryPlan, nodes: &BTreeSet<NodeId>) -> bool {
        let on_record = self.voters.is_empty().then_some(&left.voters.all);
        let mut sets = self.voters.iter().chain(on_record);
        sets.any(|voters| 2 * voters.intersection(nodes).count() > voters.len())
    }

    /// States the condition that the operator has to check. `advice` concerns running nodes.
    pub(crate) fn condition(&self, advice: &str) -> String {
        let condition = "Go on only if all other nodes are gone for good. Silence does not prove \
                         it: nodes that are cut off, or come back later, would sell the same \
                         stock twice.";
        if self.running.is_empty() {
            return condition.to_owned();
        }
        let running = listed(self.running.iter().map(|node| node.0));
        format!("Nodes that still run: {running}. Stop them and {advice}.\n{condition}")
    }
}

/// The evidence at an address that has not named its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Presence {
    Nobody,
    /// A node answers, which a caller may need a CA or a token to query.
    Node,
    Loading,
}

/// Looks for a node without a token, by `url` and without TLS. A node answers a call under `/v1`
/// with a problem of its own, also through a balancer that hides `/admin`.
async fn probe(transport: &Tcp, at: String, url: String) -> (String, Presence) {
    let ask = |url: &str| {
        let sent = transport.send(Outgoing::get(url, "/v1/holds/none"), now() + PROBE_TIMEOUT);
        async move {
            let Ok(answer) = sent.await else { return Presence::Nobody };
            match Problem::read(&answer) {
                problem if problem.is_loading() => Presence::Loading,
                problem if problem.slug != "about:blank" => Presence::Node,
                _ => Presence::Nobody,
            }
        }
    };
    let own = ask(&url);
    let plain = ask(&format!("http://{at}"));
    let (own, plain) = join(own, plain).await;
    (at, own.max(plain))
}

#[cfg(test)]
mod tests {
    use holdfast_server::offline::recover::Voters;

    use super::*;

    fn nodes(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Node 1's directory, of a cluster of five.
    fn left() -> RecoveryPlan {
        RecoveryPlan {
            cluster_id: "old".to_owned(),
            members: vec![1, 2, 3, 4, 5],
            given: vec![1],
            shards: Vec::new(),
            paused: 0,
            doubts: Vec::new(),
            given_up: Vec::new(),
            voters: Voters { all: nodes(&[1, 2, 3, 4, 5]), sound: nodes(&[1]), is_majority: false },
        }
    }

    #[test]
    fn running_majority_forbids_a_recovery_whatever_the_flags() {
        let every_flag = RecoverOverrides { again: true, despite_majority: true };
        for (running, refused, refused_with_flags) in [
            (&[][..], false, false),
            (&[2], false, false),
            (&[1, 2], false, false),
            (&[2, 8, 9], false, false),
            (&[2, 3], true, false),
            (&[2, 3, 4], true, true),
        ] {
            let survey =
                OldClusterSurvey { running: nodes(running), ..OldClusterSurvey::default() };
            let found = [RecoverOverrides::default(), every_flag]
                .map(|consent| survey.objection(&left(), consent).is_some());
            assert_eq!(found, [refused, refused_with_flags], "{running:?}");
        }
    }

    #[test]
    fn single_answer_counts_only_when_it_shows_a_living_cluster() {
        let shard = |leader: Option<u64>, voters: &[u64]| {
            vec![Shard { leader, voters: voters.to_vec(), ..Shard::default() }]
        };
        for (cluster, node, shards, refused) in [
            (Some("old"), 2, shard(Some(3), &[1, 2, 3, 4, 5]), true),
            (Some("old"), 2, shard(None, &[1, 2, 3, 4, 5]), false),
            (Some("old"), 2, shard(None, &[1, 2, 3]), true),
            (Some("recovered"), 6, Vec::new(), true),
            (Some("unrelated"), 2, Vec::new(), false),
            (None, 0, Vec::new(), false),
        ] {
            let (mut survey, cluster_id) =
                (OldClusterSurvey::default(), cluster.map(str::to_owned));
            let lineage = (cluster == Some("recovered")).then(|| "ours".to_owned());
            let answer = NodeView { cluster_id, lineage, node, shards, ..Default::default() };
            survey.note(&left(), "ours", "h:2".to_owned(), answer);
            let objection = survey.objection(&left(), RecoverOverrides::default());
            assert_eq!(objection.is_some(), refused, "{survey:?}");
        }
    }
}
