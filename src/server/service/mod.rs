//! The entrance of a node, for HTTP requests and for requests from other nodes.
//!
//! [`Service`] answers single requests on a running node. The HTTP handlers reach it through
//! [`NodeApi`]. For protocols of several steps and for reads of local replicas they call `Gateway`.

mod access;
mod carts;
mod enforcement;
mod entrance;
#[cfg(test)]
pub(crate) mod fixtures;
mod gateway;
mod items;
mod lobby;
mod node_api;
mod orders;
mod peers;
mod progress;
mod reads;
mod referrals;
mod reports;
mod status;
#[cfg(all(test, not(feature = "sim")))]
mod tests;
mod volumes;

pub(crate) use access::SURVEY_TIMEOUT;
pub(crate) use carts::bundles::{PartRegions, needs_parts};
pub(crate) use carts::extension::PausedLine;
pub(crate) use carts::obstacle::CartObstacle;
pub(crate) use carts::shipping::ShipReach;
pub(crate) use carts::{CartDecision, CartError, RefusedLine};
pub use entrance::Service;
pub(crate) use gateway::{FailedReply, Gateway, Origin};
pub(crate) use items::lowering::Adjusted;
pub(crate) use items::{ItemError, ItemSteps};
pub use lobby::Lobby;
pub use node_api::{Adopt, Adopted, JoinGrant, NodeApi};
pub use peers::ForwardConversation;
pub(crate) use peers::respond;
pub use progress::NodeProgress;
pub(crate) use progress::{
    Departure, Inodes, MemoryShortage, PeerTimeouts, ShardProgress, UnresolvedName,
};
pub(crate) use reads::cluster::ReplicaFigures;
pub(crate) use reads::draws::DrawView;
pub(crate) use reads::estimate::{StockEstimate, StockRequest};
pub(crate) use reads::items::{LocalStock, shards_of};
pub(crate) use reads::pace::ReadPace;
pub(crate) use reads::paid::SalesCheckError;
pub(crate) use reads::sales::SalesHistory;
pub(crate) use reads::sales_by_time::{SaleRange, SaleTotals};
pub use reports::ReportWriter;
pub(crate) use reports::{ReportHook, ask_members};
pub use status::{Abstention, ClockStatus, LogStatus, NodeStatus, SchemaStatus, Timers};
pub(crate) use volumes::VolumeFate;
