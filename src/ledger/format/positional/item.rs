//! Definitions, and the commands and views that contain one.
//!
//! `limit_per_buyer` is marked if a buyer is required. Its bit [`SETTINGS_FLAG`] announces packed
//! settings under the key [`SETTINGS_KEY`] of `metadata`. A definition with malformed settings
//! keeps both fields, and its command is refused.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::packing::{marked, pack, unmarked, unpack};
use super::{Freeze, LAST};
use crate::holds::item::definition::StoredDefinition;
use crate::shop::draw::DrawRules;
use crate::{
    self as engine, BucketPlacement, BucketRef, CopyView, HoldRules, ItemName, ItemNumber, ItemRef,
    ItemSettings, LowerBegin, Mode, QUANTITY_MAX, RegionInfo, RegionOrdinal, RegionPlan,
    SchemaVersion, ShardId, UnixMs, WaitingRules,
};

/// Quantities stay far below this bit.
const SETTINGS_FLAG: u64 = 1 << 61;
/// An item without settings may use this key like any other.
const SETTINGS_KEY: &str = "\0settings";
/// The maximum size of the packed settings, in bytes.
const SETTINGS_BYTES_MAX: usize = 1_024;

/// The packed settings: `draw` and `waiting`.
type SettingFields = (Option<DrawRules>, Option<WaitingRules>);

/// The settings of an item, apart from its total and regions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// The rules for holds placed from now on.
    pub rules: HoldRules,
    /// How many units a buyer may have held and sold at once within a region; none when absent.
    /// Read it with [`Definition::buyer_limit`], because it can also mark a required buyer.
    pub limit_per_buyer: Option<u64>,
    /// No hold is placed before this moment.
    pub opens_at: Option<UnixMs>,
    /// No hold is placed from this moment on.
    pub closes_at: Option<UnixMs>,
    /// The caller's metadata, at most 4 KiB in total, stored unchanged.
    pub metadata: BTreeMap<String, String>,
}

impl Definition {
    /// Returns whether a placement without a buyer is refused.
    pub(crate) fn buyer_required(&self) -> bool {
        self.limit_field().and_then(unmarked).is_some()
    }

    /// Returns how many units a buyer may have held and sold within a region, if that is limited.
    pub(crate) fn buyer_limit(&self) -> Option<u64> {
        match self.limit_field().and_then(unmarked) {
            Some(limit) => (limit > 0).then_some(limit),
            None => self.limit_field(),
        }
    }

    pub(super) fn since(&self) -> SchemaVersion {
        match (self.has_settings(), self.buyer_required()) {
            (true, _) => LAST,
            (false, true) => SchemaVersion::BUYER_REQUIRED,
            (false, false) => SchemaVersion::FIRST,
        }
    }

    pub(super) fn has_settings(&self) -> bool {
        // A number with the highest bit is just an invalid limit.
        self.limit_per_buyer.is_some_and(|it| it & (1 << 63 | SETTINGS_FLAG) == SETTINGS_FLAG)
    }

    /// Returns the refusal of a definition that announces settings and has no valid ones. The
    /// checks of its other fields, but for the size of `metadata`, come first.
    pub(super) fn refusal_of_settings(&self) -> Option<engine::Refusal> {
        if !self.has_settings() || self.settings().is_some() {
            return None;
        }
        let limit_per_buyer = self.limit_field();
        let metadata = BTreeMap::new();
        let others = Definition { limit_per_buyer, metadata, ..*self };
        if let Err(answer) = engine::validate::definition(&others.into())
            && let engine::Answer::Refused(refusal) = *answer
        {
            return Some(refusal);
        }
        Some(match self.metadata.contains_key(SETTINGS_KEY) {
            true => engine::Refusal::invalid("settings", "are malformed or exceed 1024 bytes"),
            false => {
                engine::Refusal::invalid("limit_per_buyer", "must be from 1 to 9007199254740991")
            }
        })
    }

    fn settings(&self) -> Option<SettingFields> {
        let packed = self.metadata.get(SETTINGS_KEY).filter(|it| it.len() <= SETTINGS_BYTES_MAX)?;
        unpack(packed).filter(|settings| *settings != (None, None))
    }

