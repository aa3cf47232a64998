//! Confirms and returns. Each is one command, written in the oldest form that fits.

use serde::{Deserialize, Serialize};

use super::Freeze;
use crate::holds::record::unit_ids::UnitIds;
use crate::{self as engine, HoldId, ReturnOptions, SchemaVersion};

/// Turns held units into sold ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confirm {
    /// The hold.
    pub hold: HoldId,
    /// The requesting tenant. Another tenant's hold is not found.
    pub tenant: String,
    /// The idempotency key, scope (tenant, hold, key).
    pub key: String,
    /// Units to sell; the rest is released. All units when absent.
    pub quantity: Option<u64>,
    /// Whether an expired, never released hold may take stock again in this same entry.
    pub reacquire: bool,
    /// The caller's reference, ≤ 128 bytes.
    pub reference: Option<String>,
}

/// Brings sold units back to stock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Return {
    /// The hold.
    pub hold: HoldId,
    /// The requesting tenant. Another tenant's hold is not found.
    pub tenant: String,
    /// The idempotency key, scope (tenant, hold, key).
    pub key: String,
    /// Units; all that are sold and not shipped when absent.
    pub quantity: Option<u64>,
}

/// A confirm or return of named units, in an envelope of schema version 5.
#[derive(Serialize, Deserialize)]
pub(super) enum FinishUnits {
    Confirm(Confirm, UnitIds),
    Return(Return, UnitIds),
}

/// A return with the options of schema version 6.
#[derive(Serialize, Deserialize)]
pub(super) struct ReturnWith {
    returned: Return,
    units: Option<UnitIds>,
    options: ReturnOptions,
}

/// The tagged commands of schema version 6 that the engine has under another name.
#[derive(Serialize, Deserialize)]
pub(super) enum FormerCommand {
    FinishUnits(FinishUnits),
    ReturnWith(ReturnWith),
}

impl From<Confirm> for engine::Confirm {
    fn from(Confirm { hold, tenant, key, quantity, reacquire, reference }: Confirm) -> Self {
        Self { hold, tenant, key, quantity, reacquire, reference, ..Self::default() }
    }
}

impl Freeze for engine::Confirm {
    type Old = Confirm;

    /// The command's version decides whether the form is exact.
    fn freeze(self, _: &mut bool) -> Confirm {
        let Self { hold, tenant, key, quantity, reacquire, reference, .. } = self;
        Confirm { hold, tenant, key, quantity, reacquire, reference }
    }
}

impl From<Return> for engine::Return {
    fn from(Return { hold, tenant, key, quantity }: Return) -> Self {
        Self { hold, tenant, key, quantity, ..Self::default() }
    }
}

impl Freeze for engine::Return {
    type Old = Return;

    /// The command's version decides whether the form is exact.
    fn freeze(self, _: &mut bool) -> Return {
        let Self { hold, tenant, key, quantity, .. } = self;
        Return { hold, tenant, key, quantity }
    }
}

impl FinishUnits {
    /// Returns this form of a confirm or return that names its units.
    pub(super) fn of(command: &engine::Command) -> Option<FinishUnits> {
        match command.clone() {
            engine::Command::Confirm(mut it) => {
                it.units.take().map(|ids| FinishUnits::Confirm(it.roughly(), ids))
            }
            engine::Command::Return(mut it) => {
                it.units.take().map(|ids| FinishUnits::Return(it.roughly(), ids))
            }
            _ => None,
        }
    }
}

impl From<FinishUnits> for engine::Command {
    fn from(old: FinishUnits) -> Self {
        match old {
            FinishUnits::Confirm(it, ids) => {
                Self::Confirm(engine::Confirm { units: Some(ids), ..it.into() })
            }
            FinishUnits::Return(it, ids) => {
                Self::Return(engine::Return { units: Some(ids), ..it.into() })
            }
        }
    }
}

impl FormerCommand {
    /// Returns the form in which the nodes of version 6 read a command, if it has another name.
    pub(super) fn of(command: &engine::Command) -> Option<FormerCommand> {
        let engine::Command::Return(it) = command else { return None };
        (command.since() == SchemaVersion(6)).then(|| {
            let returned = it.clone().roughly();
            let units = it.units.clone();
            FormerCommand::ReturnWith(ReturnWith { returned, units, options: it.options })
        })
    }
}

impl From<FormerCommand> for engine::Command {
    fn from(former: FormerCommand) -> Self {
        match former {
            FormerCommand::FinishUnits(finish) => finish.into(),
            FormerCommand::ReturnWith(ReturnWith { returned, units, options }) => {
                Self::Return(engine::Return { units, options, ..returned.into() })
            }
        }
    }
}
