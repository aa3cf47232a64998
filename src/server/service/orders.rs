//! Opens, resumes and searches order books. `carts` places the orders.

use futures_util::future::try_join_all;
use holdfast_ledger::shop::cart::CartOrder;
use holdfast_ledger::shop::order::{
    ChangeObstacle, FoundOrders, OrderPosition, OrderScan, ShelfCover,
};
use holdfast_ledger::{
    Answer, BucketRef, ChangeOrder, Command, HoldId, HoldView, Ledger, Mode, OrderBook,
    PauseReason, Refusal, SetMode, SetOrderBook,
};

use super::gateway::{FailedReply, Gateway, Origin};
use super::reads::pace::ReadPace;
use crate::runtime::Instant;
use crate::shard::{Consistency, Outcome};

impl Gateway {
    /// Returns whether this node's replica has a tenant's book. A book is never deleted.
    pub(crate) fn has_book(&self, tenant: &str) -> bool {
        self.read_local(self.home_of(OrderBook::of(tenant)), |it| it.has_book(tenant)) == Some(true)
    }

    /// Returns whether an id belongs to a tenant's book in this node's replica.
    pub(crate) fn is_order(&self, tenant: &str, HoldId { home, item, bucket, .. }: HoldId) -> bool {
        let book = OrderBook::of(tenant);
        let bucket = BucketRef { home, item, bucket };
        self.has_bucket_of(self.home_of(book), book, bucket)
    }

    /// Creates a tenant's book if it is missing. A failure is definite for the caller's own change.
    pub(crate) async fn open_book(
        &self,
        tenant: &str,
        deadline: Instant,
    ) -> Result<(), FailedReply> {
        let open = Command::SetOrderBook(SetOrderBook::open(tenant));
        let reply = self.forward(open.into(), Consistency::Leader, deadline).await;
        let reply = FailedReply::check(reply.unknown_as_late())?;
        // Without the book, this node's replica would send a local order through the steps.
        self.still_lags(&Origin::of(&reply), deadline).await;
        Ok(())
    }

    /// Returns false if a tenant's book is known to be open. Only a recovery pauses one.
    pub(crate) fn may_have_paused_book(&self, tenant: &str) -> bool {
        // A lagging replica may lack the second pause, which `pause_idle_book` makes.
        let is_open = |it: &Ledger| {
            it.is_recovered() && !it.tenant_awaits_reopening(tenant) && !it.is_book_paused(tenant)
        };
        self.is_recovered()
            && self.read_local(self.home_of(OrderBook::of(tenant)), is_open) != Some(true)
    }

    /// Returns whether a restore's pause forbids the refusal of a cart that takes the steps. For a
    /// whole one, the gate decides (`ledger/holds/hold/restored.rs`).
    pub(super) fn awaits_reopening(&self, CartOrder { cart, lines }: &CartOrder) -> bool {
        let tenant = &cart.name.tenant;
        let has_pause =
            |at| self.read_local(at, |it| it.tenant_awaits_reopening(tenant)) == Some(true);
        let waits = |name| {
            self.read_local(self.home_of(name), |it| it.item_awaits_reopening(name))
                != Some(Some(false))
        };
        !cart.options.paid
            && self.homes_of(tenant).into_iter().any(has_pause)
            && lines.iter().any(|line| waits(line.name.borrowed()))
    }

    /// Returns the reason why a restored cluster has answered a change with a pause or a 404.
    pub(crate) fn obstacle_of(
        &self,
        change: &ChangeOrder,
        why: &Refusal,
    ) -> Option<ChangeObstacle> {
        self.read_local(self.home_of(OrderBook::of(&change.tenant)), |it| {
            if *why == Refusal::HoldNotFound {
                return it.recovery_after(&change.order).map(|_| ChangeObstacle::OtherId);
            }
            let is_withheld =
                *why.without_line() == Refusal::ItemPaused { reason: PauseReason::Operator };
            (is_withheld && it.is_recovered())
                .then(|| it.obstacle_of(&ChangeOrder { may_record: true, ..change.clone() }))?
        })?
    }

    /// Returns the first `limit` tenants whose order books this node's replicas show as paused.
    pub(crate) fn paused_order_books(&self, limit: usize) -> Vec<String> {
        let read =
            |it: &Ledger| Vec::from_iter(it.paused_order_books().take(limit).map(str::to_owned));
        let shards = self.node.shards().into_iter();
        let mut tenants =
            Vec::from_iter(shards.filter_map(|at| self.read_local(at, read)).flatten());
        tenants.sort_unstable();
        tenants.truncate(limit);
        tenants
    }

