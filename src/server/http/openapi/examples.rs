//! One example of each call, which `tests/tools/record_examples.py` records from real nodes.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;
use serde_json::Value;
use utoipa::openapi::path::{Parameter, ParameterBuilder};

use crate::http::route::Route;

static EXAMPLES: LazyLock<Vec<CallExample>> = LazyLock::new(|| {
    serde_json::from_str(include_str!("examples.json")).expect("a test parses the examples")
});

/// A request and its successful responses.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct CallExample {
    operation: String,
    /// The values in the path, the query and the headers, by name.
    parameters: BTreeMap<String, Value>,
    pub(super) request: Option<Value>,
    /// The bodies by status. Beside a 201 or 202, the 200 is that of a replay or a dry run.
    responses: BTreeMap<u16, Value>,
}

impl CallExample {
    /// Returns a route's example. It is empty for a new route, which must run to be recorded.
    pub(super) fn of(route: Route) -> CallExample {
        EXAMPLES.iter().find(|it| it.operation == route.word()).cloned().unwrap_or_default()
    }

    /// Adds the recorded value to a parameter, if the request had one.
    pub(super) fn fill(&self, parameter: Parameter) -> Parameter {
        let value = self.parameters.get(&parameter.name).cloned();
        ParameterBuilder::from(parameter).example(value).build()
    }

    /// Returns the body that was recorded with this status.
    pub(super) fn response(&self, status: u16) -> Option<Value> {
        self.responses.get(&status).cloned()
    }
}

/// Returns the operation ids in the order of the recording, which is the order of their use.
pub(super) fn operations() -> Vec<&'static str> {
    EXAMPLES.iter().map(|example| example.operation.as_str()).collect()
}
