//! Sends a request to a bucket until it has a definite answer, and explains a refusal.
//!
//! A signed URL is a credential, so no message has one, and no redirect is followed.

use std::error::Error;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{LazyLock, mpsc};
use std::time::Duration;

use bytes::Bytes;
use holdfast_client::Credentials;
use holdfast_client::connector::{Connector, Pool, TlsRejection};
use holdfast_server::clock::WallClock;
use holdfast_server::offline::backup::FileFault;
use holdfast_server::runtime::{now, timeout};
use holdfast_server::webhook::retry_after;
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Full, Limited};
use indicatif::ProgressBar;
use rusty_s3::S3Action;
use tokio::runtime::{Builder, Runtime};

use super::settings::{credentials, has_fixed_credentials, variable};
use super::xml::in_s3_namespace;
use crate::output::{Console, escape_controls};

/// The time for all attempts of a request. It is shorter until the service has answered once.
const PATIENCE: Duration = Duration::from_secs(60);
const FIRST_PATIENCE: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(2);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest silence of the service. A request's body adds time at [`BYTES_PER_SECOND_MIN`].
const SILENCE_MAX: Duration = Duration::from_secs(20);
const BYTES_PER_SECOND_MIN: usize = 64 << 10;
const RESPONSE_BYTES_MAX: usize = 32 << 20;
/// The life of a signature, which also allows for a wrong clock.
const SIGNED_FOR: Duration = Duration::from_secs(900);
/// Errors that S3's documentation asks to retry, although their status is 200, 400 or 409.
const PASSING: [&str; 7] = [
    "BadDigest",
    "IncompleteBody",
    "InternalError",
    "OperationAborted",
    "RequestTimeout",
    "ServiceUnavailable",
    "SlowDown",
];
/// Errors that refuse the access key itself, as status 401 does.
const BAD_KEY: [&str; 5] = [
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidSecurity",
    "InvalidToken",
    "SignatureDoesNotMatch",
];

/// Drives the connections, because the callers block.
static EVENT_LOOP: LazyLock<Runtime> = LazyLock::new(|| {
    Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a thread can start")
});

pub(super) type S3Request = Result<Request<Bytes>, http::Error>;

