//! The right to take a backup, and the tokens and hold ids of a restored cluster, over TLS.

use std::fs;

use serde_json::json;

use crate::access::{OPERATOR, call, everywhere, id_of, place, prepare, shop, token};
use crate::backup::{Job, exits, is_refused, names_in, report_of, serve};
use crate::harness::{Fleet, Plan, SOON, wait_for};

/// The node that serves each restored directory, at an address that the old cluster never had.
const RESTORED: usize = 2;

/// Returns the flags that reach a node with a token.
fn flags(fleet: &Fleet, node: usize, token: &str) -> String {
    let file = format!("token-{}", names_in(fleet, ".", "").len());
    fs::write(fleet.dir().join(&file), token).expect("written");
    format!("--url {} --ca ca/ca.pem --token-file {file}", fleet.https(node))
}

async fn only_its_scope_takes_a_backup(fleet: &Fleet) {
    call("", "GET /admin/v1/backup").gets(401, fleet, 1).await;
    for (tenant, scopes) in [
        (None, &["read"][..]),
        (None, &["sell", "configure", "operate"]),
        (Some("shop"), &["read", "sell", "configure"]),
    ] {
        let token = token(fleet, tenant, scopes).await;
        call(&token, "GET /admin/v1/backup").gets(403, fleet, 1).await;
        is_refused(fleet, &format!("backup --to no {}", flags(fleet, 1, &token)), 1, &["backup"]);
    }
    assert_eq!(names_in(fleet, "no", ".base"), [""; 0]);
    let wish = json!({"name": "test", "tenant": "shop", "scopes": ["backup"]});
    call(OPERATOR, "POST /admin/v1/tokens").json(wish).gets(422, fleet, 1).await;
}

#[tokio::test]
async fn backup_needs_its_scope_and_a_restore_trusts_no_old_token_and_reuses_no_hold_id() {
    let mut fleet = prepare(Plan::new(1, 1).spares(1));
    fleet.enable_tls().await;
    fleet.found_by("https", 1).await;
    let seller = shop(&fleet, "shop", 10).await;
    let line = format!("backup --to backup --url {} --ca ca/ca.pem", fleet.https(1));
    let open = report_of(&fleet, &line, 0);
    everywhere(&fleet, "PUT /admin/v1/access", json!({"mode": "required"})).await;
    only_its_scope_takes_a_backup(&fleet).await;

    let keeper = token(&fleet, None, &["backup"]).await;
    let mut ids = vec![place(&seller, "ann", "k").gets(201, &fleet, 1).await.body["id"].clone()];
    let base = report_of(&fleet, &format!("backup --to backup {}", flags(&fleet, 1, &keeper)), 0);
    let job = Job::follow(&fleet, &flags(&fleet, 1, &keeper)).await;
    wait_for("the audit records", SOON, async || {
        let log = call(OPERATOR, "GET /admin/v1/actions").gets(200, &fleet, 1).await;
        let actions = log.body["actions"].as_array().expect("a list").iter();
        let own = actions.filter(|it| it["actor"] == id_of(&keeper));
        let calls: Vec<_> = own.map(|it| &it["call"]).collect();
        if calls == ["GET /admin/v1/backup"; 2] { Ok(()) } else { Err(log.text.clone()) }
    })
    .await;
    call(OPERATOR, &format!("DELETE /admin/v1/tokens/{}", id_of(&keeper)))
        .gets(200, &fleet, 1)
        .await;
    let message = job.exits(1).await;
    assert!(message.contains("revoked"), "{message}");
    ids.push(place(&seller, "lost", "k").gets(201, &fleet, 1).await.body["id"].clone());
    let newer = token(&fleet, Some("shop"), &["sell"]).await;
    exits(&fleet, "backup verify backup", 0);

    // Without credentials the command cannot see that the cluster sells, and still refuses.
    exits(&fleet, "restore backup --to new --accept-loss --no-sales --yes", 2);
    fleet.kill(1);
    let until = open["to"].as_str().expect("a time");
    let early = report_of(
        &fleet,
        &format!("restore backup --to early --accept-loss --no-sales --yes --until {until}"),
        0,
    );
    assert_eq!(early["backup"]["base"], open["file"]);
    serve(&mut fleet, RESTORED, "early").await;
    call("", "GET /v1/items").gets(401, &fleet, RESTORED).await;
    fleet.kill(RESTORED);

    for dir in ["one", "two"] {
        let file = base["file"].as_str().expect("a path");
        exits(&fleet, &format!("restore {file} --to {dir} --accept-loss --no-sales --yes"), 0);
        serve(&mut fleet, RESTORED, dir).await;
        for (token, reason) in [(&seller, "suspended"), (&keeper, "suspended"), (&newer, "unknown")]
        {
            let refused = call(token, "GET /v1/self").gets(401, &fleet, RESTORED).await;
            assert_eq!(refused.text_of("reason"), reason);
        }
        let operator = flags(&fleet, RESTORED, OPERATOR);
        exits(&fleet, &format!("token resume {} {operator}", id_of(&seller)), 0);
        exits(&fleet, &format!("item resume --from {dir}.resume.csv {operator}"), 0);
        let placed = place(&seller, dir, "k").gets(201, &fleet, RESTORED).await;
        assert!(!ids.contains(&placed.body["id"]), "{} is among {ids:?}", placed.text);
        ids.push(placed.body["id"].clone());
        fleet.kill(RESTORED);
    }
}
