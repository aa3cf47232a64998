//! The event feed of real nodes. The slow cases are in `drills/events.rs`.

use std::io::{BufRead, BufReader, Lines, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::time::Duration;

use serde_json::{Value, json};

use crate::access::{OPERATOR, batch, call, everywhere, id_of, place, run, secured, shop};
use crate::harness::{Fleet, Plan, SOON, command, pass, verb_path, wait_for};

/// A connection that receives server-sent events.
struct EventStream(Lines<BufReader<TcpStream>>);

impl EventStream {
    fn open(fleet: &Fleet, query: &str, header: &str) -> EventStream {
        let mut socket = TcpStream::connect(fleet.http(1)).expect("connected");
        socket.set_read_timeout(Some(SOON)).expect("a timeout");
        let head = format!("Host: localhost\r\nAccept: text/event-stream\r\n{header}");
        write!(socket, "GET /v1/events?{query} HTTP/1.1\r\n{head}\r\n\r\n").expect("sent");
        let mut stream = EventStream(BufReader::new(socket).lines());
        assert_eq!(stream.field("content-type"), "text/event-stream");
        stream
    }

    /// Returns the next value of a field. Keep-alives are bounded, so that a test cannot hang.
    fn field(&mut self, name: &str) -> String {
        let mut lines = self.0.by_ref().take(100).map(|line| line.expect("a line"));
        let value = |line: String| Some(line.strip_prefix(name)?.strip_prefix(": ")?.to_owned());
        lines.find_map(value).unwrap_or_else(|| panic!("no {name}"))
    }

    fn data(&mut self) -> Value {
        serde_json::from_str(&self.field("data")).expect("JSON")
    }
}

async fn page(fleet: &Fleet, token: &str, query: &str) -> (Vec<Value>, String) {
    let page = call(token, &format!("GET /v1/events?{query}")).gets(200, fleet, 1).await;
    (page.body["events"].as_array().expect("events").clone(), page.text_of("next").to_owned())
}

fn types(events: &[Value]) -> String {
    events.iter().filter_map(|event| event["type"].as_str()).collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn life_of_a_hold_is_read_by_pages_filters_and_waits() {
    let fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    fleet.put_item("ticket", &json!({"total": 10})).await;
    let body = json!({"quantity": 2, "buyer": "Zoë \"z\"", "reference": "cart", "ttl_ms": 90_000});
    let placed = fleet.place(1, "ticket", "the-secret-key", &body).await;
    let mut answers = vec![placed.body.clone()];
    for (action, body) in [
        ("extend", json!({})),
        ("confirm", json!({"reference": "paid"})),
        ("return", json!({"quantity": 1})),
    ] {
        let path = verb_path(placed.text_of("id"), action);
        answers.push(fleet.insist(1, &path, action, &body).await.body);
        fleet.insist(1, &path, action, &body).await;
    }
    let (holds, end) = page(&fleet, "", "type=hold").await;
    assert_eq!(types(&holds), "hold.placed hold.extended hold.confirmed hold.returned");
    for (event, mut answer) in holds.iter().zip(answers) {
        answer["step"] = 0.into();
        if event["type"] == "hold.returned" {
            answer["returned"] = 1.into();
            (answer["after_shipment"], answer["restock"]) = (false.into(), true.into());
        }
        assert_eq!((&event["data"], &event["subject"]), (&answer, &json!("ticket")));
    }
    let brief = json!({"quantity": 1, "ttl_ms": 200});
    fleet.place(1, "ticket", "brief", &brief).await;
    let waited = page(&fleet, "", &format!("after={end}&type=hold.expired&wait_ms=30000")).await;
    assert_eq!(types(&waited.0), "hold.expired");
    assert!(call("", "DELETE /v1/items/ticket?erase_sales=true").to(&fleet, 1).await.status < 300);
    assert_eq!(types(&page(&fleet, "", "type=item").await.0), "item.changed item.deleted");
    assert_eq!(types(&page(&fleet, "", "item=other").await.0), "");
    assert_eq!(types(&page(&fleet, "", "after=now").await.0), "");

    let mut query = "limit=1".to_owned();
    for event in page(&fleet, "", "").await.0 {
        let (one, next) = page(&fleet, "", &query).await;
        assert_eq!(one, [event]);
        query = format!("limit=1&after={next}");
    }
    fleet.put_units("c%2B%2B", 1).await;
    assert_eq!(types(&page(&fleet, "", "item=c++&type=item").await.0), "item.changed");
    for bad in ["after=", "after=c1.x", "type=sold", "limit=0", "wait_ms=30001", "cursor=1"] {
        call("", &format!("GET /v1/events?{bad}")).gets(400, &fleet, 1).await;
    }
    let foreign = call("", &format!("GET /v1/events?after={end}.0")).gets(410, &fleet, 1).await;
    assert_eq!((foreign.slug(), foreign.text_of("reason")), ("cursor-expired", "other-cluster"));
    assert!(run(&fleet, "events --type hold.confirmed").stdout.contains("sold=2 buyer=Zoë"));
}

#[tokio::test]
async fn cart_is_placed_once_it_has_its_lines_and_each_return_says_its_units() {
    let fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("ticket", 10).await;
    fleet.put_units("parking", 10).await;
    let body =
        json!({"quantity": 1, "buyer": "ann", "lines": [{"item": "parking", "quantity": 5}]});
    let cart = fleet.place(1, "ticket", "k", &body).await;
    let (events, _) = page(&fleet, "", "type=hold").await;
    assert_eq!(types(&events), "hold.gathering hold.placed hold.placed");
    let mut line = cart.body["lines"][0].clone();
    line["step"] = events[2]["data"]["step"].clone();
    line["expires_in_ms"] = events[2]["data"]["expires_in_ms"].clone();
    assert_eq!((&events[2]["data"], &events[1]["data"]["id"]), (&line, &cart.body["id"]));

    let path = |hold: &Value, action| format!("/v1/holds/{}/{action}", hold["id"]).replace('"', "");
    fleet.insist(1, &path(&cart.body, "confirm"), "pay", &json!({})).await;
    for (key, body) in
        [("a", json!({"quantity": 2})), ("a", json!({"quantity": 2})), ("b", json!({}))]
    {
        assert_eq!(fleet.insist(1, &path(&line, "return"), key, &body).await.status, 200);
    }
    fleet.insist(1, &path(&cart.body, "return"), "c", &json!({})).await;
    let (events, _) = page(&fleet, "", "type=hold.returned").await;
    let units = |event: &Value| json!([event["subject"], event["data"]["returned"]]);
    let units: Value = events.iter().map(units).collect();
    assert_eq!(units, json!([["parking", 2], ["parking", 3], ["ticket", 1]]));
}

#[tokio::test]
async fn stream_resumes_inside_an_entry_and_ends_when_its_node_stops() {
    let plan = Plan::new(1, 1).set("events.readers_max", 2).set("http.idle_timeout_ms", 1_000);
    let mut fleet = Fleet::start(plan).await;
    fleet.put_units("ticket", 10).await;
    batch("", "ann", "k", 2).gets(200, &fleet, 1).await;
    let mut first = EventStream::open(&fleet, "type=hold", "Last-Event-ID:");
    let (id, _, second) = (first.field("id"), first.data(), first.data());
    let mut resumed =
        EventStream::open(&fleet, "type=hold&after=now", &format!("Last-Event-ID: {id}"));
    assert_eq!(resumed.data(), second);
    let refused = fleet.caller(1).get("/v1/events").await.expect("a response");
    assert_eq!((refused.status, refused.text_of("reason")), (503, "readers"));
    let mut deferred = EventStream::open(&fleet, "after=now", "Last-Event-ID:");
    assert_eq!([deferred.field("retry"), deferred.field("event")], ["1000", "position"]);
    assert_eq!(deferred.data()["reason"], "readers");
    pass(Duration::from_millis(1_500)).await;
    place("", "bob", "later").gets(201, &fleet, 1).await;
    assert_eq!(resumed.data()["data"]["buyer"], "bob", "a stream is not an idle connection");
    drop(first);
    page(&fleet, "", "after=now").await;
    fleet.terminate(1);
    assert_eq!(resumed.data()["type"], "/problems/not-serving");
    assert!(fleet.wait_exit(1, SOON).await.success());
    assert!(!fleet.stderr_of(1).contains("did not end in time"));
}

#[tokio::test]
async fn tenant_reads_only_its_own_events_and_only_while_it_may() {
    let fleet = secured(Plan::new(1, 1)).await;
    let (own, other) = (shop(&fleet, "own", 5).await, shop(&fleet, "other", 5).await);
    let mut stream =
        EventStream::open(&fleet, "type=hold", &format!("Authorization: Bearer {own}"));
    place(&other, "stranger", "k").gets(201, &fleet, 1).await;
    place(&own, "ann", "k").gets(201, &fleet, 1).await;
    assert_eq!(stream.data()["data"]["buyer"], "ann");
    let (all, _) = page(&fleet, &own, "").await;
    assert_eq!(types(&all), "stock.changed item.changed hold.placed stock.changed");
    call(OPERATOR, &format!("DELETE /admin/v1/tokens/{}", id_of(&own))).gets(200, &fleet, 1).await;
    place(OPERATOR, "bob", "k").header("Holdfast-Tenant", "own").gets(201, &fleet, 1).await;
    assert_eq!(stream.data()["reason"], "revoked");
    everywhere(&fleet, "PUT /admin/v1/tenants/other", json!({"hide_positions": true})).await;
    for line in ["GET /v1/events", "GET /v1/items/ticket/movements"] {
        assert_eq!(call(&other, line).gets(403, &fleet, 1).await.text_of("reason"), "positions");
    }
}

#[tokio::test]
async fn command_follows_through_a_restart_and_ends_with_its_pipe() {
    let mut fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("ticket", 10).await;
    let arguments = ["events", "--follow", "--json", "--type", "hold", "--url", &fleet.url(1)];
    let mut follower = tokio::process::Command::from(command(&arguments));
    let mut follower = follower.stdout(Stdio::piped()).kill_on_drop(true).spawn().expect("runs");
    let output = tokio::io::BufReader::new(follower.stdout.take().expect("a pipe"));
    let mut lines = tokio::io::AsyncBufReadExt::lines(output);
    for buyer in ["ann", "bob"] {
        place("", buyer, "k").gets(201, &fleet, 1).await;
        let line = tokio::time::timeout(SOON, lines.next_line()).await.expect("in time");
        assert!(line.expect("text").expect("a line").contains(&format!("\"buyer\":\"{buyer}\"")));
        fleet.kill(1);
        fleet.start_node(1);
        fleet.wait_ready().await;
    }
    drop(lines);
    place("", "cy", "k").gets(201, &fleet, 1).await;
    let ended = async || follower.try_wait().expect("a child").ok_or_else(String::new);
    assert!(wait_for("the command ends", SOON, ended).await.success());
}

/// The poller sends nothing while the node is replaced.
#[tokio::test]
async fn idle_poller_that_has_missed_nothing_outlasts_the_only_node() {
    let mut fleet = Fleet::start(Plan::new(1, 1).spares(1)).await;
    let (_, behind) = page(&fleet, "", "after=now").await;
    fleet.put_units("ticket", 10).await;
    let (_, caught_up) = page(&fleet, "", "after=now").await;
    // Each round writes an entry without events. The second purges the log up to the first.
    for holds in [1, 2] {
        let limit = call("", "PUT /admin/v1/tenants/shop").json(json!({"holds": holds}));
        limit.gets(200, &fleet, 1).await;
        call("", "POST /admin/v1/shards/0/checkpoint").gets(200, &fleet, 1).await;
    }
    let (operation, token) = fleet.begin("POST", "/admin/v1/nodes/1/replace").await;
    fleet.join(2, 1, &token.expect("a token")).await;
    fleet.done(operation).await;
    fleet.kill_all(&[1, 2]);
    fleet.start_node(2);
    fleet.wait_ready().await;
    fleet.place(2, "ticket", "k", &json!({"quantity": 1})).await;
    let poll = async |after| call("", &format!("GET /v1/events?after={after}")).to(&fleet, 2).await;
    let answers = [poll(behind).await, poll(caught_up).await];
    for page in answers.iter().filter(|it| it.status == 200) {
        assert_eq!(page.body["events"][0]["type"], "hold.placed");
    }
    assert_eq!(answers.map(|answer| answer.status), [410, 200]);
}