/// Signs an action with these headers.
pub(super) fn signed<'a, A: S3Action<'a>>(
    mut action: A,
    headers: &[(&'static str, String)],
    body: &Bytes,
) -> S3Request {
    let mut request =
        Request::builder().method(A::METHOD.to_str()).header("user-agent", "holdfast");
    for (name, value) in headers {
        action.headers_mut().insert(*name, value.clone());
        request = request.header(*name, value);
    }
    if A::METHOD == rusty_s3::Method::Post {
        request = request.header("content-length", body.len());
    }
    request.uri(action.sign(SIGNED_FOR).as_str()).body(body.clone())
}

pub(super) struct S3Response {
    pub(super) status: u16,
    headers: HeaderMap,
    pub(super) body: Bytes,
}

impl S3Response {
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    pub(super) fn xml(&self) -> String {
        in_s3_namespace(self.text())
    }

    fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap_or_default()
    }

    /// Returns an element of an error's body. The end of an upload can fail after its status 200.
    fn error(&self, element: &str) -> Option<&str> {
        let (_, error) = (self.status != 206).then(|| self.text())?.split_once("<Error")?;
        error.split_once(&format!("<{element}>"))?.1.split('<').next()
    }

    pub(super) fn code(&self) -> &str {
        self.error("Code").unwrap_or_default()
    }

    fn describe(&self) -> String {
        let message =
            String::from_iter(self.error("Message").unwrap_or_default().chars().take(200));
        let text = format!("{} {}: {message}", self.status, self.code());
        escape_controls(text.trim_end_matches([' ', ':', '.']))
    }

    fn advice(&self) -> String {
        let region = self.header("x-amz-bucket-region").or(self.error("Region"));
        String::from(match (self.code(), self.status, region) {
            ("NoSuchBucket", ..) => "Create the bucket, or check its name and AWS_ENDPOINT_URL",
            ("InvalidAccessKeyId", ..) => {
                "Check AWS_ACCESS_KEY_ID, any AWS_SESSION_TOKEN, and AWS_ENDPOINT_URL"
            }
            ("SignatureDoesNotMatch", ..) => "Check AWS_SECRET_ACCESS_KEY and AWS_REGION",
            ("ExpiredToken" | "InvalidToken", ..) => "Renew the credentials",
            ("InvalidObjectState", ..) => "Bring the object back from its archive first",
            (_, 401 | 403, _) => {
                "The key needs ListBucket and GetObject, a job also PutObject, and --keep \
                 DeleteObject. Check the bucket's name and this machine's clock too"
            }
            (_, 300..=400, Some(region)) => {
                return format!("Set AWS_REGION={}", region.escape_debug());
            }
            _ => "Check that AWS_ENDPOINT_URL and AWS_REGION are those of the service's S3 API",
        })
    }
}

#[derive(Debug)]
pub(super) struct S3Transport {
    pool: Pool,
    origin: String,
    console: Console,
    pub(super) bar: ProgressBar,
    has_answered: AtomicBool,
    /// Whether the present outage has been reported.
    is_down: AtomicBool,
}

impl S3Transport {
    pub(super) fn new(origin: String, console: Console, bar: ProgressBar) -> Result<Self, String> {
        let mut authorities = Credentials::default();
        if let Some(file) = variable("AWS_CA_BUNDLE") {
            authorities =
                authorities.watched_ca_file(file).map_err(|it| format!("AWS_CA_BUNDLE: {it}"))?;
        }
        let connector = Connector::with_timeouts(authorities, CONNECT_TIMEOUT, SILENCE_MAX);
        let pool = connector.into_pool(SILENCE_MAX);
        Ok(S3Transport {
            pool,
            origin,
            console,
            bar,
            has_answered: AtomicBool::new(false),
            is_down: AtomicBool::new(false),
        })
    }

    /// Sends an idempotent request. Returns the first response that is not a passing failure.
    #[allow(clippy::disallowed_methods, reason = "the caller is a thread that may block")]
    pub(super) fn send(
        &self,
        sign: &dyn Fn(Option<&rusty_s3::Credentials>) -> S3Request,
    ) -> Result<S3Response, FileFault> {
        let mut failed_at = None;
        let mut pause = PAUSE_MAX / 16;
        loop {
            let request = sign(Some(&credentials().map_err(FileFault::Io)?));
            let request = request.map_err(|error| FileFault::Io(error.to_string()))?;
            let (cause, wait) = match self.attempt(request) {
                Ok(response) => {
                    self.has_answered.store(true, Relaxed);
                    if !matches!(response.status, 408 | 429 | 500 | 502..)
                        && !PASSING.contains(&response.code())
                    {
                        if self.is_down.swap(false, Relaxed) {
                            self.note(&format!("{} answers again", self.origin));
                        }
                        return Ok(response);
                    }
                    (response.describe(), retry_after(&response.headers, WallClock::system().now()))
                }
                Err(FileFault::Unreachable(cause)) => (cause, None),
                Err(fault) => return Err(fault),
            };
            let cause = format!("{} is not available: {cause}", self.origin);
            let patience = if self.has_answered.load(Relaxed) { PATIENCE } else { FIRST_PATIENCE };
            if *failed_at.get_or_insert_with(now) + patience < now() {
                return Err(FileFault::Unreachable(cause));
            } else if pause >= PAUSE_MAX / 4 && !self.is_down.swap(true, Relaxed) {
                self.note(&format!("{cause}; still trying"));
            }
            let backoff = pause.mul_f64(rand::random_range(0.5..1.0));
            std::thread::sleep(wait.unwrap_or_default().clamp(backoff, PATIENCE));
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    fn attempt(&self, request: Request<Bytes>) -> Result<S3Response, FileFault> {
        let pool = self.pool.clone();
        let (done, result) = mpsc::sync_channel(1);
        EVENT_LOOP.spawn(async move { done.send(exchange(pool, request).await).is_ok() });
        result.recv().expect("the event loop never ends").map_err(|error| {
            let first: &(dyn Error + 'static) = error.as_ref();
            let root =
                std::iter::successors(Some(first), |it| (*it).source()).last().unwrap_or(first);
            if !root.is::<TlsRejection>() {
                return FileFault::Unreachable(root.to_string());
            }
            let advice = "Check AWS_ENDPOINT_URL, or name the authority's file in AWS_CA_BUNDLE";
            FileFault::Io(format!("{}: {root}. {advice}", self.origin))
        })
    }

    /// Passes a success on, and explains a refusal of the `action`.
    pub(super) fn accept(
        &self,
        action: &str,
        response: S3Response,
    ) -> Result<S3Response, FileFault> {
        let status = response.status;
        let code = response.code();
        if let (200..300, "") = (status, code) {
            return Ok(response);
        }
        let cause = response.describe();
        let advice = response.advice();
        let text = format!("{} refuses to {action}: {cause}. {advice}", self.origin);
        if (status == 401 || BAD_KEY.contains(&code)) && has_fixed_credentials() {
            return Err(FileFault::Credentials(text));
        }
        Err(FileFault::Io(text))
    }

    /// Describes a success that lacks what S3 promises.
    pub(super) fn not_s3(&self, cause: impl std::fmt::Display) -> FileFault {
        let origin = &self.origin;
        let cause = escape_controls(&cause.to_string());
        FileFault::Io(format!(
            "{origin} does not answer like S3 ({cause:.200}): check AWS_ENDPOINT_URL"
        ))
    }

    fn note(&self, text: &str) {
        self.bar.suspend(|| self.console.message(&format!("note: {text}")));
    }
}

type AttemptError = Box<dyn Error + Send + Sync>;

async fn exchange(pool: Pool, request: Request<Bytes>) -> Result<S3Response, AttemptError> {
    let sending = Duration::from_secs((request.body().len() / BYTES_PER_SECOND_MIN) as u64);
    let silent = |_| "no response in time";
    let sent = timeout(SILENCE_MAX + sending, pool.request(request.map(Full::new))).await;
    let (head, frames) = sent.map_err(silent)??.into_parts();
    let mut frames = Limited::new(frames, RESPONSE_BYTES_MAX).boxed();
    let mut body = Vec::new();
    while let Some(frame) = timeout(SILENCE_MAX, frames.frame()).await.map_err(silent)? {
        body.extend_from_slice(&frame?.into_data().unwrap_or_default());
    }
    Ok(S3Response { status: head.status.as_u16(), headers: head.headers, body: body.into() })
}
