//! A request as the retry loop repeats it, and the checks that precede its first attempt.

use std::borrow::Cow;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use http::uri::PathAndQuery;

use super::CallError;
use super::urgency::Urgency;

/// The requests under these paths concern a hold, an order or a key that exists already.
const SETTLING_PATHS: [&str; 3] = ["/v1/holds/", "/v1/orders/", "/v1/receipts/"];

/// One request. Every attempt has the same body and key.
#[derive(Debug, Clone, Default)]
pub(super) struct ClientRequest {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) key: Option<String>,
    pub(super) body: Bytes,
    /// The key of the leader hint: the item.
    pub(super) route: Option<String>,
    /// The revision to send in `If-Match`.
    pub(super) if_match: Option<u64>,
    /// Set if the request is not idempotent. An unanswered attempt then ends the retries.
    pub(super) at_most_once: bool,
    /// Set for the void of a key, which never waits behind new calls.
    pub(super) is_void: bool,
    /// Set for the placement of a purchase whose buyer has paid.
    pub(super) is_paid: bool,
    /// Set for an urgent placement or batch. Its path does not show that, so a header does.
    pub(super) is_marked_urgent: bool,
    /// The subject, if the path does not name all of it.
    pub(super) names: Option<String>,
    /// The deadline for the node, if it is less than the attempt's time.
    pub(super) answer_within: Option<Duration>,
}

impl ClientRequest {
    pub(super) fn new(method: Method, path: &str, key: Option<&str>, body: Bytes) -> ClientRequest {
        let route = path
            .strip_prefix("/v1/items/")
            .and_then(|rest| rest.split(['/', '?']).next())
            .map(str::to_owned);
        let path = path.to_owned();
        let key = key.map(str::to_owned);
        ClientRequest { method, path, key, body, route, ..ClientRequest::default() }
    }

    /// Refuses a path or a key that would not reach a node as it is: a node ignores the text
    /// after `#` and the spaces around a header.
    pub(super) fn check(&self) -> Result<(), CallError> {
        let path = self.path.as_str();
        let route = path.split_once('?').map_or(path, |(route, _)| route);
        let is_whole = route.starts_with('/') && !route.contains("//") && !path.contains('#');
        if !is_whole || PathAndQuery::try_from(path).is_err() {
            return Err(CallError::Invalid(format!(
                "{path:?} is not a path like /v1/items/mug: each name must be percent-encoded, and \
                 none may be empty"
            )));
        }
        match &self.key {
            Some(key) if key.is_empty() || key.trim_ascii() != key => Err(CallError::Invalid(
                format!("the key {key:?} must not be empty or have a space at either end"),
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns whether the request finishes earlier work, and so needs no token for a retry.
    pub(super) fn is_settling(&self) -> bool {
        self.is_paid || is_settling_path(&self.path)
    }

    pub(super) fn urgency(&self) -> Urgency {
        if self.is_marked_urgent || is_settling_path(&self.path) {
            Urgency::Urgent
        } else {
            Urgency::Ordinary
        }
    }

    /// Returns the items or the hold that the request concerns, as `stalls.rs` defines them.
    pub(super) fn subject(&self) -> &str {
        let hold = || self.path.strip_prefix("/v1/holds/")?.split(['/', '?']).next();
        self.names.as_deref().or(self.route.as_deref()).or_else(hold).unwrap_or_default()
    }

    /// Returns the time for which a node may hold its answer back: the `wait_ms` of the feed.
    pub(super) fn wait(&self) -> Duration {
        self.wait_parameter().map_or(Duration::ZERO, |(wait, _)| wait)
    }

    /// Returns the request for an attempt that starts after `waited`, with the rest of the wait.
    pub(super) fn after(&self, waited: Duration) -> Cow<'_, ClientRequest> {
        let Some((wait, digits)) = self.wait_parameter() else { return Cow::Borrowed(self) };
        let mut request = self.clone();
        let left_ms = wait.as_millis().saturating_sub(waited.as_millis());
        request.path.replace_range(digits, &left_ms.to_string());
        Cow::Owned(request)
    }

    /// Returns the wait and the place of its digits in the path.
    fn wait_parameter(&self) -> Option<(Duration, Range<usize>)> {
        if !self.path.starts_with("/v1/events?") {
            return None;
        }
        let name = self.path.find("?wait_ms=").or_else(|| self.path.find("&wait_ms="))?;
        let start = name + "?wait_ms=".len();
        let digits = self.path[start..].split('&').next()?;
        let wait_ms = digits.parse::<u16>().ok()?;
        Some((Duration::from_millis(wait_ms.into()), start..start + digits.len()))
    }
}

pub(super) fn is_settling_path(path: &str) -> bool {
    SETTLING_PATHS.iter().any(|prefix| path.starts_with(prefix))
}
