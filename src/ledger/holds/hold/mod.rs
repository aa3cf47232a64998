//! Holds: their ids, the rules that grant them, and the transitions that end them.

pub(crate) mod buyer_limit;
pub(crate) mod facts;
pub(crate) mod grant;
pub(crate) mod id;
pub(crate) mod options;
pub(crate) mod paid;
pub(crate) mod recoveries;
pub(crate) mod replace;
pub(crate) mod restored;
pub(crate) mod substitutes;
mod take_back;
pub(crate) mod transitions;
pub(crate) mod view;
