//! The alerts of `holdfast status`: those that nodes report, and its own in the same form.

use holdfast_client::api::Node;
use holdfast_server::http::AlertKind;
use serde::{Deserialize, Serialize};

use crate::output::format::alert_text;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct StatusAlert {
    pub(super) severity: AlertLevel,
    pub(super) what: String,
    pub(super) why: String,
    pub(super) act: String,
    /// The alerts that this command adds have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) kind: Option<AlertKind>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) silent_node: Option<u64>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum AlertLevel {
    Broken,
    /// Leaves the exit code alone.
    Note,
    /// Also stands for a severity that only newer nodes know.
    #[default]
    #[serde(other)]
    Warning,
}

pub(super) fn warning(what: &str, why: &str, act: &str) -> StatusAlert {
    let what = what.to_owned();
    let why = why.to_owned();
    let act = act.to_owned();
    StatusAlert { what, why, act, ..StatusAlert::default() }
}

pub(super) fn as_note(alert: StatusAlert) -> StatusAlert {
    StatusAlert { severity: AlertLevel::Note, ..alert }
}

impl StatusAlert {
    pub(super) fn is_note(&self) -> bool {
        self.severity == AlertLevel::Note
    }

    pub(crate) fn text(&self) -> String {
        let mark = match self.severity {
            AlertLevel::Broken => "✗",
            AlertLevel::Note => "·",
            AlertLevel::Warning => "!",
        };
        alert_text(mark, &self.what, &self.why, &self.act)
    }

    pub(crate) fn is_about_history(&self) -> bool {
        self.kind == Some(AlertKind::History)
    }

    pub(super) fn is_about_quorum(&self) -> bool {
        matches!(self.kind, Some(AlertKind::NoQuorum | AlertKind::NoCommit))
    }

    pub(super) fn is_silence_of(&self, node: &Node) -> bool {
        match self.kind {
            Some(kind) => kind == AlertKind::SilentNode && self.silent_node == Some(node.id),
            None => self.what.starts_with(&silence(node)),
        }
    }
}

/// Returns the symptom of a member that does not answer.
pub(super) fn silence(node: &Node) -> String {
    format!("node {} ({}) does not answer", node.id, node.http_addr)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn kind_decides_and_not_the_words() {
        let read = |body: Value| serde_json::from_value::<StatusAlert>(body).expect("an alert");
        let what = "shard 0: no leader is known to node 1";
        assert!(read(json!({"kind": "no-quorum"})).is_about_quorum());
        assert!(!read(json!({"what": what, "kind": "new", "severity": "new"})).is_about_quorum());
        let silent = read(json!({"kind": "silent-node", "silent_node": 2}));
        let member = |id| Node { id, ..Node::default() };
        assert!(silent.is_silence_of(&member(2)) && !silent.is_silence_of(&member(3)));
    }
}
