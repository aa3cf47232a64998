//! Decides which requests wait at the door: those of buyers who hold nothing yet, and costly reads.
//!
//! A paid checkout begins with a placement too, because it repeats its order to find it. Not
//! every caller marks that repeat, so the door looks the key up in this node's replica.
//! The replica may lag, and lacks filed keys. Such a repeat then waits like a new order, and is at
//! worst shed and repeated: the lookup never decides an answer.

use std::sync::Arc;
use std::time::Duration;

use holdfast_client::api::ProblemKind;
use holdfast_ledger::cluster::access::Scopes;
use holdfast_ledger::{NameRef, OrderBook, PlaceRef, ScopeRef};

use super::overload::DELAY_TARGET;
use super::{Door, DoorTicket, Pass};
use crate::http::access::policy::Permission;
use crate::http::problem::HttpError;
use crate::http::problem::body::ProblemBody;
use crate::http::request::HttpCall;
use crate::http::request::fields::Fields;
use crate::http::route::Route;
use crate::http::state::HttpState;
use crate::runtime::{self, Instant, time_between};

/// The operations of a batch that cost as much as one single request.
const OPERATIONS_PER_REQUEST: usize = 8;

/// The work that waits at the door.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum WorkKind {
    Placement,
    Read,
}

impl WorkKind {
    fn of(route: Route) -> Option<WorkKind> {
        use Route::{ListEvents, PlaceHold, PlaceOrder, ReadHold, ReadReceipt, ReadSelf};
        if matches!(route, PlaceHold | PlaceOrder) {
            return Some(WorkKind::Placement);
        }
        // A checkout reads its own order or key. An `EventSource` gives up after a 503.
        let is_spared = matches!(route, ReadHold | ReadReceipt | ReadSelf | ListEvents);
        let is_read = route.permission() == Permission::Tenant(Scopes::READ);
        (is_read && !is_spared).then_some(WorkKind::Read)
    }
}

/// A request as the door sees it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Work {
    pub(super) kind: WorkKind,
    /// The number of single requests that cost as much.
    pub(super) size: u32,
}

/// The parts of a placement's key that are outside its body.
struct PlacementHead<'a> {
    tenant: &'a str,
    /// `None` for an order.
    item: Option<&'a str>,
    key: &'a str,
}

/// The first look of a request at the door.
pub(crate) enum Reception {
    /// The request starts now. A router without our server has no door, and so no pass.
    Start(Option<Pass>),
    Wait(DoorWaiter),
}

impl Reception {
    /// A malformed request starts at once, and gets its 400.
    fn of(call: &HttpCall, work: Work) -> Reception {
        let Some(door) = Door::of_task() else { return Reception::Start(None) };
        // The head may have arrived long before the body.
        let now = runtime::now();
        let approach = door.approach(now);
        if approach.is_clear {
            return Reception::Start(Some(door.pass(work, now)));
        }
        let (Ok(deadline), Ok(tenant)) = (call.deadline(), call.tenant()) else {
            return Reception::Start(None);
        };
        let arrived = call.arrived - approach.lag;
        let ticket = DoorTicket::new(work, tenant, arrived, deadline - approach.lag);
        Reception::Wait(DoorWaiter { door, ticket })
    }

    pub(crate) fn of_batch(call: &HttpCall, operations: usize) -> Reception {
        let size = operations.div_ceil(OPERATIONS_PER_REQUEST);
        let size = u32::try_from(size).expect("a batch is limited");
        Reception::of(call, Work { kind: WorkKind::Placement, size })
    }
}

/// A request that has found the thread behind.
pub(crate) struct DoorWaiter {
    door: Arc<Door>,
    ticket: DoorTicket,
}

impl DoorWaiter {
    fn expected_wait(&self) -> Duration {
        let now = runtime::now();
        self.door.wait_of(self.ticket.class, now).max(time_between(self.ticket.arrived, now))
    }

    /// Returns whether the wait is long enough to be worth a lookup of keys.
    pub(crate) fn expects_long_wait(&self) -> bool {
        self.expected_wait() > DELAY_TARGET || !self.door.state.lock().window.has_room()
    }

    /// Returns whether others like this request are being shed, or soon will be.
    pub(crate) fn expects_shedding(&self) -> bool {
        self.door.is_overloaded() && self.expected_wait() > self.ticket.patience() / 2
    }

