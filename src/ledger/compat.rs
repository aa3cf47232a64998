//! Earlier names of public items.

#[deprecated(note = "renamed to `CountMismatch`")]
pub use super::CountMismatch as Astray;
#[deprecated(note = "renamed to `ItemSummary`")]
pub use super::ItemSummary as RollEntry;
#[deprecated(note = "renamed to `KeyHasher`")]
pub use super::KeyHasher as KeyNames;
#[deprecated(note = "renamed to `PREFETCH_MAX`")]
pub use super::PREFETCH_MAX as LOOKED_AT_MAX;
#[deprecated(note = "renamed to `Precheck`")]
pub use super::Precheck as Foreseen;
#[deprecated(note = "renamed to `Prefetched`")]
pub use super::Prefetched as Seen;
#[deprecated(note = "renamed to `ROSTER_NODES_MAX`")]
pub use super::ROSTER_NODES_MAX as SEATS_MAX;
#[deprecated(note = "renamed to `RosterNode`")]
pub use super::RosterNode as Seat;
#[deprecated(note = "renamed to `RosterRole`")]
pub use super::RosterRole as SeatRole;
