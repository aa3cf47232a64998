//! The stages of a tenant's deletion on shard 0. `orders/erased_tenant.rs` deletes its items.

use super::kit::{cursor, new_webhook};
use super::*;
use crate::TenantStep::{Block, Delete, Free, Unblock};
use crate::cluster::access::TenantStage::{Blocked, Deleted, Open};
use crate::cluster::access::*;
use crate::events::ALL_TENANTS;
use crate::format::positional::tests::assert_both_forms_keep;

fn removal(tenant: &str, step: TenantStep) -> Command {
    Command::RemoveTenant(RemoveTenant { tenant: tenant.into(), step })
}

/// Takes steps, and restarts after each.
fn take(shard: &mut Shard, tenant: &str, steps: impl IntoIterator<Item = TenantStep>) {
    for step in steps {
        let answer = shard.one(1, removal(tenant, step));
        assert!(matches!(answer, Answer::Access(AccessReply::Done(_))), "{answer:?}");
        shard.ledger = reloaded(&mut shard.ledger);
    }
}

fn stored(shard: &Shard, tenant: &str) -> TenantRemoval {
    shard.ledger.access().removals().find(|it| it.tenant == tenant).cloned().unwrap_or_default()
}

fn is_invalid_tenant(answer: &Answer) -> bool {
    matches!(answer, Answer::Refused(Refusal::Invalid { field, .. }) if field == "tenant")
}

fn token(id: &str, tenant: Option<&str>) -> Command {
    Command::from(SetAccess::CreateToken(TokenRecord {
        id: id.into(),
        hash: [7; 32],
        name: "till".into(),
        tenant: tenant.map(String::from),
        scopes: Scopes::SELL,
        created_at: UnixMs(1),
        created_by: "operator".into(),
        expires_at: None,
        state: TokenState::Active,
    }))
}

/// `shop` and `other` have limits, two tokens and two webhooks each. All tenants have one of both.
fn with_rights() -> Shard {
    let mut shard = Shard::new(settings());
    let mut commands = vec![token("all", None)];
    let mut owners = vec![ALL_TENANTS];
    for (id, tenant) in [("s1", "shop"), ("o1", "other"), ("s2", "shop"), ("o2", "other")] {
        let limits = TenantLimits { hide_positions: true, ..TenantLimits::default() };
        commands.push(SetAccess::Tenant(TenantRecord { name: tenant.into(), limits }).into());
        commands.push(token(id, Some(tenant)));
        owners.push(tenant);
    }
    for (generation, tenant) in (1..).zip(owners) {
        let mut webhook = new_webhook(generation);
        webhook.spec.tenant = tenant.into();
        webhook.spec.name = format!("hook-{generation}");
        commands.push(webhook.into());
    }
    commands.push(SetAccess::TokenState { id: "s2".into(), state: TokenState::Suspended }.into());
    shard.apply(1, commands);
    shard
}

/// Returns the tokens that are not revoked, the tenants with limits, and the webhooks' owners.
fn rights(shard: &Shard) -> [String; 3] {
    let access = shard.ledger.access();
    let tokens = access.tokens().filter(|it| it.state != TokenState::Revoked);
    let limited = access.tenants();
    [
        Vec::from_iter(tokens.map(|it| it.id.as_str())).join(" "),
        Vec::from_iter(limited.keys().map(|name| name.to_string())).join(" "),
        Vec::from_iter(shard.ledger.webhooks().map(|it| it.spec.shown_tenant())).join(" "),
    ]
}

#[test]
fn only_a_step_that_changes_the_stage_makes_a_revision() {
    let mut shard = Shard::new(settings());
    let end = || Free(cursor(&[9]));
    for (step, stage, revision) in [
        (Unblock, Open, 0),
        (end(), Open, 0),
        (Block, Blocked, 1),
        (end(), Blocked, 1),
        (Unblock, Open, 2),
        (Block, Blocked, 3),
        (Delete, Deleted, 4),
        (Unblock, Deleted, 4),
        (Block, Deleted, 4),
        (end(), Open, 5),
        (Unblock, Open, 5),
    ] {
        for _ in 0..2 {
            let answer = shard.one(1, removal("shop", step.clone()));
            assert_eq!(answer, Answer::Access(AccessReply::Done(revision)), "{step:?}");
            shard.ledger = reloaded(&mut shard.ledger);
            assert_eq!(stored(&shard, "shop").stage, stage, "{step:?}");
        }
    }
    assert_eq!(shard.ledger.access().removals().count(), 1);
}

/// A node that did not lead shard 0 got the answer in its old form, and had no decoder for it.
#[test]
fn answer_to_a_forwarded_step_can_be_read() {
    let command = removal("shop", Block);
    let answer = Shard::new(settings()).one(1, command.clone());
    assert_both_forms_keep((&command, &answer));
}

