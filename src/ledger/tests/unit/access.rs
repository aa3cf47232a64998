//! The access pages at their limits.

use super::*;
use crate::cluster::access::*;

fn set(shard: &mut Shard, change: SetAccess) -> AccessReply {
    let Answer::Access(reply) = shard.one(1, change.into()) else { panic!("no reply") };
    reply
}

fn largest_token(number: usize) -> SetAccess {
    SetAccess::CreateToken(TokenRecord {
        id: format!("{number:016}"),
        hash: [255; 32],
        name: "n".repeat(128),
        tenant: Some(format!("{:0128}", 0)),
        scopes: Scopes::SELL,
        created_at: UnixMs(u64::MAX - 1),
        created_by: "c".repeat(ACTOR_BYTES_MAX),
        expires_at: Some(UnixMs(u64::MAX)),
        state: TokenState::Active,
    })
}

fn tenant(number: usize, holds: u64) -> SetAccess {
    let limits = TenantLimits { holds: holds.try_into().ok(), ..TenantLimits::default() };
    SetAccess::Tenant(TenantRecord { name: format!("{number:0128}"), limits })
}

/// Checks that the pages fit their size and load to the same digest.
fn reload(shard: &mut Shard) {
    let again = loaded(&whole(&mut shard.ledger), settings()).expect("valid pages");
    assert_eq!(again.digest(), shard.ledger.digest());
    shard.ledger = again;
}

#[test]
fn full_lists_of_tokens_and_tenants_refuse_more_and_reuse_free_positions() {
    let mut shard = Shard::new(settings());
    shard.one(1, define(1));
    let tenants = (0..TENANTS_MAX).map(|number| tenant(number, u64::MAX));
    for (change, revision) in (0..TOKENS_MAX).map(largest_token).chain(tenants).zip(1..) {
        assert_eq!(set(&mut shard, change), AccessReply::Done(revision));
    }
    reload(&mut shard);
    let done = |more| AccessReply::Done((TOKENS_MAX + TENANTS_MAX + more) as u64);
    let state = |state| SetAccess::TokenState { id: format!("{:016}", 77), state };
    for (change, expected) in [
        (largest_token(5), done(0)),
        (largest_token(9_999), AccessReply::TooManyTokens),
        (state(TokenState::Revoked), done(1)),
        (largest_token(77), done(1)),
        (state(TokenState::Active), AccessReply::TokenRevoked),
        (largest_token(9_999), done(2)),
        (state(TokenState::Active), AccessReply::NoSuchToken),
        (tenant(9_999, 1), AccessReply::TooManyTenants),
        (tenant(3, 0), done(3)),
        (tenant(9_999, 1), done(4)),
        (SetAccess::Mode { required: false }, done(5)),
        (SetAccess::Found, done(5)),
    ] {
        assert_eq!(set(&mut shard, change.clone()), expected, "{change:?}");
    }
    reload(&mut shard);
}

#[test]
fn audit_log_keeps_the_newest_actions_and_ignores_a_retry() {
    let mut shard = Shard::new(settings());
    let largest = |serial| ActionRecord {
        at: UnixMs(u64::MAX),
        node: NodeId(u64::MAX),
        serial,
        actor: "a".repeat(ACTOR_BYTES_MAX),
        tenant: Some("t".repeat(128)),
        call: "c".repeat(ACTION_TEXT_BYTES_MAX),
        status: 504,
        detail: "d".repeat(ACTION_TEXT_BYTES_MAX),
    };
    for batch in (0..130).chain([129, 100]) {
        let actions = RecordActions((1..=32).map(|n| largest(batch * 32 + n)).collect());
        assert_eq!(shard.one(1, actions.into()), Answer::Noted);
    }
    reload(&mut shard);
    let kept = shard.ledger.access().actions().map(|(number, action)| (number, action.serial));
    assert!(kept.eq((65..=4_160).rev().map(|number| (number, number))));
    assert_eq!(shard.ledger.access().mark(), AccessMark::default());
}
