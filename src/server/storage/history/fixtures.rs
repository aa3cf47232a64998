//! A source of volumes, for tests.

use holdfast_ledger::shop::history::{HISTORY_MS_MAX, Sought, Volume};
use holdfast_ledger::{
    Command, Define, ItemName, KeyScope, Ledger, SchemaVersion, Settings, ShardId, Void,
};

use crate::kit::{self, set_history};
use crate::raft::fixtures;

/// A ledger that files voided keys, which are numbered from 0.
pub(super) struct VolumeSource {
    pub(super) ledger: Ledger,
    pub(super) settings: Settings,
    /// The number of filed keys.
    pub(super) keys: usize,
}

fn settings() -> Settings {
    Settings {
        receipt_retention_ms: 3_600_000,
        sold_retention_ms: 10_800_000,
        ..fixtures::settings()
    }
}

fn name() -> ItemName {
    ItemName { tenant: "t".into(), item: "x".into() }
}

fn void_of(key: usize) -> Command {
    let scope = KeyScope { name: name(), region: None, buyer: None, key: key.to_string() };
    Command::FinalVoid(Void { scope })
}

impl VolumeSource {
    pub(super) fn new() -> VolumeSource {
        let ledger = Ledger::new(ShardId(0), settings());
        let mut source = VolumeSource { ledger, settings: settings(), keys: 0 };
        let define = Define {
            name: name(),
            total: Some(1),
            regions: Default::default(),
            definition: Default::default(),
            if_revision: None,
            ..Define::default()
        };
        source.apply(vec![Command::Define(define), set_history(HISTORY_MS_MAX)]);
        source
    }

    /// Applies an entry, a day after the last.
    pub(super) fn apply(&mut self, commands: Vec<Command>) {
        let at = self.ledger.now().0 + kit::DAY_MS;
        kit::apply_in(SchemaVersion::NEWEST, &mut self.ledger, at, commands);
    }

    /// Makes a volume of the next few keys.
    pub(super) fn file(&mut self, keys: usize) -> Volume {
        self.apply((self.keys..).take(keys).map(void_of).collect());
        self.keys += keys;
        self.apply(vec![Command::Advance]);
        let archive = self.ledger.due_sales(Default::default()).0.expect("due keys");
        self.apply(vec![Command::Archive(archive)]);
        self.ledger.history().unsaved().last().expect("a volume").clone()
    }

    /// Returns the record that the gate seeks for a key.
    pub(super) fn sought(&self, key: usize) -> Sought {
        self.ledger.history().use_by_command(&void_of(key)).absent[0]
    }
}
