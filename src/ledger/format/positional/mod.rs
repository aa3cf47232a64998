//! The formats that are encoded by position. Every schema version writes a value in them if it
//! fits, and peers exchange them.
//!
//! These types date from versions 1 to 5, and never change. Versions 4 and 5 put new meanings into
//! values that earlier versions refuse. Such a value is a *carrier*:
//!
//! | meaning | carrier | file |
//! |---|---|---|
//! | 13 commands, and their replies | `OpenBucket`; `Answer::Hold` | `envelope.rs` |
//! | a deletion at a revision | the item's number | `command.rs` |
//! | a placement's options | `ttl_ms` and `reference` | `place.rs` |
//! | a hold's note, facts and wait | `reference` | `hold.rs` |
//! | `buyer_required`; an item's settings | `limit_per_buyer` and `metadata` | `item.rs` |
//! | twelve refusals | `Invalid`; `StockCommitted` | `refusal.rs` |
//! | the filter for waiting holds | `buyer` | `query.rs` |
//!
//! Only this module knows the carriers, and none is ever added or extended. Only the codecs
//! import it. `From` converts an old value into the engine's, and loses nothing.
//! [`Freeze`] converts back, and reports whether the old form lacks anything. A value without an
//! exact old form is written in the tagged form of `codec.rs`.
//!
//! Each conversion has a default arm or default fields, so the engine's own types grow without a
//! change here. A struct that both sides still share must be copied here before it grows.

#![allow(
    unreachable_patterns,
    clippy::needless_update,
    clippy::wildcard_enum_match_arm,
    clippy::match_wildcard_for_single_variants,
    reason = "the default arms and fields are for what the engine gains later"
)]

mod adjust;
mod answer;
mod audit;
mod batch;
mod codec;
mod command;
mod envelope;
mod hold;
mod item;
mod packing;
mod place;
mod query;
mod refusal;
mod sale;
mod section;
mod stock;
#[cfg(test)]
pub(crate) mod tests;

pub use self::adjust::Adjust;
pub use self::answer::Answer;
pub use self::audit::{Audit, BucketAudit, CountMismatch, Recount};
pub use self::batch::{Batch, BatchOf};
pub(crate) use self::codec::OldOrTagged;
pub use self::codec::old_form;
pub use self::command::{Command, CommandOf};
pub use self::hold::{HoldState, HoldView};
pub use self::item::{Configure, Define, DefineSpread, Definition, ItemView, OpenBucket};
pub use self::place::{Place, PlaceRef, Placement};
pub use self::query::{Duty, Found, Query, Receipt};
pub use self::refusal::Refusal;
pub use self::sale::{Confirm, Return};
pub use self::stock::Availability;
use crate::SchemaVersion;

/// The last schema version whose values all have an old form.
const LAST: SchemaVersion = SchemaVersion(5);

/// Converts a value of the engine into its old form.
pub trait Freeze: Sized {
    type Old;

    /// Converts the value, and clears `is_exact` if the old form lacks any of it.
    fn freeze(self, is_exact: &mut bool) -> Self::Old;

    /// Returns the old form if it has the whole value.
    fn exactly(self) -> Option<Self::Old> {
        let mut is_exact = true;
        let old = self.freeze(&mut is_exact);
        is_exact.then_some(old)
    }

    /// Returns the old form, without the fields that it lacks.
    fn roughly(self) -> Self::Old {
        self.freeze(&mut true)
    }
}

impl<T: Freeze> Freeze for Box<T> {
    type Old = Box<T::Old>;

    fn freeze(self, is_exact: &mut bool) -> Self::Old {
        Box::new((*self).freeze(is_exact))
    }
}

impl<T: Freeze> Freeze for Option<T> {
    type Old = Option<T::Old>;

    fn freeze(self, is_exact: &mut bool) -> Self::Old {
        self.map(|value| value.freeze(is_exact))
    }
}

impl<T: Freeze> Freeze for Vec<T> {
    type Old = Vec<T::Old>;

    fn freeze(self, is_exact: &mut bool) -> Self::Old {
        self.into_iter().map(|value| value.freeze(is_exact)).collect()
    }
}

/// Converts a boxed old value into the engine's.
#[expect(clippy::boxed_local, reason = "both forms keep the value in a box")]
fn unfreeze<Old, New: From<Old>>(old: Box<Old>) -> Box<New> {
    Box::new((*old).into())
}

/// Converts an enum in both directions. The variants in `same` have equal fields in both forms.
/// The other arms follow, with the name by which they use `is_exact`.
macro_rules! convert_enum {
    (
        $name:ident;
        same { $($variant:ident $({ $($field:ident),* })? $(($only:ident))?,)* }
        from_old { $($from_old:tt)* }
        to_old($is_exact:ident) { $($to_old:tt)* }
    ) => {
        impl From<$name> for engine::$name {
            #[inline]
            fn from(old: $name) -> engine::$name {
                match old {
                    $($from_old)*
                    $($name::$variant $({ $($field),* })? $(($only))? => {
                        engine::$name::$variant $({ $($field),* })? $(($only))?
                    })*
                }
            }
        }

        impl Freeze for engine::$name {
            type Old = $name;

            #[inline]
            fn freeze(self, $is_exact: &mut bool) -> $name {
                match self {
                    $(engine::$name::$variant $({ $($field),* })? $(($only))? => {
                        $name::$variant $({ $($field),* })? $(($only))?
                    })*
                    $($to_old)*
                }
            }
        }
    };
}
use convert_enum;
