//! `/openapi.json`, generated from the route table and the types of the bodies.
//!
//! The parameters and bodies of each [`Route`] are described beside its handler, and its prose is
//! in `operations.md`. A test keeps `docs/openapi.json` equal to the generated document.

mod access;
mod answers;
mod examples;
pub(super) mod page;
pub(super) mod parameter;
pub(super) mod route_doc;
mod schemas;
mod tags;
mod tree;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::api;
use utoipa::openapi::path::{Operation, OperationBuilder, Parameter, ParameterIn};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::schema::{Object, Schema, Type};
use utoipa::openapi::{
    ComponentsBuilder, Content, ContentBuilder, HttpMethod, InfoBuilder, LicenseBuilder, OpenApi,
    OpenApiBuilder, Ref, RefOr, Response, ResponseBuilder, Server, ServerBuilder,
    ServerVariableBuilder,
};

use self::examples::CallExample;
use self::parameter::{id, integer, key, parameter, text, unicode_name};
use self::route_doc::{NOT_MODIFIED, RouteDoc, SuccessDoc};
pub(super) use self::schemas::nullable;
use super::asset::{Asset, OnDemand};
use super::problem::advice;
use super::request::HttpCall;
use super::response::HandlerResult;
use super::route::{OrderPath, Route};
use super::state::HttpState;

/// The name of the schema of every error.
const PROBLEM: &str = "Problem";

static DOCUMENT: OnDemand<Asset> =
    OnDemand::new(|| Asset::new("application/json", document_json()));

/// `GET /openapi.json`
pub(crate) async fn read(_: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    Ok(DOCUMENT.get().await?.respond(call))
}

pub(crate) fn read_doc() -> RouteDoc {
    RouteDoc::new("node", "Reads the API description")
        .returns_bytes("application/json", "This document.")
        .returns_text(304, NOT_MODIFIED)
}

/// Returns the document as JSON, as it is served and checked in: indented, with a line end.
pub fn document_json() -> String {
    let mut text = serde_json::to_string_pretty(&document()).expect("the document serialises");
    text.push('\n');
    text
}

/// Returns the OpenAPI 3.1 document of HTTP v1.
pub fn document() -> OpenApi {
    let mut registry = SchemaRegistry { answers: vec![PROBLEM.to_owned()], ..Default::default() };
    let mut paths = utoipa::openapi::Paths::new();
    for &route in Route::ALL {
        let operation = registry.operation(route);
        if let Some(order_path) = route.order_path() {
            let same = for_orders(&operation, route, order_path);
            paths.add_path_operation(order_path.path, vec![method(route)], same);
        }
        paths.add_path_operation(route.path(), vec![method(route)], operation);
    }
    registry.name_operations();
    registry.name_constants();
    registry.allow_null();
    registry.widen_integers();
    registry.unite_event_states();
    registry.open_answers();
    let components = ComponentsBuilder::new()
        .schemas_from_iter(registry.schemas)
        .security_scheme(access::SCHEME, access::scheme())
        .build();
    let spdx = "Apache-2.0 OR MIT";
    let license = LicenseBuilder::new().name(spdx).identifier(Some(spdx)).build();
    let info = InfoBuilder::new()
        .title("Holdfast")
        .version(env!("CARGO_PKG_VERSION"))
        .description(Some(INTRODUCTION));
    let info = info.license(Some(license));
    let document =
        OpenApiBuilder::new().info(info).servers(Some(servers())).tags(Some(tags::all()));
    document.paths(paths).components(Some(components)).build()
}

/// Tools take the first server. It is relative, so that a tool which read the document from one
/// cluster never calls another.
fn servers() -> [Server; 2] {
    let origin = ServerBuilder::new().url("/").description(Some("The node that served this file."));
    let scheme = ServerVariableBuilder::new().enum_values(Some(["http", "https"]));
    let address = ServerVariableBuilder::new().description(Some("A host and its port."));
    let any = ServerBuilder::new()
        .url("{scheme}://{address}")
        .description(Some("Any node, or a load balancer in front of the nodes."))
        .parameter("scheme", scheme.default_value("http"))
        .parameter("address", address.default_value("127.0.0.1:7101"));
    [origin.build(), any.build()]
}

const INTRODUCTION: &str = include_str!("introduction.md");

/// Returns a route's section of `operations.md`, followed by its advice for a timeout.
fn description(route: Route) -> Option<String> {
    let mut sections = include_str!("operations.md").split("\n## ");
    let text = sections.find_map(|it| it.strip_prefix(route.word())?.strip_prefix('\n'))?.trim();
    Some(match advice::action_of(route).map(advice::advice) {
        Some((_, advice)) => format!("{text}\n\nAfter `504 outcome-unknown`: {advice}"),
        None => text.to_owned(),
    })
}

fn method(route: Route) -> HttpMethod {
    match route.method() {
        "PUT" => HttpMethod::Put,
        "POST" => HttpMethod::Post,
        "DELETE" => HttpMethod::Delete,
        _ => HttpMethod::Get,
    }
}

#[derive(Default)]
pub(super) struct SchemaRegistry {
    schemas: BTreeMap<String, RefOr<Schema>>,
    /// The names of the schemas of requests.
    bodies: Vec<String>,
    /// The names of the schemas of responses.
    answers: Vec<String>,
}

