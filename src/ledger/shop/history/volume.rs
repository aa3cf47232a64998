//! The bytes of a volume, which are stored data.
//!
//! A volume is [`MAGIC`] and its rows, each after its length. A row is its tenant and its records.
//! A record is its name as in the digest, its item's name, and its bytes as on a page. The first
//! record of a sale is its head, and its lines follow in the sequence of their numbers.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use super::RecordPlace;
use crate::format::page::varint::{VarintReader, put_bytes, put_u64};
use crate::format::page::{PageId, PageKind};
use crate::holds::record::HoldRecord;
use crate::{BucketId, ItemNumber, RecordAddress, ShardId};

/// The first bytes of a volume. The last is the version of the format.
pub(super) const MAGIC: &[u8] = b"HLDV\x01";

/// Identifies a volume within its shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct VolumeName {
    pub number: u32,
    /// The XXH3-128 of its bytes.
    pub hash: u128,
}

/// Identifies a row within its shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowId {
    pub volume: u32,
    pub row: u16,
}

/// The rows that one command has filed. The bytes have the hash of the name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Volume {
    name: VolumeName,
    bytes: Bytes,
}

impl Volume {
    /// The size of the largest volume, in bytes. It is always read and hashed whole.
    pub const BYTES_MAX: usize = 512 << 10;

    pub(super) fn new(number: u32, bytes: Bytes) -> Volume {
        Volume { name: VolumeName { number, hash: xxh3_128(&bytes) }, bytes }
    }

    /// Returns `None` unless these are the bytes of that volume.
    pub fn verified(name: VolumeName, bytes: Bytes) -> Option<Volume> {
        Some(Volume::new(name.number, bytes)).filter(|volume| volume.name == name)
    }

    pub fn name(&self) -> VolumeName {
        self.name
    }

    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = &[u8]> {
        let mut reader = VarintReader::new(self.bytes.strip_prefix(MAGIC).unwrap_or_default());
        std::iter::from_fn(move || reader.bytes())
    }

    /// Copies the row of a record that an index has found in this volume.
    pub fn hit(&self, place: RecordPlace) -> Option<FiledHit> {
        let row = Bytes::copy_from_slice(self.rows().nth(place.row.row.into())?);
        Some(FiledHit { place, row })
    }
}

/// A filed record, with its whole row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FiledHit {
    pub(super) place: RecordPlace,
    pub(super) row: Bytes,
}

impl FiledHit {
    pub(super) fn decode(&self) -> Option<(FiledRecord<'_>, FiledRow<'_>)> {
        let row = FiledRow::decode(&self.row)?;
        Some((*row.records.get(usize::from(self.place.record))?, row))
    }
}

/// One sale, one ended key, or some adjustments of one item.
#[derive(Debug)]
pub(super) struct FiledRow<'a> {
    pub(super) tenant: &'a str,
    pub(super) records: Vec<FiledRecord<'a>>,
}

impl<'a> FiledRow<'a> {
    /// Returns the bytes to which the records of a row are appended.
    pub(super) fn begin(tenant: &str) -> Vec<u8> {
        let mut out = Vec::new();
        put_bytes(&mut out, tenant.as_bytes());
        out
    }

    pub(super) fn decode(bytes: &'a [u8]) -> Option<FiledRow<'a>> {
        let mut reader = VarintReader::new(bytes);
        let tenant = str::from_utf8(reader.bytes()?).ok()?;
        let mut records = Vec::new();
        while !reader.is_done() {
            records.push(FiledRecord::decode(&mut reader)?);
        }
        Some(FiledRow { tenant, records })
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct FiledRecord<'a> {
    pub(super) name: PageId,
    pub(super) item: &'a str,
    pub(super) bytes: &'a [u8],
}

impl<'a> FiledRecord<'a> {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let PageId { home, item, kind, bucket, slot, number } = self.name;
        for value in [kind as u64, home.0.into(), item.0, bucket.0.into(), slot.into(), number] {
            put_u64(out, value);
        }
        put_bytes(out, self.item.as_bytes());
        put_bytes(out, self.bytes);
    }

    fn decode(reader: &mut VarintReader<'a>) -> Option<FiledRecord<'a>> {
        let kind = reader.u8()?;
        let mut kinds = [PageKind::Records, PageKind::Adjustments].iter();
        let name = PageId {
            kind: *kinds.find(|known| **known as u8 == kind)?,
            home: ShardId(reader.u64()?.try_into().ok()?),
            item: ItemNumber(reader.u64()?),
            bucket: BucketId(reader.u64()?.try_into().ok()?),
            slot: reader.u64()?.try_into().ok()?,
            number: reader.u64()?,
        };
        let item = str::from_utf8(reader.bytes()?).ok()?;
        Some(FiledRecord { name, item, bytes: reader.bytes()? })
    }

    /// Returns `None` for an adjustment.
    pub(super) fn hold(&self) -> Option<(RecordAddress, HoldRecord<'a>)> {
        let name = Some(self.name).filter(|name| name.kind == PageKind::Records)?;
        Some((
            RecordAddress { bucket: name.bucket_ref(), slot: name.slot, sequence: name.number },
            HoldRecord::decode(self.bytes)?,
        ))
    }
}
