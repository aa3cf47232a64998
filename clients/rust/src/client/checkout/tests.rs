//! The order of a checkout's requests and its refund. `clients/tests` has the cases on real nodes.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::*;
use crate::client::{ClientConfig, Failure, Incoming, Outgoing, Selection, Transport};
use crate::runtime::Instant;

/// Gives its answers in turn, and records the last segment of each path.
struct ScriptedBook {
    answers: Mutex<VecDeque<(u16, Value)>>,
    steps: Mutex<Vec<String>>,
}

impl Transport for ScriptedBook {
    fn send(&self, to: Outgoing, _: Instant) -> BoxFuture<'static, Result<Incoming, Failure>> {
        self.steps.lock().push(to.path.rsplit('/').next().unwrap().to_owned());
        let (status, body) = self.answers.lock().pop_front().expect("no further request");
        let (status, body) = (status.try_into().unwrap(), body.to_string().into());
        ready(Ok(Incoming { status, headers: http::HeaderMap::new(), body })).boxed()
    }
}

fn order(state: &str) -> Value {
    let at = "2026-05-01T09:30:00Z";
    json!({"id": "h", "item": "", "state": state, "quantity": 1, "sold": 0, "region": "r",
        "placed_at": at, "expires_at": at, "expires_in_ms": 0, "extends_left": 0, "revision": 1})
}

fn expired() -> (u16, Value) {
    let kind = "/problems/hold-expired";
    (410, json!({"type": kind, "status": 410, "retry_same_key": false, "hold": order("expired")}))
}

async fn steps_of(answers: Vec<(u16, Value)>) -> String {
    let answers = Mutex::new(answers.into());
    let book = Arc::new(ScriptedBook { answers, steps: Mutex::default() });
    let client = Client::over(book.clone(), ClientConfig::new(["http://a:1"])).unwrap();
    let checkout = Checkout::new(Purchase::order("ann").with_line("x", Selection::any(1)), "o");
    let refund = async |_| {
        book.steps.lock().push("refund".into());
        Ok(())
    };
    let client = client.with_batching(false);
    let outcome = client.checkout(checkout, async |_, _| Ok(Payment::Paid), refund).await;
    assert!(matches!(outcome, Ok(CheckoutOutcome::NotSold(_))), "{outcome:?}");
    book.steps.lock().join(" ")
}

#[tokio::test]
async fn expired_order_is_placed_again_and_released_before_its_refund() {
    let (held, released) = ((201, order("held")), (200, order("released")));
    let late = vec![held, expired(), expired(), released.clone()];
    assert_eq!(steps_of(late).await, "orders confirm orders release refund");

    let kind = "/problems/sold-out";
    let sold_out = (409, json!({"type": kind, "status": 409, "retry_same_key": false, "line": 0}));
    let receipt = json!({"state": "committed", "hold": order("expired")});
    let found = vec![sold_out, (200, receipt), expired(), released];
    assert_eq!(steps_of(found).await, "orders void orders release refund");
}