    /// Pauses a restored tenant's book again if the change at `origin` has left no item on sale.
    pub(crate) async fn pause_idle_book(
        &self,
        tenant: &str,
        origin: &Origin,
        deadline: Instant,
    ) -> Result<(), FailedReply> {
        self.still_lags(origin, deadline).await;
        let is_idle = |it: &Ledger| !it.is_book_paused(tenant) && it.is_tenant_still_shut(tenant);
        if self.read_local(self.home_of(OrderBook::of(tenant)), is_idle) == Some(true) {
            self.set_book_mode(tenant, Mode::Paused, deadline).await?;
        }
        Ok(())
    }

    /// Sets the mode of a tenant's book, if it has one. A failure is definite for the caller.
    pub(crate) async fn set_book_mode(
        &self,
        tenant: &str,
        mode: Mode,
        deadline: Instant,
    ) -> Result<(), FailedReply> {
        let set = SetMode { name: OrderBook::of(tenant).owned(), mode };
        let reply = self.forward(Command::SetMode(set).into(), Consistency::Leader, deadline).await;
        if reply.outcome != Outcome::Answered(Answer::Refused(Refusal::ItemNotFound)) {
            let reply = FailedReply::check(reply.unknown_as_late())?;
            self.still_lags(&Origin::of(&reply), deadline).await;
        }
        Ok(())
    }

    /// Runs `Ledger::find_orders` on this node's replica, and adds the filed orders.
    pub(crate) async fn find_orders(
        &self,
        wanted @ (tenant, _): (&str, &str),
        (before, limit): (Option<OrderPosition>, usize),
        deadline: Instant,
    ) -> Result<FoundOrders, FailedReply> {
        self.read_with_history(
            (self.home_of(OrderBook::of(tenant)), deadline),
            |it| {
                (
                    it.find_orders(wanted, before, limit),
                    Some((it.history().terms().orders(wanted, before), limit + 1)),
                )
            },
            |history, found, hits| history.merge_orders(wanted, found, hits, limit),
        )
        .await
    }

    /// Runs `Ledger::unshipped_orders` on this node's replica, if it has one.
    pub(crate) fn unshipped_orders(
        &self,
        tenant: &str,
        after: Option<OrderPosition>,
        limit: usize,
    ) -> Option<FoundOrders> {
        self.read_local(self.home_of(OrderBook::of(tenant)), |it| {
            it.unshipped_orders(tenant, after, limit)
        })
    }

    /// Sums `Ledger::unshipped_holds` over this node's replicas.
    pub(crate) fn unshipped_holds(&self, tenant: &str) -> u64 {
        let shards = self.node.shards().into_iter();
        shards.filter_map(|shard| self.read_local(shard, |it| it.unshipped_holds(tenant))).sum()
    }

    /// Runs the steps of a scan on this node's replica, if it has one.
    pub(crate) async fn scan_orders(
        &self,
        tenant: &str,
        mut scan: OrderScan,
        deadline: Instant,
    ) -> Option<FoundOrders> {
        let home = self.home_of(OrderBook::of(tenant));
        let mut pace = ReadPace::before(deadline);
        loop {
            if let Some(page) = self.read_local(home, |it| it.scan_orders(tenant, &mut scan))? {
                return Some(page);
            }
            pace.end_step().await;
        }
    }

    /// Returns whether this node's replica has filed or forgotten a paid order of the tenant.
    pub(crate) fn has_old_orders(&self, tenant: &str) -> bool {
        let book = OrderBook::of(tenant);
        self.has_old_sales(&[self.home_of(book)], book)
    }

    /// Returns a function that runs `ShelfCover::short` on this node's replicas.
    pub(crate) fn shelf_cover(&self) -> impl FnMut(&HoldView) -> u64 {
        let mut cover = ShelfCover::default();
        move |sale| {
            let home = self.home_of(sale.name.borrowed());
            self.read_local(home, |it| cover.short(it, sale)).unwrap_or(0)
        }
    }

    /// Gives a line the deadline of its order, if this node's replica has that.
    pub(crate) fn align_deadline(&self, hold: &mut HoldView) {
        let Some(line) = hold.facts.as_ref().and_then(|facts| facts.line) else { return };
        let home = self.home_of(OrderBook::of(&hold.name.tenant));
        let deadline = self.read_local(home, |it| it.deadline_of_order(line.cart)).flatten();
        hold.expires_at = deadline.unwrap_or(hold.expires_at);
    }

    /// Returns the lines of each order. Reads those that are not attached from their shards.
    pub(crate) async fn lines_of_all(
        &self,
        orders: &[HoldView],
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<Vec<Option<Vec<HoldView>>>, FailedReply> {
        let reads =
            Vec::from_iter(orders.iter().map(|it| self.read_lines(it, consistency, deadline)));
        try_join_all(reads).await
    }
}