    /// Returns `limit_per_buyer` as it would be without settings.
    fn limit_field(&self) -> Option<u64> {
        if !self.has_settings() {
            return self.limit_per_buyer;
        }
        self.limit_per_buyer.map(|field| field & !SETTINGS_FLAG).filter(|field| *field != 0)
    }
}

/// Marks a limit as that of an item which requires a buyer.
fn required(limit: Option<u64>) -> Option<u64> {
    match limit {
        None => Some(marked(0)),
        Some(limit @ 1..=QUANTITY_MAX) => Some(marked(limit)),
        // The ledger must still see and refuse an invalid limit.
        invalid @ Some(_) => invalid,
    }
}

impl From<Definition> for engine::Definition {
    fn from(mut old: Definition) -> Self {
        let mut limit_per_buyer = old.buyer_limit();
        let mut buyer_required = old.buyer_required();
        let mut settings = ItemSettings::default();
        if old.has_settings() {
            if let Some(fields) = old.settings() {
                // No build writes a longer spelling, but the digest would cover it.
                if pack(&fields).as_ref() == old.metadata.get(SETTINGS_KEY) {
                    old.metadata.remove(SETTINGS_KEY);
                }
                (settings.draw, settings.waiting) = fields;
            } else {
                (limit_per_buyer, buyer_required) = (old.limit_per_buyer, false);
            }
        }
        let Definition { rules, opens_at, closes_at, metadata, .. } = old;
        let rest = Self { rules, opens_at, closes_at, metadata, ..Self::default() };
        Self { limit_per_buyer, buyer_required, settings, ..rest }
    }
}

impl Freeze for engine::Definition {
    type Old = Definition;

    fn freeze(self, is_exact: &mut bool) -> Definition {
        *is_exact &= self.since() <= LAST;
        let Self { rules, mut limit_per_buyer, opens_at, closes_at, mut metadata, .. } = self;
        if self.buyer_required {
            limit_per_buyer = required(limit_per_buyer);
        }
        let settings: SettingFields = (self.settings.draw, self.settings.waiting);
        if settings != (None, None) {
            limit_per_buyer = Some(SETTINGS_FLAG | limit_per_buyer.unwrap_or(0));
            if metadata.get(SETTINGS_KEY).and_then(|it| unpack(it)).as_ref() != Some(&settings) {
                metadata.insert(SETTINGS_KEY.to_owned(), pack(&settings).unwrap_or_default());
            }
        }
        Definition { rules, limit_per_buyer, opens_at, closes_at, metadata }
    }
}

impl engine::Definition {
    /// Returns the key of `metadata` that cannot be stored beside the settings, if there is one.
    pub fn unstorable_key(&self) -> Option<&'static str> {
        let is_taken = !self.settings.is_empty() && self.metadata.contains_key(SETTINGS_KEY);
        is_taken.then_some(SETTINGS_KEY)
    }
}

/// An item's record has the old form of its definition. `holds/item/pages.rs` adds what that lacks.
impl Serialize for StoredDefinition {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if !self.terms.settings.is_empty() {
            return self.to_definition().roughly().serialize(serializer);
        }
        // The same bytes, without a copy of the metadata.
        let Definition { rules, limit_per_buyer, opens_at, closes_at, .. } =
            engine::Definition::clone(&self.terms).roughly();
        (rules, limit_per_buyer, opens_at, closes_at, &self.metadata).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for StoredDefinition {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(StoredDefinition::new(Definition::deserialize(deserializer)?.into()))
    }
}

/// Creates an item, or configures the one that has this name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Define {
    /// The item.
    pub name: ItemName,
    /// The total; required for creation. For an existing item, a different total is refused with
    /// `UseAdjustments`.
    pub total: Option<u64>,
    /// Regions at creation; empty means one region `default` with the whole total in one bucket.
    /// More than one bucket in all needs [`DefineSpread`].
    /// The first by name is the default region unless one is called `default`.
    pub regions: BTreeMap<String, RegionPlan>,
    /// The current definition.
    pub definition: Definition,
    /// The expected revision, from `If-Match`.
    pub if_revision: Option<u64>,
}

