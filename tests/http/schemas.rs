//! Each parser accepts exactly the members and query parameters of the OpenAPI document.
//!
//! Every object of every request is sent with all the names in the document, each as `null`. The
//! parser accepts those that it does not report as unknown.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use holdfast_server::http::{Route, document_json};
use serde_json::{Map, Value, json};

use crate::backend::{JSON, Shop};

pub(crate) static DOCUMENT: LazyLock<Value> =
    LazyLock::new(|| serde_json::from_str(&document_json()).expect("the document is JSON"));

/// A name in no schema. Every request has it, so none changes anything.
const UNKNOWN: &str = "zz";
/// A problem lists at most 100 errors, missing members included.
const NAMES_AT_ONCE: usize = 60;
/// A line reads these members of a placement only to explain why it refuses their values.
const REFUSED_IN_LINES: [&str; 5] = ["confirm", "replaces", "returns", "ttl_ms", "wait_ms"];

/// A request body that leads the parser to one value.
#[derive(Clone, Default)]
struct Probe {
    body: Value,
    pointer: String,
}

impl Probe {
    /// Puts `parent` at the pointer, and moves the pointer to its member `step`.
    fn descend(&self, parent: Value, step: &str) -> Probe {
        Probe { body: self.with(parent), pointer: format!("{}/{step}", self.pointer) }
    }

    fn with(&self, value: Value) -> Value {
        let mut body = self.body.clone();
        *body.pointer_mut(&self.pointer).expect("a placeholder") = value;
        body
    }
}

/// Returns the alternatives of a schema, with references followed and `allOf` merged.
fn alternatives(schema: &Value) -> Vec<Value> {
    if let Some(reference) = schema["$ref"].as_str() {
        return alternatives(DOCUMENT.pointer(&reference[1..]).expect("a local reference"));
    }
    if let Some(parts) = schema["allOf"].as_array() {
        let merged: Map<_, _> = parts.iter().flat_map(alternatives).flat_map(members).collect();
        return vec![json!({"properties": merged})];
    }
    match schema["oneOf"].as_array().or(schema["anyOf"].as_array()) {
        Some(options) => options.iter().flat_map(alternatives).collect(),
        None => vec![schema.clone()],
    }
}

fn members(schema: Value) -> Map<String, Value> {
    schema["properties"].as_object().cloned().unwrap_or_default()
}

/// Returns a probe for each object within a schema, with the names that its parser must accept.
fn objects(schema: &Value, at: &Probe, hold: &str) -> Vec<(Probe, BTreeSet<String>)> {
    let mut found = Vec::new();
    for schema in alternatives(schema) {
        let containers =
            [("items", json!([null]), "0"), ("additionalProperties", json!({"eu": null}), "eu")];
        for (keyword, parent, step) in containers {
            if schema[keyword].is_object() {
                found.extend(objects(&schema[keyword], &at.descend(parent, step), hold));
            }
        }
        let members = members(schema);
        if members.is_empty() {
            continue;
        }
        let mut names: BTreeSet<String> = members.keys().cloned().collect();
        // Without these values, the parser of a batch would not read the other members.
        let mut object = json!({});
        if let Some(op) = members.get("op") {
            object["op"] = op["enum"][0].clone();
            if names.contains("hold") {
                object["hold"] = json!(hold);
            }
        }
        if names.contains("key") && !at.pointer.is_empty() {
            object["key"] = json!("k");
        }
        for (name, member) in &members {
            let mut parent = object.clone();
            parent[name] = Value::Null;
            if name == "lines" && names.contains("order") {
                parent["order"] = json!(true);
            }
            found.extend(objects(member, &at.descend(parent, name), hold));
        }
        if at.pointer.ends_with("/lines/0") && names.contains("item") {
            names.extend(REFUSED_IN_LINES.map(String::from));
        }
        if object["op"] == "ship" {
            // A shipment needs no key, and ignores one as its single route ignores the header.
            names.insert("key".to_owned());
        }
        found.push((Probe { body: at.with(object), ..at.clone() }, names));
    }
    found
}

