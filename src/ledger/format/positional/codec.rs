//! The encoding of the engine's commands, answers, queries and results, in the log and in frames.
//!
//! A value that has an exact old form is written in it, so that every build reads it. Any other
//! value is written as the variant number [`TAGGED`] and a byte string. That string is MessagePack
//! with the names of all variants and fields, so a later optional field needs no new format. Names
//! are therefore part of the format. A node may write a tagged value only when the cluster's
//! schema version has it. A reader ignores unknown fields, which only later rules look at.

use std::fmt;
use std::marker::PhantomData;

use bytes::Bytes;
use serde::de::value::EnumAccessDeserializer;
use serde::de::{self, DeserializeSeed, EnumAccess, IntoDeserializer, VariantAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer, ser};

use super::sale::FormerCommand;
use super::stock::FormerFound;
use super::{Freeze, LAST};
use crate as engine;
use crate::format::page::tagged::read_tagged;

/// The variant number of a tagged value. No old enum has it.
const TAGGED: u32 = u32::MAX;
/// Enough for most tagged values, such as a cart with two lines.
const TAGGED_BYTES: usize = 1_024;

type TaggedWriter<'a> = rmp_serde::Serializer<
    &'a mut Vec<u8>,
    rmp_serde::config::StructMapConfig<rmp_serde::config::DefaultConfig>,
>;

/// Implements the serde traits. `#[serde(remote = "Self")]` has made the derived code, which is
/// that of the tagged form, into inherent functions.
macro_rules! encodings {
    ($($name:ident $(or $former:ident)? $(, unless $is_new:ident)?;)*) => {$(
        impl Serialize for engine::$name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                if $(!$is_new(self) &&)? let Some(old) = self.clone().exactly() {
                    return old.serialize(serializer);
                }
                let bytes = Bytes::from(self.to_tagged().map_err(ser::Error::custom)?);
                serializer.serialize_newtype_variant(stringify!($name), TAGGED, "Tagged", &bytes)
            }
        }

        impl<'de> Deserialize<'de> for engine::$name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                match OldOrTagged::<super::$name>::deserialize(deserializer)? {
                    OldOrTagged::Old(old) => Ok(old.into()),
                    OldOrTagged::Tagged(it) => Self::from_tagged(&it).map_err(de::Error::custom),
                }
            }
        }

        impl engine::$name {
            /// Encodes the tagged form. It is not generic, so no other crate compiles it.
            fn to_tagged(&self) -> WriteResult<Vec<u8>> {
                write_tagged(&|out| {
                    $(if let Some(former) = $former::of(self) {
                        return former.serialize(out);
                    })?
                    engine::$name::serialize(self, out)
                })
            }

            /// Decodes the tagged form from exactly these bytes.
            pub(crate) fn from_tagged(bytes: &[u8]) -> Result<Self, String> {
                read_tagged(bytes, |reader| Self::deserialize(reader))$(.or_else(|error| {
                    let former = read_tagged(bytes, |reader| $former::deserialize(reader));
                    former.map(Self::from).or(Err(error))
                }))?
            }
        }
    )*};
}

encodings! {
    Command or FormerCommand, unless is_new_placement;
    Answer, unless is_new_hold;
    Query;
    Found or FormerFound;
}

// These two spare the most frequent tagged values a copy and a conversion.
fn is_new_placement(command: &engine::Command) -> bool {
    command.placing().is_some_and(|place| place.options.since() > LAST)
}

fn is_new_hold(answer: &engine::Answer) -> bool {
    matches!(answer, engine::Answer::Hold { hold, .. } if hold.since() > LAST)
}

type WriteResult<T> = Result<T, rmp_serde::encode::Error>;

pub(super) fn write_tagged(
    write: &dyn Fn(&mut TaggedWriter<'_>) -> WriteResult<()>,
) -> WriteResult<Vec<u8>> {
    let mut bytes = Vec::with_capacity(TAGGED_BYTES);
    write(&mut rmp_serde::Serializer::new(&mut bytes).with_struct_map())?;
    Ok(bytes)
}

/// An encoded enum in either form.
pub(crate) enum OldOrTagged<Old> {
    Old(Old),
    Tagged(Bytes),
}

impl<'de, Old: Deserialize<'de>> Deserialize<'de> for OldOrTagged<Old> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_enum("OldOrTagged", &[], FormVisitor(PhantomData))
    }
}

struct FormVisitor<Old>(PhantomData<Old>);

impl<'de, Old: Deserialize<'de>> Visitor<'de> for FormVisitor<Old> {
    type Value = OldOrTagged<Old>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a variant number")
    }

    fn visit_enum<A: EnumAccess<'de>>(self, data: A) -> Result<Self::Value, A::Error> {
        let (number, content): (u32, _) = data.variant()?;
        if number == TAGGED {
            return content.newtype_variant().map(OldOrTagged::Tagged);
        }
        let variant = EnumAccessDeserializer::new(NumberedVariant { number, content });
        Old::deserialize(variant).map(OldOrTagged::Old)
    }
}

/// A variant whose number has been read.
struct NumberedVariant<V> {
    number: u32,
    content: V,
}

impl<'de, V: VariantAccess<'de>> EnumAccess<'de> for NumberedVariant<V> {
    type Error = V::Error;
    type Variant = V;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, V), V::Error> {
        Ok((seed.deserialize(self.number.into_deserializer())?, self.content))
    }
}

/// For `#[serde(with)]` on a field whose reader needs nothing that the old form lacks.
pub mod old_form {
    use super::*;

    pub fn serialize<S: Serializer>(
        item: &Option<Box<engine::ItemView>>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        item.clone().roughly().serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Box<engine::ItemView>>, D::Error> {
        let item = Option::<crate::format::positional::ItemView>::deserialize(deserializer)?;
        Ok(item.map(|item| Box::new(item.into())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tagged_value_is_refused_with_any_byte_after_it() {
        let command = engine::Command::Advance;
        let bytes = write_tagged(&|out| engine::Command::serialize(&command, out)).expect("small");
        assert_eq!(engine::Command::from_tagged(&bytes), Ok(command));
        for extra in 0..=u8::MAX {
            let longer = [&bytes[..], &[extra]].concat();
            assert!(engine::Command::from_tagged(&longer).is_err(), "{extra:#x}");
        }
    }
}
