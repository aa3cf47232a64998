//! Carts: holds with *lines*, which are holds on other items that end as the cart ends.
//!
//! | step | entry | shard |
//! |---|---|---|
//! | 1 | place the cart, *gathering*, with the list of its lines' buckets | the cart's |
//! | 2 | place each line, without a deadline | the line's |
//! | 3 | `Gathered`: the cart is held, or released if a line was refused | the cart's |
//! | 4 | confirm, release or expiry of the cart: this entry decides | the cart's |
//! | 5 | `EndLine` for each line | the line's |
//! | 6 | `LinesEnded` | the cart's |
//!
//! Every step can be repeated by any node. A line leaves `held` only in step 5, which follows only
//! a final decision. A gathered cart therefore has all its lines, whatever the clocks say.
//!
//! Within one shard, one entry runs steps 1 to 3 (`whole.rs`), and one steps 4 to 6 (`settle.rs`).
//!
//! `bundle.rs` describes the lines that the server adds, and `returns.rs` the steps after a sale.

mod attached;
mod broken;
mod bundle;
mod driver;
mod expansion;
pub(crate) mod index;
pub(crate) mod line_check;
mod line_set;
pub(crate) mod local;
mod lost_returns;
mod named_regions;
pub(crate) mod new_lines;
mod part_regions;
mod plain;
mod recovery;
mod returns;
mod rules;
mod settle;
mod whole;

pub(crate) use self::attached::AttachedLine;
pub(crate) use self::broken::is_lost_line;
pub use self::broken::{BrokenCart, CartHold};
pub(crate) use self::bundle::{BundleFacts, BundleLine, BundleRole, Expansion};
pub use self::bundle::{BundlePart, PART_UNITS_MAX};
pub(crate) use self::bundle::{check_expanded, check_size};
pub use self::driver::{CartDriver, CartOrder, CartOutcome, CartStep, CartSurvey, LineRefusal};
pub(crate) use self::line_set::LineSet;
pub use self::lost_returns::{LostReturn, reconcile_returns, reconcile_totals};
pub use self::new_lines::WholeLine;
pub use self::plain::{PlainCart, PlainCartView, PlainHoldView};
pub(crate) use self::recovery::RECOVERY_NOTE;
pub use self::recovery::{reconcile_carts, repeat_lost_moves};
#[cfg(test)]
pub(crate) use self::returns::LineReceipt;
pub use self::returns::ReturnDelivery;
pub(crate) use self::returns::{OwedReturns, ReturnDebt, ReturnTotals};

use std::fmt::NumBuffer;

use serde::{Deserialize, Serialize};

use crate::format::page::value;
pub use crate::holds::record::cart_parts::{CartPart, CartTerms, LinePart, LineSite};
use crate::holds::record::parts::{OwnedParts, RecordParts};
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::{
    BucketRef, Command, EndLine, HoldId, HoldState, HoldView, LinesEnded, ReadLine, ShardId,
};

/// The most lines of one cart.
pub const LINES_MAX: usize = 32;
/// The longest time for which an interrupted placement keeps its units, in ms.
const GATHERING_MS_MAX: u64 = 30_000;
/// The longest hold id, the separator and two digits.
const LINE_KEY_BYTES_MAX: usize = 54;
/// Separates the cart's id from the line's number in a line's key. No caller's key contains it.
const KEY_SEPARATOR: char = '\u{1f}';
/// The key of a line whose cart has no id yet: the first one of the id 0, which no record has.
pub(crate) const UNPLACED_LINE_KEY: &str = "hld_00000000000000000000000000000000\u{1f}0";
/// The key of a probe for a purchase that has begun: the second one of the id 0. A node of any
/// release reads it as an ordinary probe, which a new option or role would not allow.
const CONTINUED_PROBE_KEY: &str = "hld_00000000000000000000000000000000\u{1f}1";

