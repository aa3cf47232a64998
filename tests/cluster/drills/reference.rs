//! The API reference in a real Chromium.

use serde_json::json;

use super::dashboard::finds;
use crate::access::secured;
use crate::harness::{Browser, Plan};

const OPEN_SEARCH: &str = "[...document.querySelectorAll('button')]
    .find((button) => button.innerText.includes('Search')).click()";
const FINDS_RETURN: &str = "return [...document.querySelectorAll('[role=option]')].slice(0, 2)
    .some((option) => option.innerText.includes('/v1/orders/{id}/return'))";
const OUTSIDE_LINKS: &str = "return [...document.links]
    .filter((link) => link.origin !== location.origin && link.checkVisibility()).map(String)";
const REQUESTS: &str = "return performance.getEntriesByType('resource').map((it) => it.name)";
const ARROW_DOWN: char = '\u{e015}';

#[tokio::test]
async fn reference_finds_a_call_with_its_fields_and_example_and_loads_nothing() {
    // The page keeps the browser busy for seconds, and beside other tests for too long.
    let fleet = secured(Plan::new(1, 1).undisturbed()).await;
    let Some(browser) = Browser::start().await else { return };
    let desktop = json!({"width": 1440, "height": 1000, "deviceScaleFactor": 1, "mobile": false});
    browser.devtools("Emulation.setDeviceMetricsOverride", desktop).await;
    browser.send("/url", json!({"url": format!("{}/docs", fleet.url(1))})).await;
    browser.sees("A first sale").await;

    browser.run(OPEN_SEARCH).await;
    finds(&browser, "return document.activeElement.tagName", json!("INPUT")).await;
    browser.press("takes a parcel back").await;
    finds(&browser, FINDS_RETURN, json!(true)).await;
    browser.press(&format!("{ARROW_DOWN}\n")).await;
    // A field that the example lacks, the request, and the response.
    for text in ["restock", "Idempotency-Key: parcel-81", "\"reference\": \"order-81\""] {
        browser.sees(text).await;
    }

    for script in [OUTSIDE_LINKS, REQUESTS] {
        assert_eq!(browser.run(script).await, json!([]), "{script}");
    }
    // The log would have any exception, failed request or violation of the policy.
    assert_eq!(browser.send("/se/log", json!({"type": "browser"})).await, json!([]));

    browser.send("/url", json!({"url": fleet.url(1)})).await;
    browser.run("document.getElementById('to-docs').click()").await;
    browser.sees("A first sale").await;
}
