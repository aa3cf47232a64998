//! No state between the writes of one command lets a buyer do what the command's start and end
//! both forbid.
//!
//! A first run of each case shows which attempts are refused both before and after it. Later runs
//! try those between the writes. `drills/between.rs` runs all cases, and also tries the attempts
//! between the entries of one request.

pub(crate) mod cases;
mod proxy;

use std::cell::Cell;
use std::process::{Child, Stdio};

use serde_json::{Value, json};

use self::cases::{AMPLE, Case, JOINT_COMMANDS, QUICK_CASES, READING_VERBS, all_cases, attempts};
use self::proxy::SteppingProxy;
use crate::access::{call, place_on};
use crate::harness::{Answer, Caller, Fleet, Plan, SOON, command, holdfast, wait_for};

/// A running command, killed on drop.
pub(crate) struct Running(Child);

impl Running {
    /// Waits for the command to succeed.
    pub(crate) async fn succeeds(&mut self, line: &str) {
        let ended = async || self.0.try_wait().expect("our child").ok_or("it runs".to_owned());
        if !wait_for(line, SOON * 2, ended).await.success() {
            let stderr = self.0.stderr.take().expect("a pipe");
            panic!("{line}: {:?}", std::io::read_to_string(stderr));
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // The command may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The facts from an undisturbed run of a case.
pub(crate) struct Baseline {
    /// The attempts that are refused both before and after the command.
    pub(crate) forbidden: Vec<Value>,
    result: Value,
    writes: usize,
}

/// Returns the rules in an item's JSON.
fn rules_of(item: &Value) -> Value {
    let rules = ["limit_per_buyer", "buyer_required", "hold", "sale", "draw", "waiting"];
    json!(rules.map(|rule| &item[rule]))
}

/// One node with three shards, on which each run of a case has an item of its own.
pub(crate) struct Counter {
    pub(crate) fleet: Fleet,
    serial: Cell<usize>,
}

impl Counter {
    pub(crate) async fn open() -> Counter {
        // Without a bound, a manual transfer is not refused beside a new item's distribution.
        let plan = Plan::new(1, 3).by_item().calm().set("stock.transit_percent_max", 100);
        Counter { fleet: Fleet::start(plan).await, serial: Cell::new(0) }
    }

    fn next(&self) -> usize {
        self.serial.replace(self.serial.get() + 1)
    }

    /// Starts a line of a [`Case`].
    pub(crate) fn start(&self, line: &str, item: &str, url: &str) -> Running {
        let line = line.replace("ITEM", item);
        let (line, content) = line.split_once(" < ").unwrap_or((&line, ""));
        let file = self.fleet.dir().join(format!("input-{}", self.next()));
        std::fs::write(&file, content).expect("a file of ours");
        let file = file.display().to_string();
        let args = line.split(' ').map(|word| if word == "FILE" { &*file } else { word });
        let args: Vec<_> = args.chain(["--url", url, "--timeout-ms", "30000"]).collect();
        let mut command = command(&args);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        Running(command.spawn().expect("the binary starts"))
    }

    /// Returns a new item in the state before the case's command.
    pub(crate) async fn prepare(&self, case: &Case) -> String {
        let item = format!("item{}", self.next());
        for line in case.before {
            self.start(line, &item, &self.fleet.url(1)).succeeds(line).await;
        }
        self.settled(&item).await;
        item
    }

    /// Waits until each region has its floor, and returns the total.
    async fn settled(&self, item: &str) -> u64 {
        wait_for("the floors", SOON, async || {
            let layout = self.fleet.read(1, &format!("/v1/items/{item}/layout")).await;
            let mut regions = layout.body["regions"].as_object().into_iter().flatten();
            if regions.any(|(_, it)| it["available"].as_u64() < it["floor"].as_u64()) {
                return Err(layout.text);
            }
            Ok(layout.body["total"].as_u64().unwrap_or(0))
        })
        .await
    }

    /// Sends an attempt with a new key. Three buyers take turns, to reach several buckets.
    async fn attempt(&self, caller: &mut Caller, item: &str, attempt: &Value) -> Answer {
        let (serial, mut body) = (self.next(), attempt.clone());
        if body.get("buyer").is_some() {
            body["buyer"] = json!(format!("b{}", serial % 3));
        }
        let place = place_on("", item);
        place.key(&serial.to_string()).json(body).on(caller).await
    }

    /// Returns the attempts that an item refuses. Releases the holds of the others.
    async fn refused(&self, item: &str) -> Vec<Value> {
        let is_ample = self.settled(item).await >= AMPLE;
        let (mut caller, mut refused) = (self.fleet.caller(1), Vec::new());
        for attempt in attempts() {
            let answer = wait_for("a decision", SOON, async || {
                let answer = self.attempt(&mut caller, item, &attempt).await;
                let is_on_its_way = is_ample && answer.slug() == "insufficient-stock";
                let is_undecided = answer.status >= 500 && answer.body["reason"] != "operator";
                if is_on_its_way || is_undecided { Err(answer.text) } else { Ok(answer) }
            })
            .await;
            if answer.status < 300 {
                let release = format!("POST /v1/holds/{}/release", answer.text_of("id"));
                call("", &release).key("r").gets(200, &self.fleet, 1).await;
            } else {
                refused.push(attempt);
            }
        }
        refused
    }

    async fn view_of(&self, item: &str) -> Value {
        self.fleet.read(1, &format!("/v1/items/{item}?consistency=leader")).await.body
    }

    /// Runs a case undisturbed. Checks that no log entry left the item with other rules than its
    /// first or last ones, however short the time until the next entry.
    pub(crate) async fn baseline(&self, case: &Case) -> Baseline {
        let item = self.prepare(case).await;
        let mut forbidden = self.refused(&item).await;
        let first = rules_of(&self.view_of(&item).await);
        let start = self.fleet.read(1, "/v1/events?after=now").await;
        let writes = self.step(case.command, &item, &[], usize::MAX).await;
        assert!(writes >= case.writes, "{case:?} made {writes} writes through the proxy");
        let last = rules_of(&self.view_of(&item).await);
        let path = format!("/v1/events?type=item&item={item}&after={}", start.text_of("next"));
        let events = self.fleet.read(1, &path).await.body["events"].take();
        let events = events.as_array().expect("a page of events");
        assert!(first == last || !events.is_empty(), "{case:?} left no event");
        for rules in events.iter().map(|event| rules_of(&event["data"]["definition"])) {
            assert!(rules == first || rules == last, "{case:?}: {first}, {rules}, {last}");
        }
        let result = self.result(&item).await;
        forbidden.retain(|it| result["refused"].as_array().expect("a list").contains(it));
        let (key, value) = case.tempts;
        let value: Value = serde_json::from_str(value).expect("JSON");
        assert!(forbidden.iter().any(|it| it[key] == value), "{case:?} forbids {forbidden:?}");
        Baseline { forbidden, result, writes }
    }

    /// Returns the parts of an item's state that equal commands make equal.
    async fn result(&self, item: &str) -> Value {
        let view_of = self.view_of(item).await;
        let stock = ["state", "total", "regions"].map(|member| &view_of[member]);
        json!({"stock": stock, "rules": rules_of(&view_of), "refused": self.refused(item).await})
    }

    /// Kills the command after each write but the last, and runs it again.
    pub(crate) async fn interrupt(&self, case: &Case, baseline: &Baseline) {
        let Baseline { forbidden, result, writes } = baseline;
        for done in 1..*writes {
            let item = self.prepare(case).await;
            self.step(case.command, &item, forbidden, done).await;
            self.step(case.command, &item, forbidden, usize::MAX).await;
            assert_eq!(self.result(&item).await, *result, "{case:?}, killed after {done}");
        }
    }

    pub(crate) async fn must_refuse(&self, by: &mut Caller, item: &str, attempt: &Value, at: &str) {
        let answer = self.attempt(by, item, attempt).await;
        assert!(answer.status >= 400, "{at}: {attempt} was accepted: {}", answer.text);
    }

    /// Runs a command through a proxy, and tries the forbidden attempts before each of its writes.
    /// Kills the command in place of its write after `limit`. Returns the number of writes.
    async fn step(&self, line: &str, item: &str, forbidden: &[Value], limit: usize) -> usize {
        let mut proxy = SteppingProxy::before(self.fleet.http(1)).await;
        let mut running = self.start(line, item, &proxy.url);
        let (mut caller, mut writes) = (self.fleet.caller(1), 0);
        loop {
            let write = tokio::select! {
                () = running.succeeds(line) => return writes,
                write = proxy.next_write() => write,
            };
            let at = format!("{line:?} after {writes} writes, before {}", write.line);
            for attempt in forbidden {
                self.must_refuse(&mut caller, item, attempt, &at).await;
            }
            if writes == limit {
                return writes;
            }
            write.pass();
            writes += 1;
        }
    }
}

#[tokio::test]
async fn command_killed_between_any_two_writes_sells_nothing_forbidden_and_can_be_repeated() {
    let counter = Counter::open().await;
    for case in QUICK_CASES {
        let baseline = Box::pin(counter.baseline(case)).await;
        Box::pin(counter.interrupt(case, &baseline)).await;
    }
}

#[tokio::test]
async fn command_that_changes_several_items_makes_one_write_and_can_be_repeated() {
    let counter = Counter { fleet: Fleet::start(Plan::new(1, 1)).await, serial: Cell::new(0) };
    counter.fleet.put_units("mug", 5).await;
    counter.fleet.put_units("other", 0).await;
    for line in JOINT_COMMANDS {
        assert_eq!(counter.step(line, "mug", &[], usize::MAX).await, 1, "{line}");
        counter.step(line, "mug", &[], usize::MAX).await;
    }
    assert_eq!([counter.settled("mug").await, counter.settled("other").await], [13, 22]);
}

#[test]
fn every_verb_that_changes_an_item_has_a_case() {
    for noun in ["item", "unit"] {
        let help = holdfast(&[noun, "--help"]).stdout;
        let lines = help.lines().skip_while(|line| *line != "Commands:").skip(1);
        let lines = lines.take_while(|line| !line.is_empty());
        let verbs: Vec<_> = lines.filter_map(|line| line.get(2..)?.split(' ').next()).collect();
        assert!(verbs.contains(&"list"), "{help}");
        for verb in verbs.into_iter().filter(|it| !it.is_empty() && !READING_VERBS.contains(it)) {
            let start = format!("{noun} {verb} ");
            let mut commands = all_cases().map(|case| case.command).chain(JOINT_COMMANDS);
            assert!(commands.any(|command| command.starts_with(&start)), "no case of {start}");
        }
    }
}
