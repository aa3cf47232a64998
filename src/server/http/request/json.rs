//! A strict one-pass JSON parser whose tree borrows from the body.
//!
//! It accepts RFC 8259 in UTF-8 without a byte order mark. It rejects duplicate members, even if
//! they are escaped differently, and nesting beyond [`DEPTH_MAX`]. The cost is linear, or n log n
//! for large objects. Strings without escapes are not copied.
//!
//! Numbers keep their spelling, so validation can accept `2.0` and refuse `1.00000000000000001` or
//! `1e999` by field name. `serde_json` would round the second and fail the whole body on the third.

use std::borrow::Cow;

use holdfast_client::printable::{below, equal};

/// How deep objects and lists may nest. The deepest body of the contract needs 4.
pub(crate) const DEPTH_MAX: usize = 16;

/// Up to this many members are checked for duplicates pairwise; more are sorted.
const PAIRWISE_MAX: usize = 16;
const DUPLICATE: &str = "an object has each member once, however it is spelled";

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Json<'a> {
    Null,
    Bool(bool),
    /// The number's source text.
    Number(&'a str),
    Text(Cow<'a, str>),
    List(Vec<Json<'a>>),
    Object(Members<'a>),
}

impl<'a> Json<'a> {
    /// Returns the content of a string.
    pub(crate) fn into_text(self) -> Option<Cow<'a, str>> {
        if let Json::Text(text) = self { Some(text) } else { None }
    }

    /// Returns the spelling of a number.
    pub(crate) fn number(&self) -> Option<&'a str> {
        if let Json::Number(spelling) = self { Some(spelling) } else { None }
    }
}

/// The members of an object, in their order, each name once.
pub(crate) type Members<'a> = Vec<(Cow<'a, str>, Json<'a>)>;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct JsonError {
    /// The cause, as a sentence.
    pub rule: Cow<'static, str>,
    /// The byte offset of the error.
    pub at: usize,
}

/// Reads one JSON value with nothing but white space around it.
pub(crate) fn parse(body: &[u8]) -> Result<Json<'_>, JsonError> {
    let text = std::str::from_utf8(body)
        .map_err(|e| JsonError { rule: "the body is UTF-8".into(), at: e.valid_up_to() })?;
    let mut parser = JsonParser { text, bytes: body, at: 0 };
    parser.skip_space();
    let value = parser.value(0)?;
    parser.skip_space();
    if parser.at < body.len() {
        return parser.fail("nothing may follow the JSON value");
    }
    Ok(value)
}

struct JsonParser<'a> {
    text: &'a str,
    bytes: &'a [u8],
    at: usize,
}

impl<'a> JsonParser<'a> {
    fn fail<T>(&self, rule: impl Into<Cow<'static, str>>) -> Result<T, JsonError> {
        Err(JsonError { rule: rule.into(), at: self.at })
    }

    fn peek(&self) -> Option<u8> {
        self.bytes.get(self.at).copied()
    }

    fn skip_space(&mut self) {
        while matches!(self.peek(), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            self.at += 1;
        }
    }

    /// Consumes the next byte if it equals `byte`.
    fn eat(&mut self, byte: u8) -> bool {
        let is_match = self.peek() == Some(byte);
        self.at += usize::from(is_match);
        is_match
    }

