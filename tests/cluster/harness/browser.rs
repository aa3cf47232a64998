//! A headless Chromium, driven by WebDriver.

use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};

use super::{Caller, SOON, wait_for};

/// A browser session. Its processes end when it is dropped.
#[derive(Debug)]
pub(crate) struct Browser {
    driver: Child,
    port: u16,
    session: String,
    profile: tempfile::TempDir,
}

impl Browser {
    /// Starts a browser. Returns `None` if `chromedriver` is not installed.
    pub(crate) async fn start() -> Option<Browser> {
        let profile = tempfile::tempdir().expect("a directory");
        let log = profile.path().join("driver.log");
        let mut command = Command::new("chromedriver");
        // With port 0, the driver picks one that is free in IPv6, and exits if IPv4 has it in use.
        let free = std::net::TcpListener::bind("127.0.0.1:0").and_then(|it| it.local_addr());
        let port = free.expect("a free port").port();
        command.arg(format!("--port={port}")).env("TMPDIR", profile.path()).process_group(0);
        // If the test is killed, the driver must not keep its output pipe open.
        command.stderr(Stdio::null());
        let Ok(driver) = command.stdout(std::fs::File::create(&log).expect("a log")).spawn() else {
            crate::skip::skip("chromedriver");
            return None;
        };
        let mut browser = Browser { driver, port, session: "/session".to_owned(), profile };
        wait_for("chromedriver listens", SOON, async || {
            let text = std::fs::read_to_string(&log).unwrap_or_default();
            if text.contains("successfully on port") { Ok(()) } else { Err(text) }
        })
        .await;
        // The sandbox does not start as root. The browser can reach only the loopback.
        let loopback = "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*";
        let args = ["--headless", "--no-sandbox", "--disable-gpu", "--no-proxy-server", loopback];
        let wanted = json!({"goog:chromeOptions": {"args": args}});
        let made = browser.send("", json!({"capabilities": {"alwaysMatch": wanted}})).await;
        browser.session = format!("/session/{}", made["sessionId"].as_str().expect("a session"));
        Some(browser)
    }

    /// Sends a WebDriver command, and returns its value.
    pub(crate) async fn send(&self, command: &str, body: Value) -> Value {
        let mut caller = Caller::new(([127, 0, 0, 1], self.port).into());
        let path = format!("{}{command}", self.session);
        let mut answer = caller.send("POST", &path, &[], Some(&body)).await.expect("an answer");
        assert_eq!(answer.status, 200, "{command}: {}", answer.text);
        answer.body["value"].take()
    }

    pub(crate) async fn devtools(&self, command: &str, parameters: Value) {
        self.send("/goog/cdp/execute", json!({"cmd": command, "params": parameters})).await;
    }

    /// Runs the body of a function in the page.
    pub(crate) async fn run(&self, script: &str) -> Value {
        self.send("/execute/sync", json!({"script": script, "args": []})).await
    }

    /// Waits until the page shows a text, and returns all visible text.
    pub(crate) async fn sees(&self, wanted: &str) -> String {
        wait_for(wanted, SOON, async || {
            let text = self.run("return document.body?.innerText").await;
            let text = text.as_str().unwrap_or_default().to_owned();
            if text.contains(wanted) { Ok(text) } else { Err(text) }
        })
        .await
    }

    /// Presses Tab until the element with this id has the focus, then types `keys`.
    pub(crate) async fn type_at(&self, id: &str, keys: &str) {
        wait_for(id, SOON, async || {
            let focused = self.run("return document.activeElement.id").await;
            if focused == id {
                return Ok(());
            }
            self.press("\t").await;
            Err(focused.to_string())
        })
        .await;
        self.press(keys).await;
    }

    /// Types `keys` at the element that has the focus.
    pub(crate) async fn press(&self, keys: &str) {
        let keys = keys.replace('\t', "\u{e004}").replace('\n', "\u{e007}");
        let stroke = |key| ["keyDown", "keyUp"].map(|kind| json!({"type": kind, "value": key}));
        let actions: Vec<Value> = keys.chars().flat_map(stroke).collect();
        let keyboard = json!({"type": "key", "id": "keyboard", "actions": actions});
        self.send("/actions", json!({"actions": [keyboard]})).await;
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        kill_process_group(Pid::from_child(&self.driver), Signal::KILL).ok();
        self.driver.wait().ok();
    }
}
