//! A response that is read piece by piece, because it may be large or endless.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::Method;
use http_body_util::BodyExt;
use parking_lot::Mutex;

use super::request::ClientRequest;
use super::transport::{chain, collect};
use super::{CallError, Client, Failure, Incoming, Outgoing, Tcp, Transport};
use crate::runtime::{Instant, timeout_at};

/// The body of a successful response.
#[derive(Debug)]
#[doc(hidden)]
pub struct Download {
    /// The base URL of the node that sends it.
    pub node: String,
    body: hyper::body::Incoming,
}

/// A transport that leaves the body of a successful response to `path` unread.
struct DownloadTransport {
    tcp: Tcp,
    path: String,
    started: Arc<Mutex<Option<Download>>>,
}

impl Client {
    /// Starts a GET over TCP. Nodes are tried as for any read, until one sends a successful head.
    ///
    /// # Errors
    ///
    /// As [`Client::get`].
    #[doc(hidden)]
    pub async fn download(&self, path: &str) -> Result<Download, CallError> {
        let config = self.shared.config.clone();
        let credentials = self.shared.credentials.clone();
        let tcp = Tcp::trusting(credentials.clone());
        let started = Arc::default();
        let transport =
            DownloadTransport { tcp, path: path.to_owned(), started: Arc::clone(&started) };
        let client = Client::build(Arc::new(transport), config, credentials)?;
        let request = ClientRequest::new(Method::GET, path, None, Bytes::new());
        client.retry(&request, client.deadline()).await.result?;
        let download = started.lock().take();
        download.ok_or_else(|| CallError::Invalid("the response has no body".to_owned()))
    }
}

impl Download {
    /// Returns the next piece, or `None` after the last.
    ///
    /// # Errors
    ///
    /// A description of the broken connection.
    pub async fn next_piece(&mut self) -> Result<Option<Bytes>, String> {
        let frame = self.body.frame().await.transpose().map_err(|error| chain(&error))?;
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }
}

impl Transport for DownloadTransport {
    fn send(
        &self,
        request: Outgoing,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Incoming, Failure>> {
        let tcp = self.tcp.clone();
        let started = Arc::clone(&self.started);
        let node = request.node.clone();
        let is_wanted = request.path == self.path;
        let exchange = async move {
            let response = tcp.start(request).await?;
            if !is_wanted || !response.status().is_success() {
                return collect(response).await;
            }
            let (head, body) = response.into_parts();
            *started.lock() = Some(Download { node, body });
            Ok(Incoming { status: head.status, headers: head.headers, body: Bytes::new() })
        };
        Box::pin(async move {
            let response = timeout_at(deadline, exchange).await;
            response.map_err(|elapsed| Failure::Unanswered(elapsed.to_string()))?
        })
    }
}
