//! A builder for the OpenAPI description of one route.

use holdfast_client::api::ProblemKind as K;
use utoipa::ToSchema;
use utoipa::openapi::path::{Parameter, ParameterIn};
use utoipa::openapi::schema::Schema;
use utoipa::openapi::{RefOr, Required};

use super::parameter::{consistency, cursor, dry_run, key, limit, parameter};
use crate::http::problem::body::ProblemBody;
use crate::http::problem::catalog::ProblemType;

pub(crate) const NOT_MODIFIED: &str = "The ETag matches If-None-Match.";

/// A response that is no problem.
pub(super) struct SuccessDoc {
    pub(super) status: u16,
    pub(super) description: &'static str,
    /// The names of the schemas that its JSON body can have. Empty for any other body.
    pub(super) schemas: Vec<String>,
}

#[derive(Default)]
pub(crate) struct RouteDoc {
    pub(super) tag: &'static str,
    pub(super) summary: &'static str,
    /// The query parameters and `Idempotency-Key`.
    pub(super) parameters: Vec<Parameter>,
    pub(super) takes_if_match: bool,
    /// The name of the request's schema.
    pub(super) body: Option<(String, Required)>,
    pub(super) successes: Vec<SuccessDoc>,
    /// The media type of a success without a schema, unless it is plain text.
    pub(super) media_type: Option<&'static str>,
    pub(super) problems: Vec<ProblemType>,
    /// The named schemas that the route refers to.
    pub(super) schemas: Vec<(String, RefOr<Schema>)>,
}

impl RouteDoc {
    pub(crate) fn new(tag: &'static str, summary: &'static str) -> Self {
        let mut doc = RouteDoc { tag, summary, ..RouteDoc::default() };
        doc.register::<ProblemBody>();
        doc.or(&[K::Malformed])
    }

    /// Describes a route that can fail like any read of a shard.
    pub(crate) fn read(tag: &'static str, summary: &'static str) -> Self {
        let kinds = [K::Internal, K::ItemPaused, K::Overloaded, K::DeadlinePassed, K::NotServing];
        RouteDoc::new(tag, summary).or(&kinds)
    }

    /// Describes the read of one `T` with a choice of consistency.
    pub(crate) fn lookup<T: ToSchema>(tag: &'static str, summary: &'static str) -> Self {
        RouteDoc::read(tag, summary).with(consistency()).returns::<T>(200, "Found.")
    }

    /// Describes a route that can fail like any change.
    pub(crate) fn change(tag: &'static str, summary: &'static str) -> Self {
        let kinds = [K::BodyTimeout, K::TooLarge, K::OutcomeUnknown, K::ClusterRefused];
        RouteDoc::read(tag, summary).or(&kinds)
    }

    pub(crate) fn with(mut self, parameter: Parameter) -> Self {
        self.parameters.push(parameter);
        self
    }

    /// Adds the parameters of a paginated list.
    pub(crate) fn paged(self) -> Self {
        self.with(limit()).with(cursor()).with(consistency())
    }

    /// Requires an idempotency key.
    pub(crate) fn keyed(self) -> Self {
        let description = "Unique for each decision of a buyer, and the same on every retry.";
        self.with(parameter("Idempotency-Key", ParameterIn::Header, true, key(), description))
            .or(&[K::KeyMissing, K::KeyReused])
    }

    /// Accepts `If-Match`.
    pub(crate) fn conditional(self) -> Self {
        RouteDoc { takes_if_match: true, ..self }.or(&[K::RevisionMismatch])
    }

    pub(crate) fn body<T: ToSchema>(mut self, required: Required) -> Self {
        self.body = Some((self.register::<T>(), required));
        self.or(&[K::Validation])
    }

    pub(crate) fn returns<T: ToSchema>(mut self, status: u16, description: &'static str) -> Self {
        let schemas = vec![self.register::<T>()];
        self.successes.push(SuccessDoc { status, description, schemas });
        self
    }

    /// Adds a 200 whose body is a `T`, or a `P` for a dry run.
    pub(crate) fn returns_or_plans<T: ToSchema, P: ToSchema>(mut self) -> Self {
        let schemas = vec![self.register::<T>(), self.register::<P>()];
        let description = "The completed change, or the plan of a dry run.";
        self.successes.push(SuccessDoc { status: 200, description, schemas });
        self.with(dry_run())
    }

    /// Adds a response with a plain-text body, or with none for 304.
    pub(crate) fn returns_text(mut self, status: u16, description: &'static str) -> Self {
        self.successes.push(SuccessDoc { status, description, schemas: Vec::new() });
        self
    }

    /// Adds a 200 whose body has no schema, and is not plain text.
    pub(crate) fn returns_bytes(self, media_type: &'static str, description: &'static str) -> Self {
        RouteDoc { media_type: Some(media_type), ..self }.returns_text(200, description)
    }

    /// Adds problems that the route can return.
    pub(crate) fn or(mut self, problems: &[impl Into<ProblemType> + Copy]) -> Self {
        self.problems.extend(problems.iter().map(|kind| Into::<ProblemType>::into(*kind)));
        self
    }

    /// Adds the schemas of a type, and returns its name.
    fn register<T: ToSchema>(&mut self) -> String {
        T::schemas(&mut self.schemas);
        self.schemas.push((T::name().into_owned(), T::schema()));
        T::name().into_owned()
    }
}
