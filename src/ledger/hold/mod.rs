//! Holds: their ids, the rules that grant them, and the transitions that end them.

pub(super) mod buyer_limit;
pub(super) mod facts;
pub(super) mod grant;
pub(super) mod id;
pub(super) mod options;
pub(super) mod paid;
pub(super) mod recoveries;
pub(super) mod replace;
pub(super) mod restored;
pub(super) mod substitutes;
mod take_back;
pub(super) mod transitions;
pub(super) mod view;
