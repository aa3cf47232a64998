//! The checked-in OpenAPI document matches the code and the mounted routes.

use std::collections::BTreeSet;

use crate::backend::Shop;
use axum::http::StatusCode;
use holdfast_server::http::document_json;
use serde_json::Value;

/// `make generated` regenerates the document.
#[test]
fn the_checked_in_document_equals_the_code() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/openapi.json");
    if std::env::var_os("REGENERATE").is_some() {
        std::fs::write(path, document_json()).expect("docs/ is there");
    }
    let checked_in = std::fs::read_to_string(path).expect("docs/openapi.json is checked in");
    assert!(checked_in == document_json(), "docs/openapi.json is old; run `make generated`");
}

fn document() -> serde_json::Value {
    serde_json::from_str(&document_json()).expect("the document is JSON")
}

#[test]
fn the_document_is_openapi_3_1_and_every_reference_in_it_leads_somewhere() {
    let document = document();
    assert!(document["openapi"].as_str().is_some_and(|v| v.starts_with("3.1")));
    let mut references = BTreeSet::new();
    collect(&document, &mut references);
    assert!(references.len() > 20, "{references:?}");
    for reference in references {
        let pointer = reference.strip_prefix('#').expect("all references are local");
        assert!(document.pointer(pointer).is_some(), "{reference}");
    }
}

#[test]
fn a_tool_that_takes_the_first_server_stays_at_the_node_that_served_the_document() {
    assert_eq!(document()["servers"][0]["url"], "/");
}

