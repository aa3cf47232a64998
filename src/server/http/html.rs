//! An HTML page with its style and script inside, and the headers that confine it.
//!
//! Separate files could come from two builds behind a load balancer. A page is the same for every
//! caller and holds no data of the cluster.

use axum::body::{Body, Bytes};
use axum::http::StatusCode;
use axum::http::header::{self, HeaderValue};
use axum::response::Response;
use base64::prelude::{BASE64_STANDARD, Engine};
use ring::digest::{SHA256, digest};

use super::request::HttpCall;

/// A finished page. All responses share its bytes.
pub(super) struct HtmlPage {
    html: Bytes,
    policy: HeaderValue,
    etag: HeaderValue,
}

impl HtmlPage {
    /// Puts `script` in place of the template's `<!-- script -->`. The content security policy
    /// allows only that script, inline images and the `directives`.
    pub(super) fn new(template: &str, script: &str, directives: &str) -> HtmlPage {
        // Browsers hash LF line ends. A tag within a string would move the end of the element.
        let script = script
            .replace("\r\n", "\n")
            .replace("<script", "\\x3Cscript")
            .replace("</script", "\\x3C/script");
        let policy = format!(
            "default-src 'none'; script-src 'sha256-{}'; img-src data:; base-uri 'none'; \
             form-action 'none'; frame-ancestors 'none'; {directives}",
            sha256(&script)
        );
        let element = format!("<script type=\"module\">{script}</script>");
        let html = template.replace("<!-- script -->", &element);
        HtmlPage {
            policy: HeaderValue::try_from(policy).expect("the policy is ASCII"),
            etag: HeaderValue::try_from(format!("\"{}\"", sha256(&html))).expect("Base64 is ASCII"),
            html: html.into(),
        }
    }

    /// Returns the page, or 304 if the caller has it already.
    pub(super) fn respond(&self, call: &HttpCall) -> Response {
        let mut response = Response::new(Body::empty());
        if call.matches_if_none_match(self.etag.as_bytes()) {
            *response.status_mut() = StatusCode::NOT_MODIFIED;
        } else {
            *response.body_mut() = Body::from(self.html.clone());
        }
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_SECURITY_POLICY, self.policy.clone());
        headers.insert(header::ETAG, self.etag.clone());
        for (name, value) in [
            (header::CONTENT_TYPE, "text/html; charset=utf-8"),
            (header::CACHE_CONTROL, "no-cache"),
            (header::REFERRER_POLICY, "no-referrer"),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        ] {
            headers.insert(name, HeaderValue::from_static(value));
        }
        response
    }
}

/// Returns a text's hash in Base64, as a content security policy writes it.
pub(super) fn sha256(text: &str) -> String {
    BASE64_STANDARD.encode(digest(&SHA256, text.as_bytes()))
}