#[test]
fn late_delete_takes_nothing_from_an_open_tenant() {
    for steps in [vec![], vec![Block, Unblock]] {
        let mut shard = with_rights();
        let before = rights(&shard);
        take(&mut shard, "shop", steps);
        assert!(is_invalid_tenant(&shard.one(1, removal("shop", Delete))));
        assert_eq!((rights(&shard), stored(&shard, "shop").stage), (before, Open));
    }
}

#[test]
fn deletion_ends_the_tokens_limits_and_webhooks_of_its_tenant_alone() {
    let mut shard = with_rights();
    take(&mut shard, "shop", [Block]);
    assert_eq!(rights(&shard), ["all s1 o1 s2 o2", "other shop", "* shop other shop other"]);
    for step in [Delete, Free(cursor(&[9]))] {
        take(&mut shard, "shop", [step]);
        assert_eq!(rights(&shard), ["all o1 o2", "other", "* other other"]);
    }
    let resumed = SetAccess::TokenState { id: "s2".into(), state: TokenState::Active };
    assert_eq!(shard.one(1, resumed.into()), Answer::Access(AccessReply::TokenRevoked));
}

#[test]
fn next_owner_of_a_name_sees_only_the_events_after_it_was_freed() {
    let mut shard = Shard::new(settings());
    let cluster = cursor(&[0]).cluster;
    let hidden = |shard: &Shard, cluster, number| {
        let removal = stored(shard, "shop");
        [5, 6, 8].map(|index| removal.hides(cluster, ShardId(number), index))
    };
    take(&mut shard, "shop", [Block]);
    assert_eq!(hidden(&shard, cluster, 0), [false; 3]);
    take(&mut shard, "shop", [Delete]);
    assert_eq!(hidden(&shard, cluster, 0), [true; 3]);

    // Neither the repeat with a later cursor nor a deletion that is given up moves the end.
    take(&mut shard, "shop", [Free(cursor(&[5, 7])), Free(cursor(&[9, 9])), Block, Unblock]);
    assert_eq!(hidden(&shard, cluster, 0), [true, false, false]);
    assert_eq!(hidden(&shard, cluster, 1), [true, true, false]);
    assert_eq!(hidden(&shard, cluster + 1, 0), [false; 3], "a restored cluster counts anew");

    take(&mut shard, "shop", [Block, Delete, Free(cursor(&[8, 8]))]);
    assert_eq!(hidden(&shard, cluster, 0), [true; 3]);
}

#[test]
fn removal_needs_a_name_and_shard_0() {
    let mut shard = with_rights();
    for tenant in [ALL_TENANTS, &"t".repeat(129)] {
        assert!(is_invalid_tenant(&shard.one(1, removal(tenant, Block))), "{tenant}");
    }
    let mut other = Shard { ledger: Ledger::new(ShardId(1), Settings { shards: 2, ..settings() }) };
    assert_eq!(other.one(1, removal("shop", Block)), Answer::Refused(Refusal::NotOwner));
}

#[test]
fn largest_removals_fit_their_pages() {
    let mut shard = Shard::new(settings());
    let steps = [Block, Delete, Free(cursor(&[QUANTITY_MAX; 64]))];
    for number in 0..17 {
        let tenant = format!("{number:0128}");
        shard.apply(1, steps.clone().map(|step| removal(&tenant, step)).into());
    }
    let loaded = reloaded(&mut shard.ledger);
    assert_eq!(loaded.access().removals().filter(|it| it.hidden_until.is_some()).count(), 17);
}

#[test]
fn full_list_of_removals_takes_only_the_names_that_it_has() {
    let mut shard = Shard::new(settings());
    let Ledger { access, context, .. } = &mut shard.ledger;
    for position in 0..REMOVALS_MAX - 1 {
        let known = TenantRemoval { tenant: position.to_string(), ..TenantRemoval::default() };
        access.removals.put(context, position, known);
    }
    take(&mut shard, "last", [Block]);
    assert!(is_invalid_tenant(&shard.one(1, removal("beyond", Block))));
    shard.one(1, removal("7", Block));
    assert_eq!(["last", "7"].map(|tenant| stored(&shard, tenant).stage), [Blocked; 2]);
}

#[test]
fn cancellations_and_removals_wait_for_schema_version_12() {
    let change = StateChange::Cancel(CancelItem { name: name() });
    let mut webhook = new_webhook(1);
    webhook.spec.tenant = ALL_TENANTS.into();
    for command in [
        removal("shop", Block),
        webhook.into(),
        cancel_item(name()),
        Command::AtRevision(AtRevision { revision: 1, change }),
        Command::CallOff(CallOff { hold: HoldId::default(), item: name(), line: None }),
        return_cancelled(HoldId::default(), false),
    ] {
        assert_eq!(command.since(), SchemaVersion(12), "{command:?}");
    }
}
