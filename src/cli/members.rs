//! Lets a long-running job outlive the nodes of its `--url`, by learning the cluster's members.
//!
//! An address counts only after it has answered as a member of the job's cluster: behind a tunnel
//! or a proxy, a member's address may lead to another cluster. A token for one tenant may not read
//! the members, so its job keeps to `--url`.

use std::time::Duration;

use holdfast_client::{Client, is_https};
use holdfast_server::runtime::{self, sleep, timeout};

use super::GlobalArgs;
use super::output::format::listed;
use super::status::unknown_nodes::{NodeReply, address_of, is_local};
use super::status::view::NodeView;

/// The pause between two looks at one member. A small cluster replaces its only node in a second,
/// and a removed node names no successor.
const LOOK_PAUSE: Duration = Duration::from_millis(250);
/// The looks after which all members are polled, even if the list has not changed.
const LOOKS_MAX: u32 = 12;
/// The most members that a job remembers: twice the largest cluster.
const MEMBERS_MAX: usize = 64;

/// Returns these options without the empty and removed nodes of `--url`, if another one serves.
/// Such a node answers some reads with its own state, which says nothing about the cluster.
pub(super) async fn serving_only(global: &GlobalArgs) -> GlobalArgs {
    let mut global = global.clone();
    if global.url.len() > 1 {
        let replies = NodeReply::fetch_all(&global, &global.url, Duration::ZERO).await;
        let (serving, others): (Vec<_>, Vec<_>) =
            replies.iter().partition(|it| it.view.takes_part());
        if !serving.is_empty() {
            global.url.retain(|url| others.iter().all(|one| one.at != address_of(url)));
        }
    }
    global
}

/// Makes `client`, a client of `global.url`, fall back on the other members until the process ends.
pub(super) fn keep_current(global: &GlobalArgs, client: &Client) {
    let client = client.clone();
    watch(global, move |urls| client.set_spare_nodes(urls));
}

/// Passes the URLs of the members beyond `global.url` to `learn`, until the process ends.
pub(super) fn watch(global: &GlobalArgs, learn: impl Fn(&[String]) + Send + 'static) {
    let global = global.clone();
    let named = Vec::new();
    let urls = Vec::new();
    let mut members = KnownMembers { global, cluster_id: None, named, urls };
    drop(runtime::spawn(async move {
        let mut has_warned = false;
        loop {
            let serving = members.poll().await;
            learn(&members.urls);
            let Some(first) = serving.first() else {
                sleep(LOOK_PAUSE * LOOKS_MAX).await;
                continue;
            };
            let is_url_outdated = !serving.iter().any(|one| members.names(&one.at));
            if is_url_outdated && !has_warned {
                members.warn();
            }
            has_warned = is_url_outdated;
            members.await_change(first).await;
        }
    }));
}

struct KnownMembers {
    global: GlobalArgs,
    /// The cluster that `--url` has led to most recently.
    cluster_id: Option<String>,
    /// The members that the cluster lists beyond those of `--url`.
    named: Vec<String>,
    /// The ones among them that have answered as members.
    urls: Vec<String>,
}

impl KnownMembers {
    /// Asks the known nodes, and then the members that they name. Returns the members that serve.
    async fn poll(&mut self) -> Vec<NodeReply> {
        let mut replies = self.ask(&[self.global.url.as_slice(), &self.named].concat()).await;
        // The job stays with its cluster while that serves, and follows `--url` after a restore.
        if !replies.iter().any(|one| self.is_member(one))
            && let Some(first) =
                replies.iter().find(|it| it.view.takes_part() && self.names(&it.at))
        {
            self.cluster_id = first.view.cluster_id.clone();
        }
        if !replies.iter().any(|one| self.is_member(one)) {
            return Vec::new();
        }
        let named = self.named_by(&replies);
        let new: Vec<_> = named.iter().filter(|url| !self.named.contains(url)).cloned().collect();
        replies.extend(self.ask(&new).await);
        let is_proven = |url: &&String| match replies.iter().find(|it| it.at == address_of(url)) {
            Some(reply) => self.is_member(reply),
            None => self.urls.contains(url),
        };
        self.urls = named.iter().filter(is_proven).cloned().collect();
        self.named = named;
        replies.retain(|one| self.is_member(one));
        replies
    }

    /// Looks at a member, over one connection, until it fails or names a new member, or until the
    /// next poll is due.
    async fn await_change(&mut self, member: &NodeReply) {
        let client = self.global.impatient_client(&[self.url_of(&member.at)], Duration::ZERO);
        for _ in 0..LOOKS_MAX {
            sleep(LOOK_PAUSE).await;
            let Ok(client) = &client else { continue };
            let look = timeout(LOOK_PAUSE * LOOKS_MAX, NodeView::fetch(client)).await;
            let Ok(Ok(view)) = look else { return };
            let reply = NodeReply { at: member.at.clone(), view };
            let mut new = self.named_by(std::slice::from_ref(&reply));
            new.retain(|url| !self.named.contains(url));
            if !new.is_empty() || !self.is_member(&reply) {
                return self.named.extend(new);
            }
        }
    }

    async fn ask(&self, urls: &[String]) -> Vec<NodeReply> {
        NodeReply::fetch_all(&self.global, urls, Duration::ZERO).await
    }

    fn is_ours(&self, reply: &NodeReply) -> bool {
        self.cluster_id.is_some() && self.cluster_id == reply.view.cluster_id
    }

    fn is_member(&self, reply: &NodeReply) -> bool {
        self.is_ours(reply) && reply.view.takes_part()
    }

    /// Returns whether `--url` has this address.
    fn names(&self, address: &str) -> bool {
        self.global.url.iter().any(|url| address_of(url) == address)
    }

    /// Returns the members in the views of this cluster, without those of `--url`.
    fn named_by(&self, replies: &[NodeReply]) -> Vec<String> {
        let mut urls = Vec::new();
        for reply in replies.iter().filter(|one| self.is_ours(one)) {
            let addresses = reply.view.nodes.iter().map(|node| node.http_addr.as_str());
            // Any local process can listen on the loopback, and must not get a remote token.
            let usable = addresses.filter(|at| is_local(&reply.at) || !is_local(at));
            urls.extend(usable.filter(|at| !self.names(at)).map(|at| self.url_of(at)));
        }
        urls.sort();
        urls.dedup();
        urls.truncate(MEMBERS_MAX);
        urls
    }

    /// Returns a member's URL with the scheme of `--url`. One `--ca` may serve several clusters.
    fn url_of(&self, address: &str) -> String {
        let is_encrypted = self.global.url.iter().any(|url| is_https(url));
        format!("{}://{address}", if is_encrypted { "https" } else { "http" })
    }

    fn warn(&self) {
        self.global.console().message(&format!(
            "note: the cluster no longer serves at {}, so this job goes on at {}. A new job would \
             not find those nodes: give it their URLs",
            listed(self.global.url.iter().map(|url| address_of(url))),
            listed(&self.urls)
        ));
    }
}
