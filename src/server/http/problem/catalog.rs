//! Every problem type that the server can return.
//!
//! Callers match [`ProblemKind`] exhaustively, so it cannot grow. To add a type, define a
//! [`ProblemType`] constant and list it in `EXTENSIONS`. `HttpError::new` and the OpenAPI
//! descriptions accept both.

use holdfast_client::api::ProblemKind;

use super::{choices, draws, holds, orders, waiting};
use crate::http::access::problems::{FORBIDDEN, TOO_MANY_REQUESTS, UNAUTHENTICATED, UNKNOWN_HOST};
use crate::http::admin::backup::BACKUP_GAP;
use crate::http::events::CURSOR_EXPIRED;
use crate::http::holds::replacements::NOT_REPLACEABLE;
use crate::http::items::links::OTHER_STOCK;
use crate::http::seats::problems::{NOT_ADJACENT, UNITS_ARE_NAMED, UNITS_TAKEN};

/// The problem types that have no variant in [`ProblemKind`].
const EXTENSIONS: &[ProblemType] = &[
    CURSOR_EXPIRED,
    BACKUP_GAP,
    UNAUTHENTICATED,
    FORBIDDEN,
    TLS_REQUIRED,
    UNKNOWN_HOST,
    TOO_MANY_REQUESTS,
    UNITS_TAKEN,
    NOT_ADJACENT,
    UNITS_ARE_NAMED,
    NOT_REPLACEABLE,
    draws::NOT_ADMITTED,
    draws::ALREADY_DRAWN,
    waiting::HOLD_WAITING,
    waiting::WAITING_LIST_FULL,
    holds::HOLD_GATHERING,
    holds::PART_OF_CART,
    holds::HOLD_SHIPPED,
    holds::ORDER_CHANGED,
    holds::PAID_TWICE,
    orders::ORDER_LOST,
    choices::CHOICE_REQUIRED,
    OTHER_STOCK,
];

/// A plain request from a client that `http.plain` does not admit.
pub(crate) const TLS_REQUIRED: ProblemType = ProblemType {
    uri: "/problems/tls-required",
    status: 403,
    title: "The request must use TLS.",
    retryable: false,
    retry_same_key: true,
    explanation: "The node has a certificate, and `http.plain` does not admit this client without \
                  TLS. Nothing was done. Use https:// on the same port. If the request carried a \
                  token, others may have read it: revoke it.",
};

/// An RFC 9457 problem type.
#[derive(Debug, Clone, Copy)]
pub struct ProblemType {
    /// `/problems/<slug>`.
    pub uri: &'static str,
    pub status: u16,
    pub title: &'static str,
    pub retryable: bool,
    pub retry_same_key: bool,
    /// The text of the page: the meaning, the effect on stock, and the caller's next step.
    pub explanation: &'static str,
}

impl ProblemType {
    /// Returns every type, ordered by status.
    pub(crate) fn all() -> Vec<ProblemType> {
        let mut all: Vec<Self> = ProblemKind::ALL.iter().copied().map(Self::from).collect();
        all.extend(EXTENSIONS);
        all.sort_by_key(|kind| kind.status);
        all
    }

    pub fn slug(self) -> &'static str {
        self.uri.trim_start_matches("/problems/")
    }
}

impl From<ProblemKind> for ProblemType {
    fn from(kind: ProblemKind) -> ProblemType {
        ProblemType {
            uri: kind.uri(),
            status: kind.status(),
            title: kind.title(),
            retryable: kind.retryable(),
            retry_same_key: kind.retry_same_key(),
            explanation: kind.explanation(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_one_explanation() {
        for kind in ProblemKind::ALL {
            let all = ProblemType::all().into_iter();
            let pages = all.filter(|one| one.slug() == kind.slug() && !one.explanation.is_empty());
            assert_eq!(pages.count(), 1, "{}", kind.slug());
        }
    }
}
