//! The client's growable types keep every member that the OpenAPI document gives their responses.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use holdfast::api::AdjustmentList;
use holdfast::client::{
    AdjustedTogether, EventPage, ItemDefinition, ItemInfo, KeyReceipt, MovementPage, OrderRules,
    Reservation, Section, StockRow,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

static DOCUMENT: LazyLock<Value> =
    LazyLock::new(|| include_str!("../../docs/openapi.json").parse().expect("JSON"));

/// Builds a value with every member of a schema. `depth` limits the lists within lists.
fn sample(schema: &Value, flag: bool, depth: u8) -> Value {
    let inner = |schema: &Value| sample(schema, flag, depth);
    if let Some(path) = schema["$ref"].as_str() {
        return inner(DOCUMENT.pointer(&path[1..]).expect("a schema"));
    } else if let Some(parts) = schema["allOf"].as_array() {
        let parts = parts.iter().filter_map(|part| inner(part).as_object().cloned());
        return Map::from_iter(parts.flatten()).into();
    } else if let Some(choices) = schema["oneOf"].as_array().or(schema["anyOf"].as_array()) {
        return choices.iter().map(inner).find(|it| !it.is_null()).expect("a choice");
    }
    match schema["type"].get(0).unwrap_or(&schema["type"]).as_str() {
        Some("object") => match schema["properties"].as_object() {
            Some(members) => members.iter().map(|(name, it)| (name, inner(it))).collect(),
            None => json!({"name": inner(&schema["additionalProperties"])}),
        },
        Some("array") if depth == 0 => json!([]),
        Some("array") => vec![sample(&schema["items"], flag, depth - 1); 2].into(),
        Some("string") => json!(schema["enum"][0].as_str().unwrap_or("2026-01-01T00:00:00.000Z")),
        Some("integer") => json!(1),
        Some("boolean") => json!(flag),
        // A schema without a type, such as that of a row's `focus`, takes any value.
        None if schema.is_object() => json!(1),
        Some(_) | None => Value::Null,
    }
}

/// Returns the paths of all values that are no list or object.
fn leaves(value: &Value, path: &str) -> BTreeSet<String> {
    if let Some(list) = value.as_array() {
        return list.iter().flat_map(|entry| leaves(entry, path)).collect();
    }
    let Some(members) = value.as_object() else { return [path.to_owned()].into() };
    members.iter().flat_map(|(name, it)| leaves(it, &format!("{path}.{name}"))).collect()
}

/// Returns the members of a schema that `T` drops. A flag may be left out for one of its values.
fn dropped<T: Serialize + DeserializeOwned>(name: &str) -> BTreeSet<String> {
    let [set, unset] = [true, false].map(|flag| {
        let sent = sample(&DOCUMENT["components"]["schemas"][name], flag, 2);
        let read = T::deserialize(&sent).unwrap_or_else(|e| panic!("{name}: {e} in {sent}"));
        &leaves(&sent, name) - &leaves(&json!(read), name)
    });
    &set & &unset
}

#[test]
fn growable_types_have_every_documented_member() {
    let lost = [
        dropped::<Reservation>("Hold"),
        dropped::<KeyReceipt>("Receipt"),
        dropped::<ItemInfo>("Item"),
        dropped::<ItemDefinition>("PutItem"),
        dropped::<StockRow>("Availability"),
        dropped::<OrderRules>("OrderBook"),
        dropped::<Section>("Section"),
        dropped::<EventPage>("EventList"),
        dropped::<MovementPage>("MovementList"),
        dropped::<AdjustmentList>("AdjustmentList"),
        dropped::<AdjustedTogether>("AdjustedItems"),
    ];
    assert!(lost.iter().all(BTreeSet::is_empty), "{lost:?}");
}
