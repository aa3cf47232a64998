//! `restore --sales` and `sales record` give each row of a file the same result.

use std::fs;

use jiff::Timestamp;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use super::orders::{expiry_of, figures, open_shop, order, restore, send, set_all, with};
use super::recorded::figure;
use super::{exits, is_refused, report_of};
use crate::harness::{Clock, Fleet, Plan};
use crate::sales::change;

const HEADER: &str = "item,buyer,key,quantity,as_order,checkout_refunded,shipped,seats,\
                      checkout_paid_at,replaces,returns,returns_item,returns_restock\n";

/// Writes `paid.csv` from rows that may lack their last cells.
fn write(fleet: &Fleet, rows: &str) {
    let row = |it: &str| format!("{it}{}\n", ",".repeat(12 - it.matches(',').count()));
    let file = format!("{HEADER}{}", String::from_iter(rows.lines().map(row)));
    fs::write(fleet.dir().join("paid.csv"), file).expect("written");
}

/// Describes every sale of the shop, without ids.
async fn sales(fleet: &Fleet) -> Vec<String> {
    let mut all = Vec::new();
    for item in ["mug", "cup", "set", "hall", "berlin", "lyon"] {
        let page = fleet.read(1, &format!("/v1/holds?item={item}&state=sold&limit=1000")).await;
        let show = |it: &Value| {
            json!([item, it["buyer"], it["sold"], it["shipped"], it["units"]]).to_string()
        };
        all.extend(page.body["holds"].as_array().expect("holds").iter().map(show));
    }
    all.sort();
    all
}

/// Gives the file to each program, on its own restore of the backup, and runs `check` after each.
/// Returns the report of `sales record`.
async fn both(fleet: &mut Fleet, to: &str, codes: [i32; 2], check: impl AsyncFn(&Fleet)) -> Value {
    let offline =
        restore(fleet, &format!("{to}-a"), "--sales paid.csv", codes[0]).await["sales"].take();
    let sold = sales(fleet).await;
    check(fleet).await;
    restore(fleet, &format!("{to}-b"), "", 0).await;
    let online = report_of(fleet, "sales record --from paid.csv", codes[1]);
    let list = |it: &Value| it.as_array().cloned().unwrap_or_default();
    for (one, other) in list(&offline["unfit"]).iter().zip(list(&online["refused"])) {
        assert_eq!(*one, other);
    }
    assert_eq!(offline["unfit"], online["refused"]);
    for warning in ["undated", "misspelt"] {
        assert_eq!(list(&offline[warning]), list(&online[warning]), "{warning}");
        assert_ne!(offline[warning], json!([]), "a restore omits an empty list");
    }
    assert_eq!(
        [&offline["known"], &offline["ended"], &json!(0)],
        [&online["known"], &online["ended"], &online["remaining"]]
    );
    assert_eq!(sales(fleet).await, sold);
    check(fleet).await;
    online
}

