//! The webhook commands, and their pages at the limits.

use super::kit::{cursor, new_webhook};
use super::*;
use crate::cluster::webhooks::*;

/// Applies a command and returns the first webhook.
fn apply(shard: &mut Shard, command: impl Into<Command>) -> Option<WebhookRecord> {
    shard.one(1, command.into());
    shard.ledger.webhooks().next().cloned()
}

#[test]
fn stale_report_never_moves_a_webhooks_cursor() {
    let shard = &mut Shard::new(settings());
    let report = |generation, at: [u64; 2]| WebhookReached {
        generation,
        progress: WebhookProgress::at(cursor(&at)),
    };
    let assert_at = |hook: Option<WebhookRecord>, at: [u64; 2]| {
        assert_eq!(hook.expect("a webhook").progress.cursor, cursor(&at));
    };
    let rewind = SetWebhook { moves_cursor: true, ..new_webhook(3) };
    apply(shard, new_webhook(1));
    assert_at(apply(shard, report(1, [5, 5])), [5, 5]);
    assert_at(apply(shard, report(1, [9, 4])), [5, 5]);
    assert_at(apply(shard, new_webhook(2)), [5, 5]);
    assert_at(apply(shard, rewind.clone()), [0, 0]);
    assert_at(apply(shard, report(2, [6, 6])), [0, 0]);
    assert_at(apply(shard, report(3, [1, 1])), [1, 1]);
    assert_at(apply(shard, rewind), [1, 1]);
    assert_eq!(apply(shard, RemoveWebhook(WebhookId(1))), None);
    assert_eq!(apply(shard, report(3, [7, 7])), None);
    apply(shard, new_webhook(4));
    assert_at(apply(shard, RemoveWebhook(WebhookId(1))), [0, 0]);
}

#[test]
fn repeated_rotation_keeps_the_previous_secret() {
    let shard = &mut Shard::new(settings());
    apply(shard, new_webhook(1));
    for (secret_version, generation) in [Some(5), Some(5), None, Some(4)].into_iter().zip(2..) {
        let hook = apply(shard, SetWebhook { secret_version, ..new_webhook(generation) }).unwrap();
        assert_eq!((hook.id.0, hook.secret_version, hook.previous_secret_version), (1, 5, Some(1)));
    }
}

#[test]
fn largest_webhooks_fit_their_pages_and_more_are_refused() {
    let shard = &mut Shard::new(settings());
    shard.one(1, define(1));
    let is_stored = |shard: &mut Shard, tenant: usize, number: usize| {
        let (tenant, name) = (format!("{tenant:0128}"), format!("{number:0128}"));
        let text = || "t".repeat(WEBHOOK_TEXT_BYTES_MAX);
        let spec =
            WebhookSpec { tenant, name, url: text(), item: Some(text()), types: Some(text()) };
        let set = SetWebhook { spec, start: cursor(&[1 << 50; 64]), ..new_webhook(number as u64) };
        let answer = shard.one(1, set.into());
        matches!(answer, Answer::Webhook(WebhookReply::Stored(_)))
    };
    assert!((0..WEBHOOKS_MAX).all(|n| is_stored(shard, n / TENANT_WEBHOOKS_MAX, n)));
    assert!(!is_stored(shard, 999, 999));
    apply(shard, RemoveWebhook(WebhookId(3)));
    let again = loaded(&whole(&mut shard.ledger), settings()).expect("valid pages");
    assert_eq!(again.digest(), shard.ledger.digest());
    shard.ledger = again;
    assert!(!is_stored(shard, 1, 999));
    assert!(is_stored(shard, 999, 999));
}
