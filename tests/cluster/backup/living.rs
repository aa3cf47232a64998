//! `restore` and `recover` refuse beside a living cluster, wherever it has moved.

use std::fs;

use serde_json::json;

use super::{exits, is_refused, report_of, serve};
use crate::access::{OPERATOR, everywhere, prepare};
use crate::harness::{Fleet, Plan};

const RESTORE: &str = "restore backup --to new --accept-loss --no-sales --yes";

/// Restarts node 1 at addresses that no backup has.
async fn relocate(fleet: &mut Fleet) {
    fleet.kill(1);
    fleet.move_node(1);
    fleet.start_node(1);
    fleet.wait_ready().await;
}

#[tokio::test]
async fn cluster_at_the_url_forbids_a_restore_although_the_backup_lacks_its_addresses() {
    let mut fleet = prepare(Plan::new(1, 1));
    fleet.unite().await;
    exits(&fleet, "backup --to backup", 0);
    relocate(&mut fleet).await;
    is_refused(&fleet, &format!("{RESTORE} --again"), 2, &["alive"]);
    everywhere(&fleet, "PUT /admin/v1/access", json!({"mode": "required"})).await;
    is_refused(&fleet, &format!("{RESTORE} --again"), 2, &["--token-file"]);
    fs::write(fleet.dir().join("token"), OPERATOR).expect("written");
    is_refused(&fleet, &format!("{RESTORE} --token-file token"), 2, &["alive"]);
    exits(&fleet, "restore backup --to copy --closed", 0);
    fleet.kill(1);
    exits(&fleet, RESTORE, 0);
}

#[tokio::test]
async fn cluster_that_has_moved_behind_tls_forbids_a_restore_with_any_ca() {
    let mut fleet = Fleet::start(Plan::new(1, 1)).await;
    exits(&fleet, "backup --to backup", 0);
    fleet.enable_tls().await;
    relocate(&mut fleet).await;
    fleet.succeed("tls ca other").await;
    for (ca, words) in [("ca", "alive"), ("other", "could not be queried")] {
        let line = format!("{RESTORE} --url {} --ca {ca}/ca.pem", fleet.https(1));
        is_refused(&fleet, &line, 2, &[words]);
    }
    is_refused(&fleet, &format!("{RESTORE} --url {}", fleet.https(1)), 2, &["--ca"]);
}

#[tokio::test]
async fn relative_of_the_cluster_forbids_a_restore_and_a_stranger_does_not() {
    let mut fleet = Fleet::start(Plan::new(1, 1)).await;
    exits(&fleet, "backup --to first", 0);
    fleet.kill(1);
    fleet.move_node(1);
    exits(&fleet, "recover n1/data --to heir --accept-loss --no-sales --yes --despite-majority", 0);
    serve(&mut fleet, 1, "heir").await;
    is_refused(
        &fleet,
        "restore first --to new --accept-loss --no-sales --yes",
        2,
        &["from this one already"],
    );
    let again =
        "recover n1/data --to new --accept-loss --no-sales --yes --despite-majority --again";
    is_refused(&fleet, again, 2, &["still runs"]);

    // A sibling has the same node ids, so only its lineage shows that it has the same stock.
    exits(&fleet, "backup --to backup", 0);
    fleet.kill(1);
    fleet.move_node(1);
    exits(&fleet, "restore first --to sibling --accept-loss --no-sales --yes", 0);
    serve(&mut fleet, 1, "sibling").await;
    is_refused(&fleet, RESTORE, 2, &["share its origin"]);
    fleet.kill(1);
    fleet.set_on(1, "node.data_dir", fleet.dir().join("stranger").display());
    fs::remove_file(fleet.dir().join("plan.json")).ok();
    fleet.unite().await;
    let report = report_of(&fleet, RESTORE, 0);
    let answer = &report["survey"]["answers"][fleet.http(1).to_string()];
    assert!(answer.to_string().contains("another cluster"), "{report}");
}
