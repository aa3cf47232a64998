//! One poll of a cluster: finds a node that answers, asks all members, and picks the view to show.

use std::time::Duration;

use serde_json::{Value, json};

use super::discovery::{ask_members, local_siblings, members_of};
use super::strays::{self, Told, others_known, place_of};
use super::{OTHERS_WITHIN, all_troubles, ill_shards, is_absent, list, takes_part};
use crate::cli::{Failure, Reach};

/// The state of the cluster at one moment.
pub(super) struct Seen {
    /// The view to show: a named node's, unless another member sees more shards serve.
    pub(super) cluster: Value,
    /// That view, then those of the other members that answer.
    pub(super) views: Vec<Value>,
    pub(super) troubles: Vec<Value>,
    /// The view is not from a named node: each of them is down, empty or stale.
    pub(super) told_by_another: bool,
}

impl Seen {
    pub(super) async fn now(reach: &Reach) -> Result<Seen, Failure> {
        let (first, named) = first_contact(reach).await?;
        let (id, own) = (first["cluster_id"].as_str(), first["http_addr"].as_str());
        let urls = members_of(&first);
        let answered = ask_members(reach, id, urls, own.as_slice(), OTHERS_WITHIN).await;
        let (others, strays) = strays::part(&first, answered, &named);
        let mut views: Vec<Value> = std::iter::once(first).chain(others).collect();
        let is_named = |view: &Value| {
            let is_same =
                |one: &Told| ["cluster_id", "node"].iter().all(|k| one.view[k] == view[k]);
            named.iter().any(is_same)
        };
        let best = (0..views.len())
            .filter(|at| takes_part(&views[*at]) && !list(&views[*at], "shards").is_empty())
            .min_by_key(|at| (ill_shards(&views[*at]).len(), !is_named(&views[*at])));
        views.swap(0, best.unwrap_or(0));
        let mut cluster = views[0].clone();
        if let Some(members) = cluster.as_object_mut().filter(|_| !strays.is_empty()) {
            members.insert("strays".to_owned(), Value::Array(strays));
        }
        let troubles = all_troubles(&cluster, &views);
        Ok(Seen { told_by_another: !is_named(&cluster), cluster, views, troubles })
    }

    pub(super) fn is_worth_another_look(&self) -> bool {
        takes_part(&self.cluster)
            && !(self.troubles.is_empty() && ill_shards(&self.cluster).is_empty())
    }
}

/// Returns a view to begin with, and the answers of the nodes that `--url` names.
async fn first_contact(reach: &Reach) -> Result<(Value, Vec<Told>), Failure> {
    let mut named = match reach.url.as_slice() {
        [_] => Vec::new(),
        several => Told::by_all(reach, several, OTHERS_WITHIN).await,
    };
    if named.is_empty() {
        let silent: Vec<Told> = reach.url.iter().map(|url| Told::nothing(url)).collect();
        match reach.impatient_client()?.get("/admin/v1/cluster").await {
            Ok(answer) => {
                let at = reach.url.first().map(|url| place_of(url)).unwrap_or_default().to_owned();
                named.push(Told { at, view: answer.body });
            }
            Err(error) => {
                let view = cluster_of(reach, &silent, &local_siblings(&reach.url)).await;
                return view.map(|view| (view, named)).ok_or_else(|| with_next_steps(error.into()));
            }
        }
    }
    let best = named.iter().find(|one| takes_part(&one.view)).or(named.first());
    let mut view = best.map(|one| one.view.clone()).unwrap_or_default();
    if is_absent(view.get("cluster_id")) {
        view = cluster_of(reach, &named, &others_known(reach, &reach.url)).await.unwrap_or(view);
    }
    Ok((view, named))
}

/// Looks at `urls` for a cluster that lists one of these nodes as a member.
async fn cluster_of(reach: &Reach, nodes: &[Told], urls: &[String]) -> Option<Value> {
    let others = Told::by_all(reach, urls, Duration::ZERO).await;
    let lists = |other: &Told| nodes.iter().any(|one| one.member_of(&other.view).is_some());
    others.into_iter().find(|other| takes_part(&other.view) && lists(other)).map(|one| one.view)
}

fn with_next_steps(failure: Failure) -> Failure {
    let Failure::Unavailable(why) = failure else { return failure };
    Failure::Unavailable(format!(
        "{why}\nThe other nodes may still serve. To find out more:\n  \
         holdfast status --url URL,URL,URL   asks the nodes that you name\n  \
         holdfast status --data-dir DIR      asks the members that a directory lists\n  \
         holdfast doctor DIR                 examines a stopped node's data"
    ))
}

/// Returns whether a node misses a quorum or a leader that the shown view has.
pub(super) fn is_stale(cluster: &Value, view: &Value) -> bool {
    takes_part(view) && ill_shards(view).len() > ill_shards(cluster).len()
}

/// Describes a stale node as a trouble.
pub(super) fn stale_trouble(view: &Value) -> Value {
    let (node, at) = (&view["node"], view["http_addr"].as_str().unwrap_or_default());
    json!({
        "severity": "warning",
        "what": format!("node {node} ({at}) is stale: it has lost touch with shards that serve"),
        "why": "requests that reach this node fail, and its local reads may be old",
        "act": format!("check its peer connections: curl 'http://{at}/readyz?verbose'"),
    })
}
