//! The fast path for batches that contain only valid placements without escapes.
//!
//! This parser packs placements in one pass and builds no tree. It never refuses a request: any
//! other body goes to the general parser. A test checks that both give the same placements.

use holdfast_client::api::{self, BATCH_OPERATIONS_MAX, TTL_MS_MAX, UNITS_MAX};
use holdfast_ledger::{NameRef, PlaceOptions, PlaceRef};

use crate::http::holds::NOTE_BYTES_MAX;
use crate::http::request::fields::is_text;
use crate::http::request::json::plain_length;
use crate::raft::Packer;

/// Parses a batch. Returns `None` if it needs the general parser.
pub(crate) fn read(body: &[u8], tenant: &str) -> Option<Packer> {
    let mut parser = PlainParser { text: std::str::from_utf8(body).ok()?, at: 0 };
    let mut packer = Packer::default();
    parser.take(b'{')?;
    (parser.string()? == "operations").then_some(())?;
    parser.take(b':')?;
    parser.take(b'[')?;
    let mut template = None;
    loop {
        match parser.placement_like(&template) {
            Some((key, buyer)) => packer.add_like_last(key, buyer),
            None => {
                let (place, own_template) = parser.placement(tenant)?;
                template = own_template;
                packer.add(place);
            }
        }
        match parser.next()? {
            b',' => {}
            b']' => break,
            _ => return None,
        }
    }
    parser.take(b'}')?;
    let is_all = parser.text[parser.at..].bytes().all(is_space);
    let fits = packer.len() <= BATCH_OPERATIONS_MAX;
    (is_all && fits).then_some(packer)
}

fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r')
}

/// The text around a placement's key and buyer. Consecutive placements usually share it.
struct Template<'a> {
    before: &'a str,
    between: &'a str,
    after: &'a str,
    is_key_first: bool,
}

struct PlainParser<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> PlainParser<'a> {
    /// Consumes and returns the next byte that is not white space.
    fn next(&mut self) -> Option<u8> {
        loop {
            let byte = *self.text.as_bytes().get(self.at)?;
            self.at += 1;
            if !is_space(byte) {
                return Some(byte);
            }
        }
    }

    fn take(&mut self, expected: u8) -> Option<()> {
        (self.next()? == expected).then_some(())
    }

    /// Parses a string without escapes.
    fn string(&mut self) -> Option<&'a str> {
        self.take(b'"')?;
        let rest = &self.text[self.at..];
        let length = plain_length(rest.as_bytes())?;
        self.at += length + 1;
        (rest.as_bytes()[length] == b'"').then(|| &rest[..length])
    }

    /// Parses an integer from 1 to `max`.
    fn integer(&mut self, max: u64) -> Option<u64> {
        let first = self.next().filter(|byte| matches!(byte, b'1'..=b'9'))?;
        let mut value = u64::from(first - b'0');
        while let Some(digit @ b'0'..=b'9') = self.text.as_bytes().get(self.at) {
            value = value.checked_mul(10)?.checked_add(u64::from(digit - b'0'))?;
            self.at += 1;
        }
        (value <= max).then_some(value)
    }

    fn id(&mut self) -> Option<&'a str> {
        self.string().filter(|id| api::check_id(id.as_bytes()).is_ok())
    }

    fn note(&mut self) -> Option<&'a str> {
        self.string().filter(|text| is_text(text, NOTE_BYTES_MAX))
    }

    /// Parses a member name and its colon.
    fn member(&mut self) -> Option<PlaceField> {
        self.next().filter(|first| *first == b'"')?;
        let rest = &self.text.as_bytes()[self.at..];
        let (name, member) = match rest.first()? {
            b'o' if rest.starts_with(b"op\"") => ("op", PlaceField::Op),
            b'k' if rest.starts_with(b"key\"") => ("key", PlaceField::Key),
            b'i' if rest.starts_with(b"item\"") => ("item", PlaceField::Item),
            b'q' if rest.starts_with(b"quantity\"") => ("quantity", PlaceField::Quantity),
            b'b' if rest.starts_with(b"buyer\"") => ("buyer", PlaceField::Buyer),
            b't' if rest.starts_with(b"ttl_ms\"") => ("ttl_ms", PlaceField::TtlMs),
            b'r' if rest.starts_with(b"region\"") => ("region", PlaceField::Region),
            b'r' if rest.starts_with(b"reference\"") => ("reference", PlaceField::Reference),
            _ => return None,
        };
        self.at += name.len() + 1;
        self.take(b':')?;
        Some(member)
    }

    /// Returns the key and buyer of the next placement if it matches the template.
    fn placement_like(&mut self, template: &Option<Template<'_>>) -> Option<(&'a str, &'a str)> {
        let Template { before, between, after, is_key_first } = template.as_ref()?;
        let id = |text: &'a str| {
            let (id, rest) = text.split_at(plain_length(text.as_bytes())?);
            let is_id = api::check_id(id.as_bytes()).is_ok();
            is_id.then_some((id, rest))
        };
        let (first, rest) = id(self.text[self.at..].strip_prefix(before)?)?;
        let (second, rest) = id(rest.strip_prefix(between)?)?;
        self.at = self.text.len() - rest.strip_prefix(after)?.len();
        Some(if *is_key_first { (first, second) } else { (second, first) })
    }

    /// Parses a placement, and derives a template from it if it has a buyer.
    fn placement<'b>(&mut self, tenant: &'b str) -> Option<(PlaceRef<'b>, Option<Template<'a>>)>
    where
        'a: 'b,
    {
        let begin = self.at;
        let mut key_end = 0;
        let mut buyer_end = 0;
        let mut is_place = None;
        let mut item = None;
        let mut key = None;
        let mut quantity = None;
        let mut buyer = None;
        let mut region = None;
        let mut ttl_ms = None;
        let mut reference = None;
        self.take(b'{')?;
        loop {
            match self.member()? {
                PlaceField::Op => {
                    once(&mut is_place, self.string().filter(|action| *action == "place"))
                }
                PlaceField::Item => once(&mut item, self.id()),
                PlaceField::Key => {
                    let id = self.id();
                    key_end = self.at - 1;
                    once(&mut key, id)
                }
                PlaceField::Quantity => once(&mut quantity, self.integer(UNITS_MAX)),
                PlaceField::Buyer => {
                    let id = self.id();
                    buyer_end = self.at - 1;
                    once(&mut buyer, id)
                }
                PlaceField::Region => once(&mut region, self.id()),
                PlaceField::TtlMs => once(&mut ttl_ms, self.integer(TTL_MS_MAX)),
                PlaceField::Reference => once(&mut reference, self.note()),
            }?;
            match self.next()? {
                b',' => {}
                b'}' => break,
                _ => return None,
            }
        }
        is_place?;
        let name = NameRef { tenant, item: item? };
        let key = key?;
        let quantity = quantity?;
        let options = PlaceOptions::none();
        let place = PlaceRef { name, region, buyer, key, quantity, ttl_ms, reference, options };
        let template = buyer.map(|buyer| {
            let key = key_end - key.len()..key_end;
            let buyer = buyer_end - buyer.len()..buyer_end;
            let is_key_first = key.end < buyer.end;
            let (first, second) = if is_key_first { (key, buyer) } else { (buyer, key) };
            Template {
                before: &self.text[begin..first.start],
                between: &self.text[first.end..second.start],
                after: &self.text[second.end..self.at],
                is_key_first,
            }
        });
        Some((place, template))
    }
}

