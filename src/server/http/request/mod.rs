//! Parses and validates a request's path, headers, query and body.
//!
//! Path segments are percent-decoded exactly once: `%2F` is a slash within a name, and `%252F` is
//! the name `%2F`. Unknown or repeated query parameters are refused, as are conflicting values of a
//! single-valued header.

pub(super) mod body;
pub(super) mod explain;
pub(super) mod fields;
pub(super) mod json;
pub(super) mod names;
pub(super) mod readings;

use std::borrow::Cow;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::header::{self, HeaderName};
use axum::http::request::Parts;
use holdfast_client::api::{self, ProblemKind};
use holdfast_ledger::DEFAULT_TENANT;
use holdfast_ledger::{HoldId, ItemName};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use self::fields::Fields;
use self::json::{Json, JsonError};
use self::names::NameRule;
use super::access::guard::Clearance;
use super::problem::{HttpError, not_found};
use crate::runtime::Instant;
use crate::shard::{Consistency, Hop};

const TENANT: HeaderName = HeaderName::from_static(api::HEADER_TENANT);
/// The value of `Holdfast-Tenant` that asks for the events of all tenants.
pub(crate) const EVERY_TENANT: &str = "*";
const KEY: HeaderName = HeaderName::from_static(api::HEADER_KEY);
const DEADLINE: HeaderName = HeaderName::from_static(api::HEADER_DEADLINE);
const PREFER: HeaderName = HeaderName::from_static("prefer");
/// The ASCII characters that are no `pchar` of RFC 3986.
static ESCAPED_IN_SEGMENT: AsciiSet = CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'#')
    .add(b'%')
    .add(b'/')
    .add(b'<')
    .add(b'>')
    .add(b'?')
    .add(b'[')
    .add(b'\\')
    .add(b']')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');

/// A request with its complete body.
#[derive(Clone)]
pub(crate) struct HttpCall {
    pub parts: Parts,
    pub body: Bytes,
    pub arrived: Instant,
    pub clearance: Clearance,
}

