//! The imports that most command files need.

pub(super) use serde::{Deserialize, Serialize};

pub(super) use super::Handler;
pub(super) use crate::holds::item::*;
pub(super) use crate::validate::{
    self, Checked, answer_now, check_retry, check_revision, infeasible, invalid, refuse, require,
};
pub(super) use crate::*;
