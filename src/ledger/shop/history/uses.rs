//! The records that a statement names, as far as history may have them.
//!
//! The rules of the ledger take an absent id or key for an unknown one. The gate therefore lets a
//! statement pass only when each such record is recalled, or is known not to be filed.

use smallvec::SmallVec;

use super::{HistoryView, Sought};
use crate::holds::bucket::HOUR_MS;
use crate::holds::hold::replace::Successor;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::item::ItemRecord;
use crate::holds::item::lookup::first_bucket;
use crate::shop::cart::{CartRole, LineRef};
use crate::{
    Command, Destination, EndLine, HoldId, NameRef, PlaceRef, Query, ReadLine, RegionOrdinal,
    ReturnLine, Rule, Scope, ScopeRef, UnixMs,
};

/// The dependence of one statement on history.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct HistoryUse {
    /// The named records that are not in memory, and may be filed.
    pub absent: SmallVec<Sought, 2>,
    /// Whether a named record is in memory, and an `Archive` could file it.
    pub names_retained: bool,
    /// The age of the oldest named record in memory, in ms.
    pub(super) age_ms: u64,
}

impl<'a> HistoryView<'a> {
    /// Returns false if nothing is filed, and nothing is about to be.
    #[inline]
    pub fn is_in_use(self) -> bool {
        !self.is_empty() || (self.ledger.retained_records() > 0 && self.ledger.has_history())
    }

    /// Returns false if an `Archive` can only forget.
    pub fn may_file(self) -> bool {
        !self.is_empty() || self.ledger.has_history()
    }

    /// Returns whether history may have a record that did not exist at the ledger time `then`.
    pub fn may_have_got(self, sought: Sought, then: UnixMs) -> bool {
        match sought {
            Sought::Id(_) | Sought::Key(_) => self.reaches(then),
            // No adjustment is filed before the end of its receipt.
            Sought::Adjustment(_) => {
                let age_ms = self.ledger.now().0.saturating_sub(then.0);
                age_ms >= self.ledger.context.settings.receipt_retention_ms
            }
        }
    }

    /// Returns whether entries that are not yet applied may have filed a record that a statement
    /// names, even one that they have made. `until` is the time of the last one, if it is known.
    /// They may also have switched history on.
    pub fn may_be_outdated(self, uses: &HistoryUse, until: Option<UnixMs>) -> bool {
        let ledger = self.ledger;
        let lag_ms = until.map_or(u64::MAX, |it| it.0.saturating_sub(ledger.now().0));
        uses.age_ms.saturating_add(lag_ms) >= ledger.context.settings.receipt_retention_ms
    }

    pub fn use_by_placement(self, place: PlaceRef<'_>) -> HistoryUse {
        let mut uses = HistoryUse::default();
        if matches!(place.options.cart.as_deref(), Some(CartRole::Line { .. })) {
            return uses;
        }
        let own = self.seek_key(place.key_scope(), &mut uses);
        self.follow(own, &mut uses);
        if let Some(id) = place.options.predecessor() {
            self.follow(self.seek_id(&id, place.name.tenant, &mut uses), &mut uses);
        }
        if own.is_none() && self.ledger.is_recovered() && place.order().is_some() {
            // A restore may have sold the lines separately, under the order's key.
            for item in place.whole_lines().iter().flat_map(|line| line.items()) {
                let scope = ScopeRef { name: NameRef { item, ..place.name }, ..place.key_scope() };
                self.follow(self.seek_key(scope, &mut uses), &mut uses);
            }
        }
        uses
    }

    pub fn use_by_command(self, command: &Command) -> HistoryUse {
        if let Some(uses) = self.use_by_adjustment(command) {
            return uses;
        }
        let mut uses = HistoryUse::default();
        let named = if let Some(place) = command.placing() {
            return self.use_by_placement(place);
        } else if let Command::Ship(ship) = command {
            self.seek_id(&ship.hold, &ship.tenant, &mut uses)
        } else if let Command::ReturnCancelled(returned) = command {
            self.seek_id(&returned.hold, &returned.tenant, &mut uses)
        } else if let Command::ReadLine(ReadLine(line))
        | Command::EndLine(EndLine { line, .. })
        | Command::ReturnLine(ReturnLine { line, .. }) = command
        {
            self.seek_cart(line, &mut uses)
        } else {
            match (command.scope(), command.destination()) {
                (Scope::Placing(scope), _) => self.seek_key(scope, &mut uses),
                (Scope::Hold { hold, .. }, Destination::Bucket(_, Some(tenant))) => {
                    self.seek_id(hold, tenant, &mut uses)
                }
                (_, _) => None,
            }
        };
        self.follow(named, &mut uses);
        if let Command::ChangeOrder(change) = command
            && self.ledger.follows(Rule::RefusedChangeIsVoid)
        {
            self.follow(self.seek_key(change.void_scope().borrowed(), &mut uses), &mut uses);
        }
        uses
    }

