//! Lists a buyer's holds on all items.

use serde::Deserialize;
use serde_json::{Value, json};

use super::{CallError, Client, Hold, HoldDetails, HoldState, WaitingHold, path_segment};
use crate::api::LIST_LIMIT_MAX;

/// One of a buyer's holds.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ListedHold {
    /// The hold has its units, or has ended.
    Placed {
        /// The hold.
        hold: Hold,
        /// Its other members. A list has only the number of a cart's lines; each line is an entry.
        details: HoldDetails,
    },
    /// The hold is in a waiting list.
    Waiting(WaitingHold),
}

impl ListedHold {
    fn parse(hold: &Value) -> Result<ListedHold, serde_json::Error> {
        if hold["state"] == "waiting" {
            return WaitingHold::deserialize(hold).map(ListedHold::Waiting);
        }
        let details = HoldDetails::deserialize(hold)?;
        Ok(ListedHold::Placed { hold: Hold::deserialize(hold)?, details })
    }
}

impl Client {
    /// Lists a buyer's holds on all items, or only those in `state`. Follows the cursors to the
    /// last page; each page has its own deadline.
    ///
    /// # Errors
    ///
    /// As [`Client::get`].
    pub async fn holds_of(
        &self,
        buyer: &str,
        state: Option<HoldState>,
    ) -> Result<Vec<ListedHold>, CallError> {
        let mut path = format!("/v1/holds?buyer={}&limit={LIST_LIMIT_MAX}", path_segment(buyer));
        path.extend(json!(state).as_str().map(|state| format!("&state={state}")));
        let invalid = |why: String| CallError::Invalid(format!("the answer is not a list: {why}"));
        let (mut holds, mut cursor) = (Vec::new(), String::new());
        loop {
            let page = self.get(&format!("{path}{cursor}")).await?.body;
            let listed = page["holds"].as_array().ok_or_else(|| invalid("no `holds`".into()))?;
            for hold in listed {
                holds.push(ListedHold::parse(hold).map_err(|e| invalid(e.to_string()))?);
            }
            // An empty page can have a successor.
            let Some(next) = page["next_cursor"].as_str() else { return Ok(holds) };
            cursor = format!("&cursor={}", path_segment(next));
        }
    }
}
