//! Withholds verdicts while a restored cluster is paused.
//!
//! The lost log may have sold or ended any key that the restored state shows as absent, held or
//! expired. A call that decided such a key, or that showed its expiry, could refund a shipped order
//! or sell a refunded one. These calls get `item-paused`:
//!
//! | the key has | withheld while |
//! |---|---|
//! | no record | the tenant's book is paused, and the key's item is not on sale |
//! | no record, or an old, expired order | the recovery's pause lasts on an item of the request |
//! | the same, and an item may be lost | that pause lasts on any item of the tenant |
//! | an undecided record | the book is paused, or it is old and that pause lasts on its items |
//!
//! `shop/order/lost_change.rs` has the rules for changes. The calls that record sales and refunds
//! always pass. Only the gate applies these rules, so they change no log and hold in every schema
//! version.

use super::paid::PAID_NOTE;
use super::transitions::HoldRef;
use crate::holds::item::StoredItem;
use crate::holds::record::RecordStatus;
use crate::holds::record::cart_parts::CartPart;
use crate::shop::cart::{RECOVERY_NOTE, WholeLine};
use crate::shop::order::ChangeObstacle;
use crate::{
    Answer, ChangeOrder, Command, HoldId, Ledger, Mode, NameRef, OrderBook, PauseReason, PlaceRef,
    Refusal, ScopeRef, ShardId, UnixMs,
};

const PAUSED: Refusal = Refusal::ItemPaused { reason: PauseReason::Operator };
const WITHHELD: Answer = Answer::Refused(PAUSED);

/// Applies a test to this node's replica of another shard. Returns false if there is none.
pub(crate) type ShardTest<'a> = &'a dyn Fn(ShardId, &dyn Fn(&Ledger) -> bool) -> bool;

/// One shard of a restored cluster, as its gate sees it.
pub struct RestoredShard<'a> {
    ledger: &'a Ledger,
    recovered_at: UnixMs,
    /// The time of the next entry.
    now: UnixMs,
    others: ShardTest<'a>,
}

impl<'a> RestoredShard<'a> {
    /// Returns `None` unless a restore or a recovery has made the cluster.
    pub fn of(ledger: &'a Ledger, now: UnixMs, others: ShardTest<'a>) -> Option<Self> {
        let recovered_at = ledger.recovered_at()?;
        let now = now.max(ledger.now());
        Some(RestoredShard { ledger, recovered_at, now, others })
    }

    /// Returns the answer to a command that must not reach the ledger yet.
    pub fn withhold(&self, command: &Command) -> Option<Answer> {
        if let Some(place) = command.placing() {
            return self.withhold_placement(place);
        }
        if let Command::EndReferred(end) = command {
            return self.withhold(&end.plain());
        }
        self.command_waits(command).then_some(WITHHELD)
    }

    fn command_waits(&self, command: &Command) -> bool {
        if let Command::ChangeOrder(change) = command {
            return self.change_waits(change);
        }
        if let Command::Confirm(confirm) = command {
            let records_sale = confirm.key == PAID_NOTE;
            return !records_sale
                && self.id_waits(&confirm.hold, &confirm.tenant, confirm.reacquire);
        }
        if let Command::Release(release) = command
            && self.is_freed(&release.hold, &release.tenant)
        {
            return false;
        }
        if let Command::Release(release) | Command::FinalRelease(release) = command {
            // A release with this note frees the units, and leaves the key undecided.
            let decides_key = release.reason.as_deref() != Some(RECOVERY_NOTE);
            return decides_key && self.id_waits(&release.hold, &release.tenant, false);
        }
        if let Command::CallOff(call) = command {
            return self.id_waits(&call.hold, &call.item.tenant, true);
        }
        if let Command::Extend(extend) = command {
            return self.id_waits(&extend.hold, &extend.tenant, false);
        }
        let Some((void, _)) = command.voiding() else { return false };
        self.key_waits(void.scope.borrowed())
    }

