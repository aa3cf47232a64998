//! Events as JSON, in the format of CloudEvents 1.0.

use holdfast_client::api::Timestamp;
use holdfast_ledger::events::{
    EventCursor, EventData, HoldMovement, LedgerEvent, MovementKind, StockFigures,
};
use serde::Serialize;
use utoipa::ToSchema;

use crate::feed::EventSource;
use crate::http::access::positions::Positions;
use crate::http::holds::bodies::HoldBody;
use crate::http::items::bodies::ItemBody;
use crate::http::response;

/// A page of events.
#[derive(Serialize, ToSchema)]
pub(crate) struct EventList {
    /// The `after` of the next request. It moves on even without events.
    next: String,
    /// False if the page reaches this node's newest change.
    more: bool,
    /// The events, in order for each hold, bucket and item.
    events: Vec<EventBody>,
}

/// One change, as a CloudEvent.
#[derive(Serialize, ToSchema)]
#[schema(as = Event)]
struct EventBody {
    /// Always `1.0`.
    specversion: &'static str,
    /// Unique within `source`, and the same on every node.
    id: String,
    /// Names the cluster.
    source: String,
    /// `hold.` and waiting, gathering, placed, extended, confirmed, released, expired, returned,
    /// shipped or changed; `stock.changed`; `item.changed` or `item.deleted`. Ignore other types.
    #[serde(rename = "type")]
    kind: &'static str,
    /// The tenant, only in the feed of all tenants.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    tenant: Option<String>,
    /// The item, or the id of an order.
    subject: String,
    /// The ledger time of the change.
    time: Timestamp,
    data: EventState,
}

/// The state after a change. The greater (`revision`, `step`) is the newer state.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum EventState {
    Hold(Box<HoldEvent>),
    Stock(StockEvent),
    Item(Box<ItemEvent>),
}

/// A hold after a change.
#[derive(Serialize, ToSchema)]
struct HoldEvent {
    #[serde(flatten)]
    hold: HoldBody,
    /// Only in `hold.returned`: the units that came back with this event.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    returned: Option<u64>,
    /// Only in `hold.returned`, from schema version 7 on: whether those units had shipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    after_shipment: Option<bool>,
    /// Only in `hold.returned`, from schema version 7 on: false if those units were written off.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    restock: Option<bool>,
    /// Only in `hold.shipped`, from schema version 7 on: the units that left with this event.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    parcel: Option<u64>,
    /// The number of the event within its revision.
    #[schema(format = Int64)]
    step: u32,
}

/// A bucket's figures after a log entry.
#[derive(Serialize, ToSchema)]
struct StockEvent {
    /// The item.
    item: String,
    /// The item's number. A recreated item has a new one.
    number: u64,
    /// The bucket.
    bucket: u16,
    /// The bucket's region.
    region: String,
    /// Units that are neither held nor sold.
    available: u64,
    /// Units in holds that have not ended.
    held: u64,
    /// Units sold.
    sold: u64,
    #[serde(flatten)]
    shelf: ShelfMembers,
    /// The changes of the stock other than by holds, from schema version 7 on.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    adjustments: Option<Vec<CauseBody>>,
    /// The log index of the change.
    revision: u64,
    /// The number of the event within its revision.
    #[schema(format = Int64)]
    step: u32,
}

/// The figures that only some items have.
#[derive(Default, Serialize, ToSchema)]
pub(super) struct ShelfMembers {
    /// Of a tracked item: the sold units that have shipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    shipped: Option<u64>,
    /// Of a tracked item: the units on the shelf, including held and unshipped ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    on_hand: Option<i64>,
    /// Of a tracked item: the units sold beyond the shelf; if negative, the safety stock.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    allowance: Option<i64>,
    /// Of a tracked item, or one with a deficit: the held and unshipped units that it lacks.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    short: Option<u64>,
}

impl From<StockFigures> for ShelfMembers {
    fn from(StockFigures { shelf, short, .. }: StockFigures) -> ShelfMembers {
        ShelfMembers {
            shipped: shelf.map(|shelf| shelf.shipped),
            on_hand: shelf.map(|shelf| shelf.on_hand),
            allowance: shelf.map(|shelf| shelf.allowance),
            short: shelf.map(|shelf| shelf.short).or(short),
        }
    }
}

