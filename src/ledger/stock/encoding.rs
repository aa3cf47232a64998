//! Writes and reads the counters as varints. Their order is part of the page format.
//!
//! The excess, the reports and the pledges follow in the bucket's page (`shop/shelf/`), and the
//! totals of transfers have pages of their own.

use super::{StockCounters, TransferCounters};
use crate::format::page::varint::{VarintReader, put_all};
use crate::ids::BucketId;

impl StockCounters {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let counters = [
            self.floor,
            self.received,
            self.written_off,
            self.available,
            self.held,
            self.sold,
            self.sold_forgotten,
            self.credits,
        ];
        put_all(out, counters);
    }

    pub(crate) fn decode(reader: &mut VarintReader<'_>) -> Option<StockCounters> {
        Some(StockCounters {
            floor: reader.u64()?,
            received: reader.u64()?,
            written_off: reader.u64()?,
            available: reader.u64()?,
            held: reader.u64()?,
            sold: reader.u64()?,
            sold_forgotten: reader.u64()?,
            credits: reader.u64()?,
            ..StockCounters::default()
        })
    }

    /// Adds the stored totals with another bucket. Returns `None` if they cannot be true.
    pub(crate) fn load_pair(&mut self, peer: BucketId, pair: TransferCounters) -> Option<()> {
        if pair.acked > pair.sent || self.pairs.insert(peer, pair).is_some() {
            return None;
        }
        self.sent = self.sent.checked_add(pair.sent)?;
        self.accepted = self.accepted.checked_add(pair.accepted)?;
        Some(())
    }
}

impl TransferCounters {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_all(out, [self.sent, self.floor_sent, self.acked, self.accepted, self.floor_accepted]);
    }

    pub(crate) fn decode(reader: &mut VarintReader<'_>) -> Option<TransferCounters> {
        Some(TransferCounters {
            sent: reader.u64()?,
            floor_sent: reader.u64()?,
            acked: reader.u64()?,
            accepted: reader.u64()?,
            floor_accepted: reader.u64()?,
        })
    }
}