impl HttpCall {
    /// Returns the path's segment at `at` (counted from 0), decoded.
    fn segment(&self, at: usize) -> Result<Cow<'_, [u8]>, HttpError> {
        let path = self.parts.uri.path();
        let raw = path.split('/').nth(at + 1).unwrap_or_default();
        percent_decode(raw).ok_or_else(|| {
            HttpError::malformed(format!("`{raw}` in the path is not percent-encoded text."))
        })
    }

    /// Returns a path segment, validated as an id.
    pub(crate) fn id_in_path(&self, at: usize, what: &str) -> Result<String, HttpError> {
        let id = self.segment(at)?;
        id_of(NameRule::of(what), &id, || format!("The {what} in the path")).map(Cow::into_owned)
    }

    /// Returns the item that the path names (`/v1/items/{item}…`).
    pub(crate) fn item(&self) -> Result<ItemName, HttpError> {
        Ok(ItemName { tenant: self.tenant()?.to_owned(), item: self.id_in_path(2, "item")? })
    }

    /// Returns the id in `/v1/holds/{id}…` or `/v1/orders/{id}…`. A malformed id is a 404.
    pub(crate) fn hold(&self) -> Result<HoldId, HttpError> {
        let id = std::str::from_utf8(&self.segment(2)?).ok().and_then(|text| text.parse().ok());
        id.ok_or_else(|| not_found("hold").into())
    }

    /// Returns the values of a header. Requests have few headers, so a scan beats hashing.
    fn values(&self, name: &HeaderName) -> impl Iterator<Item = &[u8]> {
        let headers = self.parts.headers.iter().filter(move |(known, _)| *known == name);
        headers.map(|(_, value)| value.as_bytes())
    }

    /// Returns the only value of a header, without white space around it.
    pub(super) fn header(&self, name: &HeaderName) -> Result<Option<&[u8]>, HttpError> {
        let mut values = self.values(name).map(<[u8]>::trim_ascii);
        let Some(first) = values.next() else { return Ok(None) };
        if values.any(|other| other != first) {
            let detail = format!("`{name}` is given twice with different values. Send it once.");
            return Err(HttpError::malformed(detail));
        }
        Ok(Some(first))
    }

    /// Returns the tenant. A tenant's token decides it, whatever the request says.
    pub(crate) fn tenant(&self) -> Result<&str, HttpError> {
        match self.clearance.principal.tenant() {
            Some(own) => Ok(own),
            None => Ok(self.named_tenant()?.unwrap_or(DEFAULT_TENANT)),
        }
    }

    /// Returns whether a caller who may act for any tenant names all of them.
    pub(crate) fn is_for_all_tenants(&self) -> bool {
        self.clearance.principal.tenant().is_none()
            && self.values(&TENANT).any(|name| name.trim_ascii() == EVERY_TENANT.as_bytes())
    }

    /// Returns the value of `Holdfast-Tenant`. Handlers must use [`HttpCall::tenant`].
    pub(super) fn named_tenant(&self) -> Result<Option<&str>, HttpError> {
        let Some(tenant) = self.header(&TENANT)? else { return Ok(None) };
        id_of(NameRule::Plain, tenant, || "The header Holdfast-Tenant".to_owned())?;
        Ok(Some(std::str::from_utf8(tenant).expect("a plain name is ASCII")))
    }

    pub(crate) fn key(&self) -> Result<Cow<'_, str>, HttpError> {
        match self.header(&KEY)? {
            Some(key) => id_of(NameRule::Key, key, || "The header Idempotency-Key".to_owned()),
            None => Err(HttpError::new(
                ProblemKind::KeyMissing,
                "This call needs the header Idempotency-Key: a fresh one for each decision, and \
                 the same one on every retry.",
            )),
        }
    }

    pub(crate) fn deadline(&self) -> Result<Instant, HttpError> {
        let ms = match self.header(&DEADLINE)? {
            None => api::DEADLINE_MS_DEFAULT,
            Some(value) => integer("Holdfast-Deadline-Ms", value, 1, api::DEADLINE_MS_MAX)?,
        };
        Ok(self.arrived + Duration::from_millis(ms))
    }

    /// Returns whether to forward or redirect if another node leads.
    pub(crate) fn hop(&self) -> Hop {
        let is_redirect = |value| without_parameters(value).eq_ignore_ascii_case(b"redirect");
        if self.list(&PREFER).any(is_redirect) { Hop::Redirect } else { Hop::Forward }
    }

    pub(crate) fn accepts(&self, kind: &str) -> bool {
        let is_kind = |value| without_parameters(value).eq_ignore_ascii_case(kind.as_bytes());
        self.list(&header::ACCEPT).any(is_kind)
    }

    /// Returns the elements of a comma-separated header.
    pub(super) fn list(&self, name: &HeaderName) -> impl Iterator<Item = &[u8]> {
        self.values(name).flat_map(|value| value.split(|b| *b == b',')).map(<[u8]>::trim_ascii)
    }

    /// Returns a copy without `Prefer: redirect`. A request that needs several leaders in turn
    /// would otherwise be redirected in a loop.
    pub(crate) fn without_redirect(&self) -> HttpCall {
        let mut call = self.clone();
        call.parts.headers.remove(&PREFER);
        call
    }

    pub(crate) fn matches_if_none_match(&self, etag: &[u8]) -> bool {
        self.list(&header::IF_NONE_MATCH).any(|tag| tag == b"*" || tag.trim_prefix(b"W/") == etag)
    }

    /// Reads the query: each parameter of `known` at most once, and no other. `+` is a space.
    pub(crate) fn query(&self, known: &[&'static str]) -> Result<Parameters, HttpError> {
        match self.parts.uri.query() {
            None => Ok(Parameters(Vec::new())),
            Some(query) => HttpCall::parameters(&query.replace('+', " "), known),
        }
    }

    /// Reads a query with each raw `+` as a plus; `None` if it has none. Callers who do not encode
    /// `ann+shop@example.com` rely on this reading, so it counts whenever it finds something.
    pub(crate) fn literal_query(&self, known: &[&'static str]) -> Option<Parameters> {
        HttpCall::parameters(self.parts.uri.query().filter(|query| query.contains('+'))?, known)
            .ok()
    }

    fn parameters(query: &str, known: &[&'static str]) -> Result<Parameters, HttpError> {
        let mut read: Vec<(&'static str, String)> = Vec::new();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let decode = |raw| String::from_utf8(percent_decode(raw)?.into_owned()).ok();
            let (name, value) = decode(name).zip(decode(value)).ok_or_else(|| {
                HttpError::malformed(format!("`{pair}` in the query is not percent-encoded UTF-8."))
            })?;
            let Some(name) = known.iter().find(|k| **k == name) else {
                let detail = match known {
                    [] => "This call takes no query parameters.".to_owned(),
                    known => format!("The only query parameters are {}.", known.join(", ")),
                };
                return Err(HttpError::malformed(detail));
            };
            if read.iter().any(|(given, _)| given == name) {
                return Err(HttpError::malformed(format!("The query gives `{name}` twice.")));
            }
            read.push((*name, value));
        }
        Ok(Parameters(read))
    }

    /// Reads a query whose only parameter is `consistency`, which defaults to `leader`.
    pub(crate) fn consistency(&self) -> Result<Consistency, HttpError> {
        self.query(&["consistency"])?.consistency(Consistency::Leader)
    }

    pub(crate) fn fields(&self) -> Result<Fields<'_>, HttpError> {
        if self.body.is_empty() {
            return Err(HttpError::malformed("This call needs a JSON object as its body."));
        }
        Fields::of(self.json()?, "body")
    }

    /// As [`HttpCall::fields`], but an empty body means `{}`. So does `null`, which generated
    /// clients send for a body that their caller has left out.
    pub(crate) fn optional_fields(&self) -> Result<Fields<'_>, HttpError> {
        if self.body.is_empty() {
            return Ok(Fields::default());
        }
        let json = self.json()?;
        if matches!(json, Json::Null) { Ok(Fields::default()) } else { Fields::of(json, "body") }
    }

    /// Returns whether the content type is JSON.
    pub(crate) fn is_json(&self) -> Result<bool, HttpError> {
        let kind = self.header(&header::CONTENT_TYPE)?.unwrap_or_default();
        Ok(without_parameters(kind).eq_ignore_ascii_case(b"application/json"))
    }

    /// Reads the body as JSON.
    fn json(&self) -> Result<Json<'_>, HttpError> {
        if !self.is_json()? {
            return Err(HttpError::malformed(
                "The body must be JSON: send it with `Content-Type: application/json`.",
            ));
        }
        if let [0xef, 0xbb, 0xbf, ..] | [0xff, 0xfe, ..] | [0xfe, 0xff, ..] = self.body[..] {
            return Err(HttpError::malformed(
                "The body begins with a byte order mark (BOM), which JSON must not have. Send it \
                 as UTF-8 without the mark.",
            ));
        }
        json::parse(&self.body).map_err(|JsonError { rule, at }| {
            HttpError::malformed(format!("The body is not valid JSON: {rule} (at byte {at})."))
        })
    }
}