/// Makes a random purchase, unless the backup is to lack it. Returns its rows, often misspelt.
async fn random_purchase(fleet: &Fleet, dice: &mut SmallRng, number: u64) -> String {
    let mut pick = |bound: usize| dice.random_range(0..bound);
    let (buyer, key) = (
        format!("Ann Lee{number}"),
        [format!("Order-{number}"), format!("00{number}")][pick(2)].clone(),
    );
    let (is_order, first) = (pick(2) == 0, pick(4));
    let items = ["mug", "set", "hall", "lyon"].into_iter().cycle().skip(first).take(1 + pick(3));
    let line = |item| match item {
        "hall" => json!({"item": item, "quantity": 1, "units": [format!("s.{number}")]}),
        _ => json!({"item": item, "quantity": 1 + number % 2}),
    };
    let lines: Vec<_> = items.map(line).collect();
    let (mut path, mut body) = ("orders".to_owned(), json!({"buyer": buyer, "lines": lines}));
    if !is_order {
        path = format!("items/{}/holds", lines[0]["item"].as_str().expect("an item"));
        let rest = Some(&lines[1..]).filter(|rest| !rest.is_empty());
        body = json!({"buyer": buyer, "quantity": lines[0]["quantity"], "units": lines[0]["units"],
                      "lines": rest});
    }
    match ["lost", "lost", "held", "expired", "confirm", "confirm", "release"][pick(7)] {
        "lost" => {}
        "held" => drop(send(fleet, &path, &key, &body, 201).await),
        "expired" => {
            drop(send(fleet, &path, &key, &with(body, json!({"ttl_ms": 3_000})), 201).await)
        }
        verb => {
            drop(change(fleet, &send(fleet, &path, &key, &body, 201).await, verb, json!({})).await)
        }
    }
    let spellings = [
        (String::new(), key.clone()),
        (buyer.replace(' ', "\u{a0}"), key.clone()),
        (buyer.clone(), key.trim_start_matches('0').to_lowercase()),
    ];
    let (exact, usual, is_refunded) = ((buyer, key), pick(9), pick(5) == 0);
    let (says_order, shipped) =
        (is_order && pick(4) > 0, usize::from(!is_refunded && pick(3) == 0));
    let row = |line: &Value| {
        let (buyer, key) =
            spellings.get(if pick(8) == 0 { pick(4) } else { usual }).unwrap_or(&exact);
        let (item, units, seat) =
            (&line["item"], &line["quantity"], line["units"][0].as_str().unwrap_or_default());
        let as_order = says_order && !buyer.is_empty();
        format!("{item},{buyer},{key},{units},{as_order},{is_refunded},{shipped},{seat}\n")
    };
    lines.iter().map(row).collect()
}

/// `LAWS_CASES` sets the number of seeds.
#[tokio::test]
async fn random_rows_get_the_same_result_from_both_programs() {
    for seed in 0..std::env::var("LAWS_CASES").map_or(2, |it| it.parse().expect("a number")) {
        println!("seed {seed}");
        let mut fleet = open_shop(Plan::new(1, if seed % 2 == 0 { 1 } else { 4 }).by_item()).await;
        for item in ["cup", "set", "lyon"] {
            exits(&fleet, &format!("item adjust {item} --delta 500"), 0);
        }
        let (mut dice, mut rows) = (SmallRng::seed_from_u64(seed), String::new());
        for number in 1..=90 {
            rows += &random_purchase(&fleet, &mut dice, number).await;
        }
        let last = with(order(&[("mug", 1)]), json!({"ttl_ms": 3_000}));
        expiry_of(&fleet, &send(&fleet, "orders", "last", &last, 201).await).await;
        exits(&fleet, "backup --to backup", 0);
        write(&fleet, &rows);
        // The command must halve its slices.
        fleet.set_on(1, "http.body_bytes_max", 8_192);
        let report = both(&mut fleet, "new", [4, 1], async |_| ()).await;
        assert!(["known", "recorded", "ended"].iter().all(|it| report[it] != 0), "{report}");
        // No buyer has bought an item twice, in any spelling.
        let mut sold =
            Vec::from_iter(sales(&fleet).await.iter().map(|it| it.replace('\u{a0}', " ")));
        sold.retain(|it| it.contains("Lee"));
        sold.sort();
        assert!(sold.windows(2).all(|it| it[0].split(',').take(2).ne(it[1].split(',').take(2))));
        let again = report_of(&fleet, "sales record --from paid.csv", 1);
        assert_eq!([&again["recorded"], &again["ended"]], [0, 0], "{again}");
    }
}