/// Returns those of `names` that a route's parser accepts in the probe's object.
async fn accepted(
    shop: &Shop,
    (route, path): (Route, &str),
    probe: &Probe,
    names: &[String],
) -> BTreeSet<String> {
    let mut headers = vec![JSON, ("Idempotency-Key", "k")];
    headers.extend((route == Route::PutLayout).then_some(("If-Match", "*")));
    let mut accepted: BTreeSet<String> = names.iter().cloned().collect();
    for names in names.chunks(NAMES_AT_ONCE) {
        let mut body = probe.body.clone();
        let object = body.pointer_mut(&probe.pointer).and_then(Value::as_object_mut);
        let object = object.expect("an object");
        for name in names.iter().map(String::as_str).chain([UNKNOWN]) {
            object.entry(name).or_insert(Value::Null);
        }
        let answer = shop.call(route.method(), path, &headers, body.to_string()).await.json();
        let problem = answer.pointer("/results/0/problem").unwrap_or(&answer);
        let errors = problem["errors"].as_array().into_iter().flatten();
        let unknown: Vec<&str> = errors
            .filter(|error| error["rule"] == "is not a field of this request")
            .filter_map(|error| error["field"].as_str()?.rsplit('.').next())
            .collect();
        assert!(unknown.contains(&UNKNOWN), "{route:?} {}: {answer}", probe.body);
        accepted.retain(|name| !unknown.contains(&name.as_str()));
    }
    accepted
}

pub(crate) fn operation(route: Route) -> &'static Value {
    &DOCUMENT["paths"][route.path()][route.method().to_lowercase()]
}

fn path_of(route: Route, hold: &str) -> String {
    let segments = route.path().split('/').map(|segment| match segment {
        "{item}" => "shirt",
        "{id}" if route.path().starts_with("/v1/") => hold,
        "{id}" => "1",
        "{peer}" => "5f0c9e41b7a2d836",
        _ if segment.starts_with('{') => "0",
        _ => segment,
    });
    segments.collect::<Vec<_>>().join("/")
}

#[tokio::test]
async fn each_parser_accepts_exactly_the_members_of_its_schema() {
    let shop = Shop::selling("shirt", 5).await;
    let hold = shop.placed("shirt", "first", r#"{"quantity":1}"#).await;
    let schemas = DOCUMENT["components"]["schemas"].as_object().expect("schemas").values();
    let names = schemas.flat_map(alternatives).flat_map(members).map(|(name, _)| name);
    let names = Vec::from_iter(names.collect::<BTreeSet<_>>());
    let mut compared = 0;
    for &route in Route::ALL {
        let schema = &operation(route)["requestBody"]["content"]["application/json"]["schema"];
        for (probe, described) in objects(schema, &Probe::default(), &hold) {
            // This body is another node's response, to which later builds may add members.
            if route == Route::AcceptAdmission && probe.pointer.is_empty() {
                continue;
            }
            let accepted = accepted(&shop, (route, &path_of(route, &hold)), &probe, &names).await;
            assert_eq!(accepted, described, "{route:?} {}", probe.body);
            compared += 1;
        }
    }
    assert!(compared >= 70, "only {compared} objects were found");
}

#[tokio::test]
async fn each_route_accepts_exactly_the_query_parameters_of_its_description() {
    let shop = Shop::selling("shirt", 5).await;
    let hold = shop.placed("shirt", "first", r#"{"quantity":1}"#).await;
    for &route in Route::ALL {
        let parameters = operation(route)["parameters"].as_array().into_iter().flatten();
        let in_query = parameters.filter(|it| it["in"] == "query");
        let described: BTreeSet<&str> = in_query.filter_map(|it| it["name"].as_str()).collect();
        let path = format!("{}?{UNKNOWN}=1", path_of(route, &hold));
        let headers = [JSON, ("Idempotency-Key", "k")];
        let problem = shop.call(route.method(), &path, &headers, "{}").await.json();
        let accepted = match problem["detail"].as_str().unwrap_or_default() {
            "This call takes no query parameters." => BTreeSet::new(),
            detail => {
                let list = detail.trim_start_matches("The only query parameters are ");
                list.trim_end_matches('.').split(", ").collect()
            }
        };
        assert_eq!(accepted, described, "{route:?}");
    }
}
