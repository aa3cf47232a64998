//! The cluster view, when the node that serves the page fails.

use serde_json::json;

use super::{check_view, finds, open};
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