/// The cause and the size of a change of stock.
#[derive(Serialize, ToSchema)]
#[schema(as = StockCause)]
pub(super) struct CauseBody {
    /// `sale`, `shipment`, `return`, `write-off`, `delta`, `count`, `allowance`, `link` or `other`.
    cause: &'static str,
    /// With `other`: `created`, `transfer` or `seats`. With `shipment`: `forgotten`. With `delta`:
    /// `move`, if other items got or gave these units in the same call.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    detail: Option<&'static str>,
    /// Positive if units come, and negative if they go. May be absent before schema version 7.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    units: Option<i64>,
    /// The reason that an adjustment gave.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    reason: Option<String>,
}

impl CauseBody {
    pub(super) fn new(kind: MovementKind, units: Option<i64>, reason: String) -> CauseBody {
        let (cause, detail) = match kind {
            MovementKind::Sale => ("sale", None),
            MovementKind::Shipment => ("shipment", None),
            MovementKind::Forgotten => ("shipment", Some("forgotten")),
            MovementKind::Return | MovementKind::ReturnAfterShipment => ("return", None),
            MovementKind::WriteOff => ("write-off", None),
            MovementKind::Delta => ("delta", None),
            MovementKind::Move => ("delta", Some("move")),
            MovementKind::Count => ("count", None),
            MovementKind::Allowance => ("allowance", None),
            MovementKind::Link => ("link", None),
            MovementKind::Created => ("other", Some("created")),
            MovementKind::Transfer => ("other", Some("transfer")),
            MovementKind::Seats => ("other", Some("seats")),
            MovementKind::Unknown => ("other", None),
        };
        CauseBody { cause, detail, units, reason: Some(reason).filter(|it| !it.is_empty()) }
    }
}

/// An item after a log entry.
#[derive(Serialize, ToSchema)]
struct ItemEvent {
    /// The item.
    item: String,
    /// The item's number. A recreated item has a new one.
    number: u64,
    /// The item as `GET /v1/items/{item}` shows it, or last showed it.
    definition: ItemBody,
    /// The log index of the change.
    revision: u64,
    /// The number of the event within its revision.
    #[schema(format = Int64)]
    step: u32,
}

/// Appends an event as one line of JSON.
pub(crate) fn encode_event(source: EventSource, event: LedgerEvent<'_>, out: &mut Vec<u8>) {
    let LedgerEvent { kind, index: revision, step, time, tenant, item, data } = event;
    let mut subject = item.to_owned();
    let data = match data {
        EventData::Hold { view, returned, effect } => {
            let HoldMovement { parcel, after_shipment, restock } = effect;
            // A caller whose positions are hidden gets no events.
            let hold = HoldBody::new(*view, Positions::Visible);
            if hold.order {
                subject.clone_from(&hold.id);
            }
            let event = HoldEvent { hold, returned, after_shipment, restock, parcel, step };
            EventState::Hold(Box::new(event))
        }
        EventData::Stock { bucket, region, figures, adjustments } => {
            let StockFigures { available, held, sold, .. } = figures;
            let causes = adjustments
                .iter()
                .map(|it| CauseBody::new(it.kind, Some(it.units), it.reason.clone()));
            EventState::Stock(StockEvent {
                item: item.to_owned(),
                number: bucket.item.0,
                bucket: bucket.bucket.0,
                region: region.to_owned(),
                available,
                held,
                sold,
                shelf: figures.into(),
                adjustments: (!adjustments.is_empty()).then(|| causes.collect()),
                revision,
                step,
            })
        }
        EventData::Item(view) => {
            let item = item.to_owned();
            let number = view.number.0;
            let definition = view.clone().into();
            EventState::Item(Box::new(ItemEvent { item, number, definition, revision, step }))
        }
    };
    let body = EventBody {
        specversion: "1.0",
        id: format!("{}-{revision}-{step}", source.shard),
        source: source_of(source.cluster),
        kind: kind.name(),
        // A strict client of a released document rejects a member that it does not know.
        tenant: source.has_all_tenants.then(|| tenant.to_owned()),
        subject,
        time: response::time(time),
        data,
    };
    serde_json::to_writer(out, &body).expect("our own types serialise");
}

/// Returns a stream's position as a CloudEvent. A reader that takes every message for an event then
/// sees a type that it does not know, and ignores it.
pub(super) fn position_event(cursor: &EventCursor) -> serde_json::Value {
    let next = cursor.to_string();
    serde_json::json!({
        "specversion": "1.0", "id": next, "source": source_of(cursor.cluster),
        "type": "stream.position", "data": {"next": next},
    })
}

fn source_of(cluster: u32) -> String {
    format!("/holdfast/{cluster:08x}")
}