/// The role of a placement in a cart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CartRole {
    /// Takes nothing. Replays or refuses like a cart, and otherwise answers `Answer::Noted`.
    Probe {
        request: u64,
    },
    Cart(CartTerms),
    Line {
        part: LinePart,
        bucket: BucketRef,
        life_ms: u64,
    },
    /// Places the cart with all its lines, or nothing. `request` is that of [`CartTerms`].
    Whole {
        request: u64,
        lines: Vec<WholeLine>,
    },
}

impl CartRole {
    /// Returns the hash of a cart's request. A line has none.
    pub(crate) fn request(&self) -> Option<u64> {
        match self {
            CartRole::Probe { request }
            | CartRole::Whole { request, .. }
            | CartRole::Cart(CartTerms { request, .. }) => Some(*request),
            CartRole::Line { .. } => None,
        }
    }
}

impl CartPart {
    /// Returns the parts of a cart after step 3, and its longest life in ms. Decodes no line.
    fn gathered(parts: RecordParts<'_>) -> Option<(OwnedParts, u64)> {
        let (_request, life_ms): (u64, u64) = value::decode_head(parts.encoded::<CartPart>()?)?;
        Some((CartProgress { is_gathered: true, lines_ended: false }.written(parts)?, life_ms))
    }
}

/// The last two fields of a [`CartPart`], a byte each. Every change of a cart reads them several
/// times, and need not decode the lines for that.
struct CartProgress {
    is_gathered: bool,
    lines_ended: bool,
}

impl CartProgress {
    #[inline]
    fn of(record: &HoldRecord<'_>) -> Option<CartProgress> {
        let [is_gathered, lines_ended] = *record.parts.encoded::<CartPart>()?.last_chunk()?;
        Some(CartProgress { is_gathered: is_gathered == 1, lines_ended: lines_ended == 1 })
    }

    /// Returns a copy of a cart's parts that has this progress.
    fn written(self, parts: RecordParts<'_>) -> Option<OwnedParts> {
        parts.with_ending::<CartPart>(&[self.is_gathered.into(), self.lines_ended.into()])
    }
}

/// Identifies a line, whether or not it was placed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineRef {
    pub site: LineSite,
    pub(crate) buyer: String,
    pub(crate) key: String,
}

/// Writes the keys of one cart's lines into one buffer.
struct LineKeys {
    key: String,
    number_at: usize,
}

impl LineKeys {
    fn of(cart: &HoldId) -> LineKeys {
        let mut key = String::with_capacity(LINE_KEY_BYTES_MAX);
        key.push_str(str::from_utf8(cart.text().as_bytes()).expect("an id is ASCII"));
        key.push(KEY_SEPARATOR);
        LineKeys { number_at: key.len(), key }
    }

    fn nth(&mut self, number: usize) -> &str {
        self.key.truncate(self.number_at);
        self.key.push_str(number.format_into(&mut NumBuffer::new()));
        &self.key
    }
}

pub(crate) fn line_key(cart: &HoldId, number: usize) -> String {
    let mut keys = LineKeys::of(cart);
    keys.nth(number);
    keys.key
}

pub(crate) fn line_number(key: &str) -> Option<u8> {
    let (_, number) = key.split_once(KEY_SEPARATOR)?;
    number.parse().ok()
}

/// Returns whether `key` has the form of a line's key.
pub fn is_line_key(key: &str) -> bool {
    key.split_once(KEY_SEPARATOR).is_some_and(|(cart, number)| {
        number.len() <= 2 && number.parse::<u8>().is_ok() && cart.parse::<HoldId>().is_ok()
    })
}

impl HoldRecord<'_> {
    /// Returns whether the record is a line of a cart.
    #[inline]
    pub(crate) fn is_line(&self) -> bool {
        self.parts.has::<LinePart>()
    }

    /// Returns whether the record is a live cart that does not have all its lines yet.
    pub(crate) fn is_gathering(&self, now: u64) -> bool {
        self.status_at(now) == RecordStatus::Held
            && CartProgress::of(self).is_some_and(|cart| !cart.is_gathered)
    }
}