    fn value(&mut self, depth: usize) -> Result<Json<'a>, JsonError> {
        match self.peek() {
            Some(b'{' | b'[') if depth >= DEPTH_MAX => {
                self.fail(format!("objects and lists nest at most {DEPTH_MAX} deep"))
            }
            Some(b'{') => self.object(depth + 1),
            Some(b'[') => self.list(depth + 1),
            Some(b'"') => Ok(Json::Text(self.string()?)),
            Some(b'-' | b'0'..=b'9') => self.number(),
            Some(b't') => self.literal("true", Json::Bool(true)),
            Some(b'f') => self.literal("false", Json::Bool(false)),
            Some(b'n') => self.literal("null", Json::Null),
            Some(_) | None => self.fail("a JSON value is expected"),
        }
    }

    fn literal(&mut self, literal: &str, value: Json<'a>) -> Result<Json<'a>, JsonError> {
        if !self.bytes[self.at..].starts_with(literal.as_bytes()) {
            return self.fail("a JSON value is expected");
        }
        self.at += literal.len();
        Ok(value)
    }

    /// Advances to the next element of an object or list. Returns `false` after the closing byte.
    fn next_element(&mut self, is_first: bool, close: u8) -> Result<bool, JsonError> {
        self.skip_space();
        if self.eat(close) {
            return Ok(false);
        }
        if !is_first && !self.eat(b',') {
            return self.fail(format!("`,` or `{}` is expected", char::from(close)));
        }
        self.skip_space();
        Ok(true)
    }

    fn object(&mut self, depth: usize) -> Result<Json<'a>, JsonError> {
        self.at += 1;
        let mut members: Members<'a> = Vec::new();
        while self.next_element(members.is_empty(), b'}')? {
            if self.peek() != Some(b'"') {
                return self.fail("a member's name in double quotes is expected");
            }
            let at = self.at;
            let name = self.string()?;
            if members.is_empty() {
                members.reserve(6);
            } else if members.len() < PAIRWISE_MAX && members.iter().any(|known| known.0 == name) {
                return Err(JsonError { rule: DUPLICATE.into(), at });
            }
            self.skip_space();
            if !self.eat(b':') {
                return self.fail("`:` is expected");
            }
            self.skip_space();
            members.push((name, self.value(depth)?));
        }
        if members.len() > PAIRWISE_MAX {
            let mut names: Vec<&str> = members.iter().map(|(name, _)| name.as_ref()).collect();
            names.sort_unstable();
            if names.windows(2).any(|pair| pair[0] == pair[1]) {
                return self.fail(DUPLICATE);
            }
        }
        Ok(Json::Object(members))
    }

    fn list(&mut self, depth: usize) -> Result<Json<'a>, JsonError> {
        self.at += 1;
        let mut values = Vec::new();
        while self.next_element(values.is_empty(), b']')? {
            values.push(self.value(depth)?);
        }
        Ok(Json::List(values))
    }

    fn number(&mut self) -> Result<Json<'a>, JsonError> {
        let from = self.at;
        self.eat(b'-');
        if !self.eat(b'0') {
            self.digits("a number needs digits")?;
        }
        if self.eat(b'.') {
            self.digits("a fraction needs digits")?;
        }
        if self.eat(b'e') || self.eat(b'E') {
            self.at += usize::from(matches!(self.peek(), Some(b'+' | b'-')));
            self.digits("an exponent needs digits")?;
        }
        Ok(Json::Number(&self.text[from..self.at]))
    }

    fn digits(&mut self, rule: &'static str) -> Result<(), JsonError> {
        let count = self.bytes[self.at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.at += count;
        if count == 0 { self.fail(rule) } else { Ok(()) }
    }

    /// Parses a string, starting at its opening quote. `serde_json` decodes any escapes.
    fn string(&mut self) -> Result<Cow<'a, str>, JsonError> {
        let from = self.at;
        let mut has_escapes = false;
        self.at += 1;
        loop {
            let rest = self.bytes.get(self.at..).unwrap_or_default();
            self.at += plain_length(rest).unwrap_or(rest.len());
            match self.peek() {
                Some(b'"') => break,
                Some(b'\\') => {
                    has_escapes = true;
                    self.at += 2;
                }
                Some(_) => return self.fail("control characters must be escaped"),
                None => return self.fail("a string must end with a double quote"),
            }
        }
        self.at += 1;
        if !has_escapes {
            return Ok(Cow::Borrowed(&self.text[from + 1..self.at - 1]));
        }
        serde_json::from_str(&self.text[from..self.at]).map(Cow::Owned).map_err(|error| {
            let rule = "an escape is invalid, or a surrogate lacks its pair";
            JsonError { rule: rule.into(), at: from + error.column() }
        })
    }
}

