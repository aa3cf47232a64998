//! The flags for an item's waiting list.

use clap::Args;
use serde_json::{Map, Value, json};

use crate::parse::whole_ms;

#[derive(Debug, Default, Args)]
pub(super) struct WaitingArgs {
    /// Let holds wait for units (`hold place --wait`). Needs --limit-per-buyer and one bucket.
    #[arg(long)]
    waiting: bool,
    /// Maximum number of waiting holds (default 100000). Implies --waiting.
    #[arg(long, value_name = "HOLDS")]
    waiting_max: Option<u64>,
    /// Longest wait that a hold may ask for, in ms (default: a day). Implies --waiting.
    #[arg(long, value_name = "MS", value_parser = whole_ms)]
    waiting_longest_ms: Option<u64>,
    /// Refuse new waits. Holds that already wait keep their places.
    #[arg(long, conflicts_with_all = ["waiting", "waiting_max", "waiting_longest_ms"])]
    no_waiting: bool,
}

impl WaitingArgs {
    /// Writes the given flags into a definition and keeps its other limits.
    pub(super) fn write_into(&self, definition: &mut Map<String, Value>) {
        if self.no_waiting {
            definition.insert("waiting".to_owned(), Value::Null);
        } else if self.waiting {
            definition.entry("waiting").or_insert(json!({}));
        }
        for (name, limit) in [("max", self.waiting_max), ("longest_ms", self.waiting_longest_ms)] {
            if let Some(limit) = limit {
                definition.entry("waiting").or_insert(json!({}))[name] = limit.into();
            }
        }
    }
}
