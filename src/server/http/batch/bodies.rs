//! The response to a batch. `grant_writer` writes the results that are grants.

use holdfast_ledger::HoldView;
use serde::Serialize;
use utoipa::ToSchema;

use crate::http::access::positions::Positions;
use crate::http::holds::HoldResult;
use crate::http::holds::bodies::HoldBody;
use crate::http::problem::body::ProblemBody;
use crate::http::problem::{HttpError, Origin};

/// The results of a batch, one for each operation, in order.
#[derive(Serialize, ToSchema)]
#[schema(as = BatchResults)]
pub(crate) struct BatchBody {
    /// The results.
    results: Vec<ResultBody>,
}

/// The result of one operation: a hold or a problem. A voided key has neither.
#[derive(Default, Serialize, ToSchema)]
#[schema(as = OperationResult)]
pub(super) struct ResultBody {
    /// The status that the single call would have had.
    status: u16,
    /// The problem.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    problem: Option<Box<ProblemBody>>,
    /// The log position of the response: `shard:term.node:index`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    commit: Option<String>,
    /// Whether this is a replay, which changed nothing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    replayed: bool,
    /// The hold as it is now.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    hold: Option<HoldBody>,
    /// The place of `problem` if [`follows_commit`] is true.
    #[serde(rename = "problem", skip_serializing_if = "Option::is_none")]
    #[schema(ignore)]
    last_problem: Option<Box<ProblemBody>>,
}

impl ResultBody {
    pub(super) fn done(
        result: HoldResult,
        lines: Option<Vec<HoldView>>,
        origin: Origin,
        positions: Positions,
    ) -> ResultBody {
        ResultBody {
            status: result.status.as_u16(),
            commit: positions.commit(origin.commit).map(|at| at.to_string()),
            replayed: result.replayed,
            hold: result.into_body(lines, positions),
            ..ResultBody::default()
        }
    }

    pub(super) fn failed(failure: HttpError, positions: Positions) -> ResultBody {
        let HttpError { mut problem, origin, .. } = failure;
        problem.show(positions);
        let status = problem.status;
        let commit = positions.commit(origin.commit).map(|at| at.to_string());
        let (problem, last_problem) =
            if follows_commit(&problem) { (None, Some(problem)) } else { (Some(problem), None) };
        ResultBody { status, problem, commit, last_problem, ..ResultBody::default() }
    }
}

/// Returns whether releases send this problem after `commit`. A new member needs no entry here.
fn follows_commit(problem: &ProblemBody) -> bool {
    let ProblemBody { ahead, cart, line, units, waiting, mark, .. } = problem;
    ahead.or(*waiting).or(*mark).is_some() || cart.is_some() || line.is_some() || units.is_some()
}