fn collect(value: &Value, references: &mut BTreeSet<String>) {
    match value {
        Value::Object(members) => {
            for (name, member) in members {
                match (name.as_str(), member) {
                    ("$ref", Value::String(target)) => {
                        references.insert(target.clone());
                    }
                    (_, member) => collect(member, references),
                }
            }
        }
        Value::Array(values) => {
            values.iter().for_each(|value| collect(value, references));
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[tokio::test]
async fn every_operation_of_the_document_is_mounted() {
    let document = document();
    let paths = document["paths"].as_object().expect("paths");
    let mut described = BTreeSet::new();
    for (path, item) in paths {
        for method in item.as_object().expect("a path item").keys() {
            described.insert((method.to_uppercase(), path.clone()));
        }
    }

    let shop = Shop::selling("shirt", 5).await;
    for (method, path) in described {
        let real = path
            .replace("{item}", "shirt")
            .replace("{id}", "hld_none")
            .replace("{key}", "k")
            .replace("{slug}", "sold-out");
        let read = shop.call(&method, &real, &[("Idempotency-Key", "k")], "").await;
        assert_ne!(read.status, StatusCode::METHOD_NOT_ALLOWED, "{method} {real}");
        if read.status == StatusCode::NOT_FOUND {
            assert!(!read.text.contains("There is no such path"), "{method} {real}: {}", read.text);
        }
        let responses = &document["paths"][&path][method.to_lowercase()]["responses"];
        let status = read.status.as_str();
        assert!(
            responses.get(status).is_some(),
            "{method} {real} answered {status}: {}",
            read.text
        );
    }
}

#[tokio::test]
async fn what_is_not_built_answers_404_and_another_method_405_with_allow() {
    let shop = Shop::new();
    for path in ["/v2/items", "/v1/items/", "/v1//items", "/v1/items/a/buckets", "/bench/echo"] {
        let read = shop.get(path).await;
        assert_eq!(read.status, StatusCode::NOT_FOUND, "{path}");
        assert_eq!(read.slug(), "not-found");
        assert!(read.text.contains("/docs and /openapi.json"), "{}", read.text);
    }
    let read = shop.call("PATCH", "/v1/items/a", &[], "").await;
    assert_eq!(read.slug(), "method-not-allowed");
    let allow = read.header("allow").expect("Allow says which");
    assert!(allow.contains("PUT") && allow.contains("GET") && allow.contains("DELETE"), "{allow}");
}

/// Every link of the index resolves, and the list of problems is complete.
#[tokio::test]
async fn the_root_says_where_to_begin_and_the_problems_are_listed() {
    let shop = Shop::new();
    let index = shop.get("/").await;
    assert_eq!(index.status, StatusCode::OK);
    let links: Vec<String> = index
        .json()
        .as_object()
        .expect("an object")
        .values()
        .filter_map(|value| value.as_str().filter(|text| text.starts_with('/')))
        .map(str::to_owned)
        .collect();
    assert_eq!(links.len(), 6, "{links:?}");
    for link in links {
        let read = shop.get(&link).await;
        assert_ne!(read.status, StatusCode::NOT_FOUND, "{link}");
    }
    for path in ["/problems", "/problems/"] {
        let list = shop.get(path).await;
        for kind in holdfast::api::ProblemKind::ALL {
            assert!(list.text.contains(kind.uri()), "{}", list.text);
        }
    }
}

#[tokio::test]
async fn the_served_document_is_the_checked_in_one_and_every_problem_has_its_page() {
    let shop = Shop::new();
    let read = shop.get("/openapi.json").await;
    assert_eq!(read.header("content-type"), Some("application/json"));
    assert_eq!(read.text, document_json());
    for kind in holdfast::api::ProblemKind::ALL {
        let read = shop.get(kind.uri()).await;
        assert_eq!(read.status, StatusCode::OK, "{}", kind.uri());
        assert!(read.text.contains(kind.title()) && read.text.len() > 100, "{}", read.text);
    }
    assert_eq!(shop.get("/problems/none").await.slug(), "not-found");
}

#[test]
fn batch_operations_have_named_schemas_and_a_discriminator() {
    let document = document();
    let operation = &document["components"]["schemas"]["Operation"];
    let verbs = ["Place", "Extend", "Confirm", "Release", "Return", "Void", "Order", "Ship"];
    for (at, verb) in verbs.iter().enumerate() {
        let name = format!("#/components/schemas/{verb}Operation");
        assert_eq!(operation["oneOf"][at]["$ref"], name);
        assert_eq!(operation["discriminator"]["mapping"][verb.to_lowercase()], name);
    }
}

#[test]
fn only_optional_fields_of_requests_allow_null() {
    let document = document();
    for (schema, field, nullable) in [
        ("PlaceHold", "buyer", true),
        ("PlaceOperation", "ttl_ms", true),
        ("SaleWindow", "opens_at", true),
        ("RegionSpec", "floor", true),
        ("PlaceHold", "quantity", false),
        ("Hold", "buyer", false),
    ] {
        let printed = document["components"]["schemas"][schema]["properties"][field].to_string();
        assert_eq!(printed.contains("\"null\""), nullable, "{schema}.{field}: {printed}");
    }
}

/// Generated clients failed at a `mark` above 2^31.
#[test]
fn the_format_of_every_integer_covers_its_range() {
    fn check(schema: &Value) {
        let kind = schema["type"].get(0).unwrap_or(&schema["type"]);
        if kind == "integer" {
            let is_small = schema["maximum"].as_i64().is_none_or(|max| max <= i32::MAX.into());
            let format = &schema["format"];
            assert!(format == "int64" || (format == "int32" && is_small), "{schema}");
        }
        let members = schema.as_object().into_iter().flatten();
        members.filter(|(name, _)| *name != "example").for_each(|(_, member)| check(member));
        schema.as_array().into_iter().flatten().for_each(check);
    }
    let document = document();
    check(&document);
    let mark = &document["components"]["schemas"]["Availability"]["properties"]["mark"];
    assert_eq!(mark["format"], "int64");
}

/// Go declares the constants of all enums in one package.
#[test]
fn no_two_enums_have_a_constant_of_the_same_name() {
    let document = document();
    let mut constants = BTreeSet::new();
    for (name, schema) in document["components"]["schemas"].as_object().expect("schemas") {
        let names = schema["x-enum-varnames"].as_array().or(schema["enum"].as_array());
        for constant in names.into_iter().flatten().filter_map(Value::as_str) {
            let is_new = constants.insert(constant.to_uppercase().replace('-', "_"));
            assert!(is_new, "`{constant}` of {name}: add its enum to PREFIXED_ENUMS");
        }
    }
    assert!(constants.contains("HELD") && constants.contains("SALESTATE_PAUSED"));
}

/// Generated clients reject an unknown member of a closed object, and cannot tell open
/// alternatives apart.
#[test]
fn every_answer_is_an_open_object_and_requests_stay_closed() {
    let document = document();
    let mut answers = BTreeSet::new();
    for methods in document["paths"].as_object().expect("paths").values() {
        for operation in methods.as_object().expect("operations").values() {
            collect(&operation["responses"], &mut answers);
        }
    }
    let mut pending = Vec::from_iter(answers.clone());
    while let Some(reference) = pending.pop() {
        let schema = document.pointer(&reference[1..]).expect("a local reference");
        assert!(schema["type"].is_string(), "{reference} has alternatives");
        if schema["type"] == "object" {
            assert_eq!(schema["additionalProperties"], true, "{reference}");
        }
        let mut inner = BTreeSet::new();
        collect(schema, &mut inner);
        pending.extend(inner.into_iter().filter(|found| answers.insert(found.clone())));
    }
    assert!(answers.len() > 100, "{answers:?}");
    for request in ["PlaceOrder", "OrderLine", "ConfirmHold", "PutItem"] {
        let schema = &document["components"]["schemas"][request];
        assert_eq!(schema["additionalProperties"], false, "{request}");
    }
}
