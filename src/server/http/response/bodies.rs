//! Response bodies with members that the published structs of [`crate::api`] do not have.
//!
//! Each body is a superset of its `api` type, so callers can still decode it as that type.

use serde::{Serialize, Serializer};

use crate::api;
use crate::server::http::items::draw::DrawSource;
use crate::server::http::items::settings::WaitingList;
use crate::server::http::response;
use crate::server::ledger::{
    HoldFacts, HoldState, HoldView, ItemSettings, ItemView, WaitingTotals,
};
use crate::server::shard::NotAdmitted;

/// An [`api::Item`] with `buyer_required` and the settings.
#[derive(Debug, Serialize)]
pub(crate) struct ItemBody {
    #[serde(flatten)]
    item: api::Item,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    buyer_required: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    draw: Option<DrawSource>,
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting: Option<WaitingList>,
}

impl From<ItemView> for ItemBody {
    fn from(view: ItemView) -> ItemBody {
        let ItemSettings { draw, waiting } = view.definition.settings();
        ItemBody {
            buyer_required: view.definition.buyer_required(),
            draw: draw.map(|draw| DrawSource { source: draw.source }),
            waiting: waiting.map(WaitingList::from),
            item: response::item(view),
        }
    }
}

/// An [`api::Availability`] with the item's waiting list, draw and kind of units.
#[derive(Debug, Serialize)]
pub(crate) struct StockBody {
    #[serde(flatten)]
    stock: api::Availability,
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting_holds: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mark: Option<u64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) named_units: bool,
}

impl StockBody {
    pub(crate) fn new(stock: api::Availability, list: Option<WaitingTotals>) -> StockBody {
        let (waiting, waiting_holds) = list.map(|list| (list.units, list.holds)).unzip();
        StockBody { stock, waiting, waiting_holds, mark: None, named_units: false }
    }
}

/// An [`api::ItemList`] of [`ItemBody`].
#[derive(Debug, Serialize)]
pub(crate) struct ItemPage {
    pub(crate) items: Vec<ItemBody>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next_cursor: Option<String>,
}

/// An [`api::Hold`] with `confirm_reference` or `release_reason`, and its facts.
#[derive(Debug)]
pub(crate) struct HoldBody {
    pub(crate) hold: api::Hold,
    note: Option<NoteMember>,
    pub(crate) facts: Option<Box<FactMembers>>,
}

/// The members that show [`HoldFacts`].
#[derive(Debug, Serialize)]
pub(crate) struct FactMembers {
    #[serde(skip_serializing_if = "Option::is_none")]
    cart: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    gathering: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    line_count: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lines: Option<Vec<HoldBody>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    units: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    adjacent: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ahead: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    wait_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    offered_at: Option<api::Timestamp>,
}

impl HoldBody {
    /// Adds a cart's lines, which come from their own shards.
    pub(crate) fn with_lines(mut self, lines: Option<Vec<HoldView>>) -> HoldBody {
        if let (Some(facts), Some(lines)) = (&mut self.facts, lines) {
            facts.lines = Some(lines.into_iter().map(HoldBody::from).collect());
        }
        self
    }

    fn is_waiting(&self) -> bool {
        let lacks_offer = |it: &FactMembers| it.wait_ms.is_some() && it.offered_at.is_none();
        self.hold.state == api::HoldState::Held && self.facts.as_deref().is_some_and(lacks_offer)
    }
}

impl From<HoldFacts> for FactMembers {
    fn from(facts: HoldFacts) -> FactMembers {
        FactMembers {
            cart: facts.line.map(|line| line.cart.to_string()),
            gathering: facts.is_gathering,
            line_count: facts.cart.as_ref().map(|cart| cart.terms.sites.len()),
            lines: None,
            units: facts.units,
            adjacent: facts.adjacent,
            ahead: facts.ahead,
            wait_ms: facts.wait.map(|wait| wait.wait_ms),
            offered_at: facts.wait.and_then(|wait| wait.offered_at).map(api::Timestamp),
        }
    }
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum NoteMember {
    ConfirmReference(String),
    ReleaseReason(String),
}

impl From<HoldView> for HoldBody {
    fn from(view: HoldView) -> HoldBody {
        let is_released = view.state == HoldState::Released;
        let member =
            if is_released { NoteMember::ReleaseReason } else { NoteMember::ConfirmReference };
        let note = view.note().map(str::to_owned).map(member);
        let facts = view.facts().map(|facts| Box::new(facts.into()));
        HoldBody { note, facts, hold: response::hold(view) }
    }
}

impl Serialize for HoldBody {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Noted<'a> {
            #[serde(flatten)]
            hold: &'a api::Hold,
            #[serde(flatten)]
            note: &'a Option<NoteMember>,
            #[serde(flatten)]
            facts: &'a Option<Box<FactMembers>>,
        }
        match self {
            HoldBody { hold, note: None, facts: None } => hold.serialize(serializer),
            // `api::HoldState` cannot name this state.
            HoldBody { hold, note, facts } if self.is_waiting() => {
                let mut body = serde_json::json!(Noted { hold, note, facts });
                body["state"] = "waiting".into();
                body.serialize(serializer)
            }
            HoldBody { hold, note, facts } => Noted { hold, note, facts }.serialize(serializer),
        }
    }
}

/// An [`api::HoldList`] of [`HoldBody`].
#[derive(Debug, Serialize)]
pub(crate) struct HoldPage {
    pub(crate) holds: Vec<HoldBody>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next_cursor: Option<String>,
}

/// An `api` body whose own member `hold` is unset, followed by a [`HoldBody`] in its place.
#[derive(Debug, Serialize)]
pub(crate) struct WithHold<T> {
    #[serde(flatten)]
    pub(crate) body: T,
    #[serde(skip_serializing_if = "Option::is_none")]
    hold: Option<HoldBody>,
    /// Replaces the body's own `problem` if that has additional members.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<ProblemBody>,
}

impl<T> WithHold<T> {
    pub(crate) fn new(body: T, hold: Option<Box<HoldView>>) -> WithHold<T> {
        WithHold { body, hold: hold.map(|hold| HoldBody::from(*hold)), problem: None }
    }
}

impl WithHold<api::OperationResult> {
    /// Returns a failed operation. Call [`WithHold::merge_problem`] before writing it.
    pub(crate) fn refused(
        body: api::OperationResult,
        members: Option<ProblemMembers>,
        not_admitted: Option<Box<NotAdmitted>>,
    ) -> Self {
        let problem = (members.is_some() || not_admitted.is_some()).then_some(ProblemBody {
            problem: None,
            members,
            not_admitted,
        });
        WithHold { body, hold: None, problem }
    }

    /// Moves the finished problem to its additional members, if it has any.
    pub(crate) fn merge_problem(&mut self) {
        if let Some(merged) = &mut self.problem {
            merged.problem = self.body.problem.take();
        }
    }
}

/// The members of a problem that [`api::Problem`] does not have.
pub(crate) type ProblemMembers = Box<serde_json::Map<String, serde_json::Value>>;

/// An [`api::Problem`] with additional members.
#[derive(Debug, Serialize)]
pub(crate) struct ProblemBody {
    #[serde(flatten)]
    pub(crate) problem: Option<Box<api::Problem>>,
    #[serde(flatten)]
    pub(crate) members: Option<ProblemMembers>,
    #[serde(flatten)]
    pub(crate) not_admitted: Option<Box<NotAdmitted>>,
}
