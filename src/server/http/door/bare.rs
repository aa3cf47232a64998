//! Recognises a new placement in the first bytes of a connection, before HTTP is set up for it.
//!
//! Only the plainest form is recognised. Any other request takes the usual way, and may wait there.
//! A recognised one that starts is parsed and authorized like all others.

use std::time::Duration;

use holdfast_client::api;

use super::DoorTicket;
use super::triage::{PlacementHead, WorkKind};
use crate::http::request::digits;
use crate::http::request::fields::Fields;
use crate::http::request::json;
use crate::http::state::HttpState;
use crate::runtime::Instant;

/// The most header lines of a request that is recognised.
const HEADERS_MAX: usize = 32;

/// The headers that the door reads.
#[derive(Default)]
struct DoorHeaders<'a> {
    tenant: Option<&'a str>,
    authorization: Option<&'a str>,
    key: Option<&'a str>,
    deadline_ms: Option<&'a str>,
    length: Option<&'a str>,
}

impl<'a> DoorHeaders<'a> {
    fn of(headers: &[httparse::Header<'a>]) -> DoorHeaders<'a> {
        let mut found = DoorHeaders::default();
        for header in headers {
            let is = |name: &str| header.name.eq_ignore_ascii_case(name);
            let slot = if is(api::HEADER_KEY) {
                &mut found.key
            } else if is(api::HEADER_DEADLINE) {
                &mut found.deadline_ms
            } else if is(api::HEADER_TENANT) {
                &mut found.tenant
            } else if is("content-length") {
                &mut found.length
            } else if is("authorization") {
                &mut found.authorization
            } else {
                continue;
            };
            *slot = str::from_utf8(header.value).ok();
        }
        found
    }
}

impl HttpState {
    /// Returns the ticket for `bytes` if they are one whole placement by a buyer who holds nothing.
    pub(in crate::http) fn ticket_of_bare(
        &self,
        bytes: &[u8],
        arrived: Instant,
    ) -> Option<DoorTicket> {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut request = httparse::Request::new(&mut headers);
        let httparse::Status::Complete(head_end) = request.parse(bytes).ok()? else { return None };
        let item = placed_item(request.path.filter(|_| request.method == Some("POST"))?)?;
        let headers = DoorHeaders::of(request.headers);
        let body = &bytes[head_end..];
        if digits(headers.length?.as_bytes())? != body.len() as u64 {
            return None;
        }
        let deadline_ms = match headers.deadline_ms {
            Some(text) => digits(text.as_bytes()).filter(|ms| *ms <= api::DEADLINE_MS_MAX)?,
            None => api::DEADLINE_MS_DEFAULT,
        };

        let principal = match headers.authorization.and_then(|it| it.strip_prefix("Bearer ")) {
            Some(token) => self.access.identify(token, false).ok()?,
            None => Default::default(),
        };
        if principal.is_anonymous() && self.access.is_required() {
            return None;
        }
        let tenant = principal.tenant().or(headers.tenant).unwrap_or("default");
        let fields = Fields::of(json::parse(body).ok()?, "body").ok()?;
        if self.is_holder(PlacementHead { tenant, item, key: headers.key? }, fields) {
            return None;
        }
        let deadline = arrived + Duration::from_millis(deadline_ms);
        Some(DoorTicket::single(WorkKind::Placement, tenant, arrived, deadline))
    }
}

/// Returns the item in the path of a placement, which an order does not have. Returns `None` for
/// any other path, and for a name that needs decoding.
fn placed_item(path: &str) -> Option<Option<&str>> {
    if path == "/v1/orders" {
        return Some(None);
    }
    let item = path.strip_prefix("/v1/items/")?.strip_suffix("/holds")?;
    (item.is_ascii() && !item.contains(['/', '%'])).then_some(Some(item))
}