/// Finds the first quotation mark, backslash or control character, eight bytes at a time.
#[inline]
pub(crate) fn plain_length(bytes: &[u8]) -> Option<usize> {
    let (eights, rest) = bytes.as_chunks::<8>();
    for (at, eight) in eights.iter().enumerate() {
        let word = u64::from_le_bytes(*eight);
        let found = below(word, b' ') | equal(word, b'"') | equal(word, b'\\');
        if found != 0 {
            return Some(at * 8 + found.trailing_zeros() as usize / 8);
        }
    }
    let ends = |byte: &u8| matches!(byte, b'"' | b'\\' | ..0x20);
    rest.iter().position(ends).map(|at| eights.len() * 8 + at)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn rule(body: &[u8]) -> String {
        parse(body).expect_err("refused").rule.into_owned()
    }

    #[test]
    fn a_member_twice_is_refused_in_every_spelling() {
        for body in [
            r#"{"quantity":1,"quantity":1}"#,
            r#"{"quantity":1,"quantity":2}"#,
            r#"{"quantity":1,"\u0071uantity":1}"#,
            r#"{"\u0071uantity":1,"quantity":1}"#,
            r#"{"a":1,"metadata":{"x":"1","\u0078":"1"}}"#,
            r#"{"a\/b":1,"a/b":1}"#,
            r#"[{"a":{"b":1,"b":1}}]"#,
        ] {
            assert_eq!(
                rule(body.as_bytes()),
                "an object has each member once, however it is spelled"
            );
        }
        let many: Vec<String> = (0..100).map(|n| format!("\"m{n}\":{n}")).collect();
        assert!(parse(format!("{{{}}}", many.join(",")).as_bytes()).is_ok());
        let twice = format!("{{{},\"\\u006d77\":1}}", many.join(","));
        assert_eq!(rule(twice.as_bytes()), "an object has each member once, however it is spelled");
    }

    #[test]
    fn nesting_is_bounded_without_recursion_overflow() {
        let deep = |n: usize| [vec![b'['; n], vec![b']'; n]].concat();
        assert!(parse(&deep(DEPTH_MAX)).is_ok());
        assert_eq!(rule(&deep(DEPTH_MAX + 1)), "objects and lists nest at most 16 deep");
        assert_eq!(rule(&vec![b'['; 1 << 20]), "objects and lists nest at most 16 deep");
        let objects = "{\"a\":".repeat(100_000);
        assert_eq!(rule(objects.as_bytes()), "objects and lists nest at most 16 deep");
    }

    #[test]
    fn spellings_that_are_not_json_are_refused() {
        for body in [
            "",
            " ",
            "01",
            "+1",
            "0x1",
            "1_000",
            "NaN",
            "Infinity",
            "-",
            "1.",
            ".5",
            "1e",
            "1e+",
            "'a'",
            "{a:1}",
            "{\"a\":1,}",
            "[1,]",
            "[1 2]",
            "{\"a\" 1}",
            "tru",
            "nul",
            "\"",
            "\"\\x\"",
            "\"\\u12\"",
            "\"\\ud800\"",
            "\"\\udc00\"",
            "\"\\ud800\\u0041\"",
            "\"a\nb\"",
            "{} {}",
            "1 1",
            "\u{feff}{}",
            "{\"a\":1",
            "[",
            "\"\\",
            "\"\\u",
            "\"\\ud800\\u",
            "// x\n1",
        ] {
            assert!(parse(body.as_bytes()).is_err(), "{body:?}");
        }
        assert_eq!(rule(b"\"\xff\""), "the body is UTF-8");
        assert_eq!(rule(b"\"\xc0\xaf\""), "the body is UTF-8");
    }

    #[test]
    fn a_plain_text_ends_before_the_first_byte_that_is_not() {
        for at in 0..20 {
            for (end, is_end) in
                (0..=u8::MAX).map(|end| (end, matches!(end, b'"' | b'\\' | ..0x20)))
            {
                let mut bytes = [b'!'; 21];
                (bytes[at], bytes[20]) = (end, b'"');
                assert_eq!(plain_length(&bytes), Some(if is_end { at } else { 20 }), "{end} {at}");
            }
        }
        assert_eq!(plain_length(b"nothing ends it"), None);
    }

    #[test]
    fn numbers_keep_their_spelling() {
        for number in ["0", "-0", "1", "1.0", "1e0", "1E2", "-1", "18446744073709551616", "1e999"] {
            assert_eq!(parse(number.as_bytes()), Ok(Json::Number(number)));
        }
    }

    #[test]
    fn escapes_are_read_as_json_says() {
        let read = |body: &str| match parse(body.as_bytes()) {
            Ok(Json::Text(text)) => text.into_owned(),
            other => panic!("{other:?}"),
        };
        assert_eq!(read(r#""\"\\\/\b\f\n\r\t\u00e9\ud83d\ude00""#), "\"\\/\u{8}\u{c}\n\r\té😀");
    }

    proptest! {
        /// Both parsers accept the same input, except for duplicates, depth and huge numbers.
        #[test]
        fn it_agrees_with_serde_json(body in r#"[ \[\]{}:,"\\ua0-9eE+.tfnrlsx-]{0,24}"#) {
            let ours = parse(body.as_bytes());
            let theirs = serde_json::from_str::<serde_json::Value>(&body);
            match (&ours, &theirs) {
                (Ok(_), Err(e)) => {
                    prop_assert!(e.to_string().contains("out of range"), "{body} {e}");
                }
                (Err(e), Ok(_)) => prop_assert!(
                    e.rule.contains("once") || e.rule.contains("deep"), "{body} {e:?}"),
                (Ok(_), Ok(_)) | (Err(_), Err(_)) => {}
            }
        }
    }
}
