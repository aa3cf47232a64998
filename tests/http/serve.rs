//! The server on real sockets: slow, silent, greedy and ambiguous clients, and its stop. Every wait
//! is for an event (bytes, an end of file, an end of the server) with a generous bound.
//!
//! Covers these faults of other systems:
//! - Slow and silent clients (tokio-rs/axum #2741).
//! - Bodies above their limit (tokio-rs/axum #1703).
//! - An ambiguous message length (sozu-proxy/sozu #726).
//! - A stop does not wait for ever (tokio-rs/axum #3478).

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::backend::LedgerBackend;
use holdfast_server::http::{
    Connections, HttpState, Limits, bind, empty_handler_router, listen, router, serve,
};
use tokio::sync::oneshot;

/// The deadline of every wait in these tests.
const PATIENCE: Duration = Duration::from_secs(20);

struct Server {
    backend: std::sync::Arc<LedgerBackend>,
    address: SocketAddr,
    connections: Connections,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

fn open() -> std::io::Result<TcpListener> {
    listen(bind("127.0.0.1:0".parse().expect("an address"))?)
}

impl Server {
    fn start(limits: Limits) -> Server {
        let backend = LedgerBackend::new();
        let http_state = HttpState::of_node(backend.clone(), limits.clone());
        let connections = http_state.connections();
        let listener = open().expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let (stop, stopped) = oneshot::channel::<()>();
        let of_thread = connections.clone();
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("a runtime");
            let stopped = async {
                let _ = stopped.await;
            };
            let router = router(&http_state);
            runtime
                .block_on(serve(listener, router, limits, of_thread, stopped))
                .expect("it serves until it is stopped");
        });
        let server =
            Server { backend, address, connections, stop: Some(stop), thread: Some(thread) };
        let mut client = server.connect();
        let made = client.ask(&put("shirt", r#"{"total":10}"#));
        assert!(made.starts_with("HTTP/1.1 201"), "{made}");
        server
    }

    fn connect(&self) -> Client {
        let stream = TcpStream::connect(self.address).expect("it listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("a socket option");
        Client { stream }
    }

    fn stop(&mut self) {
        drop(self.stop.take());
    }

    fn join(&mut self) {
        self.thread.take().expect("joined once").join().expect("the server thread ends well");
    }

    /// Waits until `wanted` connections are open.
    fn until_open(&self, wanted: usize) {
        let began = Instant::now();
        while self.connections.open() != wanted {
            assert!(began.elapsed() < PATIENCE, "{} are open", self.connections.open());
            std::thread::yield_now();
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

struct Client {
    stream: TcpStream,
}

impl Client {
    fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).expect("the server reads");
    }

    /// Reads one response with a `Content-Length`.
    fn read(&mut self) -> String {
        let mut bytes = Vec::new();
        loop {
            let mut headers = [httparse::EMPTY_HEADER; 100];
            let mut head = httparse::Response::new(&mut headers);
            if let httparse::Status::Complete(end) = head.parse(&bytes).expect("a valid head") {
                let length =
                    head.headers.iter().find(|it| it.name.eq_ignore_ascii_case("content-length"));
                let length =
                    length.map_or(Ok(0), |it| String::from_utf8_lossy(it.value).parse::<usize>());
                if bytes.len() >= end + length.expect("a length") {
                    return String::from_utf8_lossy(&bytes).into_owned();
                }
            }
            let mut chunk = [0; 4_096];
            let n = match self.stream.read(&mut chunk) {
                Err(e) if e.kind() == ErrorKind::Interrupted => continue,
                read => read.expect("an answer comes"),
            };
            assert!(n > 0, "closed before its answer: {}", String::from_utf8_lossy(&bytes));
            bytes.extend_from_slice(&chunk[..n]);
        }
    }

    fn ask(&mut self, request: &str) -> String {
        self.send(request.as_bytes());
        self.read()
    }

    /// Reads until the server closes.
    fn rest(&mut self) -> String {
        let mut bytes = Vec::new();
        if let Err(e) = self.stream.read_to_end(&mut bytes) {
            assert_eq!(e.kind(), ErrorKind::ConnectionReset, "{e} instead of a close");
        }
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

fn put(item: &str, body: &str) -> String {
    with_body("PUT", &format!("/v1/items/{item}"), "", body)
}

fn place(key: &str) -> String {
    let key = format!("idempotency-key: {key}\r\n");
    with_body("POST", "/v1/items/shirt/holds", &key, r#"{"quantity":1}"#)
}

fn with_body(method: &str, path: &str, headers: &str, body: &str) -> String {
    format!(
        "{method} {path} HTTP/1.1\r\nhost: h\r\ncontent-type: application/json\r\n\
         {headers}content-length: {}\r\n\r\n{body}",
        body.len()
    )
}

const GET: &str = "GET /v1/items/shirt HTTP/1.1\r\nhost: h\r\n\r\n";

/// Returns limits that a test can wait for, and that a prompt client meets on a busy machine.
fn quick() -> Limits {
    Limits {
        header_timeout: Duration::from_secs(2),
        body_timeout: Duration::from_secs(2),
        idle_timeout: Duration::from_secs(4),
        write_timeout: Duration::from_millis(150),
        drain_max: Duration::from_millis(300),
        ..Limits::default()
    }
}

/// Covers tokio-rs/axum #2741.
#[test]
fn slow_and_silent_clients_are_closed_and_others_go_on() {
    let server = Server::start(quick());
    let mut silent: Vec<Client> = (0..50).map(|_| server.connect()).collect();
    let mut half: Vec<Client> = (0..50).map(|_| server.connect()).collect();
    for client in &mut half {
        client.send(b"GET /v1/items/shirt HTTP/1.1\r\nhos");
    }
    let mut body: Vec<Client> = (0..50).map(|_| server.connect()).collect();
    for client in &mut body {
        client.send(&place("slow").as_bytes()[..place("slow").len() - 3]);
    }
    let began = Instant::now();
    assert!(server.connect().ask(GET).starts_with("HTTP/1.1 200"));
    assert!(began.elapsed() < Duration::from_secs(5), "others are served");
    for client in silent.iter_mut().chain(&mut half) {
        assert_eq!(client.rest(), "");
    }
    for client in &mut body {
        let answer = client.rest();
        assert!(answer.starts_with("HTTP/1.1 408"), "{answer}");
    }
    assert!(server.connect().ask(GET).starts_with("HTTP/1.1 200"));
    server.until_open(0);
}

/// Covers tokio-rs/axum #2741.
#[test]
fn a_client_that_dribbles_its_head_is_closed_in_bounded_time() {
    let server = Server::start(quick());
    let mut client = server.connect();
    client.stream.set_read_timeout(Some(Duration::from_millis(10))).expect("a socket option");
    let began = Instant::now();
    let head = format!("GET /v1/items/shirt HTTP/1.1\r\nx: {}", "y".repeat(5_000));
    let mut closed = false;
    for byte in head.bytes() {
        let mut none = [0; 16];
        let sent = client.stream.write_all(&[byte]);
        closed = sent.is_err()
            || !client.stream.read(&mut none).is_err_and(|e| e.kind() == ErrorKind::WouldBlock);
        if closed {
            break;
        }
    }
    assert!(closed, "the server gave up first");
    assert!(began.elapsed() < Duration::from_secs(10), "{:?}", began.elapsed());
}

#[test]
fn an_idle_connection_lives_longer_than_a_slow_head_and_is_closed_in_the_end() {
    let server = Server::start(quick());
    let mut client = server.connect();
    let began = Instant::now();
    assert!(client.ask(GET).starts_with("HTTP/1.1 200"));
    assert_eq!(client.rest(), "");
    assert!(began.elapsed() >= Duration::from_secs(3), "{:?}", began.elapsed());
}

#[test]
fn a_client_that_does_not_read_its_answers_is_closed() {
    let ages = Duration::from_secs(600);
    let limits = Limits { idle_timeout: ages, header_timeout: ages, ..quick() };
    let server = Server::start(limits);
    let mut greedy = server.connect();
    greedy.stream.set_write_timeout(Some(PATIENCE)).expect("a socket option");
    server.until_open(1);
    let ask = "GET /openapi.json HTTP/1.1\r\nhost: h\r\n\r\n".repeat(100);
    for _ in 0..50 {
        if greedy.stream.write_all(ask.as_bytes()).is_err() {
            break;
        }
    }
    server.until_open(0);
}

/// Covers sozu-proxy/sozu #726.
#[test]
fn a_message_whose_length_is_ambiguous_is_400_and_the_inner_request_never_runs() {
    let server = Server::start(Limits::default());
    let inner = place("smuggled");
    let head = "POST /v1/items/shirt/holds HTTP/1.1\r\nhost: h\r\n\
                content-type: application/json\r\nidempotency-key: outer\r\n";
    let chunks = format!("{:x}\r\n{}\r\n0\r\n\r\n", 14, r#"{"quantity":1}"#);
    let before = server.backend.entries();
    for lengths in [
        "content-length: 6\r\ntransfer-encoding: chunked\r\n",
        "transfer-encoding: chunked\r\nContent-Length: 6\r\n",
        "Transfer-Encoding: chunked\r\ncontent-length: 0\r\n",
        "transfer-encoding: chunked\r\ncontent-length: 9999\r\n",
        "transfer-encoding: identity\r\n",
        "transfer-encoding: chunked, identity\r\n",
        "content-length: 14\r\ncontent-length: 15\r\n",
        "content-length: +14\r\n",
        "content-length: 14,14\r\n",
        "content-length: -1\r\n",
        "content-length: 0x0e\r\n",
        "content-length: 99999999999999999999\r\n",
    ] {
        let mut client = server.connect();
        client.send(format!("{head}{lengths}\r\n{chunks}{inner}").as_bytes());
        let answer = client.rest();
        assert!(answer.starts_with("HTTP/1.1 400"), "{lengths}{answer}");
        assert_eq!(answer.matches("HTTP/1.1").count(), 1, "{lengths}{answer}");
    }
    for size in ["0xe", "0000000000000000e", "-e", "zz", ""] {
        let mut client = server.connect();
        let message = format!("{head}transfer-encoding: chunked\r\n\r\n{size}\r\n");
        client.send(format!("{message}{}\r\n0\r\n\r\n{inner}", r#"{"quantity":1}"#).as_bytes());
        let answer = client.rest();
        let refused = answer.starts_with("HTTP/1.1 400") && answer.matches("HTTP/1.1").count() == 1;
        assert!(refused, "{size}: {answer}");
    }
    assert_eq!(server.backend.entries(), before, "nothing ran");
    // A plain chunked body is fine, also after one with a length on the same connection.
    let mut client = server.connect();
    assert!(client.ask(&place("first")).starts_with("HTTP/1.1 201"));
    let chunked = client.ask(&format!("{head}transfer-encoding: chunked\r\n\r\n{chunks}"));
    assert!(chunked.starts_with("HTTP/1.1 201"), "{chunked}");
}

#[test]
fn chunked_request_may_contain_the_text_content_length() {
    let server = Server::start(Limits::default());
    let mut client = server.connect();
    let body = r#"{"quantity":1,"reference":"content-length: 5"}"#;
    for key in ["content-length", "next"] {
        let answer = client.ask(&format!(
            "POST /v1/items/shirt/holds HTTP/1.1\r\nhost: h\r\ncontent-type: application/json\r\n\
             idempotency-key: {key}\r\nx-amz-decoded-content-length: 5\r\n\
             transfer-encoding: chunked\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n",
            body.len()
        ));
        assert!(answer.starts_with("HTTP/1.1 201"), "{answer}");
    }
}

#[test]
fn a_request_that_does_not_name_its_host_once_and_rightly_is_400_and_nothing_runs() {
    let server = Server::start(Limits::default());
    let before = server.backend.entries();
    let body = r#"{"quantity":1}"#;
    let tail = "content-type: application/json\r\nidempotency-key: k\r\ncontent-length: 14\r\n\r\n";
    for hosts in [
        "",
        "x-host: h\r\n",
        "host: a\r\nhost: b\r\n",
        "Host: a\r\nHOST: a\r\n",
        "host: a b\r\n",
        "host: user@a\r\n",
        "host: a/b\r\n",
        "host: http://a\r\n",
        "host: a, b\r\n",
        "host: \"a\"\r\n",
        "host: h\u{f6}st\r\n",
    ] {
        let mut client = server.connect();
        client.send(
            format!("POST /v1/items/shirt/holds HTTP/1.1\r\n{hosts}{tail}{body}{GET}").as_bytes(),
        );
        let answer = client.rest();
        assert!(answer.starts_with("HTTP/1.1 400"), "{hosts}{answer}");
        assert!(answer.contains("/problems/malformed") && answer.contains("Host"), "{answer}");
        assert_eq!(answer.matches("HTTP/1.1").count(), 1, "{hosts}{answer}");
    }
    assert_eq!(server.backend.entries(), before, "nothing ran");
    let mut client = server.connect();
    for host in ["", "h", "h:7101", "[::1]:7101", "127.0.0.1", "a-b.example", "a%20b"] {
        let answer = client.ask(&format!("GET /livez HTTP/1.1\r\nHost: {host}\r\n\r\n"));
        assert!(answer.starts_with("HTTP/1.1 200"), "{host}: {answer}");
    }
    // HTTP/1.0 does not require `Host`.
    let mut client = server.connect();
    client.send(b"GET /livez HTTP/1.0\r\n\r\n");
    let answer = client.rest();
    assert!(answer.starts_with("HTTP/1.0 200") || answer.starts_with("HTTP/1.1 200"), "{answer}");
}

/// RFC 9112 §2.2 lets a recipient accept a bare LF as a line ending. That must not hide a second
/// length or request from a proxy that accepts only CRLF.
#[test]
fn a_line_that_ends_in_lf_alone_is_read_and_hides_nothing() {
    let server = Server::start(Limits::default());
    let mut client = server.connect();
    for get in ["GET /livez HTTP/1.1\nhost: h\n\n", "GET /livez HTTP/1.1\nhost: h\r\n\r\n"] {
        let answer = client.ask(get);
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    }
    let before = server.backend.entries();
    let head = "POST /v1/items/shirt/holds HTTP/1.1\r\nhost: h\r\n\
                content-type: application/json\r\nidempotency-key: outer\r\n";
    let (inner, chunks) = (place("smuggled"), "e\r\n{\"quantity\":1}\r\n0\r\n\r\n");
    for hidden in [
        "x: y\ncontent-length: 6\ntransfer-encoding: chunked\r\n",
        "transfer-encoding: chunked\ncontent-length: 6\r\n",
        "content-length: 14\ncontent-length: 15\r\n",
        "x: y\nhost: other\r\ncontent-length: 14\r\n",
        // A bare CR ends no line.
        "x: y\rcontent-length: 14\r\n",
        "x: y\r\rhost: h\r\n",
    ] {
        let mut client = server.connect();
        client.send(format!("{head}{hidden}\r\n{chunks}{inner}").as_bytes());
        let answer = client.rest();
        assert!(answer.starts_with("HTTP/1.1 400"), "{hidden}{answer}");
        assert_eq!(answer.matches("HTTP/1.1").count(), 1, "{hidden}{answer}");
    }
    // In the body's framing every line ends in CRLF.
    let mut client = server.connect();
    let body = "e\n{\"quantity\":1}\n0\n\n";
    client.send(format!("{head}transfer-encoding: chunked\r\n\r\n{body}{inner}").as_bytes());
    let answer = client.rest();
    assert!(answer.starts_with("HTTP/1.1 400"), "{answer}");
    assert_eq!(answer.matches("HTTP/1.1").count(), 1, "{answer}");
    assert_eq!(server.backend.entries(), before, "nothing ran");
}

/// Covers tokio-rs/axum #1703.
#[test]
fn a_plain_client_reads_its_413_and_its_431() {
    let server = Server::start(Limits::default());
    for (excess, chunked) in [(1, false), (2 << 20, false), (2 << 20, true)] {
        let body = format!(r#"{{"quantity":1}}{}"#, " ".repeat((1 << 20) - 14 + excess));
        let request = if chunked {
            format!(
                "POST /v1/items/shirt/holds HTTP/1.1\r\nhost: h\r\n\
                 content-type: application/json\r\nidempotency-key: k\r\n\
                 transfer-encoding: chunked\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n",
                body.len()
            )
        } else {
            with_body("POST", "/v1/items/shirt/holds", "idempotency-key: k\r\n", &body)
        };
        let mut client = server.connect();
        client.send(request.as_bytes());
        let answer = client.rest();
        assert!(answer.starts_with("HTTP/1.1 413"), "{excess} {chunked} {answer}");
        assert!(answer.contains("too-large"));
    }
    let mut client = server.connect();
    let head = format!("GET / HTTP/1.1\r\nhost: h\r\nx: {}\r\n\r\n", "y".repeat(1 << 20));
    let _ = client.stream.write_all(head.as_bytes());
    let answer = client.rest();
    assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 431"), "{answer}");
}

/// Covers the errors that hyper raises before any handler runs.
#[test]
fn what_cannot_be_read_as_a_request_is_told_why_in_a_problem() {
    let server = Server::start(Limits::default());
    let lines: String = (0..200).map(|n| format!("x{n}: y\r\n")).collect();
    let long = "y".repeat(70_000);
    for (head, status, slug) in [
        (format!("GET / HTTP/1.1\r\nhost: h\r\nx: {long}\r\n\r\n"), 431, "head-too-large"),
        (format!("GET /{long} HTTP/1.1\r\nhost: h\r\n\r\n"), 431, "head-too-large"),
        (format!("GET / HTTP/1.1\r\nhost: h\r\n{lines}\r\n"), 431, "head-too-large"),
        ("nonsense\r\n\r\n".to_owned(), 400, "malformed"),
        ("GET / HTTP/1.1\r\nhost: h\r\na b: c\r\n\r\n".to_owned(), 400, "malformed"),
        ("GET / HTTP/9.9\r\nhost: h\r\n\r\n".to_owned(), 400, "malformed"),
    ] {
        let printed = &head[..head.len().min(40)];
        let mut client = server.connect();
        client.send(head.as_bytes());
        client.stream.shutdown(std::net::Shutdown::Write).expect("it is connected");
        let answer = client.rest();
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{printed}: {answer}");
        assert!(answer.contains("content-type: application/problem+json"), "{printed}: {answer}");
        let (_, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
        let problem: holdfast::api::Problem = serde_json::from_str(body).expect("a problem");
        assert_eq!((problem.status, problem.slug()), (status, slug), "{printed}");
    }
    server.until_open(0);
}

#[test]
fn connection_over_the_limit_gets_503_until_one_closes_unless_it_is_a_probe() {
    let server = Server::start(Limits { connections_max: 3, ..Limits::default() });
    server.until_open(0);
    let before = server.backend.entries();
    let held_back = server.backend.hold_back();
    let mut busy: Vec<Client> = (0..3).map(|_| server.connect()).collect();
    for (client, key) in busy.iter_mut().zip(["a", "b", "c"]) {
        client.send(place(key).as_bytes());
    }
    let began = Instant::now();
    while server.backend.entries() < before + 3 {
        assert!(began.elapsed() < PATIENCE, "the requests arrive");
        std::thread::yield_now();
    }
    let mut fourth = server.connect();
    let answer = fourth.read();
    assert!(
        answer.starts_with("HTTP/1.1 503") && answer.contains("/problems/overloaded"),
        "{answer}"
    );
    drop(fourth);
    assert_eq!(server.connections.refused(), 1);
    // A stall of this thread can make a request miss its short time, and it then gets the 503.
    let answers = |request: &[u8]| {
        let mut client = server.connect();
        client.send(request);
        client.rest()
    };
    let stream = b"GET /v1/events HTTP/1.1\r\nhost: h\r\naccept: text/event-stream\r\n\r\n";
    assert!((0..5).any(|_| answers(stream).is_empty()), "an EventSource would give up after a 503");
    let probe = b"GET /livez HTTP/1.1\r\nhost: h\r\n\r\n";
    assert!((0..5).any(|_| answers(probe).starts_with("HTTP/1.1 200")));
    drop(held_back);
    assert!(busy[2].read().starts_with("HTTP/1.1 201"));
    drop(busy.pop());
    server.until_open(2);
    assert!(server.connect().ask(GET).starts_with("HTTP/1.1 200"));
}

#[test]
fn a_client_that_disconnects_after_its_request_finds_its_hold_by_its_key() {
    let server = Server::start(Limits::default());
    let before = server.backend.entries();
    let held_back = server.backend.hold_back();
    let mut client = server.connect();
    client.send(place("gone").as_bytes());
    let began = Instant::now();
    while server.backend.entries() == before {
        assert!(began.elapsed() < PATIENCE, "the request arrives");
        std::thread::yield_now();
    }
    drop(client);
    drop(held_back);
    let answer = server.connect().ask(&place("gone"));
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    assert!(answer.contains("idempotent-replayed: true"), "{answer}");
    assert_eq!(server.backend.entries(), before + 2, "one hold, one replay");
}

/// How a client disconnects right after sending its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Leaving {
    Close,
    Reset,
    HalfClose,
}

/// A complete request is processed even if its client disconnects during forwarding. A client that
/// only half-closes still gets the response.
#[test]
fn a_request_sent_whole_is_done_however_its_client_goes_away() {
    let server = Server::start(Limits::default());
    let made = server.connect().ask(&put("scarf", r#"{"total":1000}"#));
    assert!(made.starts_with("HTTP/1.1 201"), "{made}");
    let place = |key: &str| place(key).replace("/shirt/", "/scarf/");
    for leaving in [Leaving::Close, Leaving::Reset, Leaving::HalfClose] {
        server.backend.take_up(false);
        let before = server.backend.arrived();
        let keys: Vec<String> = (0..100).map(|n| format!("{leaving:?}-{n}")).collect();
        let mut waiting = Vec::new();
        for key in &keys {
            let mut client = server.connect();
            client.send(place(key).as_bytes());
            match leaving {
                Leaving::Close => drop(client),
                Leaving::Reset => {
                    let socket = socket2::SockRef::from(&client.stream);
                    socket.set_linger(Some(Duration::ZERO)).expect("a socket option");
                    drop(client);
                }
                Leaving::HalfClose => {
                    client.stream.shutdown(std::net::Shutdown::Write).expect("it is connected");
                    waiting.push(client);
                }
            }
        }
        let began = Instant::now();
        while server.backend.arrived() < before + 100 {
            let arrived = server.backend.arrived() - before;
            assert!(began.elapsed() < PATIENCE, "{leaving:?}: {arrived} arrived");
            std::thread::yield_now();
        }
        // These round trips ensure that the server's single thread has seen the disconnects.
        for _ in 0..3 {
            assert!(
                server.connect().ask("GET /livez HTTP/1.1\r\nhost: h\r\n\r\n").contains("alive")
            );
        }
        server.backend.take_up(true);
        for client in &mut waiting {
            let answer = client.rest();
            assert!(answer.starts_with("HTTP/1.1 201"), "{answer}");
        }
        server.until_open(0);
        for key in &keys {
            let ask = format!("GET /v1/receipts/{key}?item=scarf HTTP/1.1\r\nhost: h\r\n\r\n");
            let answer = server.connect().ask(&ask);
            assert!(answer.contains(r#""state":"committed""#), "{key}: {answer}");
        }
    }
}

#[test]
fn a_body_cut_short_is_refused_and_nothing_of_it_is_done() {
    let server = Server::start(Limits::default());
    let before = server.backend.arrived();
    let whole = place("short");
    let chunked = whole.replace("content-length: 14", "transfer-encoding: chunked");
    let (head, body) = chunked.split_once("\r\n\r\n").expect("a head and a body");
    // The last chunk is missing, though the JSON in it is whole.
    let chunked = format!("{head}\r\n\r\ne\r\n{body}\r\n");
    for message in [&whole[..whole.len() - 1], &whole[..whole.len() - 14], &chunked] {
        let mut client = server.connect();
        client.send(message.as_bytes());
        client.stream.shutdown(std::net::Shutdown::Write).expect("it is connected");
        let answer = client.rest();
        assert!(answer.starts_with("HTTP/1.1 400"), "{message}: {answer}");
    }
    server.until_open(0);
    assert_eq!(server.backend.arrived(), before, "nothing was asked");
}

#[test]
fn work_whose_client_is_gone_keeps_its_place_among_the_connections() {
    let server = Server::start(Limits { connections_max: 2, ..Limits::default() });
    server.until_open(0);
    server.backend.take_up(false);
    let before = server.backend.arrived();
    for key in ["first", "second"] {
        let mut client = server.connect();
        client.send(place(key).as_bytes());
    }
    let began = Instant::now();
    while server.backend.arrived() < before + 2 {
        assert!(began.elapsed() < PATIENCE, "both arrive");
        std::thread::yield_now();
    }
    assert!(server.connect().read().starts_with("HTTP/1.1 503"), "two are under way");
    server.backend.take_up(true);
    server.until_open(0);
    assert!(server.connect().ask(GET).starts_with("HTTP/1.1 200"));
}

/// Covers tokio-rs/axum #3478.
#[test]
fn a_stop_answers_what_is_in_flight_and_waits_for_nobody_else() {
    let mut server = Server::start(Limits { drain_max: PATIENCE, ..Limits::default() });
    let mut half: Vec<Client> = (0..100).map(|_| server.connect()).collect();
    for client in &mut half {
        client.send(b"POST /v1/items/shirt/holds HTTP/1.1\r\nhost: h\r\ncontent-le");
    }
    let mut idle: Vec<Client> = (0..100).map(|_| server.connect()).collect();
    for client in &mut idle {
        assert!(client.ask(GET).starts_with("HTTP/1.1 200"));
    }
    let before = server.backend.entries();
    let held_back = server.backend.hold_back();
    let mut busy = server.connect();
    busy.send(place("busy").as_bytes());
    let began = Instant::now();
    while server.backend.entries() == before {
        assert!(began.elapsed() < PATIENCE, "the request arrives");
        std::thread::yield_now();
    }
    server.until_open(201);
    server.stop();
    for client in half.iter_mut().chain(&mut idle) {
        assert_eq!(client.rest(), "");
    }
    server.until_open(1);
    drop(held_back);
    let answer = busy.rest();
    assert!(answer.starts_with("HTTP/1.1 201"), "{answer}");
    server.join();
    assert!(TcpStream::connect(server.address).is_err(), "nobody listens any more");
}

/// Covers tokio-rs/axum #3478.
#[test]
fn a_stop_is_over_in_bounded_time_even_when_a_request_never_ends() {
    let mut server = Server::start(quick());
    let before = server.backend.entries();
    let _held_back = server.backend.hold_back();
    let mut busy = server.connect();
    busy.send(place("stuck").as_bytes());
    let began = Instant::now();
    while server.backend.entries() == before {
        assert!(began.elapsed() < PATIENCE, "the request arrives");
        std::thread::yield_now();
    }
    server.stop();
    server.join();
    assert_eq!(busy.rest(), "");
}

#[test]
fn threads_share_one_socket_and_the_empty_handler_has_a_router() {
    let first = open().expect("a free port");
    let address = first.local_addr().expect("it is bound");
    let second = bind(address).expect_err("two nodes on one port");
    assert_eq!(second.kind(), std::io::ErrorKind::AddrInUse);
    let clone = first.try_clone().expect("a descriptor");
    assert_eq!(clone.local_addr().expect("it is bound"), address);
    drop(clone);
    let (stop, stopped) = oneshot::channel::<()>();
    let thread = std::thread::spawn(move || {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let stopped = async {
            let _ = stopped.await;
        };
        let router = empty_handler_router();
        runtime.block_on(serve(first, router, Limits::default(), Connections::default(), stopped))
    });
    let stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a socket option");
    let mut client = Client { stream };
    let answer = client.ask(&place("k"));
    assert!(answer.starts_with("HTTP/1.1 200") && answer.contains("empty"), "{answer}");
    drop(stop);
    thread.join().expect("it ends").expect("it serves");
}
