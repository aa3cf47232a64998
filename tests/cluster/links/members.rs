//! A running link whose nodes have lost their disks, or are replaced.

use serde_json::json;

use super::{prepare_pair, write};
use crate::access::{self, everywhere, shop};
use crate::backup::Job;
use crate::harness::{Fleet, Plan};
use crate::sales::post;

#[tokio::test]
async fn link_passes_a_first_node_that_has_lost_its_disk() {
    let mut fleet = access::prepare(Plan::new(3, 1));
    fleet.unite().await;
    everywhere(&fleet, "PUT /admin/v1/access", json!({"mode": "required"})).await;
    let (urls, mut file) = (Vec::from_iter(fleet.ids().map(|id| fleet.url(id))), String::new());
    for (name, quota) in [("eu", 100), ("us", 0)] {
        std::fs::write(fleet.dir().join(name), shop(&fleet, name, quota).await).expect("written");
        file += &format!("[{name}]\nurl = {urls:?}\ntoken_file = {name:?}\n");
    }
    write(&fleet, &file);
    fleet.kill(1);
    std::fs::remove_dir_all(fleet.data_dir(1)).expect("the disk is lost");
    fleet.start_node(1);
    fleet.wait_up(1).await;
    Job::start(&fleet, "link run regions.toml ticket").prints("eu -> us  delivered 5").await;
}

#[tokio::test]
async fn link_goes_on_when_every_node_of_a_region_is_replaced() {
    let [mut eu, mut us] = prepare_pair(|| Fleet::prepare(Plan::new(1, 1).spares(1)));
    for (fleet, quota) in [(&mut eu, 2), (&mut us, 0)] {
        fleet.unite().await;
        fleet.put_units("ticket", quota).await;
    }
    write(&eu, &format!("[eu]\nurl = {:?}\n[us]\nurl = {:?}\n", eu.url(1), us.url(1)));
    let mut link = Job::start(&eu, "link run regions.toml ticket --keep 0");
    link.prints("eu -> us  delivered 1").await;

    let (operation, token) = us.begin("POST", "/admin/v1/nodes/1/replace").await;
    us.join(2, 1, &token.expect("a token")).await;
    us.done(operation).await;
    link.prints(&format!("goes on at {}", us.url(2))).await;
    us.kill(1);
    post(&eu, "/v1/items/ticket/adjustments", json!({"delta": 98, "reason": "more"})).await;
    link.prints("eu -> us  delivered 5").await;
}
