//! The HTTP router on the test kit's node.
#![allow(dead_code, missing_docs, unreachable_pub)]

#[path = "../../kit/node.rs"]
mod node;

use std::sync::{Arc, LazyLock};

use axum::body::Body;
use axum::http::{HeaderMap, Request as HttpRequest, StatusCode};
use axum::{Router, http};
use holdfast_ledger::SchemaVersion;
use holdfast_server::http::{HttpState, Limits, router};
use http_body_util::BodyExt;
use tower::ServiceExt;

pub use self::node::*;

/// The text of `GET /problems/`. A thread fetches it, because callers are inside a runtime.
static PROBLEM_INDEX: LazyLock<String> = LazyLock::new(|| {
    let fetch = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let index = async { Shop::selling("shirt", 1).await.get("/problems/").await.text };
        runtime.expect("a runtime").block_on(index)
    };
    std::thread::spawn(fetch).join().expect("the index is served")
});

/// An HTTP router on a fresh backend.
pub struct Shop {
    pub backend: Arc<LedgerBackend>,
    pub router: Router,
}

/// A fully read response.
#[derive(Debug)]
pub struct Read {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub text: String,
}

impl Read {
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.text).unwrap_or_else(|e| panic!("{e}: {}", self.text))
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().expect("plain ASCII"))
    }

    /// The slug of a problem, after checking that the body agrees with the status.
    pub fn slug(&self) -> String {
        assert_eq!(self.header("content-type"), Some("application/problem+json"), "{self:?}");
        let problem: holdfast::api::Problem = serde_json::from_str(&self.text).expect("a problem");
        assert_eq!(problem.status, self.status.as_u16());
        let row = format!("\n{} /problems/{} ", problem.status, problem.slug());
        assert!(PROBLEM_INDEX.contains(&row), "not listed with this status: {problem:?}");
        assert!(problem.detail.len() > 10, "it says what to do next: {problem:?}");
        problem.slug().to_owned()
    }
}

impl Shop {
    pub fn new() -> Shop {
        Shop::with(Limits::default())
    }

    pub fn with(limits: Limits) -> Shop {
        let backend = LedgerBackend::new();
        let router = router(&HttpState::of_node(backend.clone(), limits));
        Shop { backend, router }
    }

    /// Opens with a schema version in which the regions of the only shard act like distant ones.
    pub fn with_distant_regions() -> Shop {
        let shop = Shop::new();
        shop.backend.write_as(SchemaVersion(10));
        shop
    }

    /// Opens with one item of `total` units.
    pub async fn selling(item: &str, total: u64) -> Shop {
        let shop = Shop::new();
        let made = shop.put(item, &format!("{{\"total\":{total}}}")).await;
        assert_eq!(made.status, StatusCode::CREATED, "{made:?}");
        shop
    }

    pub async fn send(&self, request: HttpRequest<Body>) -> Read {
        let response = self.router.clone().oneshot(request).await.expect("routers never fail");
        let (parts, body) = response.into_parts();
        let bytes = body.collect().await.expect("bodies are in memory").to_bytes();
        let text = String::from_utf8(bytes.to_vec()).expect("all bodies are UTF-8");
        Read { status: parts.status, headers: parts.headers, text }
    }

    pub async fn call(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Body>,
    ) -> Read {
        let mut request = HttpRequest::builder().method(method).uri(path);
        for (name, value) in headers {
            let value = http::HeaderValue::from_bytes(value.as_bytes()).expect("a header value");
            request = request.header(*name, value);
        }
        self.send(request.body(body.into()).expect("a request")).await
    }

    pub async fn get(&self, path: &str) -> Read {
        self.call("GET", path, &[], "").await
    }

    pub async fn put(&self, item: &str, body: &str) -> Read {
        let path = format!("/v1/items/{item}");
        self.call("PUT", &path, &[JSON], body.to_owned()).await
    }

    /// POSTs JSON with an idempotency key.
    pub async fn post(&self, path: &str, key: &str, body: &str) -> Read {
        self.call("POST", path, &[JSON, ("Idempotency-Key", key)], body.to_owned()).await
    }

    pub async fn place(&self, item: &str, key: &str, body: &str) -> Read {
        self.post(&format!("/v1/items/{item}/holds"), key, body).await
    }

    /// Places a hold that must be granted and returns its id.
    pub async fn placed(&self, item: &str, key: &str, body: &str) -> String {
        let read = self.place(item, key, body).await;
        assert_eq!(read.status, StatusCode::CREATED, "{read:?}");
        read.json()["id"].as_str().expect("a hold has an id").to_owned()
    }

    /// (available, held, sold) of an item, after checking its audit.
    pub async fn stock(&self, item: &str) -> (u64, u64, u64) {
        let audit = self.get(&format!("/v1/items/{item}/audit")).await;
        assert_eq!(audit.json()["conserved"], true, "{audit:?}");
        let stock = self.get(&format!("/v1/items/{item}/availability")).await.json();
        let of = |name: &str| stock[name].as_u64().expect("a number");
        (of("available"), of("held"), of("sold"))
    }
}

pub const JSON: (&str, &str) = ("Content-Type", "application/json");
