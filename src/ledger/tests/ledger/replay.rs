//! A log keeps its bytes, answers and digests in every later build.
//!
//! The log contains each case whose rule differs between schema versions. The values of versions
//! 1 and 3 come from the last release that wrote version 3. Never update them: a build that
//! computes others diverges from running replicas.

use holdfast_ledger::format::positional::{Command, Confirm, Place};
use holdfast_ledger::{Change, Release};

use crate::log::{Log, TTL_MS, TWO_DAYS_MS, adjust, confirm, define, limited, place, retire};

/// Returns the hash of the whole history and the final digest.
fn replay(schema: u16) -> (u64, u128) {
    let mut log = Log::new(schema);
    // `reacquire` after the limit was lowered, and after it was raised.
    for (item, before, after) in [("lowered", 4, 1), ("raised", 3, 9)] {
        log.one(define(item, 10, limited(Some(before))));
        let expired = log.hold(place(item, "a", 3));
        log.now_ms += TTL_MS;
        log.one(define(item, 10, limited(Some(after))));
        log.hold(place(item, "b", 1));
        log.one(Command::Confirm(confirm(expired)));
    }
    // Retries that spell out defaults, and the texts of a confirm and a release.
    log.one(define("x", 10, limited(Some(2))));
    let sold = log.hold(place("x", "a", 2));
    log.one(Command::Place(Place { ttl_ms: Some(TTL_MS), ..place("x", "a", 2) }));
    log.one(Command::Confirm(confirm(sold)));
    log.one(Command::Confirm(Confirm { quantity: Some(2), ..confirm(sold) }));
    let hold = log.hold(Place { buyer: None, ..place("x", "b", 2) });
    let (tenant, key, reason) = ("t".to_owned(), "r".to_owned(), Some("left".to_owned()));
    log.one(Command::Release(Release { hold, tenant, key, reason }));
    // Adjustments, and a name that is used again.
    log.one(adjust("x", "set", Change::Set { total: 12, if_revision: 1 }));
    log.append((0..9).map(|n| adjust("x", &format!("a{n}"), Change::Raise(1))));
    log.append([define("y", 1, limited(None)), retire("y"), define("y", 1, limited(None))]);
    // Many holds expire at once.
    log.lapse("rush", 4_000);
    log.one(Command::Place(place("rush", "all", 4_000)));
    log.one(adjust("rush", "gone", Change::Lower(4_000)));
    // Small and large entries forget a part of the old receipts.
    log.now_ms += TWO_DAYS_MS;
    log.one(adjust("x", "late", Change::Raise(1)));
    log.append(vec![Command::Advance; 400]);
    (log.history, log.ledger.digest())
}

#[test]
fn logs_of_released_schema_versions_replay_to_the_same_digests() {
    let digest = 0xd035_795e_3e94_fb6f_597e_954e_534a_b7fd;
    let released = [(0x47bf_6af7_da2a_e979, digest), (0x4f76_28ec_1ae8_8c94, digest)];
    assert_eq!([1, 3].map(replay), released);
}
