//! Turns a directory scan into findings, each with its consequence and its remedy.

use holdfast_ledger::{NodeId, SchemaRange, SchemaVersion};
use serde::Serialize;

use super::{DatabaseState, DirectoryKind, DirectoryScan, LogVerdict, ShardFacts};
use crate::backup::MissingVolumes;
use crate::routing::{MemberSpec, uuid_hex};
use crate::storage::IdentityError;
use crate::storage::identity::UNFINISHED_FILE;

/// The severity of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// Informational: the next start repairs it.
    Note,
    /// The node starts, but an operator should act.
    Warning,
    /// The node cannot take part in its cluster.
    Broken,
}

/// One problem in a data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The severity.
    pub severity: Severity,
    /// The observation.
    pub what: String,
    /// The consequence.
    pub why: String,
    /// The remedy, as a command where possible.
    pub act: String,
}

/// Free space that a node needs in addition to the ballast, in segments.
const SEGMENTS_FREE_MIN: u64 = 2;
const BALLAST_DEFAULT: u64 = crate::storage::data_dir::BALLAST_BYTES_DEFAULT;
/// The remedy for a file that cannot be read.
const REPAIR: &str = "repair the disk or the file permissions, and run doctor again";

impl Severity {
    /// Builds a finding of this severity from the observation, its consequence and the remedy.
    fn finding(self, what: impl ToString, why: impl ToString, act: impl ToString) -> Finding {
        let what = what.to_string();
        let why = why.to_string();
        let act = act.to_string();
        Finding { severity: self, what, why, act }
    }
}

