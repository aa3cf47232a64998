//! A source of volumes, for the tests of the rooms above the ledger.

// The simulator's build has no tests of real files.
#![cfg_attr(feature = "sim", allow(dead_code))]

use super::whole_carts::RuledBatch;
use super::*;
use crate::server::ledger::history::{HISTORY_MS_MAX, Sought, Volume};

pub(crate) fn set_history(ms: u64) -> Command {
    let change = LimitChange { history_ms: Some(ms), ..LimitChange::default() };
    Command::SetLimits(SetLimits { shard: ShardId(0), change })
}

/// A ledger that files voided keys, which are numbered from 0.
pub(crate) struct VolumeSource {
    pub(crate) ledger: Ledger,
    pub(crate) settings: Settings,
    /// The number of filed keys.
    pub(crate) keys: usize,
}

fn void_of(key: usize) -> Command {
    let scope = KeyScope { name: name(), region: None, buyer: None, key: key.to_string() };
    Command::FinalVoid(Void { scope })
}

impl VolumeSource {
    pub(crate) fn new() -> VolumeSource {
        let ledger = Ledger::new(ShardId(0), settings());
        let mut source = VolumeSource { ledger, settings: settings(), keys: 0 };
        source.apply(vec![define(1), set_history(HISTORY_MS_MAX)]);
        source
    }

    /// Applies an entry, a day after the last.
    pub(crate) fn apply(&mut self, commands: Vec<Command>) {
        let batch = Batch { stamp: UnixMs(self.ledger.now().0 + 86_400_000), commands };
        let index = LogIndex(self.ledger.applied().0 + 1);
        self.ledger.apply_entry(index, &RuledBatch(batch, SchemaVersion::NEWEST, 0));
    }

    /// Makes a volume of the next few keys.
    pub(crate) fn file(&mut self, keys: usize) -> Volume {
        self.apply((self.keys..).take(keys).map(void_of).collect());
        self.keys += keys;
        self.apply(vec![Command::Advance]);
        let archive = self.ledger.due_sales(Default::default()).0.expect("due keys");
        self.apply(vec![Command::Archive(archive)]);
        self.ledger.history().unsaved().last().expect("a volume").clone()
    }

    /// Returns the record that the gate seeks for a key.
    pub(crate) fn sought(&self, key: usize) -> Sought {
        self.ledger.history().use_by_command(&void_of(key)).absent[0]
    }
}
