//! The API reference: its page, its chapters, and an example of every call.

use std::collections::BTreeSet;

use axum::http::StatusCode;
use holdfast::server::http::Route;
use serde_json::{Value, json};

use crate::backend::Shop;
use crate::schemas::{DOCUMENT, operation};

fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn members(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn has_type(value: &Value, name: &Value) -> bool {
    match value {
        Value::Null => name == "null",
        Value::Bool(_) => name == "boolean",
        Value::Number(number) => name == "number" || (name == "integer" && !number.is_f64()),
        Value::String(_) => name == "string",
        Value::Array(_) => name == "array",
        Value::Object(_) => name == "object",
    }
}

/// Checks a value's types, members and ranges. Lengths and patterns are not checked.
fn fits(value: &Value, schema: &Value) -> bool {
    let obeys = |keyword: &str, rule: &Value| match keyword {
        "$ref" => {
            let target = rule.as_str().and_then(|path| DOCUMENT.pointer(&path[1..]));
            fits(value, target.expect("a local reference"))
        }
        "allOf" => elements(rule).all(|part| fits(value, part)),
        "anyOf" | "oneOf" => elements(rule).any(|option| fits(value, option)),
        "type" => has_type(value, rule) || elements(rule).any(|name| has_type(value, name)),
        "enum" => elements(rule).any(|option| option == value),
        "minimum" if value.is_number() => value.as_f64() >= rule.as_f64(),
        "maximum" if value.is_number() => value.as_f64() <= rule.as_f64(),
        "items" => elements(value).all(|element| fits(element, rule)),
        "required" if value.is_object() => {
            elements(rule).filter_map(Value::as_str).all(|name| value.get(name).is_some())
        }
        "properties" => members(value).all(|(name, member)| fits(member, &rule[name])),
        "additionalProperties" => members(value)
            .all(|(name, member)| schema["properties"].get(name).is_some() || fits(member, rule)),
        _ => true,
    };
    schema.as_bool().unwrap_or_else(|| members(schema).all(|(keyword, rule)| obeys(keyword, rule)))
}

#[test]
fn every_call_has_an_example_that_fits_its_schemas() {
    let advice = "record the call with `make api-examples`";
    for &route in Route::ALL {
        let operation = operation(route);
        // The page opens a call's first response, so that one needs an example.
        let responses = members(&operation["responses"])
            .flat_map(|(_, response)| members(&response["content"]))
            .enumerate()
            .filter(|(at, (_, content))| *at == 0 || content.get("example").is_some())
            .map(|(_, body)| body);
        let bodies = members(&operation["requestBody"]["content"]).chain(responses);
        let parameters = elements(&operation["parameters"])
            .filter(|it| it["required"] == true || it.get("example").is_some());
        for part in bodies.map(|(_, content)| content).chain(parameters) {
            let is_valid = part.get("example").is_some_and(|it| fits(it, &part["schema"]));
            assert!(is_valid, "{route:?}: {advice}: {part}");
        }
    }
}

#[test]
fn example_that_breaks_its_schema_is_noticed() {
    let schema =
        &operation(Route::PlaceOrder)["requestBody"]["content"]["application/json"]["schema"];
    let order = |line: Value| json!({"buyer": "cus_1", "lines": [line]});
    assert!(fits(&order(json!({"item": "mug", "quantity": 1})), schema));
    assert!(!fits(&order(json!({"item": "mug", "quantity": "1"})), schema));
    assert!(!fits(&order(json!({"item": "mug", "quantity": -1})), schema));
    assert!(!fits(&json!({"buyer": "cus_1"}), schema));
}

#[test]
fn the_described_tags_are_exactly_those_of_the_calls() {
    let described: BTreeSet<_> =
        elements(&DOCUMENT["tags"]).map(|it| it["name"].as_str()).collect();
    let used: BTreeSet<_> =
        Route::ALL.iter().map(|it| operation(*it)["tags"][0].as_str()).collect();
    assert_eq!(described, used);
}

#[tokio::test]
async fn the_page_has_one_script_may_load_nothing_and_is_sent_once() {
    let shop = Shop::new();
    let page = shop.get("/docs").await;
    assert_eq!(page.header("content-type"), Some("text/html; charset=utf-8"));
    let policy = page.header("content-security-policy").expect("a policy");
    assert!(policy.starts_with("default-src 'none'") && !policy.contains("connect-src"));
    for tag in ["<script", "</script"] {
        assert_eq!(page.text.to_ascii_lowercase().matches(tag).count(), 1, "{tag}");
    }
    let etag = page.header("etag").expect("an ETag");
    let again = shop.call("GET", "/docs", &[("If-None-Match", etag)], "").await;
    assert_eq!((again.status, again.text.len()), (StatusCode::NOT_MODIFIED, 0));
}
