//! The imports that most command files need.

pub(super) use serde::{Deserialize, Serialize};

pub(super) use super::Handler;
pub(super) use crate::server::ledger::item::*;
pub(super) use crate::server::ledger::validate::{
    self, Checked, answer_now, check_retry, check_revision, infeasible, invalid, refuse, require,
};
pub(super) use crate::server::ledger::*;
pub(super) use crate::server::planted::{Fault, planted};
