//! The server's table of routes agrees with the OpenAPI document and with the released routes.

use std::collections::BTreeSet;

use holdfast_server::http::{Route, document_json};
use serde_json::Value;

#[test]
fn the_document_describes_exactly_the_routes_of_the_server() {
    let document: Value = serde_json::from_str(&document_json()).expect("the document is JSON");
    let mut described = BTreeSet::new();
    for (path, item) in document["paths"].as_object().expect("paths") {
        for (method, operation) in item.as_object().expect("operations") {
            let id = operation["operationId"].as_str().expect("an operation id");
            described.insert((method.to_uppercase(), path.as_str(), id));
        }
    }
    let mut routes = BTreeSet::new();
    for route in Route::ALL {
        let method = route.method().to_owned();
        routes.extend(route.order_path().map(|it| (method.clone(), it.path, it.word)));
        routes.insert((method, route.path(), route.word()));
    }
    assert_eq!(described, routes);
    let ids: BTreeSet<_> = described.iter().map(|(_, _, id)| id).collect();
    assert_eq!(ids.len(), described.len(), "each operation has its own id");
}
