//! TLS on the API port: the handshake, the rule for plain clients, and the scheme of redirects.

use std::io;
use std::net::IpAddr;

use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::Response;
use tokio::net::TcpStream;

use crate::http::problem::HttpError;
use crate::http::problem::catalog::TLS_REQUIRED;
use crate::tls::port::{PlainClients, PortTls};
use crate::tls::stream::MaybeTls;

/// The treatment of a connection's requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TlsPolicy {
    /// Serve, and redirect to `http`.
    Http,
    /// Serve, and redirect to `https`.
    Https,
    /// Refuse: this client must use TLS.
    Refuse,
}

/// Performs the handshake if the port has a certificate and the client begins one.
pub(super) async fn negotiate(
    stream: TcpStream,
    tls: Option<&PortTls>,
) -> io::Result<(MaybeTls, TlsPolicy)> {
    let Some(tls) = tls else { return Ok((MaybeTls::Plain(stream), TlsPolicy::Http)) };
    let stream = tls.accept(stream).await?;
    if stream.is_tls() {
        return Ok((stream, TlsPolicy::Https));
    }
    let client = stream.tcp().peer_addr()?.ip();
    Ok((stream, TlsPolicy::without_tls(tls.plain, client)))
}

impl TlsPolicy {
    fn without_tls(admitted: PlainClients, client: IpAddr) -> TlsPolicy {
        match admitted {
            PlainClients::All => TlsPolicy::Http,
            // A redirect leads to another machine, which would refuse plain HTTP.
            PlainClients::Loopback if client.to_canonical().is_loopback() => TlsPolicy::Https,
            PlainClients::Loopback | PlainClients::Nobody => TlsPolicy::Refuse,
        }
    }

    /// Sets the scheme of a redirect. Handlers do not know the connection and write `http`.
    pub(super) fn adjust_redirect(self, response: &mut Response) {
        if self == TlsPolicy::Https
            && response.status() == StatusCode::TEMPORARY_REDIRECT
            && let Some(location) = response.headers_mut().get_mut(header::LOCATION)
            && let Some(rest) = location.as_bytes().strip_prefix(b"http:")
            && let Ok(secure) = HeaderValue::from_bytes(&[&b"https:"[..], rest].concat())
        {
            *location = secure;
        }
    }
}

/// Returns the problem for a request that should have used TLS.
pub(super) fn refusal(headers: &HeaderMap) -> HttpError {
    let detail = if headers.contains_key(header::AUTHORIZATION) {
        "This token was sent without TLS, so others may have read it: revoke it with `holdfast \
         token revoke`. Use https:// on the same port. Nothing was done."
    } else {
        "This node requires TLS. Use https:// on the same port. Nothing was done."
    };
    HttpError::new(TLS_REQUIRED, detail).closing()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_clients_are_admitted_by_their_address() {
        let local = ["127.0.0.1", "::1", "::ffff:127.0.0.1"];
        for client in local.into_iter().chain(["192.0.2.1", "::ffff:192.0.2.1"]) {
            let admits =
                |plain| TlsPolicy::without_tls(plain, client.parse().unwrap()) != TlsPolicy::Refuse;
            assert_eq!(admits(PlainClients::Loopback), local.contains(&client), "{client}");
            assert!(admits(PlainClients::All) && !admits(PlainClients::Nobody), "{client}");
        }
    }
}
