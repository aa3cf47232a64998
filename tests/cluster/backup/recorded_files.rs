//! Files of paid sales with shipments, exchanged seats and other spellings.

use std::fs;

use serde_json::json;

use super::recorded::{cart, figure, open_shop, send, set_all};
use super::{exits, report_of, serve, writing_to};
use crate::harness::{Fleet, Plan};
use crate::sales::change;

fn write(fleet: &Fleet, rows: &str) {
    let file = format!("item,buyer,key,quantity,shipped,seats,replaces,returns\n{rows}");
    fs::write(fleet.dir().join("paid.csv"), file).expect("written");
}

async fn unshipped_cups(fleet: &Fleet) -> usize {
    fleet.read(1, "/v1/holds?item=cup&unshipped=true").await.text.matches("placed_at").count()
}

#[tokio::test]
async fn shipments_reach_parts_and_lines_and_an_exchange_frees_its_seat() {
    let mut fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    open_shop(&fleet).await;
    let seat = send(&fleet, "hall/holds", "ann", &json!({"units": ["s.1"]}), 201).await.body;
    change(&fleet, &seat, "confirm", json!({})).await;
    exits(&fleet, "backup --to backup", 0);
    fleet.kill(1);
    let cart = "mug,expired-cart,expired-cart,1,,,,\n";
    let bundles = "set,held-bundle,held-bundle,1,1,,,\nset,lost,lost,2,2,,,\n";
    let seats = format!("hall,bob,bob,1,,s.1,,\nhall,ann,swap,1,,s.2,{},s.1\n", seat["id"]);
    write(&fleet, &format!("{cart}{bundles}{seats}"));
    exits(&fleet, "restore backup --to a --accept-loss --yes --sales paid.csv", 0);
    serve(&mut fleet, 1, "a").await;
    assert_eq!((figure(&fleet, "hall", "sold").await, unshipped_cups(&fleet).await), (2, 1));
    write(&fleet, &format!("{cart}cup,expired-cart,expired-cart,2,2,,,\nset,cy,cy,1,1,,,\n"));
    exits(&fleet, "sales record --from paid.csv", 0);
    assert_eq!((figure(&fleet, "cup", "sold").await, unshipped_cups(&fleet).await), (6, 0));
}

#[tokio::test]
async fn running_cluster_refuses_rows_that_would_count_a_sale_twice() {
    let fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    open_shop(&fleet).await;
    send(&fleet, "mug/holds", "0042", &cart(), 201).await;
    set_all(&fleet, "pause").await;
    for (rows, why) in [
        ("mug,42,42,1,,,,\ncup,42,42,2,,,,\n", "\"0042\""),
        ("mug,held,HELD,1,,,,\n", "looks like"),
        ("cup,held-cart,held-cart,2,,,,\n", "a line of it"),
        (
            "set,held-bundle,held-bundle,1,,,,\ncup,held-bundle,held-bundle,1,,,,\n",
            "part of a bundle",
        ),
        ("mug,held,007,1,,,,\nmug,held,7,1,,,,\n", "repeats row 2"),
        // An exchange makes the command try its refused rows again.
        ("gig,ann,k,1,,,,\ngig,,k,1,,,,\ngig,bo,b,1,,,,\ngig,cy,c,1,,,key:b,1\n", "repeats row 2"),
    ] {
        write(&fleet, rows);
        let report = report_of(&fleet, "sales record --from paid.csv", 1);
        assert!(report["refused"][0]["why"].as_str().expect("text").contains(why), "{report}");
    }
    // Only `007` is sold, and the held bundle with its part.
    assert_eq!((figure(&fleet, "mug", "sold").await, figure(&fleet, "cup", "sold").await), (1, 1));
}

#[tokio::test]
async fn exchange_of_a_lost_or_unconfirmed_sale_counts_once_and_leaves_it_paid() {
    let mut fleet = Fleet::start(Plan::new(1, 1)).await;
    fleet.put_units("mug", 3).await;
    let one = json!({"quantity": 1});
    let held = send(&fleet, "mug/holds", "di", &one, 201).await.body;
    exits(&fleet, "backup --to backup", 0);
    let chain = "mug,cy,cy,1,,,key:bob,1\nmug,bob,bob,1,,,key:ann,1\nmug,ann,ann,1,,,,\n";
    write(&fleet, &format!("{chain}mug,ed,ed,1,,,{},1\n", held["id"]));
    for (directory, sales, code) in [("a", " --sales paid.csv", 4), ("b", "", 0)] {
        fleet.kill(1);
        exits(&fleet, &writing_to(directory, &format!("restore backup{sales}")), code);
        serve(&mut fleet, 1, directory).await;
        let report = report_of(&fleet, "sales record --from paid.csv", 1);
        assert_eq!((&report["refused"][0]["row"], report["known"] == 3), (&json!(5), code == 4));
        assert_eq!(
            (figure(&fleet, "mug", "sold").await, figure(&fleet, "mug", "held").await),
            (1, 1)
        );
        assert_eq!(send(&fleet, "mug/holds", "ann", &one, 409).await.slug(), "hold-confirmed");
    }
}
