//! The file of `--sales` decides the exit code and the resume file. Its law is a unit test.

use std::fs;

use serde_json::json;

use super::{exits, report_of};
use crate::changes::clerk::{Clerk, has, says};
use crate::harness::{Fleet, Plan};
use crate::regions::{lines_in, markets};

#[tokio::test]
async fn listed_row_keeps_all_its_items_out_of_the_resume_file() {
    let mut fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    for item in ["mug", "007", "poster"] {
        fleet.put_units(item, 5).await;
    }
    fleet.put_item("set", &json!({"total": 1, "includes": [{"item": "mug"}]})).await;
    exits(&fleet, "item close set --yes", 0);
    exits(&fleet, "backup --to backup", 0);
    fleet.kill(1);
    let rows = "item,buyer,key,quantity\nset,ann,k,2\n7,bob,k,1\nposter,cy,k,1\n";
    fs::write(fleet.dir().join("paid.csv"), rows).expect("written");
    exits(&fleet, "restore backup --sales paid.csv --to copy --closed", 4);
    for (to, line) in [("a", "restore backup"), ("b", "recover n1/data --despite-majority")] {
        let line = format!("{line} --sales paid.csv --to {to} --accept-loss --yes");
        assert_eq!(report_of(&fleet, &line, 4)["sales"]["placed"], 1);
        let resume = fs::read_to_string(fleet.dir().join(format!("{to}.resume.csv")));
        assert_eq!(resume.expect("written"), "tenant,item\n\"default\",\"poster\"\n");
    }
}

/// Four European orders were released as well, although their floor kept those units.
#[tokio::test]
async fn lost_sale_releases_only_the_order_whose_unit_reaches_its_region() {
    let mut fleet = Fleet::start(Plan::new(1, 2).set("stock.wait_ms_max", 5_000)).await;
    let shop = Clerk::of(&fleet, "default");
    let plans = [(4, 4), (1, 0)];
    shop.define_local("local", plans, json!({})).await;
    shop.define("spread", markets(plans)).await;
    let mut american = Vec::new();
    for item in ["local", "spread"] {
        shop.audit_shows(item, "/buckets/1/available", 1).await;
        for (number, region) in ["eu", "eu", "eu", "eu", "us"].into_iter().enumerate() {
            let basket = json!({"buyer": "eve", "lines": lines_in(&format!("{item}@{region}"))});
            let order = says(shop.order(&format!("{item}-{number}"), basket).await, "201");
            if region == "us" {
                american.push(order["id"].clone());
            }
        }
    }
    exits(&fleet, "backup --to backup", 0);
    fleet.kill(1);
    let rows = "item,region,buyer,key,quantity\nlocal,us,ann,k1,1\nspread,us,bob,k2,1\n";
    fs::write(fleet.dir().join("paid.csv"), rows).expect("written");
    for (to, line) in [("a", "restore backup"), ("b", "recover n1/data --despite-majority")] {
        let line = format!("{line} --sales paid.csv --to {to} --accept-loss --yes");
        has(&report_of(&fleet, &line, 0)["sales"], json!({"placed": 2, "released": american}));
    }
}
