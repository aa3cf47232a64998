//! Finds numbers that JSON cannot carry.
//!
//! `serde_json` writes NaN and the infinities as `null`, which a node reads as a field that was
//! left out. For the `quantity` of a confirm or a return, that means all units.

use serde::ser::{self, Error as _, Serialize, Serializer};
use serde_json::Error;

/// Fails if `value` contains NaN or an infinity.
pub(super) fn check<T: Serialize + ?Sized>(value: &T) -> Result<(), Error> {
    value.serialize(FiniteCheck)
}

/// A serializer that visits every value and writes nothing.
struct FiniteCheck;

/// Implements methods that ignore their arguments.
macro_rules! accept {
    ($output:ty = $value:expr; $($method:ident($($argument:ty),*))*) => {$(
        fn $method(self, $(_: $argument),*) -> Result<$output, Error> {
            Ok($value)
        }
    )*};
}

/// Implements methods that check their last argument.
macro_rules! descend {
    ($receiver:ty; $($method:ident($($argument:ty),*))*) => {$(
        fn $method<T: Serialize + ?Sized>(
            self: $receiver,
            $(_: $argument,)*
            value: &T,
        ) -> Result<(), Error> {
            check(value)
        }
    )*};
}

/// Implements the trait of a sequence, a map or a struct.
macro_rules! compound {
    ($name:ident; $($methods:tt)*) => {
        impl ser::$name for FiniteCheck {
            type Ok = ();
            type Error = Error;

            descend!(&mut Self; $($methods)*);
            accept!(() = (); end());
        }
    };
}

type Name = &'static str;

impl Serializer for FiniteCheck {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    fn serialize_f32(self, number: f32) -> Result<(), Error> {
        self.serialize_f64(number.into())
    }

    fn serialize_f64(self, number: f64) -> Result<(), Error> {
        if number.is_finite() { Ok(()) } else { Err(Error::custom(format!("it has {number}"))) }
    }

    accept! { () = ();
        serialize_bool(bool) serialize_char(char) serialize_str(&str) serialize_bytes(&[u8])
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64)
        serialize_i128(i128) serialize_u128(u128) serialize_none() serialize_unit()
        serialize_unit_struct(Name) serialize_unit_variant(Name, u32, Name)
    }
    accept! { Self = FiniteCheck;
        serialize_seq(Option<usize>) serialize_map(Option<usize>) serialize_tuple(usize)
        serialize_struct(Name, usize) serialize_struct_variant(Name, u32, Name, usize)
        serialize_tuple_struct(Name, usize) serialize_tuple_variant(Name, u32, Name, usize)
    }
    descend! { Self;
        serialize_some() serialize_newtype_struct(Name) serialize_newtype_variant(Name, u32, Name)
    }
}

compound!(SerializeSeq; serialize_element());
compound!(SerializeTuple; serialize_element());
compound!(SerializeTupleStruct; serialize_field());
compound!(SerializeTupleVariant; serialize_field());
compound!(SerializeMap; serialize_key() serialize_value());
compound!(SerializeStruct; serialize_field(Name));
compound!(SerializeStructVariant; serialize_field(Name));
