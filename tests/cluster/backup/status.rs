//! `holdfast status` names what keeps a shop from selling while every shard serves.

use std::fs;

use serde_json::json;

use super::{exits, is_refused, report_of, serve};
use crate::access::{OPERATOR, call, id_of, place, secured, shop};
use crate::harness::{Fleet, Plan, SOON, wait_for};

const CALM: &str = "nothing to act on";

/// Runs `status`, checks its exit code and these words, and returns its text on one line.
fn status(fleet: &Fleet, flags: &str, code: i32, words: &[&str]) -> String {
    let text = exits(fleet, &format!("status {flags}"), code).stdout;
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.iter().all(|word| text.contains(word)), "{words:?} in {text}");
    assert_eq!(text.contains(CALM), words == [CALM], "{text}");
    text
}

async fn tokens(fleet: &Fleet, state: &str) -> f64 {
    fleet.metrics(1).await.sum("holdfast_tokens", &[&format!("state=\"{state}\"")])
}

/// After a restore, `status` said "nothing to act on" although no call could succeed.
#[tokio::test]
async fn status_names_each_step_from_a_restore_to_the_first_sale() {
    let mut fleet = secured(Plan::new(1, 2).by_item()).await;
    let seller = shop(&fleet, "shop", 5).await;
    fs::write(fleet.dir().join("seller"), &seller).expect("written");
    let operator = "--token-file operator";
    for line in
        ["item create flyer --total 1", "item create past --total 1", "item close past --yes"]
    {
        exits(&fleet, &format!("{line} --token-file seller"), 0);
    }
    status(&fleet, operator, 0, &[CALM]);
    exits(&fleet, &format!("backup --to backup {operator}"), 0);
    exits(&fleet, &format!("reopen --tokens {operator}"), 1);
    fleet.kill(1);
    is_refused(&fleet, "restore backup", 4, &["--accept-loss --sales FILE"]);
    let restore = format!("restore backup --to new --accept-loss --no-sales --yes {operator}");
    let next = exits(&fleet, &restore, 0).stdout;
    assert!(next.contains("--token-file OPERATOR_TOKEN_FILE"), "{next}");
    assert!(next.contains("operator token that you have kept"), "{next}");
    serve(&mut fleet, 1, "new").await;

    let paused = "tenant shop: nothing is on sale, with 2 of 3 items paused: flyer, ticket";
    let suspended = format!("suspended since a restore or a recovery: {}", id_of(&seller));
    let steps =
        ["sales record --from", "--machines", paused, "scope `sell`", &suspended, "--accept-gap"];
    let text = status(&fleet, operator, 4, &steps);
    assert!(steps.map(|step| text.find(step)).is_sorted(), "{text}");
    let audit = exits(&fleet, &format!("audit {operator}"), 0).output();
    assert!(audit.contains("have items: shop") && !audit.contains("accounted for"), "{audit}");
    is_refused(&fleet, &format!("item resume flyer {operator}"), 1, &["tenant \"default\""]);
    exits(&fleet, &format!("token resume {} {operator}", id_of(&seller)), 0);
    let text = status(&fleet, operator, 4, &[paused]);
    assert!(text.contains(operator) && !text.replace(operator, "").contains("token"), "{text}");
    let findings = &report_of(&fleet, &format!("status {operator}"), 4)["sale_findings"];
    assert_eq!(findings[0]["what"], paused);
    is_refused(&fleet, "item resume mug --token-file seller", 1, &["searched tenant \"shop\""]);
    exits(&fleet, "item resume ticket --token-file seller", 0);
    status(&fleet, operator, 0, &["tenant shop: 1 of 3 items paused: flyer"]);
    let reopen = format!("reopen --from new.resume.csv {operator}");
    let text = exits(&fleet, &reopen, 0).output();
    assert!(text.contains("holdfast sales record") && !text.contains("items paused"), "{text}");
    let open = ["reopen --machines", "--accept-gap", "has no backup"];
    assert!(!status(&fleet, operator, 0, &open).contains("items paused"));
    exits(&fleet, "item pause flyer --token-file seller", 0);
    is_refused(&fleet, &reopen, 0, &["items paused: flyer", "item resume ITEM --tenant shop"]);
    status(&fleet, operator, 0, &["tenant shop: 1 of 3 items paused: flyer"]);
    exits(&fleet, "item resume flyer --token-file seller", 0);
    exits(&fleet, &format!("backup --to second {operator}"), 0);
    assert!(!status(&fleet, operator, 0, &open[..1]).contains(open[2]));

    place(&seller, "ann", "k").gets(201, &fleet, 1).await;
    exits(&fleet, &format!("tenant set shop --holds 1 {operator}"), 0);
    place(&seller, "bob", "k").gets(429, &fleet, 1).await;
    status(&fleet, operator, 4, &["tenant shop: its limit of holds is reached"]);
    // One tenant's trouble does not stop the scripts of the cluster's operator.
    shop(&fleet, "other", 5).await;
    status(&fleet, operator, 0, &["tenant shop: its limit of holds is reached"]);
    status(&fleet, &format!("{operator} --tenant shop"), 4, &["its limit of holds"]);
}

#[tokio::test]
async fn token_is_reported_before_and_after_its_expiry_until_it_is_replaced_or_revoked() {
    let mut fleet = crate::access::prepare(Plan::new(1, 1));
    fleet.unite().await;
    let create = async |name: &str, valid_ms: u64| {
        let wish =
            json!({"name": name, "tenant": "shop", "scopes": ["sell"], "valid_ms": valid_ms});
        let created = call(OPERATOR, "POST /admin/v1/tokens").json(wish).gets(201, &fleet, 1).await;
        created.text_of("id").to_owned()
    };
    create("daily", 86_400_000).await;
    status(&fleet, "", 0, &[CALM]);
    let (till, kiosk) = (create("till", 1).await, create("kiosk", 1).await);
    wait_for("both have expired", SOON, async || match tokens(&fleet, "expired").await {
        2.0 => Ok(()),
        count => Err(count.to_string()),
    })
    .await;
    status(&fleet, "", 4, &["tokens have expired", &till, &kiosk]);
    create("till", 86_400_000).await;
    assert!(!status(&fleet, "", 4, &[&kiosk]).contains(&till));
    exits(&fleet, &format!("token revoke {kiosk}"), 0);
    status(&fleet, "", 0, &[CALM]);
    assert_eq!([tokens(&fleet, "active").await, tokens(&fleet, "expired").await], [2.0, 0.0]);
}
