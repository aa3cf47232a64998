//! Compares the reader with that of `rmp-serde`, which released builds use.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{decode, encode};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Nothing;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Wide(u128);

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Pair(i64, Option<bool>);

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Shape {
    Unit,
    Empty {},
    Numbers(u8, u16, u32, u64, Wide),
    Rare(Nothing, Pair, Result<(), char>),
    Named { text: String, bytes: Option<Bytes> },
    Map(BTreeMap<u32, [u8; 2]>),
    List(Vec<Shape>),
    Boxed(Box<Shape>),
}

/// Returns every shape, with texts, lists and maps of this length.
fn shapes(length: usize) -> Shape {
    Shape::List(vec![
        Shape::Empty {},
        Shape::Numbers(0, 127, 128, 256, Wide(1)),
        Shape::Numbers(u8::MAX, u16::MAX, u32::MAX, u64::MAX, Wide(u128::MAX - 1)),
        Shape::Rare(Nothing, Pair(i64::MIN, None), Ok(())),
        Shape::Rare(Nothing, Pair(-1, Some(true)), Err('ß')),
        Shape::Named { text: "日本".into(), bytes: None },
        Shape::Named { text: "x".repeat(length), bytes: Some(vec![0xc0; length].into()) },
        Shape::Map((0..).take(length).map(|key| (key, [1, 200])).collect()),
        Shape::List(vec![Shape::Unit; length]),
    ])
}

fn written(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(value, &mut bytes);
    bytes
}

#[test]
fn every_shape_is_read_at_every_width_of_its_length() {
    for length in [0, 1, 15, 16, 31, 32, 255, 256, 65_535, 65_536] {
        let value = shapes(length);
        assert!(decode(&written(&value)) == Some(value), "length {length}");
    }
}

#[test]
fn changed_byte_is_refused_or_read_as_rmp_serde_reads_it() {
    let (bytes, mut accepted) = (written(&shapes(2)), 0);
    for at in 0..bytes.len() {
        assert_eq!(decode::<Shape>(&bytes[..at]), None, "cut at {at}");
        let mut changed = bytes.clone();
        for byte in (0..=u8::MAX).filter(|byte| *byte != bytes[at]) {
            changed[at] = byte;
            if let Some(value) = decode::<Shape>(&changed) {
                assert_eq!(rmp_serde::from_slice(&changed).ok(), Some(value), "{byte} at {at}");
                accepted += 1;
            }
        }
    }
    assert!(accepted > 1_000, "only {accepted} were compared");
}

#[test]
fn unknown_field_is_skipped_and_a_narrow_number_is_widened() {
    let later = json!({"Named": {"later": [{"a": [-1, 0.5, null, "b"]}], "text": "t"}});
    assert_eq!(decode(&written(&later)), Some(Shape::Named { text: "t".into(), bytes: None }));
    assert_eq!(decode(&written(&u32::MAX)), Some(Wide(u32::MAX.into())));
}

#[test]
fn endless_nesting_and_a_hostile_length_are_refused() {
    let variants = b"\x81\xa5Boxed".repeat(100_000);
    let unknown = [&b"\x81\xa5Empty\x81\xa1x"[..], &vec![0x91; 100_000]].concat();
    for bytes in [&variants[..], &unknown, b"\x81\xa4List\xdd\xff\xff\xff\xff"] {
        assert_eq!(decode::<Shape>(bytes), None);
    }
}

/// The addresses of `Archive` have been tuples since schema version 8.
#[test]
fn record_address_is_stored_without_the_names_of_its_fields() {
    let at = crate::RecordAddress { bucket: crate::BucketRef::default(), slot: 7, sequence: 9 };
    let mut of_struct = Vec::new();
    let mut of_tuple = Vec::new();
    super::encode(&at, &mut of_struct);
    super::encode(&(at.bucket, at.slot, at.sequence), &mut of_tuple);
    assert_eq!(of_struct, of_tuple);
    assert_eq!(super::decode(&of_tuple), Some(at));
}
