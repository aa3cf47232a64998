//! Asks the old cluster's addresses before a recovery, and decides whether the cluster is lost.
//!
//! An answer can prove that a cluster is alive. Silence proves nothing: the operator has to know
//! that the silent nodes are gone.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{join_all, join4};
use serde::{Deserialize, Serialize};

use crate::cli::output::escape_controls;
use crate::cli::output::format::listed;
use crate::cli::status::discovery;
use crate::cli::{CliError, GlobalArgs};
use crate::client::{Outgoing, Problem, Tcp, Transport};
use crate::server::collect::CollectTree;
use crate::server::ledger::NodeId;
use crate::server::offline::recover::{ClusterRecovery, RecoverOverrides, RecoveryPlan};
use crate::server::runtime::now;

/// How long a peer port may take to answer.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// The parts of `GET /admin/v1/cluster` that decide about a recovery.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct NodeAnswer {
    cluster_id: Option<String>,
    node: NodeId,
    stopped: Option<String>,
    shards: Vec<ShardAnswer>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ShardAnswer {
    leader: Option<NodeId>,
    paused: Option<String>,
    voters: BTreeSet<NodeId>,
}

/// The answers of the old cluster's addresses.
#[derive(Debug, Default, Serialize)]
pub(in crate::cli) struct OldClusterSurvey {
    /// A description of each address's response.
    answers: BTreeMap<String, String>,
    /// The old cluster's running nodes.
    running: BTreeSet<NodeId>,
    /// Whether one of them reports a shard that grants.
    is_selling: bool,
    /// The voters that they report, which may be newer than the directories' own.
    #[serde(skip)]
    voters: BTreeSet<BTreeSet<NodeId>>,
    /// An address where a cluster runs that looks recovered from the same old one.
    successor: Option<String>,
    /// An address where a node runs that did not accept this command's credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    locked: Option<String>,
}

impl OldClusterSurvey {
    /// Asks both ports of every member on record, and the members that those name.
    pub(in crate::cli) async fn take(
        recovery: &ClusterRecovery,
        global: &GlobalArgs,
    ) -> Result<OldClusterSurvey, CliError> {
        let transport = Tcp::trusting(global.credentials.load(&[])?);
        let (members, left) = (recovery.members(), recovery.left());
        let urls: Vec<String> =
            members.iter().map(|member| global.credentials.url_of(&member.http_addr)).collect();
        let http = discovery::poll_members(
            global,
            Some(&left.cluster_id),
            urls.clone(),
            &[],
            Duration::ZERO,
        );
        let peers = members.iter().map(|member| recovery.peer_answers(member, PEER_TIMEOUT));
        let loading = join_all(urls.iter().map(|url| is_loading(&transport, url)));
        let locked = join_all(members.iter().map(|one| may_be_locked(&transport, &one.http_addr)));
        let (http, peers, loading, locked) = join4(http, join_all(peers), loading, locked).await;
        let mut survey = OldClusterSurvey::default();
        for (member, answers) in members.iter().zip(peers) {
            let node = member.node;
            let answer = if answers { "runs" } else { "does not answer" };
            survey.running.extend(answers.then_some(node));
            survey.answers.insert(member.peer_addr.clone(), format!("node {node} {answer}"));
            survey.answers.insert(member.http_addr.clone(), format!("node {node} does not answer"));
        }
        for (member, locked) in members.iter().zip(locked) {
            let at = &member.http_addr;
            if locked && http.answers.iter().all(|one| one.at != *at) {
                survey.locked = Some(at.clone());
                survey.answers.insert(at.clone(), "a node that this command cannot query".into());
            }
        }
        for (member, _) in members.iter().zip(loading).filter(|(_, loading)| *loading) {
            survey.running.insert(member.node);
            survey.answers.insert(member.http_addr.clone(), "a node is loading its data".into());
        }
        for one in http.answers {
            survey.note(left, one.at, serde_json::from_value(one.view).unwrap_or_default());
        }
        Ok(survey)
    }

