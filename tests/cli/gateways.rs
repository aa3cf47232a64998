//! A gateway's own 200 is no success of a command.

use std::process::Command;

use crate::scripted::{Scripted, Step};

/// `cluster upgrade` and `ready` exited with 0, although no node had been reached.
#[test]
fn no_command_succeeds_on_an_answer_that_is_not_from_a_node() {
    let commands = [
        "ready",
        "ready --live",
        "status",
        "audit",
        "cluster upgrade",
        "cluster upgrade --dry-run",
        "cluster limits",
        "node list",
        "node drain 2",
        "node undrain 2",
        "shard list",
        "shard checkpoint 0",
        "tenant list",
        "token list",
        "access log",
        "item list",
        "item pause mug",
        "webhook list",
    ];
    for body in ["", "OK", r#"{"status": "ok"}"#, "<html>Welcome</html>"] {
        let answer = |_| Step::Answer(200, Vec::new(), body.to_owned());
        let gateway = Scripted::start((0..2_000).map(answer).collect());
        for line in commands {
            let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
            command.env("HOLDFAST_URL", gateway.url()).args(line.split(' '));
            let output = command.output().expect("the binary runs");
            let reply = String::from_utf8_lossy(&output.stderr);
            assert!(!output.status.success(), "`{line}` takes {body:?}");
            assert!(reply.contains("not from Holdfast"), "`{line}` on {body:?}: {reply}");
        }
    }
}
