//! Completes validation problems: each names a field of the request, its rule, and the value sent.
//!
//! The ledger validates commands, whose fields differ from those of requests, and the answers to
//! logged entries never change. Its field names and rules are therefore translated here. The body
//! is parsed a second time, for refused requests only.

use holdfast_client::api::FieldError;
use holdfast_ledger::Obstacle;

use super::json::{self, Json};
use crate::http::problem::body::ProblemBody;
use crate::http::problem::{BrokenRule, HttpError, Violations};

/// The most characters of a caller's value that a message repeats.
const EXCERPT_CHARS_MAX: usize = 48;
/// The most entries of a caller's list that a message repeats.
const EXCERPT_ENTRIES_MAX: usize = 4;

/// Fields of commands, each with the request field that it may have been derived from.
const DERIVED: [(&str, &str); 3] =
    [("delta", "set_total"), ("regions.default.buckets", "buckets"), ("regions", "buckets")];

/// Returns the requirement that an obstacle implies, and the subject that its sentence lacks.
fn requirement_of(obstacle: Obstacle) -> (&'static str, &'static str) {
    match obstacle {
        Obstacle::Held(_) => ("at most the units held", ""),
        Obstacle::Confirmed(_) => ("the quantity that was sold", ""),
        Obstacle::Sold(_) => ("at most the units sold", ""),
        Obstacle::LargestTotal => ("smaller", ""),
        Obstacle::Quotas => ("higher", ""),
        Obstacle::ClosedRegion => ("an open region", "that region "),
        Obstacle::FixedRegions => ("unchanged", "regions and buckets "),
        Obstacle::FixedBuckets | Obstacle::FixedDraw => ("as before", "it "),
        Obstacle::MostRegions | Obstacle::MostBuckets => ("fewer", ""),
    }
}

pub(crate) fn wrong(name: &str, must_be: &str, value: &[u8]) -> HttpError {
    HttpError::malformed(format!("`{name}` must be {must_be}; got {}.", quoted(value)))
}

/// Quotes the start of a caller's text, with control characters escaped.
pub(crate) fn quoted(value: &[u8]) -> String {
    format!("{:?}", shortened(&String::from_utf8_lossy(value)))
}

/// Completes the problem of a single request, if it lists broken rules.
pub(crate) fn request(failure: &mut HttpError, body: &[u8]) {
    if !failure.problem.errors.is_empty()
        && let Ok(sent) = json::parse(body)
    {
        complete(failure, &sent);
    }
}

/// Completes the problems of a batch. Parses the body at most once.
pub(crate) struct BatchExplainer<'a> {
    body: &'a [u8],
    /// The member of the body that lists the operations.
    list: &'static str,
    parsed: Option<Json<'a>>,
}

impl<'a> BatchExplainer<'a> {
    pub(crate) fn of(body: &'a [u8]) -> BatchExplainer<'a> {
        BatchExplainer::of_list(body, "operations")
    }

    pub(crate) fn of_list(body: &'a [u8], list: &'static str) -> BatchExplainer<'a> {
        BatchExplainer { body, list, parsed: None }
    }

    /// Completes the problem of the operation at this index, if it lists broken rules.
    pub(crate) fn complete(&mut self, failure: &mut HttpError, at: usize) {
        if failure.problem.errors.is_empty() {
            return;
        }
        let body = self.parsed.get_or_insert_with(|| json::parse(self.body).unwrap_or(Json::Null));
        if let Some(sent) = find(body, &format!("{}.{at}", self.list)) {
            complete(failure, sent);
        }
    }
}

fn complete(failure: &mut HttpError, sent: &Json<'_>) {
    let problem = &mut *failure.problem;
    let own = failure.violations.take();
    let obstacle = failure.obstacle.as_deref().copied();
    let mut violations = own.map_or_else(|| translate(problem, obstacle, sent), |own| *own);
    for (field, rule) in &mut violations.0 {
        if let BrokenRule::Requirement(text) = rule {
            text.push_str(&got(sent, field));
        }
    }
    let ProblemBody { errors, detail, .. } = violations.problem();
    problem.errors = errors;
    problem.detail = detail;
}

/// Restates the errors of a problem from the ledger in terms of the request.
fn translate(problem: &mut ProblemBody, obstacle: Option<Obstacle>, sent: &Json<'_>) -> Violations {
    let has = |field: &str| find(sent, field).is_some_and(|value| *value != Json::Null);
    let mut violations = Violations::default();
    for FieldError { mut field, rule } in std::mem::take(&mut problem.errors) {
        let source = DERIVED.iter().find(|(derived, source)| *derived == field && has(source));
        if let Some((_, source)) = source.filter(|_| !has(&field)) {
            (*source).clone_into(&mut field);
        }
        let rule = match obstacle {
            Some(obstacle) => {
                let (must_be, subject) = requirement_of(obstacle);
                let got = got(sent, &field);
                BrokenRule::Predicate(format!("must be {must_be}{got}, but {subject}{rule}"))
            }
            None => BrokenRule::of_ledger(rule),
        };
        violations.add(field, rule);
    }
    violations
}

/// Returns the clause that repeats a field's value, or nothing if the value cannot be described.
fn got(sent: &Json<'_>, field: &str) -> String {
    let value = if matches!(sent, Json::Object(_)) { find(sent, field) } else { Some(sent) };
    value.and_then(described).map(|it| format!("; got {it}")).unwrap_or_default()
}

/// Follows a dotted path. Names of regions and metadata may contain dots themselves.
fn find<'j, 'a>(json: &'j Json<'a>, path: &str) -> Option<&'j Json<'a>> {
    let descend = |value: &'j Json<'a>, rest: &str| match rest {
        "" => Some(value),
        rest => find(value, rest.strip_prefix('.')?),
    };
    match json {
        Json::Object(members) => {
            members.iter().find_map(|(name, value)| descend(value, path.strip_prefix(&**name)?))
        }
        Json::List(values) => {
            let (index, rest) = path.split_at(path.find('.').unwrap_or(path.len()));
            descend(values.get(index.parse::<usize>().ok()?)?, rest)
        }
        Json::Null | Json::Bool(_) | Json::Number(_) | Json::Text(_) => None,
    }
}

/// Describes a value. Returns `None` for objects and lists of them: their kind or number would read
/// as the cause, which lies inside them.
fn described(value: &Json<'_>) -> Option<String> {
    Some(match value {
        Json::Text(text) if text.len() > EXCERPT_CHARS_MAX => {
            format!("the string {} ({} bytes)", spelled(value)?, text.len())
        }
        Json::Text(_) => format!("the string {}", spelled(value)?),
        Json::List(values) => {
            let first = values.iter().take(EXCERPT_ENTRIES_MAX).map(spelled);
            let first = first.collect::<Option<Vec<_>>>()?.join(", ");
            match values.len() {
                ..=EXCERPT_ENTRIES_MAX => format!("the list [{first}]"),
                count => format!("the list [{first}, …] ({count} entries)"),
            }
        }
        Json::Null | Json::Bool(_) | Json::Number(_) | Json::Object(_) => spelled(value)?,
    })
}

fn spelled(value: &Json<'_>) -> Option<String> {
    match value {
        Json::Null => Some("null".to_owned()),
        Json::Bool(value) => Some(value.to_string()),
        Json::Number(spelling) => Some(shortened(spelling)),
        Json::Text(text) => Some(quoted(text.as_bytes())),
        Json::List(_) => Some("[…]".to_owned()),
        Json::Object(_) => None,
    }
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(EXCERPT_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