    fn note(&mut self, left: &RecoveryPlan, address: String, answer: NodeAnswer) {
        let NodeAnswer { cluster_id, node, stopped, shards } = answer;
        let text = match (cluster_id, stopped) {
            (_, Some(why)) => format!("a node that takes no part: {why}"),
            (None, None) => "an empty node".to_owned(),
            (Some(id), None) if id == left.cluster_id => {
                let grants =
                    |shard: &&ShardAnswer| shard.leader.is_some() && shard.paused.is_none();
                let (granting, all) = (shards.iter().filter(grants).count(), shards.len());
                self.is_selling |= granting > 0;
                self.running.insert(node);
                let voters = shards.into_iter().map(|shard| shard.voters);
                self.voters.extend(voters.filter(|voters| !voters.is_empty()));
                format!("node {node} runs; {granting} of {all} shards grant")
            }
            (Some(id), None) => {
                // A recovery keeps the shards and numbers its nodes above the old ones.
                let is_later = |voter: &NodeId| left.members.iter().all(|old| *old < voter.0);
                let mut voters = shards.iter().flat_map(|shard| &shard.voters).chain([&node]);
                if shards.len() == left.shards.len() && voters.all(is_later) {
                    self.successor = Some(address.clone());
                }
                format!("node {node} of another cluster, {id}")
            }
        };
        self.answers.insert(address, text);
    }

    /// Lists the responses as text.
    pub(in crate::cli) fn report(&self) -> String {
        let line = |(at, answer)| format!("\n  {}", escape_controls(&format!("{at}: {answer}")));
        let lines: String = self.answers.iter().map(line).collect();
        format!("The old cluster's addresses:{}", if lines.is_empty() { " none" } else { &lines })
    }

    /// Returns the reason to refuse a recovery, if the responses give one.
    pub(in crate::cli) fn objection(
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
                 Pass its --ca and --token-file, or stop it"
            ));
        }
        // Marked directories have a refusal of their own, which names the new directory.
        let at = self.successor.as_ref().filter(|_| !consent.again && left.given_up.is_empty())?;
        Some(format!(
            "The cluster at {at} seems to be recovered from this one already, and a second one \
             would sell the same stock twice. Join it with `holdfast node add`. Only if it is \
             unrelated, pass --again"
        ))
    }

    /// Returns whether these nodes are a majority in any shard: one shard is enough to oversell.
    fn is_majority(&self, left: &RecoveryPlan, nodes: &BTreeSet<NodeId>) -> bool {
        let on_record = self.voters.is_empty().then_some(&left.voters.all);
        let mut sets = self.voters.iter().chain(on_record);
        sets.any(|voters| 2 * voters.intersection(nodes).count() > voters.len())
    }

    /// States the condition that the operator has to check. `advice` concerns running nodes.
    pub(in crate::cli) fn condition(&self, advice: &str) -> String {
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

/// Returns whether a node is starting at this address. It refuses every call under `/v1` at once,
/// also one without a token.
async fn is_loading(transport: &Tcp, url: &str) -> bool {
    let answer = transport.send(Outgoing::get(url, "/v1/holds/none"), now() + PEER_TIMEOUT).await;
    answer.is_ok_and(|answer| Problem::read(&answer).is_loading())
}

/// Returns whether a node runs at this address that a caller may need a CA or a token to query.
async fn may_be_locked(transport: &Tcp, http_addr: &str) -> bool {
    let request = Outgoing::get(&format!("http://{http_addr}"), "/admin/v1/cluster");
    let Ok(answer) = transport.send(request, now() + PEER_TIMEOUT).await else { return false };
    let body = Problem::read(&answer);
    body.members.contains_key("shards")
        || (matches!(body.status, 401 | 403 | 421) && body.slug != "about:blank")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::offline::recover::Voters;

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
            vec![ShardAnswer { leader: leader.map(NodeId), paused: None, voters: nodes(voters) }]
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
            let answer = NodeAnswer { cluster_id, node: NodeId(node), stopped: None, shards };
            survey.note(&left(), "h:2".to_owned(), answer);
            let objection = survey.objection(&left(), RecoverOverrides::default());
            assert_eq!(objection.is_some(), refused, "{survey:?}");
        }
    }
}
