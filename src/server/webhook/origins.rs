//! The operator's list of origins, which keeps tenants from reaching any other address.
//!
//! The request is sent to the very `Uri` that was checked, so no second parser can disagree.

use http::Uri;

/// Origins in the form `scheme://host:port`, in lower case.
#[derive(Debug, Default)]
pub(crate) struct AllowedOrigins(Vec<String>);

impl AllowedOrigins {
    /// Parses `events.webhook_origins`. The error is a message for the operator.
    pub(crate) fn parse(list: &str) -> Result<AllowedOrigins, String> {
        let entries = list.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        let origins = entries.zip(1_u32..).map(|(entry, number)| match parse_url(entry) {
            Some((origin, uri)) if uri.path() == "/" && uri.query().is_none() => Ok(origin),
            Some(_) | None => Err(format!(
                "events.webhook_origins: entry {number} must be an origin such as \
                 \"https://shop.example.com:8443\", without credentials, a path or a wildcard"
            )),
        });
        origins.collect::<Result<_, _>>().map(AllowedOrigins)
    }

    pub(crate) fn has_https(&self) -> bool {
        self.0.iter().any(|origin| origin.starts_with("https:"))
    }

    /// Parses a URL whose origin is allowed. The error is the broken rule, without its subject.
    pub(crate) fn check(&self, url: &str) -> Result<Uri, String> {
        let rule = "must be an http or https URL in ASCII, without credentials or a fragment";
        let (origin, uri) = parse_url(url).ok_or(rule)?;
        if !self.0.contains(&origin) {
            return Err(format!(
                "must have an allowed origin: an operator can add {origin} to \
                 `events.webhook_origins` on every node"
            ));
        }
        Ok(uri)
    }
}

/// Returns a URL's origin and its parsed form.
fn parse_url(url: &str) -> Option<(String, Uri)> {
    if !url.bytes().all(|byte| byte.is_ascii_graphic() && !b"#\\".contains(&byte)) {
        return None;
    }
    let uri: Uri = url.parse().ok()?;
    let scheme = uri.scheme_str()?;
    let host = uri.host()?;
    let authority = uri.authority()?.as_str();
    let default_port = match scheme {
        "http" => 80,
        "https" => 443,
        _ => return None,
    };
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
    if host.is_empty() || !authority.bytes().all(is_plain) {
        return None;
    }
    // `Uri` reads an invalid port as no port.
    let port: u16 = match authority.strip_prefix(host)? {
        "" => default_port,
        rest => rest.strip_prefix(':')?.parse().ok()?,
    };
    Some((format!("{scheme}://{}:{port}", host.to_ascii_lowercase()), uri))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_must_match_scheme_host_and_port() {
        let origins = AllowedOrigins::parse(" https://Shop.test/, http://[::1]:81,\r\n").unwrap();
        for url in ["https://shop.test", "HTTPS://SHOP.test:443/a?b=@", "http://[::1]:81/"] {
            assert!(origins.check(url).is_ok(), "{url}");
            assert!(AllowedOrigins::default().check(url).is_err(), "{url}");
        }
        for url in ["", "/a", "shop.test", "http://shop.test:443", "ftp://shop.test"] {
            assert!(origins.check(url).is_err(), "{url}");
        }
        for tail in
            [".other.test", "@other.test", "@shop.test", ":444", ":65979", "\\a", "/#a", "/é"]
        {
            assert!(origins.check(&format!("https://shop.test{tail}")).is_err(), "{tail}");
        }
    }

    #[test]
    fn entry_that_is_not_an_origin_is_refused() {
        for entry in ["*", "a.test", "https://*.test", "http://a.test/b", "http://u:p@a.test"] {
            let error = AllowedOrigins::parse(&format!("http://a.test,{entry}")).unwrap_err();
            assert!(error.contains("entry 2"), "{error}");
        }
    }
}
