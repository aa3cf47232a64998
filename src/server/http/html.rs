//! An HTML page with its style and script inside, and the headers that confine it.
//!
//! Separate files could come from two builds behind a load balancer. A page is the same for every
//! caller and holds no data of the cluster.

use axum::http::header::{self, HeaderValue};
use base64::prelude::{BASE64_STANDARD, Engine};
use ring::digest::{SHA256, digest};

use super::asset::Asset;

/// Puts `script` in place of the template's `<!-- script -->`. The content security policy
/// allows only that script, inline images and the `directives`.
pub(super) fn page(template: &str, script: &str, directives: &str) -> Asset {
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
    let policy = HeaderValue::try_from(policy).expect("the policy is ASCII");
    Asset::new("text/html; charset=utf-8", html)
        .with_header(header::CONTENT_SECURITY_POLICY, policy)
        .with_header(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"))
}

/// Returns a text's hash in Base64, as a content security policy writes it.
pub(super) fn sha256(text: &str) -> String {
    BASE64_STANDARD.encode(digest(&SHA256, text.as_bytes()))
}
