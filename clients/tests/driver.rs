//! Makes the call of a job (JSON on stdin) with the Rust client, and prints the result.

use std::error::Error;
use std::time::Duration;

use holdfast::client::{Changed, Client, ClientConfig, Joining, NewHold, Placing, Step};
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
struct Job {
    nodes: Vec<String>,
    tenant: String,
    timeout_ms: u64,
    calls: [Call; 1],
}

#[derive(Deserialize)]
struct Call {
    call: String,
    target: String,
    options: Options,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Options {
    key: String,
    buyer: String,
    again: bool,
    reacquire: bool,
    wait_ms: Option<u64>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let job: Job = serde_json::from_reader(std::io::stdin())?;
    let mut config = ClientConfig::new(job.nodes);
    config.tenant = Some(job.tenant);
    config.operation_within = Duration::from_millis(job.timeout_ms);
    config.attempt_within = config.operation_within / 3;
    let client = Client::new(config)?;
    let [call] = job.calls;
    let result = match call.call.as_str() {
        "place" | "place_or_wait" => place(&client, &call).await,
        "extend" => change(&client, &call, Step::Extend { ttl_ms: None }).await,
        "release" => change(&client, &call, Step::Release { reason: None }).await,
        "return" => change(&client, &call, Step::Return { quantity: None }).await,
        "confirm" => {
            let reacquire = call.options.reacquire;
            let step = Step::Confirm { quantity: None, reacquire, reference: None };
            change(&client, &call, step).await
        }
        other => return Err(format!("unknown call `{other}`").into()),
    };
    println!("[{result}]");
    Ok(())
}

async fn place(client: &Client, Call { target, options, .. }: &Call) -> Value {
    let wanted = NewHold::new(1, &options.buyer);
    let placing = if let Some(wait) = options.wait_ms.map(Duration::from_millis) {
        match client.place_or_wait(target, &wanted, wait, &options.key, client.deadline()).await {
            Joining::Waiting { replayed, .. } => {
                return json!({"outcome": "waiting", "replayed": replayed});
            }
            Joining::Other(placing) => placing,
            other => return json!({"outcome": "invalid", "detail": format!("{other:?}")}),
        }
    } else if options.again {
        client.place_again(target, &wanted, &options.key, client.deadline()).await
    } else {
        client.place(target, &wanted, &options.key, client.deadline()).await
    };
    match placing {
        Placing::Placed { replayed, .. } => json!({"outcome": "held", "replayed": replayed}),
        Placing::Refused(problem) => json!({"outcome": "refused", "reason": problem.slug}),
        Placing::GaveUp { .. } => json!({"outcome": "refused", "reason": "unavailable"}),
        Placing::Unresolved { key, .. } => json!({"outcome": "unknown", "key": key}),
        Placing::Invalid(detail) => json!({"outcome": "invalid", "detail": detail}),
    }
}

async fn change(client: &Client, call: &Call, step: Step) -> Value {
    match client.change(&call.target, &step, &call.options.key, client.deadline()).await {
        Changed::Done { replayed, .. } => json!({"outcome": "done", "replayed": replayed}),
        Changed::Refused(problem) => json!({"outcome": "refused", "reason": problem.slug}),
        Changed::Unavailable(_) => json!({"outcome": "refused", "reason": "unavailable"}),
        Changed::Unresolved { key, .. } => json!({"outcome": "unknown", "key": key}),
        Changed::Invalid(detail) => json!({"outcome": "invalid", "detail": detail}),
    }
}