impl DirectoryScan<'_> {
    /// Returns all findings, most severe first.
    pub(super) fn diagnose(&self) -> Vec<Finding> {
        if self.kind != DirectoryKind::Node {
            return Vec::new();
        }
        let mut findings = self.retired_or_removed();
        findings.extend(self.check_schema());
        findings.extend(self.check_identity());
        findings.extend(self.check_log());
        findings.extend(self.check_members());
        findings.extend(self.shards.iter().flat_map(|shard| self.check_shard(shard)));
        findings.extend(self.check_history());
        findings.extend(self.check_disk_space());
        findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
        findings
    }

    /// Reports a directory that was retired by a recovery, or whose node was removed.
    fn retired_or_removed(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        if self.is_retired {
            findings.push(Severity::Broken.finding(
                "the directory was given up: its state went to a new cluster",
                "a node refuses to start here, because it would sell the same stock twice",
                "run the new cluster; keep this directory for as long as sales may be questioned",
            ));
        }
        if let Some(why) = &self.removed {
            findings.push(Severity::Broken.finding(
                format!("the node was removed from its cluster, or barred: {why}"),
                "that is permanent; the cluster continues without this node",
                "follow the advice above, which brings this machine back under a new id",
            ));
        }
        findings
    }

    /// Checks that this build supports the cluster's schema version.
    fn check_schema(&self) -> Option<Finding> {
        let reads = SchemaRange::up_to(SchemaVersion::NEWEST);
        match &self.schema {
            Ok(active) if reads.has(*active) => None,
            Ok(active) => Some(Severity::Broken.finding(
                format!("the cluster writes schema version {active}; this holdfast reads {reads}"),
                "a node does not start unless it supports its cluster's schema version",
                format!(
                    "install a holdfast that reads schema version {active}; nothing here is lost"
                ),
            )),
            Err(error) => Some(Severity::Broken.finding(
                format!("the file `schema` cannot be read: {error}"),
                "the node does not start without knowing which schema version its cluster writes",
                "if the disk is sound, remove this one file: the log also records the version",
            )),
        }
    }

    fn known_members(&self) -> &[MemberSpec] {
        if let Ok(Some(members)) = &self.members { members } else { &[] }
    }

    /// Returns the directory's node id, from its identity or else from its log's uuid.
    fn node(&self) -> Option<NodeId> {
        if let Some(Ok(identity)) = &self.identity {
            return Some(identity.node);
        }
        let uuid = uuid_hex(&self.uuid_found?);
        let own = self.known_members().iter().find(|member| member.log_uuid == uuid);
        own.map(|member| member.node)
    }

    /// Returns the remedy for a node that must not vote under its id again.
    fn replacement_advice(&self) -> String {
        let Some(node) = self.node() else {
            return "keep this directory as it is; on a running node, find this node's id with \
                    `holdfast status` and run `holdfast node replace ID`"
                .to_owned();
        };
        match self.known_members().iter().find(|member| member.node != node) {
            Some(other) => format!(
                "keep this directory as it is, and run: holdfast --url http://{} node replace \
                 {node}",
                other.http_addr
            ),
            None => format!(
                "this is the only node of its cluster: holdfast recover {} --damaged-log",
                self.dir.display()
            ),
        }
    }

    fn check_identity(&self) -> Option<Finding> {
        let error = self.identity.as_ref()?.as_ref().err()?;
        let lost = |what: &str| {
            let why =
                "without it the log cannot be attributed to a node, so the node does not start";
            let advice = self.replacement_advice();
            let act = format!("restore the original file if you have it; otherwise {advice}");
            Severity::Broken.finding(what, why, act)
        };
        Some(match error {
            IdentityError::NotInitialised => lost("the directory has no identity"),
            IdentityError::Lost(_) => lost("the file `identity` is missing"),
            IdentityError::Damaged(_) => lost("the file `identity` is damaged"),
            IdentityError::OtherFormat { .. } => Severity::Broken.finding(
                error,
                "another version of holdfast wrote it",
                "run the version that wrote it, or a later one that reads it; \
                 docs/operating/upgrade.md",
            ),
            IdentityError::Io(_) if self.dir.join(UNFINISHED_FILE).exists() => Severity::Broken
                .finding(
                    "the directory is unfinished",
                    "`holdfast restore` or `holdfast recover` was interrupted, so no node starts",
                    "run that command again",
                ),
            IdentityError::Exists | IdentityError::Io(_) => {
                Severity::Broken.finding(error, "the file cannot be read", REPAIR)
            }
        })
    }

    fn check_log(&self) -> Option<Finding> {
        let lost = "this node has lost votes or entries that it acknowledged: it must not vote \
                    under its id again";
        let replace = self.replacement_advice();
        let Some(log) = &self.log else {
            let has_identity = matches!(&self.identity, Some(Ok(_)));
            let what = "the log is lost, or its first segment cannot be read";
            return (!has_identity).then(|| Severity::Broken.finding(what, lost, replace));
        };
        let broken = |why: &str, act: &str| {
            Some(Severity::Broken.finding(log.why.as_deref().unwrap_or_default(), why, act))
        };
        match log.verdict {
            LogVerdict::Whole => None,
            LogVerdict::Torn => Some(Severity::Note.finding(
                format!("the log ends in a torn tail of {} bytes", log.torn_bytes),
                "it was never acknowledged: a power cut or a kill interrupted a write",
                "nothing: the next start cuts it",
            )),
            LogVerdict::Damaged | LogVerdict::Lost => {
                broken(&format!("{lost}. The other nodes keep the cluster running"), &replace)
            }
            LogVerdict::Foreign => broken(
                "this is another node's log: directories or disks were mixed up",
                &format!("put this node's own log back; if it is gone, {replace}"),
            ),
            LogVerdict::Unreadable => broken("the log cannot be read", REPAIR),
        }
    }

    fn check_members(&self) -> Option<Finding> {
        let Some(Ok(identity)) = &self.identity else { return None };
        let has_begun = self.shards.iter().any(|shard| {
            shard.vote.is_some()
                || shard.last.is_some()
                || shard.databases.iter().any(|database| database.state != DatabaseState::Empty)
        });
        let copy = format!(
            "copy `members` from the data directory of any other node of the cluster (it is the \
             same on every node): scp OTHER:DATA_DIR/members {}/members",
            self.dir.display()
        );
        match &self.members {
            Err(error) => {
                Some(Severity::Broken.finding(error, "the node does not know its peers", copy))
            }
            Ok(None) if has_begun => Some(Severity::Broken.finding(
                "the file `members` is missing",
                "this node has taken part in its cluster, and must not be initialised again",
                copy,
            )),
            Ok(None) => Some(Severity::Note.finding(
                "the node was adopted but has no member list",
                "a `cluster init` was interrupted",
                "start the nodes, and run the same `holdfast cluster init` again",
            )),
            Ok(Some(members)) => {
                let own = uuid_hex(&identity.log_uuid);
                let listed = members
                    .iter()
                    .any(|member| member.node == identity.node && member.log_uuid == own);
                (!listed).then(|| {
                    Severity::Warning.finding(
                        format!("node {} with log {own} is not in `members`", identity.node),
                        "the file predates this node or belongs to another cluster",
                        copy,
                    )
                })
            }
        }
    }

    fn check_shard(&self, shard: &ShardFacts) -> Vec<Finding> {
        let name = shard.shard;
        let mut findings = Vec::new();
        for database in &shard.databases {
            let which = format!("shard {name}, database {}", database.name);
            let why = database.why.clone().unwrap_or_default();
            match database.state {
                DatabaseState::Empty | DatabaseState::Good => {}
                DatabaseState::Unfinished => findings.push(Severity::Note.finding(
                    format!("{which} holds a checkpoint that was not finished"),
                    "the node stopped while writing it; a shard needs only one of its two \
                     databases",
                    "nothing: the next start uses the other database, and the next checkpoint \
                     rewrites this one",
                )),
                DatabaseState::Foreign => findings.push(Severity::Broken.finding(
                    format!("{which}: {why}"),
                    "somebody mixed up data directories: the node does not start",
                    format!(
                        "put this node's own shard-{name} back. If it is gone, move the foreign \
                         one away: mv {dir}/shard-{name} {dir}.foreign-shard-{name}",
                        dir = self.dir.display()
                    ),
                )),
                DatabaseState::Damaged => findings.push(Severity::Warning.finding(
                    format!("{which} is damaged: {why}"),
                    "it is never loaded; a shard needs only one of its two databases",
                    "nothing: the next start uses the other database, and the next checkpoint \
                     rewrites this one. If it happens again, test the disk",
                )),
            }
            if let Some(why) = &database.not_read {
                findings.push(Severity::Note.finding(
                    format!("{which}: its digest was not recomputed: {why}"),
                    "its files match their checksums; only the digest check was skipped",
                    "name a directory with free space: holdfast doctor --scratch DIR …",
                ));
            }
        }
        findings.extend(self.start_of(shard));
        findings
    }

    /// Checks that the shard can start from local data.
    fn start_of(&self, shard: &ShardFacts) -> Option<Finding> {
        let log_is_whole =
            matches!(self.log.as_ref()?.verdict, LogVerdict::Whole | LogVerdict::Torn);
        if shard.starts_from.is_some() || !log_is_whole {
            return None;
        }
        // A log that was never purged is complete.
        let purged = shard.purged?;
        let foreign = shard.databases.iter().any(|one| one.state == DatabaseState::Foreign);
        let name = shard.shard;
        let own = self.node();
        let others = self.known_members().iter().filter(|member| Some(member.node) != own);
        let others: Vec<String> =
            others.map(|member| format!("http://{}", member.http_addr)).collect();
        let what =
            format!("shard {name}: neither database reaches index {purged}, where its log begins");
        Some(if others.is_empty() {
            Severity::Broken.finding(
                what,
                "the state of this shard is gone, and there is no other node to fetch it from",
                format!(
                    "if you have this directory from before the damage, use that; otherwise, to \
                     save the other shards: holdfast recover {} --to NEW_DIR",
                    self.dir.display()
                ),
            )
        } else {
            let severity = if foreign { Severity::Broken } else { Severity::Warning };
            severity.finding(
                what,
                "the log is intact, so this node keeps its id and its votes; it fetches a \
                 checkpoint from another member as it starts",
                format!(
                    "make sure that one of these is running, then start this node: {}",
                    others.join(" ")
                ),
            )
        })
    }

    fn check_history(&self) -> Option<Finding> {
        let missing = MissingVolumes::from_iter(self.missing_volumes.iter().copied());
        let restore = format!("holdfast history restore BACKUP --to {}", self.dir.display());
        let act = match self.known_members() {
            [_] => restore,
            _ => format!("start the node, which fetches a copy. If no member has one: {restore}"),
        };
        let what = format!("the history has no good copy of {missing}");
        let why = "while no node has a copy, its sales answer 503, and so may new orders";
        (!missing.is_empty()).then(|| Severity::Warning.finding(what, why, act))
    }

    fn check_disk_space(&self) -> Option<Finding> {
        let log = self.log.as_ref()?;
        let free = self.disk.free_bytes?;
        let ballast = self.disk.ballast_bytes.max(BALLAST_DEFAULT);
        let free_min = log.segment_bytes.saturating_mul(SEGMENTS_FREE_MIN).saturating_add(ballast);
        (log.segment_bytes > 0 && free < free_min).then(|| {
            Severity::Warning.finding(
                format!("the disk has {} MiB free", free >> 20),
                format!(
                    "below {} MiB (two segments and the ballast) the node sheds new holds",
                    free_min >> 20
                ),
                format!("free space on the disk of {}", self.dir.display()),
            )
        })
    }
}