    pub fn use_by_query(self, query: &Query) -> HistoryUse {
        let mut uses = HistoryUse::default();
        if let Query::Hold { id, tenant } = query {
            self.seek_id(id, tenant, &mut uses);
        } else if let Query::Receipt(scope) = query {
            self.seek_key(scope.borrowed(), &mut uses);
        }
        uses
    }

    /// Notes a record in memory, and the substitute that answers its calls.
    fn follow(self, hold: Option<HoldRef<'_>>, uses: &mut HistoryUse) {
        let Some(HoldRef { item, record, .. }) = hold else { return };
        let has_lapsed = record.confirmed == 0 && record.names_substitute();
        let substitute = record.parts.get().filter(|_| has_lapsed);
        let sale =
            substitute.and_then(|Successor(id)| self.seek_id(&id, &item.record.name.tenant, uses));
        uses.age_ms = uses.age_ms.max(self.ledger.now().0.saturating_sub(record.placed_at));
        uses.names_retained |=
            record.is_retained() || sale.is_some_and(|it| it.record.is_retained());
    }

    /// Returns false for an item that is newer than every filed hold, such as that of a rush.
    pub(super) fn may_have_holds_of(self, item: &ItemRecord) -> bool {
        // A copy has its time from another shard.
        let margin_ms = if item.home.is_some() { 0 } else { HOUR_MS };
        self.reaches(UnixMs(item.created_at.0.saturating_sub(margin_ms)))
    }

    pub(super) fn seek_id(
        self,
        id: &HoldId,
        tenant: &str,
        uses: &mut HistoryUse,
    ) -> Option<HoldRef<'a>> {
        let ledger = self.ledger;
        ledger.hold(id, tenant).ok().or_else(|| {
            let item = &ledger.live_item(id.item_ref())?.record;
            let may_be_filed = self.may_have_holds_of(item)
                && item.name.tenant == tenant
                && ledger.buckets.get(&id.address().bucket).is_some()
                && ledger.has_tag(id);
            uses.absent.extend(may_be_filed.then_some(Sought::Id(*id)));
            None
        })
    }

    pub(super) fn seek_key(
        self,
        scope: ScopeRef<'_>,
        uses: &mut HistoryUse,
    ) -> Option<HoldRef<'a>> {
        let hashes = self.ledger.hashes(scope.buyer, scope.key);
        let found @ (location, item, _) = self.ledger.locate(hashes, scope).ok()?;
        if location.sequence.is_none() && self.may_have_holds_of(&item.record) {
            let has_both = item.is_dormant(location.bucket) && item.record.home.is_some();
            let buckets = has_both.then(|| first_bucket(location.item)).into_iter();
            let key = |bucket| self.terms().key((bucket, location.region), scope.buyer, scope.key);
            uses.absent.extend(buckets.chain([location.bucket]).map(key));
        }
        HoldRef::at(found)
    }

    /// Finds a line, or else its cart. It is filed with that, or alone if that is on another shard.
    pub(super) fn seek_cart(self, line: &LineRef, uses: &mut HistoryUse) -> Option<HoldRef<'a>> {
        self.ledger.line_hold(line).or_else(|| {
            let item = self.ledger.live_item(line.site.bucket.item_ref())?;
            let cart = line.cart()?;
            if self.ledger.buckets.contains_key(&cart.address().bucket) {
                return self.seek_id(&cart, &item.record.name.tenant, uses);
            }
            let regions = if item.is_collapsed() { item.record.regions.len() } else { 1 };
            let regions = (0..).map(RegionOrdinal).take(regions);
            let key = |it| self.terms().key((line.site.bucket, it), Some(&line.buyer), &line.key);
            uses.absent.extend(regions.filter(|_| self.may_have_holds_of(&item.record)).map(key));
            uses.absent.dedup();
            None
        })
    }
}