    /// As [`RestoredShard::withhold`], for a placement.
    pub fn withhold_placement(&self, place: PlaceRef<'_>) -> Option<Answer> {
        if place.options.paid || (place.options.cart.is_none() && self.is_on_sale(place.name)) {
            return None;
        }
        let ends_waiting_order = |old: HoldId| {
            matches!(self.ledger.hold_of_key(place.key_scope()), Ok(None))
                && self.id_waits(&old, place.name.tenant, false)
        };
        let waits = self.key_waits(place.key_scope())
            || place.options.replaces.is_some_and(ends_waiting_order);
        let withheld = if waits { WITHHELD } else { self.withhold_line(place)? };
        // A separate sale of one of the order's lines is a known verdict.
        if let Err(sale) = self.ledger.check_not_split(place) {
            return Some(*sale);
        }
        Some(withheld)
    }

    /// Names the first line for which a placement of new lines must wait.
    fn withhold_line(&self, place: PlaceRef<'_>) -> Option<Answer> {
        let (line, item) = self.waiting_line(place.name.tenant, place.whole_lines())?;
        let may_be_renewed = |old: HoldRef<'_>| {
            old.record.status_at(self.now.0) == RecordStatus::Expired
                && old.record.placed_at <= self.recovered_at.0
                && !self.ledger.is_sold_by_substitute(&old)
        };
        let is_undecided =
            self.ledger.hold_of_key(place.key_scope()).ok()?.is_none_or(may_be_renewed);
        let refusal = Refusal::Line { line, item: item.to_owned(), why: Box::new(PAUSED) };
        is_undecided.then_some(Answer::Refused(refusal))
    }

    fn waiting_line<'l>(&self, tenant: &str, lines: &'l [WholeLine]) -> Option<(usize, &'l str)> {
        if lines.is_empty() || !self.ledger.tenant_awaits_reopening(tenant) {
            return None;
        }
        let waits = |item: &&str| {
            self.ledger.item_awaits_reopening(NameRef { tenant, item }) != Some(false)
        };
        lines.iter().enumerate().find_map(|(at, line)| Some((at, line.items().find(waits)?)))
    }

    fn change_waits(&self, change: &ChangeOrder) -> bool {
        let tenant = &change.tenant;
        let ledger = self.ledger;
        let Some(order) = ledger.order_without(change) else { return false };
        if !is_paused(order.item) && !ledger.tenant_awaits_reopening(tenant) {
            return ledger.is_sold_by_substitute(&order);
        }
        let names_paused_item = || {
            let (lines, _) = ledger.with_parts(tenant, &change.lines);
            self.waiting_line(tenant, &lines).is_some()
        };
        match ledger.obstacle_of(change) {
            Some(ChangeObstacle::OtherId | ChangeObstacle::LostChoice { .. }) => true,
            Some(ChangeObstacle::Refused(_)) if is_paused(order.item) => change.is_final,
            Some(ChangeObstacle::Refused(_)) => {
                names_paused_item() || (change.is_final && self.has_old_paused_line(&order))
            }
            Some(ChangeObstacle::Reopened) | None => !is_paused(order.item) && names_paused_item(),
        }
    }

    fn has_old_paused_line(&self, order: &HoldRef<'_>) -> bool {
        let mut lines = order.order().into_iter().flat_map(|part| part.holds(self.ledger));
        lines.any(|line| {
            self.ledger.item_awaits_reopening(line.item.record.name.borrowed()) == Some(true)
        })
    }

    /// Returns whether a hold or cart is released already. A shop that repeats its lost releases
    /// cannot know which of them the recovery has made.
    fn is_freed(&self, id: &HoldId, tenant: &str) -> bool {
        let Ok(hold) = self.ledger.hold(id, tenant) else { return false };
        !hold.bucket.keeps_every_key()
            && hold.record.status_at(self.now.0) == RecordStatus::Released
    }

    fn is_on_sale(&self, name: NameRef<'_>) -> bool {
        self.ledger.named(name).is_some_and(|(_, item)| is_open(item))
    }

    fn key_waits(&self, scope: ScopeRef<'_>) -> bool {
        let tenant = scope.name.tenant;
        match self.ledger.hold_of_key(scope) {
            Ok(Some(hold)) => self.hold_waits(&hold, false),
            Err(answer) if *answer != Answer::Refused(Refusal::ItemNotFound) => false,
            Ok(None) => !self.is_on_sale(scope.name) && self.has_paused_book(tenant),
            Err(_) => self.missing_item_waits(scope.name),
        }
    }

    /// The lost log may have created an item that is missing now, and sold its units.
    fn missing_item_waits(&self, name: NameRef<'_>) -> bool {
        if self.has_paused_book(name.tenant) {
            return true;
        }
        if name.stock_item().is_none() {
            return false;
        }
        let awaits_reopening = |ledger: &Ledger| ledger.tenant_awaits_reopening(name.tenant);
        let mut shards = (0..self.ledger.homes().shards).map(ShardId);
        shards.any(|shard| self.may_show(shard, &awaits_reopening))
    }

    fn id_waits(&self, id: &HoldId, tenant: &str, reacquires: bool) -> bool {
        let Ok(hold) = self.ledger.hold(id, tenant) else {
            let book = self.ledger.named(OrderBook::of(tenant));
            return book.is_some_and(|(key, book)| key == id.item_ref() && is_paused(book));
        };
        self.hold_waits(&hold, reacquires)
    }

    /// An operator settles the live holds and carts of a paused item by hand. Of their calls, only
    /// a confirm with `reacquire` waits: every checkout sends that, and expects a pause from it.
    fn hold_waits(&self, hold: &HoldRef<'_>, reacquires: bool) -> bool {
        let HoldRef { record, item, bucket, .. } = hold;
        let is_undecided = match record.status_at(self.now.0) {
            RecordStatus::Held | RecordStatus::Waiting => bucket.keeps_every_key() || reacquires,
            RecordStatus::Expired => true,
            RecordStatus::Released => record.has_recovery_note(),
            RecordStatus::Sold | RecordStatus::Returned | RecordStatus::Voided => false,
        };
        if !is_undecided || record.is_line() {
            return false;
        }
        let is_old = record.placed_at <= self.recovered_at.0 || record.has_recovery_note();
        let waits_for_item = is_old && self.has_paused_item(hold);
        let waits_for_book = || !is_open(item) && self.has_paused_book(&item.record.name.tenant);
        if !waits_for_item && !waits_for_book() {
            return false;
        }
        !self.ledger.is_sold_by_substitute(hold)
    }

    /// Returns whether the recovery's pause lasts on the item of a hold or of one of its lines.
    fn has_paused_item(&self, hold: &HoldRef<'_>) -> bool {
        let lasts = StoredItem::has_first_pause;
        let sites = hold.record.parts.get::<CartPart>().into_iter().flat_map(|it| it.terms.sites);
        sites.map(|site| site.bucket).chain([hold.bucket.key]).any(|bucket| {
            let home = self.ledger.homes().of_item(&hold.item.record.name.tenant, bucket.home);
            self.may_show(home, &|ledger| ledger.live_item(bucket.item_ref()).is_some_and(lasts))
        })
    }

    fn has_paused_book(&self, tenant: &str) -> bool {
        let home = self.ledger.homes().of(OrderBook::of(tenant));
        self.may_show(home, &|it| it.is_book_paused(tenant))
    }

    /// Returns whether a shard may have a pause. A replica starts at the recovery, so one that lags
    /// ends that pause late, never early. A replica that is still empty counts as paused.
    fn may_show(&self, shard: ShardId, pause: &dyn Fn(&Ledger) -> bool) -> bool {
        if shard == self.ledger.context.shard {
            return pause(self.ledger);
        }
        (self.others)(shard, &|other| !other.is_recovered() || pause(other))
    }
}

impl Ledger {
    /// Returns whether this shard has a tenant's book, and a recovery's pause lasts on it.
    pub fn is_book_paused(&self, tenant: &str) -> bool {
        self.named(OrderBook::of(tenant)).is_some_and(|(_, book)| is_paused(book))
    }

    /// Iterates over the tenants whose order books on this shard are paused.
    pub fn paused_order_books(&self) -> impl Iterator<Item = &str> {
        self.names.all_tenants().filter(|tenant| self.is_book_paused(tenant))
    }
}

fn is_open(item: &StoredItem) -> bool {
    item.record.mode == Mode::Open
}

fn is_paused(item: &StoredItem) -> bool {
    item.record.mode == Mode::Paused
}
