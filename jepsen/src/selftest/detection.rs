//! Tests workload detection against a node with scripted responses.

use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::client::Timeouts;
use crate::recorder::Recorder;
use crate::rng::Rng;
use crate::roster::Roster;
use crate::run;
use crate::worker::{Context, Unsettled, Worker};
use crate::workload::Workload;

/// Serves these statuses in order, one per connection.
async fn answer(listener: TcpListener, statuses: Vec<u16>) {
    for status in statuses {
        let (mut stream, _) = listener.accept().await.expect("somebody asks");
        let mut request = Vec::new();
        // The JSON body ends the request.
        while !request.ends_with(b"}") {
            let count = stream.read_buf(&mut request).await.expect("it asks");
            assert!(count > 0, "it asks to the end");
        }
        let body = r#"{"number": 1}"#;
        let head = format!("HTTP/1.1 {status} X\r\nConnection: close\r\n");
        let text = format!("{head}Content-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(text.as_bytes()).await.expect("it listens");
    }
}

/// Runs the detection against these statuses.
async fn made_of(statuses: &[u16]) -> Result<Option<String>, String> {
    let dir = tempfile::tempdir().expect("a directory");
    let recorder = Recorder::create(&dir.path().join("history.jsonl")).expect("a file");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let roster = Roster::default();
    roster.register(1, listener.local_addr().expect("bound"));
    roster.add_member(1);
    let context = Context {
        roster,
        recorder: Arc::new(recorder),
        unsettled: Arc::new(Unsettled::default()),
        processes: Worker::processes(1),
    };
    let mut worker = Worker::new(&context, 0, Rng::new(7, "offers"), Timeouts::of_ms(5_000));
    let node = tokio::spawn(answer(listener, statuses.to_vec()));
    let input = Workload::Buckets.definition("offered".to_owned(), 0);
    let reason = run::unsupported_reason(&mut worker, &input).await;
    node.await.expect("everything was asked for");
    reason
}

#[tokio::test]
async fn workload_is_left_out_only_when_this_version_has_no_such_items() {
    assert_eq!(made_of(&[503, 500, 409, 201]).await, Ok(None), "it took a moment");
    assert_eq!(made_of(&[503, 501]).await, Ok(Some("status 501".to_owned())));
    assert_eq!(made_of(&[404]).await, Ok(Some("status 404".to_owned())));
}
