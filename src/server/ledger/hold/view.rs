//! Builds the view of a hold that callers see.

use crate::server::ledger::bucket::Bucket;
use crate::server::ledger::item::StoredItem;
use crate::server::ledger::record::HoldRecord;
use crate::server::ledger::v4_fields::join_texts;
use crate::server::ledger::{HoldId, HoldState, HoldView, ItemName, Ledger, UnixMs};

impl Ledger {
    pub(in crate::server::ledger) fn view(
        &self,
        item: &StoredItem,
        bucket: &Bucket,
        slot: u16,
        sequence: u64,
        record: &HoldRecord<'_>,
    ) -> Box<HoldView> {
        if self.context.unanswered {
            return Box::new(placeholder_view());
        }
        let id = self.id_of(bucket, slot, sequence, record.placed_at);
        let region = item.region_name(bucket.stock.region);
        let mut view = hold_view(id, item.record.name.clone(), &region, record, self.context.now);
        if !record.parts.is_empty() {
            view.set_facts(&self.facts_of(bucket, record));
        }
        view
    }
}

/// Builds the view of a record. It needs no ledger, so events use it too.
pub(in crate::server::ledger) fn hold_view(
    id: HoldId,
    name: ItemName,
    region: &str,
    record: &HoldRecord<'_>,
    now: UnixMs,
) -> Box<HoldView> {
    let extends_used = u32::from(record.extends_used);
    Box::new(HoldView {
        id,
        name,
        region: region.to_owned(),
        buyer: record.buyer.map(str::to_owned),
        state: record.status_at(now.0).hold_state().unwrap_or(HoldState::Released),
        quantity: record.quantity,
        sold: record.sold,
        placed_at: UnixMs(record.placed_at),
        expires_at: UnixMs(record.expires_at),
        now,
        extends_left: record.rules.hold.extends_max.saturating_sub(extends_used),
        revision: record.revision,
        reference: join_texts(record.reference, record.note),
    })
}

/// Returns an empty view, without allocating.
pub(crate) fn placeholder_view() -> HoldView {
    HoldView {
        id: HoldId::default(),
        name: ItemName { tenant: String::new(), item: String::new() },
        region: String::new(),
        buyer: None,
        state: HoldState::Held,
        quantity: 0,
        sold: 0,
        placed_at: UnixMs(0),
        expires_at: UnixMs(0),
        now: UnixMs(0),
        extends_left: 0,
        revision: 0,
        reference: None,
    }
}
