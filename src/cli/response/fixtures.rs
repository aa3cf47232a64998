//! Compares the command line's response types with the OpenAPI document.

use std::sync::LazyLock;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

static DOCUMENT: LazyLock<Value> = LazyLock::new(|| json!(holdfast_server::http::document()));

/// Asserts that the named schema has every member of `T`, with a type that `T` accepts.
pub(crate) fn assert_documented<T: Serialize + DeserializeOwned>(name: &str) {
    let schema = json!({ "$ref": format!("#/components/schemas/{name}") });
    let read = |body: &Value| super::decode::<T>(body).unwrap_or_else(|e| panic!("{name}: {e}"));
    read(&sample(&schema, true));
    let full = sample(&schema, false);
    assert_within(&json!(read(&full)), &full, name);
}

/// Adds the members of `T` that a test's body leaves out.
pub(crate) fn completed<T: Default + Serialize>(body: &Value) -> Value {
    let objects = [json!(T::default()), body.clone()].map(|it| it.as_object().cloned());
    Map::from_iter(objects.into_iter().flatten().flatten()).into()
}

/// Builds a value with every member of a schema, and one entry in each list.
fn sample(schema: &Value, prefers_null: bool) -> Value {
    let inner = |schema: &Value| sample(schema, prefers_null);
    if let Some(path) = schema["$ref"].as_str() {
        return inner(DOCUMENT.pointer(&path[1..]).unwrap_or_else(|| panic!("no schema {path}")));
    }
    if let Some(parts) = schema["allOf"].as_array() {
        let parts = parts.iter().filter_map(|part| inner(part).as_object().cloned());
        return Map::from_iter(parts.flatten()).into();
    }
    if let Some(choices) = schema["oneOf"].as_array() {
        let choice = choices.iter().map(inner).min_by_key(|it| it.is_null() != prefers_null);
        return choice.unwrap_or_default();
    }
    // A nullable type is a pair whose second entry is "null".
    let kind = schema["type"].get(usize::from(prefers_null)).unwrap_or(&schema["type"]);
    match kind.as_str() {
        Some("object") => {
            let members = schema["properties"].as_object().into_iter().flatten();
            Map::from_iter(members.map(|(name, member)| (name.clone(), inner(member)))).into()
        }
        Some("array") => json!([inner(&schema["items"])]),
        Some("string") => {
            let choices = schema["pattern"].as_str().and_then(|it| it.strip_prefix("^("));
            let first = choices.and_then(|it| Some(it.split_once('|')?.0));
            json!(schema["enum"][0].as_str().or(first).unwrap_or("text"))
        }
        Some("integer") => json!(1),
        Some("number") => json!(0.5),
        Some("boolean") => json!(true),
        Some(_) | None => Value::Null,
    }
}

fn assert_within(read: &Value, full: &Value, path: &str) {
    for (name, member) in read.as_object().into_iter().flatten() {
        let path = format!("{path}.{name}");
        let documented = full.get(name).unwrap_or_else(|| panic!("{path} is not documented"));
        assert_within(member, documented, &path);
    }
    if let Some(first) = read.get(0) {
        assert_within(first, &full[0], path);
    }
}

#[test]
#[should_panic(expected = "Cluster.nodes.htp_addr is not documented")]
fn misspelt_member_is_noticed() {
    let full = sample(&json!({"$ref": "#/components/schemas/Cluster"}), false);
    assert_within(&json!({"nodes": [{"id": 1, "htp_addr": ""}]}), &full, "Cluster");
}
