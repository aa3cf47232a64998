//! Reads tagged values from `rmp`'s tokens, each in the shape that its type asks for.
//!
//! `rmp-serde` writes them. Its reader offers every shape to every type, which for our 500 visitors
//! is more code than all the ledger's rules. Here it only skips unknown fields and reads rare
//! scalars. A number may be stored narrower than its type, but a struct must be a map.

use rmp::Marker;
use rmp::decode::{self, Bytes};
use serde::de::value::Error;
use serde::de::{self, DeserializeSeed, Deserializer, Error as _, Visitor};

/// The deepest nesting of lists, maps and variants. It bounds the stack, and is many times that of
/// any value.
const DEPTH_MAX: u8 = 128;

/// The only reader: each further one would compile the decoders of all types again.
pub(crate) struct TaggedReader<'de> {
    rest: Bytes<'de>,
    levels_left: u8,
}

#[cold]
fn expected(what: &str) -> Error {
    Error::custom(format_args!("expected {what}"))
}

impl<'de> TaggedReader<'de> {
    pub(super) fn new(bytes: &'de [u8]) -> Self {
        TaggedReader { rest: Bytes::new(bytes), levels_left: DEPTH_MAX }
    }

    /// Returns the next marker without consuming it, or `None` at the end.
    pub(super) fn peek(&self) -> Option<Marker> {
        self.rest.remaining_slice().first().copied().map(Marker::from_u8)
    }

    fn take(&mut self, length: u32) -> Option<&'de [u8]> {
        let (taken, rest) = self.rest.remaining_slice().split_at_checked(length as usize)?;
        self.rest = Bytes::new(rest);
        Some(taken)
    }

    fn take_nil(&mut self) -> bool {
        self.peek() == Some(Marker::Null) && self.take(1).is_some()
    }

    fn boolean(&mut self) -> Result<bool, Error> {
        decode::read_bool(&mut self.rest).map_err(|_| expected("a boolean"))
    }

    fn number(&mut self) -> Result<u64, Error> {
        decode::read_int(&mut self.rest).map_err(|_| expected("a number"))
    }

    fn signed_number(&mut self) -> Result<i64, Error> {
        decode::read_int(&mut self.rest).map_err(|_| expected("a number"))
    }

    fn wide_number(&mut self) -> Result<u128, Error> {
        if self.peek() != Some(Marker::Bin8) {
            return self.number().map(u128::from);
        }
        self.bytes()?.try_into().map(u128::from_be_bytes).map_err(|_| expected("16 bytes"))
    }

    fn bytes(&mut self) -> Result<&'de [u8], Error> {
        let length = decode::read_bin_len(&mut self.rest).ok();
        length.and_then(|it| self.take(it)).ok_or_else(|| expected("bytes"))
    }

    fn text(&mut self) -> Result<&'de str, Error> {
        let bytes = decode::read_str_len(&mut self.rest).ok().and_then(|it| self.take(it));
        bytes.and_then(|it| str::from_utf8(it).ok()).ok_or_else(|| expected("a text"))
    }

    fn list(&mut self) -> Result<Container<'_, 'de>, Error> {
        let left = decode::read_array_len(&mut self.rest).map_err(|_| expected("a list"))?;
        self.members(left)
    }

    fn map(&mut self) -> Result<Container<'_, 'de>, Error> {
        let left = decode::read_map_len(&mut self.rest).map_err(|_| expected("a map"))?;
        self.members(left)
    }

    /// Begins a variant, which is a bare name or a map from its name to its content.
    fn variant(&mut self) -> Result<Container<'_, 'de>, Error> {
        if self.peek() == Some(Marker::FixMap(1)) { self.map() } else { self.members(0) }
    }

    fn members(&mut self, left: u32) -> Result<Container<'_, 'de>, Error> {
        self.levels_left =
            self.levels_left.checked_sub(1).ok_or_else(|| expected("less nesting"))?;
        Ok(Container { reader: self, left })
    }
}

macro_rules! scalars {
    ($($($method:ident)+ => $visit:ident($read:ident);)*) => {$($(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            visitor.$visit(self.$read()?)
        }
    )+)*};
}

macro_rules! containers {
    ($($method:ident($($unused:ty),*) => $visit:ident($begin:ident);)*) => {$(
        fn $method<V: Visitor<'de>>(self, $(_: $unused,)* visitor: V) -> Result<V::Value, Error> {
            let mut members = self.$begin()?;
            let value = visitor.$visit(&mut members)?;
            members.end()?;
            Ok(value)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut TaggedReader<'de> {
    type Error = Error;

    scalars! {
        deserialize_bool => visit_bool(boolean);
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 => visit_u64(number);
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 => visit_i64(signed_number);
        deserialize_u128 => visit_u128(wide_number);
        deserialize_str deserialize_string deserialize_identifier => visit_borrowed_str(text);
        deserialize_bytes deserialize_byte_buf => visit_borrowed_bytes(bytes);
    }

    containers! {
        deserialize_seq() => visit_seq(list);
        deserialize_tuple(usize) => visit_seq(list);
        deserialize_tuple_struct(&str, usize) => visit_seq(list);
        deserialize_map() => visit_map(map);
        deserialize_struct(&str, &[&str]) => visit_map(map);
        deserialize_enum(&str, &[&str]) => visit_enum(variant);
    }

    serde::forward_to_deserialize_any! { char unit ignored_any }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let mut general = rmp_serde::Deserializer::new(self.rest.remaining_slice());
        general.set_max_depth(DEPTH_MAX.into());
        let value = general.deserialize_any(visitor).map_err(Error::custom);
        self.rest = Bytes::new(general.into_inner());
        value
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_f64(visitor)
    }

    fn deserialize_f64<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("the ledger stores no floating-point number"))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.take_nil() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.list()?.end()?;
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// A list or map, with the number of its unread members. The content of a variant counts as one.
struct Container<'a, 'de> {
    reader: &'a mut TaggedReader<'de>,
    left: u32,
}

impl<'de> Container<'_, 'de> {
    fn next(&mut self) -> Option<&mut TaggedReader<'de>> {
        self.left = self.left.checked_sub(1)?;
        Some(self.reader)
    }

    fn content(&mut self) -> Result<&mut TaggedReader<'de>, Error> {
        self.next().ok_or_else(|| expected("the content of a variant"))
    }

    fn end(self) -> Result<(), Error> {
        self.reader.levels_left = self.reader.levels_left.saturating_add(1);
        if self.left == 0 { Ok(()) } else { Err(expected("fewer members")) }
    }
}

impl<'de> de::SeqAccess<'de> for Container<'_, 'de> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        let Some(reader) = self.next() else { return Ok(None) };
        seed.deserialize(reader).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.reader.rest.remaining_slice().len().min(self.left as usize))
    }
}

impl<'de> de::MapAccess<'de> for Container<'_, 'de> {
    type Error = Error;

    fn next_key_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(&mut *self.reader)
    }
}

impl<'de> de::EnumAccess<'de> for &mut Container<'_, 'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<(T::Value, Self), Error> {
        Ok((seed.deserialize(&mut *self.reader)?, self))
    }
}

impl<'de> de::VariantAccess<'de> for &mut Container<'_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(self.content()?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.content()?.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, _: &[&str], visitor: V) -> Result<V::Value, Error> {
        self.content()?.deserialize_map(visitor)
    }
}
