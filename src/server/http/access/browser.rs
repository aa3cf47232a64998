//! Protects an open node from web pages that its user visits.
//!
//! Only browsers send `Sec-Fetch-Site` and `Origin`, and a page cannot forge them. `Host` and
//! `Origin` must be the node's own names, unless it is insecure and lists none.

use std::net::IpAddr;

use axum::http::{HeaderMap, HeaderName, header};

use super::problems::{FORBIDDEN, UNKNOWN_HOST};
use crate::http::problem::HttpError;

static FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Checks a request that has no token.
pub(super) fn check(
    headers: &HeaderMap,
    hosts: Option<&[String]>,
    is_change: bool,
) -> Result<(), HttpError> {
    let mut is_foreign =
        headers.iter().any(|(name, value)| name == FETCH_SITE && value == "cross-site");
    if let Some(hosts) = hosts {
        let name_in = |header| Some(host_name(headers.get(header)?.to_str().unwrap_or("?")));
        let is_listed = |name: &str| {
            let mut known = hosts.iter().map(String::as_str).chain(["localhost"]);
            known.any(|host| host.eq_ignore_ascii_case(name))
        };
        let host = name_in(header::HOST).unwrap_or_default();
        if !host.is_empty() && !is_listed(host) && host.parse::<IpAddr>().is_err() {
            let detail = "The Host is not in this node's `http.hosts`. Add it, as with `holdfast \
                          serve --set http.hosts=NAME,NAME`, or send a token.";
            return Err(HttpError::new(UNKNOWN_HOST, detail));
        }
        // Anyone can serve a page from a bare address, so only the node's own addresses pass.
        is_foreign |= name_in(header::ORIGIN).is_some_and(|origin| {
            let is_loopback = origin.parse().is_ok_and(|address: IpAddr| address.is_loopback());
            origin != host && !is_loopback && !is_listed(origin)
        });
    }
    if is_change && is_foreign {
        let detail = "A web page of another site sent this change. Such a call needs a token.";
        return Err(HttpError::new(FORBIDDEN, detail).with_reason("cross-site"));
    }
    Ok(())
}

/// Returns the host of an origin or an authority, without port, brackets or final dot.
pub(crate) fn host_name(text: &str) -> &str {
    let authority = text.split_once('/').map_or(text, |(_, rest)| rest.trim_matches('/'));
    let name = match authority.strip_prefix('[') {
        Some(address) => address.split(']').next(),
        None => authority.split(':').next(),
    };
    name.unwrap_or_default().trim_end_matches('.')
}
