//! Deprecated paths of moved and renamed items.

#[cfg(feature = "sim")]
#[deprecated(note = "renamed to `ApplyObserver`")]
pub use super::ApplyObserver as Witness;
#[deprecated(note = "renamed to `DigestMismatch`")]
pub use super::DigestMismatch as Accusation;
#[deprecated(note = "renamed to `PeerDirectory`")]
pub use super::PeerDirectory as PeerBook;
#[deprecated(note = "renamed to `StoredMembers`")]
pub use super::StoredMembers as MembersTold;
#[deprecated(note = "renamed to `StoredVote`")]
pub use super::StoredVote as VoteTold;
#[deprecated(note = "renamed to `bootstrap_recovered`")]
pub use super::bootstrap_recovered as found_anew;
#[cfg(feature = "sim")]
#[deprecated(note = "renamed to `set_apply_observer`")]
pub use super::set_apply_observer as bear_witness;
