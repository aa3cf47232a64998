//! The server's table of routes agrees with the OpenAPI document and with the released routes.

use std::collections::BTreeSet;

use holdfast::http::Route as ReleasedRoute;
use holdfast::server::http::{Route, document_json};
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
    let routes = Route::ALL.iter().map(|it| (it.method().to_owned(), it.path(), it.word()));
    assert_eq!(described, routes.collect());
}

#[test]
fn each_released_route_has_the_path_method_and_operation_id_of_the_server() {
    let served: Vec<_> = Route::ALL.iter().map(|it| (it.method(), it.path(), it.word())).collect();
    for route in ReleasedRoute::ALL {
        assert!(served.contains(&(route.method(), route.path(), route.word())), "{route:?}");
    }
}
