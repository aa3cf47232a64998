//! Reads the W3C `traceparent` header.

use http::HeaderMap;

/// The caller's trace and span.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TraceParent {
    pub(super) trace: u128,
    pub(super) span: u64,
}

impl TraceParent {
    /// Returns the context if it is sampled. An invalid or repeated header counts as absent.
    pub(super) fn sampled(headers: &HeaderMap) -> Option<TraceParent> {
        let mut values = headers.get_all("traceparent").iter();
        let value = values.next().filter(|_| values.next().is_none())?;
        let mut fields = value.to_str().ok()?.split('-');
        let mut hex = |digits: usize| {
            let field = fields.next().filter(|field| field.len() == digits)?;
            let is_hex = field.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
            u128::from_str_radix(field, 16).ok().filter(|_| is_hex)
        };
        let version = hex(2)?;
        let trace = hex(32)?;
        let span = hex(16)?;
        let flags = hex(2)?;
        // Later versions may append fields.
        let is_known = version != 0xff && (version > 0 || fields.next().is_none());
        let span = u64::try_from(span).ok()?;
        (is_known && trace != 0 && span != 0 && flags & 1 == 1)
            .then_some(TraceParent { trace, span })
    }
}