#[tokio::test]
async fn lost_sales_that_a_spreadsheet_has_changed_are_named_when_they_are_recorded() {
    let mut fleet = open_shop(Plan::new(1, 1)).await;
    for key in ["001041", "Order-4"] {
        send(&fleet, "orders", key, &order(&[("mug", 1)]), 201).await;
    }
    exits(&fleet, "backup --to backup", 0);
    let changed = "mug,ann,1042,1,yes\nmug,Ann\u{a0}Lee,a,1\nmug,ZoÃ«,b,1,yes,yes\n\
                   mug,ann,1234567890123450,1";
    let right = "cup,Zoë,001043,1\ncup,9234567890123450,c,1\ncup,8234567890123451,101044,1";
    write(&fleet, &format!("{changed}\n{right}"));
    let report = both(&mut fleet, "new", [0, 0], async |_| ()).await;
    assert_eq!(report["misspelt"], json!([2, 3, 4, 5]));
    let one = exits(&fleet, "sales record cup --quantity 1 --key 1.23457E+15", 0);
    assert!(one.stderr.contains("would buy again"), "{}", one.output());

    // The advised correction records the order only once the misspelt one is returned.
    write(&fleet, "mug,ann,001042,1,yes");
    let refused = report_of(&fleet, "sales record --from paid.csv", 1);
    let mut words = refused["refused"][0]["why"].as_str().expect("a reason").split(' ');
    let id = words.find(|it| it.starts_with("hld_")).expect("the misspelt order");
    exits(&fleet, &format!("order return {id}"), 0);
    assert_eq!(report_of(&fleet, "sales record --from paid.csv", 0)["recorded"], 1);

    // Only the row of the known order shows that the keys have lost their capitals.
    write(&fleet, "cup,ann,order-5,1,yes\nmug,ann,order-4,1,yes");
    let online = exits(&fleet, "sales record --from paid.csv", 1).output();
    fleet.kill(1);
    let offline = exits(&fleet, "restore backup --to last --accept-loss --yes --sales paid.csv", 4);
    for output in [online, offline.output()] {
        assert!(output.contains("(3), and may have changed others"), "{output}");
    }
}

/// A shard without any entry since the upgrade made the rows separate sales, which sold again.
#[tokio::test]
async fn rows_are_recorded_as_an_order_beside_idle_shards() {
    let fleet = open_shop(Plan::new(1, 12).by_item()).await;
    set_all(&fleet, "pause").await;
    write(&fleet, "mug,ann,lost,1,yes");
    exits(&fleet, "sales record --from paid.csv", 0);
    set_all(&fleet, "resume").await;
    let repeat = send(&fleet, "orders", "lost", &order(&[("mug", 1)]), 409).await;
    assert_eq!(repeat["type"], "/problems/hold-confirmed");
}

#[tokio::test]
async fn exchanges_and_refunds_come_back_as_they_were() {
    let (mut fleet, mug) = (open_shop(Plan::new(1, 1)).await, order(&[("mug", 1)]));
    let sold = send(&fleet, "orders", "m", &order(&[("lyon", 1)]), 201).await;
    change(&fleet, &sold, "confirm", json!({})).await;
    send(&fleet, "orders", "held", &mug, 201).await;
    exits(&fleet, "backup --to backup", 0);
    let exchange = "lyon,ann,m,1,yes,no,1\ncup,ann,l,1,yes,no,,,,key:m,1,lyon";
    let returns = json!({"hold": sold["lines"][0]["id"], "quantity": 1});
    let repeat = with(order(&[("cup", 1)]), json!({"returns": returns, "confirm": true}));

    write(&fleet, &format!("{exchange},no\nmug,ann,held,1,yes,yes\nmug,ann,lost,1,,yes"));
    let is_whole = async |fleet: &Fleet| {
        set_all(fleet, "resume").await;
        assert_eq!(figures(fleet).await, [[0, 0], [0, 1], [0, 0], [0, 0], [0, 0], [0, 0]]);
        assert_eq!(figure(fleet, "lyon", "available").await, 8);
        for (key, body, slug) in [
            ("l", &repeat, "hold-confirmed"),
            ("held", &mug, "hold-released"),
            ("lost", &mug, "key-voided"),
        ] {
            assert_eq!(
                send(fleet, "orders", key, body, 409).await["type"],
                format!("/problems/{slug}")
            );
        }
    };
    assert_eq!(both(&mut fleet, "whole", [0, 0], is_whole).await["ended"], 2);

    write(&fleet, exchange);
    assert_eq!(
        both(&mut fleet, "unsure", [4, 4], async |_| ()).await["restock_assumed"],
        json!([3])
    );
    let resume = fs::read_to_string(fleet.dir().join("unsure-a.resume.csv")).expect("text");
    assert!(resume.contains("cup") && !resume.contains("lyon"), "{resume}");

    write(&fleet, "cup,ann,l,1,yes\nlyon,ann,m,1,yes,yes\nprint,ann,p,1,yes");
    let names_return = async |fleet: &Fleet| {
        assert_eq!(send(fleet, "orders", "l", &repeat, 422).await["errors"][0]["field"], "returns");
    };
    let listed = both(&mut fleet, "half", [4, 1], names_return).await["refused"].take();
    assert!(listed[0].to_string().contains("Repeat the return"), "{listed}");
    assert!(listed[1].to_string().contains("callback would be refunded"), "{listed}");
    write(&fleet, &exchange.replace("no,1", "no,0"));
    assert!(exits(&fleet, "sales record --from paid.csv", 1).stdout.contains("without its return"));
    change(&fleet, &sold["lines"][0], "return", json!({})).await;
    exits(&fleet, "sales record --from paid.csv", 0);
    send(&fleet, "orders", "l", &repeat, 409).await;

    write(&fleet, "mug,ann,k,1,yes,yes\ncup,ann,k,1,yes\nmug,bo,k,1,,,,,today");
    is_refused(&fleet, "sales record --from paid.csv", 2, &["all or nothing", "must be a time"]);
}

