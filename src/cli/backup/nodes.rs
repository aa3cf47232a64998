//! Opens a backup's stream at one of the nodes, reads its frames, and reports stored files.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use holdfast_client::api::Timestamp;
use holdfast_client::{CallError, Client, Download, Problem};
use holdfast_ledger::{LogIndex, UnixMs};
use holdfast_server::backup::{BackupFrame, FrameDecoder};
use holdfast_server::http::Route;
use holdfast_server::routing::uuid_hex;
use holdfast_server::runtime::{now, timeout};
use http::Method;
use parking_lot::Mutex;
use serde_json::json;

use crate::output::escape_controls;
use crate::status::unknown_nodes::address_of;
use crate::{CliError, GlobalArgs, members};

/// The most bytes of a stream that wait in memory while the job is busy with a file.
const READ_AHEAD_BYTES_MAX: usize = 256 << 20;
/// A node sends a frame at least every two seconds.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// A node needs a second to find that a shard has no leader.
const ATTEMPT_MIN: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct StreamQuery {
    pub(super) cluster_id: Option<[u8; 16]>,
    pub(super) after: Option<Vec<LogIndex>>,
    pub(super) follows: bool,
}

/// The nodes of `--url`, and the other members that a following job has learned.
#[derive(Clone)]
pub(super) struct BackupNodes {
    global: GlobalArgs,
    members: Arc<Mutex<Vec<String>>>,
    /// The nodes whose streams have broken, the most recent last.
    avoided: Vec<String>,
}

pub(super) struct FrameStream {
    download: Download,
    decoder: FrameDecoder,
}

/// Returns whether a node has purged the log that a request continues.
pub(super) fn is_too_old(problem: &Problem) -> bool {
    problem.slug == "backup-gap" && problem.reason_code() == Some("too-old")
}

fn is_same_node(url: &str, other: &str) -> bool {
    address_of(url.trim()).eq_ignore_ascii_case(address_of(other))
}

impl BackupNodes {
    pub(super) fn new(global: GlobalArgs) -> Result<BackupNodes, CliError> {
        global.client()?;
        Ok(BackupNodes { global, members: Arc::default(), avoided: Vec::new() })
    }

    /// Follows the cluster's members from now on.
    pub(super) fn learn_members(&self) {
        let known = Arc::clone(&self.members);
        members::watch(&self.global, move |urls| *known.lock() = urls.to_vec());
    }

    /// Returns the nodes in the order in which they are tried.
    fn urls(&self) -> Vec<String> {
        let mut urls = [self.global.url.as_slice(), &self.members.lock()].concat();
        urls.sort_by_key(|url| self.avoided.iter().position(|node| is_same_node(url, node)));
        urls
    }

    pub(super) fn count(&self) -> usize {
        self.urls().len()
    }

    /// Tries the node of a stream last from now on.
    pub(super) fn avoid(&mut self, stream: &FrameStream) {
        let node = &stream.download.node;
        let urls = self.urls();
        self.avoided.retain(|it| it != node && urls.iter().any(|url| is_same_node(url, it)));
        self.avoided.push(node.clone());
    }

    /// Opens a stream. Prefers a node that reaches the leader of every shard.
    pub(super) async fn open(&self, query: &StreamQuery) -> Result<FrameStream, CliError> {
        let mut path = format!("{}?follow={}", Route::ReadBackup.path(), query.follows);
        path.extend(query.cluster_id.map(|id| format!("&cluster_id={}", uuid_hex(&id))));
        if let Some(after) = &query.after {
            let indexes: Vec<String> = after.iter().map(ToString::to_string).collect();
            path += &format!("&after={}", indexes.join(","));
        }
        let download = match self.download(&format!("{path}&current=true")).await {
            Err(CliError::Unavailable(_)) => self.download(&path).await?,
            download => download?,
        };
        Ok(FrameStream { download, decoder: FrameDecoder::default() })
    }

    async fn download(&self, path: &str) -> Result<Download, CliError> {
        let urls = self.urls();
        let least_ms = ATTEMPT_MIN.as_millis() as u64 * urls.len() as u64;
        let global = self.global.with_timeout_ms(least_ms.max(self.global.timeout_ms / 2));
        let mut refusal = None;
        // Another node may keep more of its log, or run a newer build.
        for first in 0..urls.len() {
            match global.client_for(&urls[first..])?.download(path).await {
                Err(CallError::Refused(problem)) if is_too_old(&problem) => {
                    refusal = Some(CliError::Refused(problem));
                }
                Err(CallError::Refused(problem)) if problem.slug == "not-found" => {
                    let cause = "the node runs a build without backups: upgrade it first";
                    refusal.get_or_insert(CliError::Unavailable(cause.to_owned()));
                }
                Err(CallError::Unavailable(_)) if refusal.is_some() => break,
                // An earlier node has accepted the token, so the remaining ones are empty.
                Err(CallError::Refused(problem))
                    if refusal.is_some() && problem.is_unknown_token() =>
                {
                    break;
                }
                result => return Ok(result?),
            }
        }
        Err(refusal.expect("there is at least one node"))
    }

