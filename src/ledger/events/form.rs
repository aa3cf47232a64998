//! The two forms of a view in a note: its old form if it has one, and otherwise tagged.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::tag::TAGGED;
use crate::format::page::{tagged, value};
use crate::format::positional::Freeze;

/// Room for the facts of a line or a short cart.
const USUAL_BYTES: usize = 64;

/// Returns the first byte of the note, given its `tag`, and the bytes of the view.
pub(super) fn encode<T>(tag: u8, view: T) -> (u8, Vec<u8>)
where
    T: Freeze<Old: Serialize> + Serialize + Clone,
{
    let mut bytes = Vec::with_capacity(USUAL_BYTES);
    if let Some(old) = view.clone().exactly() {
        value::encode(&old, &mut bytes);
        return (tag, bytes);
    }
    tagged::encode(&view, &mut bytes);
    (tag | TAGGED, bytes)
}

/// Decodes the view of a note that begins with the byte `first`.
pub(super) fn decode<T>(first: u8, bytes: &[u8]) -> Option<T>
where
    T: Freeze<Old: DeserializeOwned> + From<<T as Freeze>::Old> + DeserializeOwned,
{
    if first & TAGGED == 0 {
        value::decode::<T::Old>(bytes).map(T::from)
    } else {
        tagged::decode(bytes)
    }
}