#[tokio::test]
async fn forgotten_sales_are_not_sold_again_and_renewed_orders_are_sold_as_paid() {
    let mut fleet = open_shop(Plan::new(1, 1).by_item()).await;
    let Some(clock) = Clock::new(fleet.dir().join("clock")) else { return };
    let (day, start) = (86_400, Timestamp::now().as_second());
    exits(&fleet, "cluster limits --history off --yes", 0);
    let old = send(&fleet, "items/mug/holds", "old", &json!({"quantity": 3}), 201).await;
    change(&fleet, &old, "confirm", json!({})).await;
    clock.drive(&mut fleet, 1);
    let chosen = with(order(&[("lyon|cup", 2), ("hall", 1)]), json!({"ttl_ms": 1}));
    let plain = with(order(&[("lyon", 2)]), json!({"ttl_ms": 1}));
    // The first orders lose their lines.
    for (days, age) in [(97, "bare"), (100, "fresh")] {
        clock.restart_at(&mut fleet, days * day).await;
        for (name, body) in [("chosen", &chosen), ("edited", &plain), ("Same", &plain)] {
            expiry_of(&fleet, &send(&fleet, "orders", &format!("{age}-{name}"), body, 201).await)
                .await;
        }
    }
    exits(&fleet, "backup --to backup", 0);
    let mut rows =
        format!("mug,,old,3,,,,,{start}\nmug,,new,1,,,,,{}\nmug,,undated,1\n", start + 100 * day);
    for (age, seat) in [("bare", 1), ("fresh", 2)] {
        rows += &format!("cup,ann,{age}-chosen,2,yes\nhall,ann,{age}-chosen,1,yes,,,s.8{seat}\n");
        rows += &format!("cup,ann,{age}-edited,2,yes\nlyon,ann,{age}-Same,2\n");
    }
    write(&fleet, &rows);
    let is_sold_once = async |fleet: &Fleet| {
        for key in ["bare-chosen", "fresh-chosen"] {
            assert_eq!(send(fleet, "orders", key, &chosen, 409).await["hold"]["state"], "sold");
            send(fleet, "sales", key, &chosen, 200).await;
        }
        let line = "sales record lyon --buyer ann --quantity 2 --key";
        is_refused(fleet, &format!("{line} BARE-edited"), 1, &["looks like"]);
        is_refused(fleet, &format!("{line} bare-edited"), 1, &["/v1/sales"]);
        assert_eq!(figures(fleet).await, [[0, 5], [0, 4], [0, 0], [0, 2], [0, 0], [0, 4]]);
    };
    let report = both(&mut fleet, "new", [4, 1], is_sold_once).await;
    let listed = report["refused"].as_array().expect("rows").iter().map(|it| &it["key"]);
    assert_eq!(Vec::from_iter(listed), ["old", "bare-edited", "fresh-edited"]);
    assert_eq!(report["undated"], json!([4]));
}