pub(crate) struct Parameters(Vec<(&'static str, String)>);

impl Parameters {
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, _)| *known == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn wrong(&self, name: &str, must_be: &str) -> HttpError {
        explain::wrong(name, must_be, self.text(name).unwrap_or_default().as_bytes())
    }

    pub(crate) fn id(&self, name: &str) -> Result<Option<String>, HttpError> {
        let Some(value) = self.text(name) else { return Ok(None) };
        let subject = || format!("The query parameter `{name}`");
        Ok(Some(id_of(NameRule::of(name), value.as_bytes(), subject)?.into_owned()))
    }

    /// Returns a boolean that defaults to `false`.
    pub(crate) fn flag(&self, name: &str) -> Result<bool, HttpError> {
        self.text(name).map_or(Ok(false), str::parse).map_err(|_| self.wrong(name, "true or false"))
    }

    pub(crate) fn required_id(&self, name: &str) -> Result<String, HttpError> {
        self.id(name)?.ok_or_else(|| {
            HttpError::malformed(format!("This call needs the query parameter `{name}`."))
        })
    }

    /// Returns the requested page size.
    pub(crate) fn limit(&self) -> Result<u32, HttpError> {
        self.limit_to(api::LIST_LIMIT_MAX, api::LIST_LIMIT_DEFAULT)
    }

    /// Returns the requested page size, for a list with its own maximum and default.
    pub(crate) fn limit_to(&self, max: u32, default: u32) -> Result<u32, HttpError> {
        Ok(self.integer("limit", 1, max.into())?.map_or(default, |limit| limit as u32))
    }

    /// Returns an integer from `min` to `max`.
    pub(crate) fn integer(&self, name: &str, min: u64, max: u64) -> Result<Option<u64>, HttpError> {
        self.text(name).map(|text| integer(name, text.as_bytes(), min, max)).transpose()
    }

    pub(crate) fn consistency(&self, default: Consistency) -> Result<Consistency, HttpError> {
        match self.text("consistency") {
            None => Ok(default),
            Some("local") => Ok(Consistency::Local),
            Some("leader") => Ok(Consistency::Leader),
            Some("linearizable") => Ok(Consistency::Linearizable),
            Some(_) => Err(self.wrong("consistency", "`local`, `leader` or `linearizable`")),
        }
    }
}

fn id_of(
    rule: NameRule,
    id: &[u8],
    what: impl FnOnce() -> String,
) -> Result<Cow<'_, str>, HttpError> {
    let text = std::str::from_utf8(id).map_err(|_| "must be UTF-8");
    text.and_then(|text| rule.read(text.into())).map_err(|rule| {
        HttpError::malformed(format!("{} {rule}; got {}.", what(), explain::quoted(id)))
    })
}

fn integer(name: &str, text: &[u8], min: u64, max: u64) -> Result<u64, HttpError> {
    let value = digits(text).filter(|value| (min..=max).contains(value));
    value.ok_or_else(|| explain::wrong(name, &format!("an integer from {min} to {max}"), text))
}

pub(crate) fn digits(text: &[u8]) -> Option<u64> {
    if text.is_empty() || !text.iter().all(u8::is_ascii_digit) {
        return None;
    }
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// Decodes `%XX` exactly once; `None` when a `%` is not followed by two hexadecimal digits.
fn percent_decode(raw: &str) -> Option<Cow<'_, [u8]>> {
    let Some((_, escapes)) = raw.split_once('%') else { return Some(raw.as_bytes().into()) };
    // The library would pass a malformed escape through.
    let is_escape = |part: &str| part.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    escapes.split('%').all(is_escape).then(|| percent_decode_str(raw).into())
}

/// Writes an id as one segment of a path.
pub(crate) fn percent_encode(id: &str) -> String {
    if names::is_dot_segment(id) {
        return id.replace('.', "%2E");
    }
    utf8_percent_encode(id, &ESCAPED_IN_SEGMENT).to_string()
}

/// Returns a header value up to its first `;`.
fn without_parameters(value: &[u8]) -> &[u8] {
    value.split(|b| *b == b';').next().unwrap_or_default().trim_ascii()
}
