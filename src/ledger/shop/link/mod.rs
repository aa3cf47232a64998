//! Links: clusters in several regions trade one item's stock by running totals.
//!
//! For each peer, an item keeps the units that it has `sent` and `accepted`. Raising `sent` lowers
//! its total, and raising `accepted` raises it. A client sets the receiver's `accepted` to a `sent`
//! that it has read from the donor (`round.rs`). Units therefore leave one total before they enter
//! another, and the totals never sum to more than the stock. A counter only rises, so a lost,
//! repeated or late call does no harm.
//!
//! Only a restore breaks that order: a donor can forget a send that its peer has accepted. The
//! difference is a *debt*, which the donor pays by raising `sent` again.

mod pages;
pub mod round;

use std::fmt;
use std::hash::Hasher;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher24;

pub(crate) use self::pages::LinkPages;
use crate::holds::item::StoredItem;
use crate::holds::item::lookup::first_bucket;
use crate::validate::{Checked, require};
use crate::{Answer, ItemName, ItemRef, Ledger, Mode, Refusal};

/// The most peers of one item. A peer is never removed: its units would be accepted again.
pub const LINKS_MAX: usize = 16;

/// Identifies one item of one cluster. A restore keeps the id, and a recreated item has another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct StockId(pub u64);

impl fmt::Display for StockId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for StockId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<StockId, Self::Err> {
        let id = u64::from_str_radix(text, 16).ok().map(StockId);
        id.filter(|id| id.to_string() == text).ok_or("must be 16 hexadecimal digits in lower case")
    }
}

impl From<StockId> for String {
    fn from(id: StockId) -> String {
        id.to_string()
    }
}

impl TryFrom<String> for StockId {
    type Error = &'static str;

    fn try_from(text: String) -> Result<StockId, Self::Error> {
        text.parse()
    }
}

/// The running totals with one peer, in units.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerLink {
    pub peer: StockId,
    pub sent: u64,
    pub accepted: u64,
}

/// One of a link's running totals, with the least value that it shall have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkCounter {
    Sent(u64),
    Accepted(u64),
}

impl LinkCounter {
    /// Returns the counter's name in the API.
    pub fn field(self) -> &'static str {
        match self {
            LinkCounter::Sent(_) => "sent",
            LinkCounter::Accepted(_) => "accepted",
        }
    }
}

/// Whether an item can use more units.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LinkState {
    Open,
    /// The sale window has ended.
    Over,
    Paused,
    Closed,
}

/// An item's stock and links in one cluster, read at once. It also parses the routes' body.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemLinks {
    pub stock_id: StockId,
    pub state: LinkState,
    /// The total without a deficit, so that the totals never sum to more than the stock.
    pub total: u64,
    /// The units that could be sent now.
    pub free: u64,
    pub held: u64,
    pub sold: u64,
    pub links: Vec<PeerLink>,
    /// The refusal that a first link would get. It keeps a peer from being linked in vain.
    #[serde(default)]
    pub obstacle: Option<Refusal>,
}

impl ItemLinks {
    /// Returns the running totals with a peer, which are 0 without a link.
    pub fn with_peer(&self, peer: StockId) -> PeerLink {
        let known = self.links.iter().find(|link| link.peer == peer);
        known.copied().unwrap_or(PeerLink { peer, sent: 0, accepted: 0 })
    }

    /// Returns the held and sold units that the item lacks, because paid sales found no stock.
    pub fn short(&self) -> u64 {
        self.held.saturating_add(self.sold).saturating_sub(self.total)
    }

    /// Returns the total that the item would have without its transfers.
    pub fn quota(&self) -> i128 {
        let net = |link: &PeerLink| i128::from(link.sent).saturating_sub(link.accepted.into());
        self.links.iter().map(net).fold(self.total.into(), i128::saturating_add)
    }

    /// Returns the units that this item has sent and `peer` has not accepted.
    pub fn in_transit_to(&self, peer: &ItemLinks) -> u64 {
        self.with_peer(peer.stock_id).sent.saturating_sub(peer.with_peer(self.stock_id).accepted)
    }

    /// Returns the units that `peer` has accepted and this item has not sent. They are a debt only
    /// if `peer` was read first.
    pub fn owed_to(&self, peer: &ItemLinks) -> u64 {
        peer.with_peer(self.stock_id).accepted.saturating_sub(self.with_peer(peer.stock_id).sent)
    }
}

impl Ledger {
    /// The id depends on the cluster's key, which a restore keeps, and not on the cluster's id.
    pub(crate) fn stock_id(&self, key: ItemRef, item: &StoredItem) -> StockId {
        let ItemName { tenant, item: name } = &item.record.name;
        let number = key.item.0;
        let mut hasher = SipHasher24::new_with_key(&self.context.settings.tag_key);
        for text in ["stock", tenant, name] {
            hasher.write(text.as_bytes());
            hasher.write(&[0]);
        }
        hasher.write(&number.to_be_bytes());
        StockId(hasher.finish())
    }

    /// Returns whether another cluster can add units to an item.
    #[inline]
    pub(crate) fn is_linked(&self, item: ItemRef) -> bool {
        !self.peer_links(item).is_empty()
    }

    /// Refuses a change that a linked item cannot have.
    pub(crate) fn check_not_linked(&self, key: ItemRef, field: &str) -> Checked<()> {
        let rule = "cannot be used on an item that is linked to another cluster, whose total \
                    changes only by `delta` and through its links";
        require(!self.is_linked(key), field, rule)
    }

    /// Returns the stock and the links of an item at home.
    pub(crate) fn links_of(&self, key: ItemRef) -> Option<ItemLinks> {
        let item = self.live_item(key)?;
        let now = self.context.now;
        let record = &item.record;
        let bucket = self.buckets.get(&first_bucket(key))?;
        let state = match record.mode {
            Mode::Closed => LinkState::Closed,
            Mode::Paused => LinkState::Paused,
            Mode::Open if record.invariant_broken => LinkState::Paused,
            Mode::Open if item.is_past_closing(&self.context) => LinkState::Over,
            Mode::Open => LinkState::Open,
        };
        let home = record.home.as_ref()?;
        let links = self.peer_links(key).to_vec();
        let first_link =
            if links.is_empty() { self.check_linkable(key, item, home) } else { Ok(()) };
        let refusal =
            |no: Box<Answer>| if let Answer::Refused(why) = *no { Some(why) } else { None };
        Some(ItemLinks {
            stock_id: self.stock_id(key, item),
            state,
            total: home.total.saturating_sub(bucket.deficit()),
            free: bucket.sellable(now.0),
            held: bucket.live(now.0),
            sold: bucket.stock.sold(),
            links,
            obstacle: first_link.err().and_then(refusal),
        })
    }

    pub(crate) fn answer_links(&self, key: ItemRef) -> Answer {
        let links = self.links_of(key).map(Box::new);
        links.map_or(Answer::Refused(Refusal::ItemNotFound), Answer::Links)
    }

    pub fn linked_items(&self) -> Vec<ItemName> {
        let items = self.keys_with_links().filter_map(|item| self.live_item(item));
        items.map(|item| item.record.name.clone()).collect()
    }
}
