//! A response that is the same for every caller: a page, or the OpenAPI document.
//!
//! The first request has it built and compressed on another thread, so that sales go on meanwhile.
//! A node that gets no such request spends neither time nor memory on it.

use std::sync::OnceLock;

use axum::body::{Body, Bytes};
use axum::http::StatusCode;
use axum::http::header::{self, HeaderMap, HeaderName, HeaderValue};
use axum::response::Response;
use holdfast_client::api::ProblemKind;
use tokio::sync::Mutex;
use xxhash_rust::xxh3::xxh3_128;

use super::problem::HttpError;
use super::request::HttpCall;
use crate::runtime;

/// RFC 1952: the magic number, deflate, no flags, no time, and an unknown system.
const GZIP_HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255];
/// The default level of gzip.
const GZIP_LEVEL: u8 = 6;

/// A finished body with its headers. All responses share its bytes.
pub(super) struct Asset {
    plain: Representation,
    gzipped: Representation,
    headers: HeaderMap,
}

/// The body in one content coding. Each coding needs its own ETag (RFC 9110, 8.8.3.3).
struct Representation {
    bytes: Bytes,
    etag: HeaderValue,
}

impl Representation {
    fn new(bytes: Vec<u8>) -> Representation {
        let etag = HeaderValue::try_from(format!("\"{:032x}\"", xxh3_128(&bytes)));
        Representation { etag: etag.expect("hex is ASCII"), bytes: bytes.into_boxed_slice().into() }
    }
}

impl Asset {
    pub(super) fn new(media_type: &'static str, text: String) -> Asset {
        let headers = [
            (header::CONTENT_TYPE, media_type),
            (header::CACHE_CONTROL, "no-cache"),
            (header::VARY, "Accept-Encoding"),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        ];
        let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
        Asset {
            gzipped: Representation::new(gzip(text.as_bytes())),
            plain: Representation::new(text.into_bytes()),
            headers: HeaderMap::from_iter(headers),
        }
    }

    pub(super) fn with_header(mut self, name: HeaderName, value: HeaderValue) -> Asset {
        self.headers.insert(name, value);
        self
    }

    /// Returns the body in a coding that the caller accepts, or 304 if the caller has it already.
    pub(super) fn respond(&self, call: &HttpCall) -> Response {
        let is_gzipped = accepts_gzip(call);
        let chosen = if is_gzipped { &self.gzipped } else { &self.plain };
        let mut response = Response::new(Body::empty());
        let mut headers = self.headers.clone();
        headers.insert(header::ETAG, chosen.etag.clone());
        if call.matches_if_none_match(chosen.etag.as_bytes()) {
            *response.status_mut() = StatusCode::NOT_MODIFIED;
        } else {
            *response.body_mut() = Body::from(chosen.bytes.clone());
            if is_gzipped {
                headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
            }
        }
        *response.headers_mut() = headers;
        response
    }
}

/// A value that is built once, at its first use, and never on the caller's thread.
pub(super) struct OnDemand<T> {
    build: fn() -> T,
    built: OnceLock<T>,
    /// The building thread owns this lock, so callers that hang up start no further threads.
    building: Mutex<()>,
}

impl<T: Send + Sync> OnDemand<T> {
    pub(super) const fn new(build: fn() -> T) -> OnDemand<T> {
        OnDemand { build, built: OnceLock::new(), building: Mutex::const_new(()) }
    }

    pub(super) async fn get(&'static self) -> Result<&'static T, HttpError> {
        let turn = self.building.lock().await;
        if self.built.get().is_none() {
            let build = move || {
                self.built.get_or_init(self.build);
                drop(turn);
            };
            if let Err(error) = runtime::blocking(build).await {
                crate::warn!(%error, "a page was not built");
            }
        }
        let detail = "The node could not build this page, and its log says why. Try again.";
        self.built.get().ok_or_else(|| HttpError::new(ProblemKind::Internal, detail))
    }
}

/// Returns whether `Accept-Encoding` gives gzip, or else `*`, a weight above zero.
fn accepts_gzip(call: &HttpCall) -> bool {
    let weight_of = |coding: &str| {
        call.list(&header::ACCEPT_ENCODING).find_map(|entry| {
            let entry = str::from_utf8(entry).ok()?;
            let (name, weight) = entry.split_once(';').unwrap_or((entry, "q=1"));
            let weight = weight.split_once('=').and_then(|(_, q)| q.trim().parse::<f32>().ok());
            name.trim().eq_ignore_ascii_case(coding).then_some(weight.unwrap_or(0.0))
        })
    };
    weight_of("gzip").or_else(|| weight_of("*")).is_some_and(|weight| weight > 0.0)
}

fn gzip(plain: &[u8]) -> Vec<u8> {
    let deflated = miniz_oxide::deflate::compress_to_vec(plain, GZIP_LEVEL);
    let length = u32::try_from(plain.len()).expect("a page is smaller than 4 GiB");
    let checksum = crc32fast::hash(plain);
    [&GZIP_HEADER[..], &deflated, &checksum.to_le_bytes(), &length.to_le_bytes()].concat()
}

#[cfg(test)]
#[cfg(not(feature = "sim"))]
mod tests {
    use std::sync::Barrier;
    use std::thread::{self, ThreadId};

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn value_is_built_once_on_another_thread_although_callers_hang_up() {
        static GATE: Barrier = Barrier::new(2);
        static BUILDER: OnDemand<ThreadId> = OnDemand::new(|| {
            GATE.wait();
            thread::current().id()
        });
        for _ in 0..3 {
            assert!(BUILDER.get().now_or_never().is_none());
        }
        GATE.wait();
        let Ok(first) = BUILDER.get().await else { panic!("no value") };
        assert_ne!(*first, thread::current().id());
        assert_eq!(BUILDER.get().now_or_never().and_then(Result::ok), Some(first));
    }
}