    /// Returns the deadline, counted from the request's arrival.
    pub(crate) fn deadline(&self) -> Instant {
        self.ticket.deadline
    }

    /// Waits in line. Returns `None` if the request must not start.
    pub(crate) async fn wait(&self) -> Option<Pass> {
        self.door.wait(self.ticket).await.filter(|_| runtime::now() < self.ticket.deadline)
    }

    /// Returns the problem for `count` requests or operations that did not start.
    pub(crate) fn turn_away(&self, count: u64) -> HttpError {
        if !self.door.is_overloaded() && runtime::now() >= self.ticket.deadline {
            return HttpError::late();
        }
        self.door.figures.count_shed(count);
        shed_problem().into()
    }
}

pub(super) fn shed_problem() -> ProblemBody {
    ProblemBody::new(
        ProblemKind::Overloaded,
        "The node is overloaded, and serves buyers who hold units first; nothing was taken. Retry \
         with the same key after a pause.",
    )
}

impl HttpState {
    /// Lets a single request wait while the thread is behind, and dates it back to its arrival.
    ///
    /// # Errors
    ///
    /// `overloaded` or `deadline-passed`. Both are definite: the handler has not run.
    pub(crate) async fn pass_door(
        &self,
        route: Route,
        call: &mut HttpCall,
    ) -> Result<Option<Pass>, HttpError> {
        let Some(kind) = WorkKind::of(route) else { return Ok(None) };
        let pass = match Reception::of(call, Work { kind, size: 1 }) {
            Reception::Start(pass) => pass,
            Reception::Wait(waiter) => Box::pin(self.wait_at_door(&waiter, route, call)).await?,
        };
        if let Some(arrived) = pass.as_ref().and_then(|pass| pass.waited_since) {
            call.arrived = arrived;
            if kind == WorkKind::Placement && runtime::now() >= call.deadline()? {
                return Err(HttpError::late());
            }
        }
        Ok(pass)
    }

    /// Returns the pass of a request that has waited, or `None` for one that goes first.
    async fn wait_at_door(
        &self,
        waiter: &DoorWaiter,
        route: Route,
        call: &HttpCall,
    ) -> Result<Option<Pass>, HttpError> {
        let kind = waiter.ticket.work.kind;
        let goes_first = || kind == WorkKind::Placement && self.goes_first(route, call);
        let is_looked_up = waiter.expects_long_wait();
        if is_looked_up && goes_first() {
            return Ok(None);
        }
        if let Some(pass) = waiter.wait().await {
            return Ok(Some(pass));
        }
        if !is_looked_up && goes_first() {
            return Ok(None);
        }
        let mut failure = waiter.turn_away(1);
        if kind == WorkKind::Read {
            failure = failure.for_read();
        }
        Err(failure.closing())
    }

    /// Returns whether a single placement is that of a holder. A malformed one is not.
    fn goes_first(&self, route: Route, call: &HttpCall) -> bool {
        let look_up = || {
            let item =
                (route == Route::PlaceHold).then(|| call.id_in_path(2, "item")).transpose()?;
            let key = call.key()?;
            let head = PlacementHead { tenant: call.tenant()?, item: item.as_deref(), key: &key };
            Ok::<_, HttpError>(self.is_holder(head, call.fields()?))
        };
        look_up().unwrap_or(false)
    }

    /// Returns whether a placement continues an earlier one: it is a late payment, an edit, an
    /// exchange, or a repeat. Reads only the members of the body that say so.
    fn is_holder(&self, head: PlacementHead<'_>, mut body: Fields<'_>) -> bool {
        if body.flag("reacquire") || body.has("replaces") || body.has("returns") {
            return true;
        }
        let PlacementHead { tenant, item, key } = head;
        let name = item.map_or(OrderBook::of(tenant), |item| NameRef { tenant, item });
        let region = body.id_text("region");
        let buyer = body.id_text("buyer");
        let scope = ScopeRef { name, region: region.as_deref(), buyer: buyer.as_deref(), key };
        self.gateway.knows_key(scope)
    }

    /// As [`HttpState::is_holder`], for a placement of a batch.
    pub(crate) fn is_holder_in_batch(&self, place: PlaceRef<'_>) -> bool {
        place.continues_purchase() || self.gateway.knows_key(place.key_scope())
    }
}