    /// Tells every node the time that a stored file covers, and the pace of a following job.
    /// Returns whether any has noted it.
    pub(super) fn report(
        &self,
        cluster_id: [u8; 16],
        from: UnixMs,
        every: Option<Duration>,
    ) -> impl Future<Output = bool> + Send + use<> {
        let mut body = json!({"cluster_id": uuid_hex(&cluster_id), "from": Timestamp(from.0)});
        if let Some(every) = every {
            body["every_ms"] = json!(every.as_millis() as u64);
        }
        let client = |url: &String| self.global.client_for(std::slice::from_ref(url)).ok();
        let clients: Vec<Client> = self.urls().iter().filter_map(client).collect();
        async move {
            let path = Route::NoteBackup.path();
            let deadline = now() + ATTEMPT_MIN / 2;
            let body = &body;
            let tell = |client: Client| async move {
                client.send(Method::POST, path, Some(body), None, deadline).await.is_ok()
            };
            join_all(clients.into_iter().map(tell)).await.contains(&true)
        }
    }
}

impl FrameStream {
    /// Returns the next frame that has content, or the reason why the stream has broken off.
    pub(super) async fn next_frame(&mut self) -> Result<BackupFrame, String> {
        let cause = loop {
            match self.decoder.next_frame() {
                Ok(Some(BackupFrame::Idle)) => continue,
                Ok(Some(BackupFrame::Failure(reason))) => break reason,
                Ok(Some(frame)) => return Ok(frame),
                Ok(None) => {}
                Err(error) => break format!("the data at byte {} {error}", self.received_bytes()),
            }
            match timeout(SILENCE_MAX, self.download.next_piece()).await {
                Ok(Ok(Some(piece))) => self.decoder.push(&piece),
                Ok(Ok(None)) => break "the stream ended early".to_owned(),
                Ok(Err(error)) => break format!("the connection broke: {error}"),
                Err(_) => break format!("no data for {} s", SILENCE_MAX.as_secs()),
            }
        };
        let cause = escape_controls(cause.trim_end_matches('.'));
        Err(format!("{}: {cause}", self.download.node))
    }

    /// Receives the stream while `work` runs. A node drops a reader that pauses for a minute, and
    /// its log with it. After a large base, the job would then need another base, for ever.
    pub(super) async fn receive_during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let receive = async {
            let mut bytes = 0;
            while bytes < READ_AHEAD_BYTES_MAX
                && let Ok(Some(piece)) = self.download.next_piece().await
            {
                bytes += piece.len();
                self.decoder.push(&piece);
            }
            // `next_frame` reports a stream that has ended.
            std::future::pending().await
        };
        tokio::select! {
            biased;
            done = work => done,
            never = receive => never,
        }
    }

    /// Returns the size of all frames so far.
    pub(super) fn received_bytes(&self) -> u64 {
        self.decoder.offset()
    }
}

#[cfg(all(test, not(feature = "sim")))]
mod tests {
    use holdfast_client::ClientConfig;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// The work ends only when the node has written more than any socket holds.
    #[tokio::test]
    async fn busy_job_takes_the_stream_and_loses_no_frame() {
        const FRAMES: usize = 256;
        let frame = BackupFrame::Pages(vec![("key".into(), vec![7; 256 << 10].into())]);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let nodes = vec![format!("http://{}", listener.local_addr().unwrap())];
        let client = Client::new(ClientConfig::new(nodes)).unwrap();
        let answer = async {
            let (mut socket, _) = listener.accept().await.unwrap();
            assert!(socket.read(&mut [0; 1_024]).await.unwrap() > 0);
            socket.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            socket
        };
        let (mut socket, download) = tokio::join!(answer, Box::pin(client.download("/")));
        let mut stream = FrameStream { download: download.unwrap(), decoder: Default::default() };
        let bytes = frame.encode().unwrap().repeat(FRAMES);
        stream.receive_during(socket.write_all(&bytes)).await.unwrap();
        drop(socket);
        for _ in 0..FRAMES {
            assert!(matches!(stream.next_frame().await, Ok(BackupFrame::Pages(_))));
        }
        assert!(stream.next_frame().await.is_err_and(|it| it.ends_with("ended early")));
    }
}
