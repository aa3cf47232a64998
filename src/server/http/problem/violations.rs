//! The rules that a request breaks, and the `validation` problem that lists them.

use holdfast_client::api::{self, FieldError, ProblemKind};

use super::HttpError;
use super::body::ProblemBody;

/// The most violations that one response lists.
const VIOLATIONS_MAX: usize = 100;

/// The text of a broken rule, by its part in a message. Plain text converts to a requirement.
#[derive(Debug)]
pub(crate) enum BrokenRule {
    /// A demand on the value: "must be a list". `explain.rs` adds the value that was sent.
    Requirement(String),
    /// A predicate whose subject is the field: "is not a field of this request".
    Predicate(String),
    /// A complete sentence with a subject of its own: "its name must be ASCII".
    Sentence(String),
}

impl<T: Into<String>> From<T> for BrokenRule {
    fn from(text: T) -> BrokenRule {
        BrokenRule::Requirement(text.into())
    }
}

impl BrokenRule {
    /// Classifies the rule of a [`Refusal::Invalid`](holdfast_ledger::Refusal), which has
    /// only its text.
    pub(crate) fn of_ledger(rule: String) -> BrokenRule {
        match rule.split(' ').next().unwrap_or_default() {
            "must" => BrokenRule::Requirement(rule),
            "is" if rule.starts_with("is required") => BrokenRule::Requirement(rule),
            "is" | "has" | "cannot" | "neither" => BrokenRule::Predicate(rule),
            _ => BrokenRule::Sentence(rule),
        }
    }

    fn text(&self) -> &str {
        let (Self::Requirement(text) | Self::Predicate(text) | Self::Sentence(text)) = self;
        text
    }
}

/// The rules that a request has broken so far, each after its field.
#[derive(Debug, Default)]
pub(crate) struct Violations(pub Vec<(String, BrokenRule)>);

impl Violations {
    /// Records a violation. An overlong field name is shortened.
    pub(crate) fn add(&mut self, field: impl Into<String>, rule: impl Into<BrokenRule>) {
        if self.0.len() >= VIOLATIONS_MAX {
            return;
        }
        let mut field = field.into();
        if field.len() > 2 * api::ID_BYTES_MAX {
            field = field.chars().take(api::ID_BYTES_MAX).chain("…".chars()).collect();
        }
        self.0.push((field, rule.into()));
    }

    /// Returns `value` if no rule was broken, and a `validation` problem otherwise.
    pub(crate) fn check<T>(self, value: Option<T>) -> Result<T, HttpError> {
        value.filter(|_| self.0.is_empty()).ok_or_else(|| self.into())
    }

    pub(crate) fn problem(&self) -> ProblemBody {
        let detail = match self.0.as_slice() {
            [(field, BrokenRule::Sentence(rule))] => format!("`{field}`: {rule}."),
            [(field, rule)] => format!("`{field}` {}.", rule.text()),
            many => format!("{} fields break a rule; see `errors`.", many.len()),
        };
        let errors = self
            .0
            .iter()
            .map(|(field, rule)| FieldError { field: field.clone(), rule: rule.text().to_owned() });
        ProblemBody {
            errors: errors.collect(),
            ..ProblemBody::new(ProblemKind::Validation, detail)
        }
    }
}

impl From<Violations> for HttpError {
    fn from(violations: Violations) -> HttpError {
        let failure = HttpError::from(violations.problem());
        HttpError { violations: Some(Box::new(violations)), ..failure }
    }
}

/// Returns the problem for fields that the ledger has refused.
pub(crate) fn validation(errors: Vec<FieldError>) -> ProblemBody {
    let rules = errors.into_iter().map(|error| (error.field, BrokenRule::of_ledger(error.rule)));
    Violations(rules.collect()).problem()
}
