//! The names that callers choose: the rule of each kind, and the schema version that a name needs.
//!
//! A *plain* name is printable ASCII without `/`, which every schema version stores. Any other is
//! *wide*. A plain name passes unchanged, so it keeps its shard and its bucket.

use std::borrow::Cow;
use std::sync::atomic::Ordering;

use unicode_normalization::UnicodeNormalization;

use crate::api::{self, ProblemKind};
use crate::http::front::Front;
use crate::http::problem::advice::unknown_as_late;
use crate::http::problem::{HttpError, map_reply};
use crate::ledger::{Query, SchemaVersion, unquoted};
use crate::printable::is_printable;
use crate::runtime::Instant;
use crate::shard::{Consistency, Question};

/// Longer input cannot fit [`api::ID_BYTES_MAX`] after normalisation, and is refused before it.
const SENT_BYTES_MAX: usize = 4 * api::ID_BYTES_MAX;

/// A kind of name. Each has 1 to 128 bytes and no space at either end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NameRule {
    /// Tenants and regions: printable ASCII without `/`.
    Plain,
    /// Idempotency keys: printable ASCII.
    Key,
    /// Items and buyers: Unicode without control characters, normalised to NFC.
    Unicode,
}

impl NameRule {
    /// Returns the rule of a field or parameter. A `cursor` is the name of an item.
    pub(crate) fn of(field: &str) -> NameRule {
        match field {
            "item" | "buyer" | "cursor" => NameRule::Unicode,
            "key" => NameRule::Key,
            _ => NameRule::Plain,
        }
    }

    /// Returns the name as it is stored.
    ///
    /// # Errors
    ///
    /// The broken rule, as a sentence without its subject.
    pub(crate) fn read(self, sent: Cow<'_, str>) -> Result<Cow<'_, str>, &'static str> {
        if api::check_id(sent.as_bytes()).is_ok() {
            return Ok(sent);
        }
        let name: Cow<'_, str> = match self {
            NameRule::Unicode if sent.len() <= SENT_BYTES_MAX => sent.nfc().collect(),
            // Quotes do not count against the limit.
            NameRule::Key if sent.len() > api::ID_BYTES_MAX => {
                unquoted(&sent).unwrap_or(&sent).to_owned().into()
            }
            NameRule::Plain | NameRule::Key | NameRule::Unicode => sent,
        };
        if !(1..=api::ID_BYTES_MAX).contains(&name.len()) {
            Err("must be 1 to 128 bytes long")
        } else if self == NameRule::Plain && !is_printable(name.as_bytes()) {
            Err("must be printable ASCII without `/`")
        } else if self == NameRule::Key && !name.is_ascii() {
            Err("must be printable ASCII")
        } else if name.contains(char::is_control) {
            Err("must be free of control characters")
        } else if name.trim() != name {
            Err("must be without a space at either end")
        } else {
            Ok(name)
        }
    }
}

impl Front {
    /// Tells whether this node knows that the cluster stores wide names. Versions never go back.
    pub(crate) fn has_wide_names(&self) -> bool {
        if self.wide_names.load(Ordering::Relaxed) {
            return true;
        }
        let has = self.node.schema() >= SchemaVersion::WIDE_NAMES;
        self.wide_names.fetch_or(has, Ordering::Relaxed);
        has
    }

    /// Tells whether these names can be stored without a look at the cluster's version.
    pub(crate) fn stores(&self, names: &[&str]) -> bool {
        self.wide_names.load(Ordering::Relaxed)
            || names.iter().all(|name| is_printable(name.as_bytes()))
            || self.has_wide_names()
    }

    /// Refuses wide names while older builds may take part: their replicas would diverge.
    pub(crate) async fn admit(&self, names: &[&str], deadline: Instant) -> Result<(), HttpError> {
        if self.stores(names) {
            return Ok(());
        }
        // After an upgrade or a restart this node's replica may lag, and the refusal is final.
        let roster = Question::query(Query::Roster, None);
        let reply = self.forward(roster, Consistency::Leader, deadline).await;
        let (_, origin) = map_reply(unknown_as_late(reply))?;
        let still_lags = self.still_lags(&origin, deadline).await;
        if self.has_wide_names() {
            return Ok(());
        }
        if still_lags {
            let detail = "This node is catching up; nothing was taken. Ask another node.";
            return Err(HttpError::new(ProblemKind::NotServing, detail));
        }
        let detail = self.node.schema().lacks(
            "a name or key with `/` or with characters beyond ASCII",
            SchemaVersion::WIDE_NAMES,
            "an older node would refuse it",
        );
        let mut failure = HttpError::new(ProblemKind::ClusterRefused, detail);
        failure.problem.reason = Some("schema-version".to_owned());
        Err(failure)
    }
}
