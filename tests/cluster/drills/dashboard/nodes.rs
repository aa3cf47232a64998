//! The page, when the node that serves it fails.

use serde_json::json;

use super::{check_view, finds, follow, open};
use crate::harness::{Browser, Fleet, Plan};

/// The page kept "3 of 3", and said of the healthy nodes that they had sent no report.
#[tokio::test]
async fn page_names_its_own_node_when_that_dies() {
    let mut fleet = Fleet::start(Plan::new(3, 1).calm()).await;
    let Some(browser) = Browser::start().await else { return };
    let reports = "return document.body.innerText.split('Disk free').length - 1";
    open(&browser, &fleet, "cluster").await;
    finds(&browser, reports, json!(3)).await;

    fleet.kill(1);
    let text = browser.sees("Nodes up\nUnknown").await;
    let cause = "not live. Node 1, which serves this page, does not answer.";
    for expected in [cause, "Node 1 No answer", "Node 2 Unknown", "Open node 2"] {
        assert!(text.contains(expected), "{expected} in {text}");
    }
    for old in ["3 of 3", "sent no report", "Selling", "Leads"] {
        assert!(!text.contains(old), "{old} in {text}");
    }
    check_view(&browser).await;

    fleet.start_node(1);
    browser.sees("3 of 3").await;
    finds(&browser, reports, json!(3)).await;
}

/// The filter "Sold out" was shown above the rows of all items.
#[tokio::test]
async fn filter_shows_no_rows_of_another_while_the_node_is_down() {
    let mut fleet = Fleet::start(Plan::new(1, 1)).await;
    let Some(browser) = Browser::start().await else { return };
    fleet.put_units("mug", 50).await;
    let rows = "return document.querySelectorAll('#items a').length";
    open(&browser, &fleet, "sale").await;
    finds(&browser, rows, json!(1)).await;
    browser.sees("Node 1 up").await;

    fleet.kill(1);
    let text = browser.sees("The figures are not live.").await;
    assert!(!text.contains("The other nodes"), "{text}");
    follow(&browser, "#filter-sold-out").await;
    finds(&browser, rows, json!(0)).await;
}