#[derive(Debug, Clone, Copy)]
enum PlaceField {
    Op,
    Item,
    Key,
    Quantity,
    Buyer,
    Region,
    TtlMs,
    Reference,
}

/// Sets a field. Returns `None` if the field is a duplicate or the value is invalid.
fn once<T>(place: &mut Option<T>, value: Option<T>) -> Option<()> {
    let is_first = place.is_none();
    *place = Some(value?);
    is_first.then_some(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::Index;

    use super::*;
    use crate::http::batch::read_all;
    use crate::http::request::json;

    /// Runs the general parser. Returns `None` unless every operation is a valid placement.
    fn parse_generally(body: &[u8]) -> Option<Packer> {
        let json::Json::Object(mut members) = json::parse(body).ok()? else { return None };
        let (name, json::Json::List(operations)) = members.pop()? else { return None };
        let is_batch = name == "operations" && members.is_empty();
        (is_batch && operations.len() <= BATCH_OPERATIONS_MAX).then_some(())?;
        let (parsed, packer) = read_all(operations, "shop");
        (packer.len() == parsed.len()).then_some(packer)
    }

    #[test]
    fn a_plain_batch_is_read_as_the_general_reading_reads_it() {
        let body = br#" { "operations" : [
            {"op":"place","key":"k 1","item":"it","quantity":1},
            {"quantity":9007199254740991,"reference":"f\u00fcr","item":"x","key":"2","op":"place"},
            {"op":"place","key":"3","item":"it","quantity":20,"buyer":"b","region":"eu",
             "ttl_ms":31622400000,"reference":"a table, by the window"} ] } "#;
        // Only the escape keeps this body off the fast path.
        assert!(read(body, "shop").is_none() && parse_generally(body).is_some());
        let plain = String::from_utf8_lossy(body).replace("\\u00fc", "ü");
        let packed = read(plain.as_bytes(), "shop").expect("usual").finish();
        let general = parse_generally(body).expect("right").finish();
        assert!(packed.borrowed().eq(general.borrowed()));
        assert_eq!(packed.borrowed().count(), 3);
    }

    /// A template applies until the first placement that does not match it.
    #[test]
    fn placements_that_are_written_alike_are_read_as_any_others() {
        let one = |key: &str, buyer: &str, rest: &str| {
            let places = r#""op":"place","item":"i","quantity":1"#;
            format!(r#"{{{places},"key":"{key}","buyer":"{buyer}"{rest}}}"#)
        };
        let buyer_first = |key: &str, buyer: &str| {
            let places = r#""item":"j","quantity":2,"op":"place""#;
            format!(r#"{{"buyer":"{buyer}","key":"{key}",{places}}}"#)
        };
        let operations = [
            one("k1", "b1", ""),
            one("k2", "a longer buyer", ""),
            one("k", "b", ",\"reference\":\"r\""),
            one("k", "b", ",\"reference\":\"r\""),
            buyer_first("k3", "b3"),
            buyer_first("a longer key", "b4"),
            one("k5", "b5", ",\"ttl_ms\":7"),
            one("k6", "b6", ",\"ttl_ms\":7"),
            one("k7", "b7", ",\"ttl_ms\":8"),
        ];
        let body = |operations: &[String]| format!("{{\"operations\":[{}]}}", operations.join(","));
        let whole = body(&operations);
        let packed = read(whole.as_bytes(), "shop").expect("usual").finish();
        let general = parse_generally(whole.as_bytes()).expect("right").finish();
        assert!(packed.borrowed().eq(general.borrowed()), "{packed:?}");
        assert_eq!(packed.borrowed().count(), operations.len());
        for wrong in
            [one("k/2", "b", ""), one("k", "", ""), one("k", "b\\n", ""), one(" k", "b", "")]
        {
            let body = body(&[one("k1", "b1", ""), wrong]);
            assert!(read(body.as_bytes(), "shop").is_none(), "{body}");
        }
    }

    const PIECES: [&str; 40] = [
        "{",
        "}",
        "[",
        "]",
        ",",
        ":",
        " ",
        "\"op\":\"place\"",
        "\"op\":\"void\"",
        "\"key\":\"k\"",
        "\"item\":\"i\"",
        "\"quantity\":1",
        "\"quantity\":0",
        "\"quantity\":01",
        "\"quantity\":1.0",
        "\"quantity\":9007199254740992",
        "\"quantity\":1e3",
        "\"quantity\":\"1\"",
        "\"buyer\":\"b\"",
        "\"buyer\":\"\"",
        "\"buyer\":\"a/b\"",
        "\"buyer\":\" b\"",
        "\"buyer\":null",
        "\"region\":\"r\"",
        "\"ttl_ms\":5",
        "\"ttl_ms\":31622400001",
        "\"reference\":\"r\"",
        "\"reference\":\"\u{85}\"",
        "\"reference\":\"\\n\"",
        "\"more\":1",
        "\"key\":\"\\u006b\"",
        "{\"operations\":[",
        "]}",
        "{\"op\":\"place\",\"key\":\"k\",\"item\":\"i\",\"quantity\":1",
        "},",
        "\"",
        "\\",
        "1",
        "\u{1}",
        "é",
    ];

    proptest! {
        /// Members come in any order; some are invalid, missing or duplicated.
        #[test]
        fn fast_path_agrees_with_the_general_parser(
            operations in prop::collection::vec(prop::collection::vec(7_usize..31, 0..7), 1..4),
            noise in prop::option::weighted(0.2, (0_usize..PIECES.len(), any::<Index>())),
        ) {
            let written = operations.iter().map(|members| {
                let members: Vec<&str> = members.iter().map(|piece| PIECES[*piece]).collect();
                let rest = members.iter().map(|member| format!(",{member}")).collect::<String>();
                format!("{{\"op\":\"place\",\"key\":\"k\",\"item\":\"i\",\"quantity\":1{rest}}}")
            });
            let written: Vec<String> = written.collect();
            let mut body = format!("{{\"operations\":[{}]}}", written.join(","));
            if let Some((piece, at)) = noise {
                let at = (0..=at.index(body.len())).rev().find(|at| body.is_char_boundary(*at));
                body.insert_str(at.unwrap_or(0), PIECES[piece]);
            }
            if let Some(fast) = read(body.as_bytes(), "shop") {
                let general = parse_generally(body.as_bytes()).map(Packer::finish);
                let fast = fast.finish();
                let is_same = general.is_some_and(|all| all.borrowed().eq(fast.borrowed()));
                prop_assert!(is_same, "{}", body);
            }
        }
    }
}
