//! Builds request paths and bodies, and the error for an answer that cannot be read.

use bytes::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;

use super::{CallError, finite};

/// All but the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Percent-encodes one path segment or query value.
pub fn path_segment(text: &str) -> String {
    let encoded: String = utf8_percent_encode(text, ESCAPED).collect();
    // URL normalisation would treat `.` and `..` as relative path steps.
    if encoded == "." || encoded == ".." { encoded.replace('.', "%2E") } else { encoded }
}

/// Returns the path of one of the `items` or `holds`.
pub(super) fn resource(collection: &str, name: &str) -> Result<String, CallError> {
    if name.is_empty() {
        let message = format!("the name or id after /v1/{collection}/ must not be empty");
        return Err(CallError::Invalid(message));
    }
    Ok(format!("/v1/{collection}/{}", path_segment(name)))
}

/// Returns `&name=value` for each parameter that has a value.
pub(super) fn query_of(parameters: &[(&str, Option<&str>)]) -> String {
    let given = parameters.iter().filter_map(|(name, value)| Some((name, path_segment((*value)?))));
    given.flat_map(|(name, value)| [format!("&{name}="), value]).collect()
}

/// Returns the error for an answer that is not `expected`, such as `a hold`.
pub(super) fn not_a(expected: &str, cause: impl std::fmt::Display) -> CallError {
    CallError::Invalid(format!("the answer is not {expected}: {cause}"))
}

pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

pub(super) fn is_true(flag: &bool) -> bool {
    *flag
}

pub(super) fn yes() -> bool {
    true
}

pub(super) fn to_json<T: Serialize + ?Sized>(body: &T) -> Result<Bytes, CallError> {
    let json = finite::check(body).and_then(|()| serde_json::to_vec(body)).map(Bytes::from);
    json.map_err(|e| CallError::Invalid(format!("cannot be sent as JSON: {e}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_that_could_change_a_path_is_encoded_once() {
        assert_eq!(path_segment("a b%2F?#&+"), "a%20b%252F%3F%23%26%2B");
        assert_eq!(path_segment(".."), "%2E%2E");
        assert_eq!(path_segment("v1.2"), "v1.2");
        assert_eq!(path_segment("é/-_~"), "%C3%A9%2F-_~");
    }
}
