//! The members of a cluster, and their preference as leaders.

pub use crate::routing::{
    FORWARD_FRAME, LeaderPreference, MemberSpec, Rank, TransferRequest, uuid_bytes, uuid_hex,
};