impl SchemaRegistry {
    fn operation(&mut self, route: Route) -> Operation {
        let mut doc = access::guarded(route);
        // Any name in a path may be unknown.
        if route.path().contains('{') {
            doc = doc.or(&[api::ProblemKind::NotFound]);
        }
        for (name, schema) in std::mem::take(&mut doc.schemas) {
            // A released type must not replace the server's type of the same body.
            assert!(self.schemas.get(&name).is_none_or(|it| *it == schema), "two types are {name}");
            self.schemas.insert(name, schema);
        }
        let example = CallExample::of(route);
        let mut operation = OperationBuilder::new()
            .operation_id(Some(route.word()))
            .summary(Some(doc.summary))
            .description(description(route))
            .securities(Some(access::requirements(route)))
            .tag(doc.tag);
        for parameter in parameters(route, &doc) {
            operation = operation.parameter(example.fill(parameter));
        }
        if let Some((name, required)) = doc.body.take() {
            let content = ContentBuilder::new().schema(Some(Ref::from_schema_name(&name)));
            let content = content.example(example.request.clone()).build();
            let body = RequestBodyBuilder::new().content("application/json", content);
            operation = operation.request_body(Some(body.required(Some(required)).build()));
            self.bodies.push(name);
        }
        for success in &doc.successes {
            let response = self.success(success, &doc, &example);
            operation = operation.response(success.status.to_string(), response);
        }
        let mut slugs: BTreeMap<u16, BTreeSet<&str>> = BTreeMap::new();
        for kind in doc.problems {
            slugs.entry(kind.status).or_default().insert(kind.slug());
        }
        for (status, slugs) in slugs {
            let content = Content::new(Some(Ref::from_schema_name(PROBLEM)));
            let response = ResponseBuilder::new().description(Vec::from_iter(slugs).join(", "));
            let response = response.content("application/problem+json", content).build();
            operation = operation.response(status.to_string(), response);
        }
        operation.build()
    }

    fn success(&mut self, success: &SuccessDoc, doc: &RouteDoc, example: &CallExample) -> Response {
        let response = ResponseBuilder::new().description(success.description);
        let content = ContentBuilder::new().example(example.response(success.status));
        let mut names: Vec<&str> = success.schemas.iter().map(String::as_str).collect();
        if names.is_empty() {
            let response = match (success.status, doc.media_type) {
                (300..500, _) => response,
                (_, Some("application/json")) => {
                    let object = Object::with_type(Type::Object);
                    response.content("application/json", content.schema(Some(object)).build())
                }
                (_, Some(media_type)) => response.content(media_type, content.build()),
                (_, None) => response.content("text/plain", content.schema(Some(text())).build()),
            };
            return response.build();
        }
        self.answers.extend_from_slice(&success.schemas);
        // Generated clients decode every success with the schema of the 200.
        if success.status == 200 {
            for name in doc.successes.iter().flat_map(|other| &other.schemas) {
                if !names.contains(&name.as_str()) {
                    names.push(name);
                }
            }
        }
        let content = content.schema(Some(self.any_answer_of(&names)));
        response.content("application/json", content.build()).build()
    }
}

/// Describes a call on a hold under its path for orders.
fn for_orders(same: &Operation, route: Route, order_path: OrderPath) -> Operation {
    let mut operation = same.clone();
    operation.operation_id = Some(order_path.word.to_owned());
    operation.tags = Some(vec!["orders".to_owned()]);
    operation.extensions = Some([("x-same-as", route.word())].into_iter().collect());
    let note = format!(
        "This is the same call as `{} {}`. Metrics count it as `{}`.",
        route.method(),
        route.path(),
        route.word()
    );
    operation.description = same.description.as_ref().map(|text| format!("{text}\n\n{note}"));
    operation
}

/// Returns the parameters in the path, the query and the headers.
fn parameters(route: Route, doc: &RouteDoc) -> Vec<Parameter> {
    let is_v1 = route.path().starts_with("/v1/");
    let in_path = route.path().split('/').filter_map(|s| s.strip_circumfix('{', '}'));
    let mut parameters: Vec<_> = in_path.map(|name| path_parameter(name, is_v1)).collect();
    parameters.extend_from_slice(&doc.parameters);
    let header = |name, schema, text| parameter(name, ParameterIn::Header, false, schema, text);
    if is_v1 {
        let about = "The tenant; when absent, the token's or `default`.";
        parameters.push(header("Holdfast-Tenant", id(), about));
        let about = "The caller's timeout in ms; 2,000 by default. Nothing is proposed later.";
        let range = integer(1, api::DEADLINE_MS_MAX);
        parameters.push(header("Holdfast-Deadline-Ms", range, about));
    }
    if doc.takes_if_match {
        let about = "The ETag that the caller read, a list of ETags, or `*` for any revision.";
        parameters.push(header("If-Match", text(), about));
    }
    parameters
}

fn path_parameter(name: &str, is_v1: bool) -> Parameter {
    let (schema, description) = match name {
        "id" if is_v1 => (text(), "The id of an order, of one of its lines or of a single hold."),
        "id" => (text(), "The number of a node or an operation."),
        "item" => (unicode_name(), "The item's name."),
        "section" => (unicode_name(), "The section's name: up to 32 bytes, without a dot."),
        "key" => (key(), "The idempotency key of a placement."),
        "slug" => (text(), "The last segment of a problem's `type`."),
        "token" => (id(), "The token's id: the ten characters after `hft_`."),
        "peer" => (id(), "The `stock_id` of the item in the other cluster."),
        "tenant" => (id(), "The tenant's name."),
        "shard" => (id(), "The shard's number."),
        "volume" => (id(), "The volume's number."),
        "operation" => (id(), "The operation's id, from the `Location` of a 202."),
        _ => (id(), "The resource's name."),
    };
    parameter(name, ParameterIn::Path, true, schema, description)
}