impl HoldView {
    /// Returns the cart's part, if the hold is a cart.
    #[inline]
    pub fn cart(&self) -> Option<&CartPart> {
        self.facts.as_ref()?.cart.as_ref()
    }

    /// Returns the id of the cart or order, if the hold is a line or a part of one.
    pub fn cart_of_line(&self) -> Option<HoldId> {
        Some(self.facts.as_ref()?.line?.cart)
    }

    /// Returns whether the hold is a live cart that does not have all its lines yet.
    pub fn is_gathering(&self) -> bool {
        self.facts.as_ref().is_some_and(|facts| facts.is_gathering)
    }

    /// Returns whether the hold is a cart whose own units were all returned. Its requested lines,
    /// or parts that had shipped, may still be sold.
    pub fn is_returned_cart(&self) -> bool {
        let has_kept = || self.bundle().is_some_and(|facts| !facts.stayed_sold().is_empty());
        self.state == HoldState::Returned
            && (self.requested_lines() > 0 || (self.cart().is_some() && has_kept()))
    }

    /// Returns the number of the lines and parts that a cart was placed with.
    pub fn placed_lines(&self) -> usize {
        self.cart().map_or(0, |cart| cart.terms.sites.len())
    }

    /// Iterates over the sites of those lines, and then of the ones that changes have appended.
    pub fn sites(&self) -> impl Iterator<Item = LineSite> {
        let placed = self.cart().into_iter().flat_map(|cart| cart.terms.sites.iter().copied());
        placed.chain(self.appended_lines().iter().map(|line| line.site))
    }

    /// Returns a cart's lines, in the order of their numbers.
    pub fn lines(&self) -> Vec<LineRef> {
        let line = |(number, site)| LineRef {
            site,
            buyer: self.buyer.clone().unwrap_or_default(),
            key: line_key(&self.id, number),
        };
        self.sites().enumerate().map(line).collect()
    }

    /// Returns the number of each of a cart's remaining `lines`. A bucket's lines go together.
    pub fn numbers_of(&self, lines: &[HoldView]) -> Vec<usize> {
        let mut sites = self.sites().enumerate();
        let number = |line: &HoldView| {
            let bucket = line.id.address().bucket;
            let (number, _) = sites.find(|(_, site)| site.bucket == bucket)?;
            Some(number)
        };
        lines.iter().map_while(number).collect()
    }

    /// Returns whether a cart's lines are to be sold, or `None` until that is decided. A view shows
    /// applied state, so a decision is final. The exception is an order that is confirmed late,
    /// which leaves no line for an older decision to end.
    pub fn sells_lines(&self) -> Option<bool> {
        match self.state {
            HoldState::Held | HoldState::Waiting => None,
            HoldState::Sold | HoldState::Returned => Some(true),
            HoldState::Released | HoldState::Expired => Some(false),
        }
    }

    /// As [`HoldView::sells_lines`], for a cart whose lines have not all acknowledged its end.
    pub fn owed_end(&self) -> Option<bool> {
        if self.cart()?.lines_ended {
            return None;
        }
        self.sells_lines()
    }

    /// Returns the command of step 6 for a cart on `shard`.
    pub fn lines_ended(&self, shard: ShardId) -> Command {
        Command::LinesEnded(LinesEnded { shard, cart: self.id, tenant: self.name.tenant.clone() })
    }
}

impl LineRef {
    pub(crate) fn cart(&self) -> Option<HoldId> {
        let (cart, _) = self.key.split_once(KEY_SEPARATOR)?;
        cart.parse().ok()
    }

    /// Returns the command that reads the line.
    pub fn read(self) -> Command {
        Command::ReadLine(ReadLine(self))
    }

    /// Returns the command of step 5.
    pub fn end(self, is_sold: bool) -> Command {
        Command::EndLine(EndLine { line: self, is_sold })
    }
}
