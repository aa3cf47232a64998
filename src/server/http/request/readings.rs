//! Names in a query whose raw `+` may be a plus or a space, for routes that decide name by name.

use super::{HttpCall, Parameters};
use crate::http::problem::HttpError;

/// The valid readings of one name: one or two, the one with a plus first.
pub(crate) type NameReadings = Vec<String>;

impl HttpCall {
    /// Returns the readings of each value of the parameter `name`, in the order of the query.
    ///
    /// # Errors
    ///
    /// If a parameter is not among `known`, or a value has no valid reading.
    pub(crate) fn readings(
        &self,
        name: &str,
        known: &[&'static str],
    ) -> Result<Vec<NameReadings>, HttpError> {
        let mut all = Vec::new();
        for pair in self.pairs() {
            let spaced = HttpCall::parameters(&pair.replace('+', " "), known)?.id(name);
            let literal = pair.contains('+').then(|| HttpCall::parameters(pair, known));
            let literal = literal.transpose()?.and_then(|it| it.id(name).ok().flatten());
            let spaced = if literal.is_some() { spaced.unwrap_or_default() } else { spaced? };
            let readings: NameReadings = literal.into_iter().chain(spaced).collect();
            all.extend((!readings.is_empty()).then_some(readings));
        }
        Ok(all)
    }

    /// As [`HttpCall::query`], but skips the parameter `repeated`.
    pub(crate) fn query_beside(
        &self,
        repeated: &str,
        known: &[&'static str],
    ) -> Result<Parameters, HttpError> {
        let is_other = |pair: &&str| {
            !HttpCall::parameters(pair, known).is_ok_and(|it| it.text(repeated).is_some())
        };
        let others: Vec<&str> = self.pairs().filter(is_other).collect();
        HttpCall::parameters(&others.join("&").replace('+', " "), known)
    }

    fn pairs(&self) -> impl Iterator<Item = &str> {
        self.parts.uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty())
    }
}
