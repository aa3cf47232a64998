//! The file of `--sales` decides the exit code and the resume file. Its law is a unit test.

use std::fs;

use serde_json::json;

use super::{exits, report_of};
use crate::harness::{Fleet, Plan};

#[tokio::test]
async fn listed_row_keeps_all_its_items_out_of_the_resume_file() {
    let mut fleet = Fleet::start(Plan::new(1, 2)).await;
    for item in ["mug", "007", "poster"] {
        fleet.put_units(item, 5).await;
    }
    fleet.put_item("set", &json!({"total": 1, "includes": [{"item": "mug"}]})).await;
    exits(&fleet, "item close set", 0);
    exits(&fleet, "backup --to backup", 0);
    fleet.kill(1);
    let rows = "item,buyer,key,quantity\nset,ann,k,2\n7,bob,k,1\nposter,cy,k,1\n";
    fs::write(fleet.dir().join("paid.csv"), rows).expect("written");
    exits(&fleet, "restore backup --sales paid.csv --to copy --closed", 4);
    for (to, line) in [("a", "restore backup"), ("b", "recover n1/data --despite-majority")] {
        let line = format!("{line} --sales paid.csv --to {to} --accept-loss");
        assert_eq!(report_of(&fleet, &line, 4)["sales"]["placed"], 1);
        let resume = fs::read_to_string(fleet.dir().join(format!("{to}.resume.csv")));
        assert_eq!(resume.expect("written"), "tenant,item\n\"default\",\"poster\"\n");
    }
}
