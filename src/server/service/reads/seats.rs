//! Reads the sections and units of distinct items. A plan or a map may be too large for a message
//! between nodes, so no query returns one.

use holdfast_ledger::shop::seats::plan::SectionRecord;
use holdfast_ledger::shop::seats::reads::{MapRevision, UnitMap};
use holdfast_ledger::{HoldView, ItemView, Ledger, NameRef, Refusal, ShardId};

use crate::service::gateway::Gateway;

impl Gateway {
    /// Returns whether the item has a section.
    pub(crate) fn is_distinct(&self, item: &ItemView) -> bool {
        let read = |ledger: &Ledger| ledger.has_named_units(item.name.borrowed(), item.number);
        self.read_local(item.home_shard(), read) == Some(true)
    }

    pub(crate) fn section(
        &self,
        home: ShardId,
        name: NameRef<'_>,
        section: &str,
    ) -> Option<Result<Option<SectionRecord>, Refusal>> {
        self.read_local(home, |ledger| {
            Ok(ledger.hall_view(name)?.records().find(|it| it.name == section).cloned())
        })
    }

    /// Returns a tag that changes with any section, and the sections.
    pub(crate) fn sections(
        &self,
        home: ShardId,
        name: NameRef<'_>,
    ) -> Option<Result<(String, Vec<SectionRecord>), Refusal>> {
        self.read_local(home, |ledger| {
            let hall = ledger.hall_view(name)?;
            Ok((hall.plan_tag(), hall.records().cloned().collect()))
        })
    }

    /// Returns the states of the units, in the sections that have changed after `since`.
    pub(crate) fn unit_map(
        &self,
        home: ShardId,
        name: NameRef<'_>,
        since: Option<MapRevision>,
    ) -> Option<Result<UnitMap, Refusal>> {
        self.read_local(home, |ledger| Ok(ledger.hall_view(name)?.map(since)))
    }

    /// Returns the hold that has a unit now, held or sold.
    pub(crate) fn hold_of_unit(
        &self,
        home: ShardId,
        name: NameRef<'_>,
        unit: &str,
    ) -> Option<Result<Option<Box<HoldView>>, Refusal>> {
        self.read_local(home, |ledger| ledger.hold_of_unit(name, unit))
    }
}
