//! The API reference: its page, its chapters, and an example of every call.

use std::collections::BTreeSet;

use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode};
use holdfast_server::http::Route;
use serde_json::{Value, json};
use tower::ServiceExt;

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
///
/// An open object must list its members too: it is open only for those of later releases.
pub(crate) fn fits(value: &Value, schema: &Value) -> bool {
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
        "additionalProperties" => members(value).all(|(name, member)| {
            schema["properties"].get(name).is_some() || (rule.is_object() && fits(member, rule))
        }),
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
fn member_that_the_document_lacks_is_noticed() {
    let answer = &operation(Route::PlaceOrder)["responses"]["201"]["content"]["application/json"];
    let mut order = answer["example"].clone();
    assert!(fits(&order, &answer["schema"]));
    order["lines"][0]["undocumented"] = json!(1);
    assert!(!fits(&order, &answer["schema"]));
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

#[test]
fn every_description_begins_with_what_the_call_does() {
    for &route in Route::ALL {
        let text = operation(route)["description"].as_str().unwrap_or_default();
        let verb = text.split(' ').next().unwrap_or_default();
        let is_verb = verb.starts_with(char::is_uppercase) && verb.ends_with('s') && verb != "This";
        assert!(is_verb, "{route:?}: begin its section of operations.md like `Places …`: {text}");
    }
}

#[tokio::test]
async fn the_page_begins_with_the_five_verbs_and_the_document_keeps_its_released_tags() {
    let page = Shop::new().get("/docs").await.text;
    let (_, call) = page.rsplit_once("showReference(").expect("the start of the renderer");
    let (arguments, _) = call.rsplit_once(");").expect("the end of the call");
    let [content, order]: [Value; 2] = serde_json::from_str(&format!("[{arguments}]")).unwrap();
    assert_eq!(content["tags"][0]["name"], "orders");
    let verbs = [
        (Route::PlaceOrder, "orders"),
        (Route::ConfirmHold, "holds"),
        (Route::ShipHold, "holds"),
        (Route::ChangeOrder, "orders"),
        (Route::ReturnHold, "holds"),
    ];
    for (at, (route, released)) in verbs.into_iter().enumerate() {
        let path = route.order_path().map_or(route.path(), |it| it.path);
        let call = &content["paths"][path]["post"];
        assert_eq!((&order[at], &call["tags"]), (&json!(route.word()), &json!(["orders"])));
        let example = &call["responses"]["200"]["content"]["application/json"]["example"];
        assert_eq!(example["reference"], "order-81", "{route:?} shows the same order");
        assert_eq!(operation(route)["tags"], json!([released]));
    }
}

#[tokio::test]
async fn the_reference_is_compressed_only_for_callers_that_accept_gzip() {
    let shop = Shop::new();
    for path in ["/docs", "/openapi.json"] {
        let plain = shop.get(path).await;
        let get = async |codings: &str| {
            let request = Request::get(path).header("accept-encoding", codings);
            shop.router.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap()
        };
        for (codings, is_gzipped) in [
            ("br, GZIP ; q=0.5", true),
            ("*", true),
            ("", false),
            ("br, identity", false),
            ("*, gzip;q=0.0", false),
        ] {
            let headers = get(codings).await.into_parts().0.headers;
            assert_eq!(headers.contains_key("content-encoding"), is_gzipped, "{codings}");
            assert_eq!(headers["etag"] != plain.headers["etag"], is_gzipped, "{codings}");
            assert_eq!(headers["vary"], "Accept-Encoding");
        }
        let gzipped = to_bytes(get("gzip").await.into_body(), plain.text.len() / 3).await.unwrap();
        let (deflated, trailer) = gzipped[10..].split_at(gzipped.len() - 18);
        let inflated = miniz_oxide::inflate::decompress_to_vec(deflated).unwrap();
        assert!(gzipped.starts_with(&[0x1f, 0x8b, 8, 0]) && inflated == plain.text.as_bytes());
        let sums = [crc32fast::hash(&inflated), inflated.len().try_into().unwrap()];
        assert_eq!(trailer, sums.map(u32::to_le_bytes).concat());
    }
}
