//! Reads a request body within the limits of size and time.

use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::header;
use axum::http::request::Parts;
use futures_util::future::Either;
use holdfast_client::api::ProblemKind;
use http_body_util::BodyExt;

use crate::http::Limits;
use crate::http::problem::HttpError;
use crate::runtime;

/// An oversized body is read and discarded up to this multiple of the limit.
const DRAIN_FACTOR: usize = 4;
/// The longest wait for the body of a refused request.
const DISCARD_TIMEOUT: Duration = Duration::from_millis(500);

/// Reads a whole body. Any failure closes the connection.
pub(crate) async fn read_body(
    limits: &Limits,
    parts: &Parts,
    body: Body,
) -> Result<Bytes, HttpError> {
    if let Some(encoding) = parts.headers.get(header::CONTENT_ENCODING)
        && !encoding.as_bytes().eq_ignore_ascii_case(b"identity")
    {
        let detail = "Compressed bodies are not supported. Omit Content-Encoding.";
        return Err(HttpError::malformed(detail).closing());
    }
    let reading = std::pin::pin!(collect(body, limits.body_bytes_max));
    // The body usually arrives with the head, and then needs no timer.
    let reading = match futures_util::future::select(reading, std::future::ready(())).await {
        Either::Left((read, _)) => return read,
        Either::Right(((), reading)) => reading,
    };
    runtime::timeout(limits.body_timeout, reading).await.unwrap_or_else(|_| {
        let detail = "The body timed out; nothing was taken. Retry with the same key.";
        Err(HttpError::new(ProblemKind::BodyTimeout, detail).closing())
    })
}

/// Drops the body of a refused request without buffering it. Closing a connection with unread
/// bytes would reset it and lose the response.
pub(crate) async fn discard_body(limits: &Limits, parts: &Parts, mut body: Body) {
    // Such a client sends its body only when asked.
    if parts.headers.contains_key(header::EXPECT) {
        return;
    }
    let mut seen = 0;
    let discarding = async {
        while seen <= limits.body_bytes_max
            && let Some(Ok(frame)) = body.frame().await
        {
            seen += frame.data_ref().map_or(0, Bytes::len);
        }
    };
    let _ = Box::pin(runtime::timeout(DISCARD_TIMEOUT, discarding)).await;
}

/// Reads up to `max` bytes. A moderate excess is discarded, so that a simple client can finish
/// sending and read the 413.
async fn collect(mut body: Body, max: usize) -> Result<Bytes, HttpError> {
    let too_large = || {
        let detail = format!("The body is larger than {max} bytes. Send less, or several batches.");
        HttpError::new(ProblemKind::TooLarge, detail).closing()
    };
    let drain_max = max.saturating_mul(DRAIN_FACTOR);
    let announced = axum::body::HttpBody::size_hint(&body).lower();
    if announced > u64::try_from(drain_max).unwrap_or(u64::MAX) {
        return Err(too_large());
    }
    let mut first = Bytes::new();
    let mut more: Vec<u8> = Vec::new();
    let mut seen = 0usize;
    while let Some(frame) = body.frame().await {
        let broken = |_| HttpError::malformed("The body is truncated or wrongly framed.").closing();
        let Ok(data) = frame.map_err(broken)?.into_data() else { continue };
        seen = seen.saturating_add(data.len());
        if seen > drain_max {
            return Err(too_large());
        }
        if seen > max {
            more = Vec::new();
        } else if first.is_empty() {
            first = data;
        } else {
            if more.is_empty() {
                more.extend_from_slice(&first);
            }
            more.extend_from_slice(&data);
        }
    }
    if seen > max {
        return Err(too_large());
    }
    Ok(if more.is_empty() { first } else { Bytes::from(more) })
}