/// Creates an item over several buckets, or configures the one that has this name (home shard).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefineSpread {
    /// The definition, with the number of buckets of each region.
    pub define: Define,
    /// The shard of each bucket of each region, in the order of the buckets: distinct within a
    /// region, and the home shard first in the default region (its first bucket is bucket 0).
    /// Read only when the item is created.
    pub shards: BTreeMap<String, Vec<ShardId>>,
}

/// Sets a copy's definition, mode, regions and layout, and opens its missing buckets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Configure {
    /// The item.
    pub item: ItemRef,
    /// The name.
    pub name: ItemName,
    /// The home shard's revision. The command applies only if this is greater than the copy's.
    pub revision: u64,
    /// Whether the item is open, paused or closed.
    pub mode: Mode,
    /// The definition.
    pub definition: Definition,
    /// All regions of the item.
    pub regions: Vec<RegionInfo>,
    /// All buckets of the item.
    pub layout: Vec<BucketPlacement>,
}

/// Opens an empty bucket. Its definition is a copy of the home shard's.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenBucket {
    /// The bucket.
    pub bucket: BucketRef,
    /// The item's name.
    pub name: ItemName,
    /// The region.
    pub region: RegionOrdinal,
    /// The region's name.
    pub region_name: String,
    /// Whether the region is the item's default region.
    pub default_region: bool,
    /// The bucket's position among its region's buckets, and their number. The bucket owns the
    /// buyers that hash to this position.
    pub place: (u16, u16),
    /// The share of the region's floor.
    pub floor: u64,
    /// The definition.
    pub definition: Definition,
    /// The definition's revision at the home shard.
    pub revision: u64,
}

/// An item as its callers see it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemView {
    /// The name.
    pub name: ItemName,
    /// The number.
    pub number: ItemNumber,
    /// The home shard.
    pub home: ShardId,
    /// The total number of units.
    pub total: u64,
    /// Increases with every change of definition, total or mode.
    pub revision: u64,
    /// Whether the item is open, paused or closed.
    pub mode: Mode,
    /// Whether a broken invariant has paused the item.
    pub invariant_broken: bool,
    /// The definition.
    pub definition: Definition,
    /// The default region's name.
    pub default_region: String,
    /// The regions by name.
    pub regions: BTreeMap<String, RegionPlan>,
    /// The buckets.
    pub buckets: Vec<BucketPlacement>,
    /// Ledger time of the creation.
    pub created_at: UnixMs,
    /// The regions in the order of their ordinals.
    pub region_list: Vec<RegionInfo>,
    /// The revision of the last change of definition, mode or layout. Every copy must acknowledge
    /// it. Also serves as the version of the layout.
    pub config: u64,
    /// The last reported state of each copy.
    pub copies: Vec<CopyView>,
    /// The lowering in progress, if any.
    pub lowering: Option<LowerBegin>,
    /// Whether a deletion is in progress. `mode` is `Paused` meanwhile.
    pub deleting: bool,
}

/// Converts structs that differ only in one field, which contains a definition. Where the engine's
/// struct is no command, it names the method that returns its schema version.
macro_rules! convert_structs {
    ($($name:ident $(.$since:ident())? { $converted:ident; $($same:ident)* })*) => {$(
        impl From<$name> for engine::$name {
            fn from(old: $name) -> Self {
                Self { $converted: old.$converted.into(), $($same: old.$same,)* ..Self::default() }
            }
        }

        impl Freeze for engine::$name {
            type Old = $name;

            fn freeze(self, is_exact: &mut bool) -> $name {
                $(*is_exact &= self.$since() <= LAST;)?
                $name { $converted: self.$converted.freeze(is_exact), $($same: self.$same,)* }
            }
        }
    )*};
}

convert_structs! {
    Define { definition; name total regions if_revision }
    DefineSpread { define; shards }
    Configure { definition; item name revision mode regions layout }
    OpenBucket { definition; bucket name region region_name default_region place floor revision }
    ItemView.since() {
        definition; name number home total revision mode invariant_broken default_region regions
        buckets created_at region_list config copies lowering deleting
    }
}
