//! The problems of access control, and their headers.

use axum::http::{HeaderMap, HeaderValue, header};
use holdfast_client::api::ProblemKind;

use crate::access::{Denial, LimitPolicy, Throttled};
use crate::http::problem::HttpError;
use crate::http::problem::body::ProblemBody;
use crate::http::problem::catalog::ProblemType;

pub(crate) const UNAUTHENTICATED: ProblemType = ProblemType {
    uri: "/problems/unauthenticated",
    status: 401,
    title: "The call needs a valid token.",
    retryable: false,
    retry_same_key: true,
    explanation: "Send a token as `Authorization: Bearer TOKEN`. `reason` is missing, unknown, \
                  expired, revoked or suspended. An operator creates tokens with `holdfast token \
                  create`. This attempt did nothing; an earlier one may have succeeded.",
};

pub(crate) const FORBIDDEN: ProblemType = ProblemType {
    uri: "/problems/forbidden",
    status: 403,
    title: "The caller may not do this.",
    explanation: "`reason` is scope (the token lacks the scope), tenant (`Holdfast-Tenant` names \
                  another tenant than the token), tenant-deleted (an operator has deleted the \
                  tenant), positions (events show log positions, which are hidden from the tenant) \
                  or cross-site (a web page of another site sent a change without a token). `GET \
                  /v1/self` shows a token's rights. This is no verdict on an order.",
    ..UNAUTHENTICATED
};

pub(crate) const UNKNOWN_HOST: ProblemType = ProblemType {
    uri: "/problems/unknown-host",
    status: 421,
    title: "The node does not answer to this name.",
    explanation: "A node answers calls without a token only if `Host` is `localhost`, an IP \
                  address, or a name in its `http.advertise` or `http.hosts`. This stops DNS \
                  rebinding. Add the name to `http.hosts`, or send a token. Nothing was done.",
    ..UNAUTHENTICATED
};

pub(crate) const TOO_MANY_REQUESTS: ProblemType = ProblemType {
    uri: "/problems/too-many-requests",
    status: 429,
    title: "A limit of the tenant is reached.",
    retryable: true,
    retry_same_key: true,
    explanation: "`reason` is tenant (calls per second), in-flight (concurrent operations), buyer \
                  (one buyer's attempts per minute) or holds (remembered holds), and `limit` is \
                  its value. This attempt took nothing; an earlier one may have succeeded. Retry \
                  with the same key after `Retry-After`.",
};

/// The `reason` of a 401 for a request without a bearer token.
pub(super) const MISSING: &str = "missing";
/// The `reason`s of a 403 for a valid token with too few rights.
pub(super) const SCOPE: &str = "scope";
pub(super) const OTHER_TENANT: &str = "tenant";

/// Returns the answer to every call for a tenant that is deleted, or is being deleted.
pub(super) fn barred(tenant: &str) -> HttpError {
    let detail = format!(
        "The tenant `{tenant}` is deleted, or its deletion has begun. This is no verdict on an \
         order, so refund nothing. An operator frees the name with `holdfast tenant free`."
    );
    HttpError::new(FORBIDDEN, detail).with_reason("tenant-deleted")
}

impl From<Denial> for HttpError {
    fn from(denial: Denial) -> HttpError {
        let (reason, detail) = match denial {
            Denial::Unknown => (
                "unknown",
                "The token is not known here. An operator token works only on the nodes that read \
                 its file.",
            ),
            Denial::NoReplica => (
                "unknown",
                "The token is not known here: this node is empty or was removed. Ask another node \
                 of the cluster, or send this node's operator token.",
            ),
            Denial::Revoked => ("revoked", "The token was revoked. Ask an operator for a new one."),
            Denial::Expired => ("expired", "The token has expired. Ask an operator for a new one."),
            Denial::Suspended => (
                "suspended",
                "The token is suspended because the cluster was recovered. An operator can run \
                 `holdfast token resume`.",
            ),
            Denial::Stale => {
                let detail = "This node cannot confirm that its tokens are up to date; nothing \
                              was taken. Ask another node with the same key.";
                return HttpError::new(ProblemKind::NotServing, detail).with_reason("access-stale");
            }
        };
        HttpError::new(UNAUTHENTICATED, detail).with_reason(reason)
    }
}

/// Returns a policy's name, its unit, and the parameters of its `RateLimit-Policy`.
fn describe(policy: LimitPolicy) -> (&'static str, &'static str, &'static str) {
    match policy {
        LimitPolicy::Tenant => ("tenant", "calls per second on this node", ";w=1"),
        LimitPolicy::InFlight => {
            ("in-flight", "concurrent operations on this node", ";qu=\"concurrent-requests\"")
        }
        LimitPolicy::Buyer => ("buyer", "attempts per minute for this buyer and item", ";w=60"),
        LimitPolicy::Holds => ("holds", "remembered holds on this shard", ""),
    }
}

pub(crate) fn limit_reached(Throttled { policy, quota, .. }: Throttled) -> String {
    let (_, unit, _) = describe(policy);
    format!("The limit of {quota} {unit} is reached; nothing was taken.")
}

impl From<Throttled> for HttpError {
    fn from(throttled: Throttled) -> HttpError {
        let Throttled { policy, quota, wait_s } = throttled;
        let (name, ..) = describe(policy);
        let detail = format!("{} Retry with the same key in {wait_s} s.", limit_reached(throttled));
        let mut failure = HttpError::new(TOO_MANY_REQUESTS, detail).with_reason(name);
        failure.problem.limit = Some(quota);
        failure.throttled = Some(Box::new(throttled));
        failure
    }
}

/// Adds the headers of a 429 (draft-ietf-httpapi-ratelimit-headers), or a 401 or 403 (RFC 6750).
pub(crate) fn add_headers(
    problem: &ProblemBody,
    throttled: Option<&Throttled>,
    to: &mut HeaderMap,
) {
    if let Some(&Throttled { policy, quota, wait_s }) = throttled {
        let (name, _, parameters) = describe(policy);
        let value = |text: String| HeaderValue::try_from(text).expect("plain ASCII");
        to.insert(header::RETRY_AFTER, wait_s.into());
        to.insert("ratelimit-policy", value(format!("\"{name}\";q={quota}{parameters}")));
        to.insert("ratelimit", value(format!("\"{name}\";r=0;t={wait_s}")));
    } else if problem.status == UNAUTHENTICATED.status {
        let challenge = if problem.reason.as_deref() == Some(MISSING) {
            "Bearer realm=\"holdfast\""
        } else {
            "Bearer realm=\"holdfast\", error=\"invalid_token\""
        };
        to.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
    } else if problem.status == FORBIDDEN.status
        && matches!(problem.reason.as_deref(), Some(SCOPE | OTHER_TENANT))
    {
        let challenge = "Bearer realm=\"holdfast\", error=\"insufficient_scope\"";
        to.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
    }
}
