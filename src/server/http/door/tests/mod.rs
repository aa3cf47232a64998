//! Tests the door's decisions, with turns that end at given moments.

mod triage;

use tokio::sync::oneshot::error::TryRecvError;

use super::*;
use crate::raft::fixtures::run;

const SECOND: Duration = Duration::from_secs(1);
/// The requests that one turn starts.
const PER_TURN: usize = (COST_PER_TURN / REQUEST_COST as i64) as usize;
const PLACEMENT: Work = Work { kind: WorkKind::Placement, size: 1 };

impl Door {
    /// Tells the node that this thread is overloaded, or well again.
    pub(in crate::http) fn report_overload(&self, is_overloaded: bool) {
        self.figures.note_turn(SECOND, is_overloaded);
    }

    /// Puts a placement into the line.
    pub(in crate::http) fn queue_placement(&self) -> oneshot::Receiver<Pass> {
        self.join_line(ticket("shop", runtime::now()))
    }

    /// Sets the length of the last turn.
    pub(in crate::http) fn report_turn(&self, length: Duration) {
        self.state.lock().last_turn = length;
    }

    /// Ends a turn, and starts no request.
    pub(in crate::http) fn pass_turn(&self) {
        self.turn_ended.notify_waiters();
    }
}

fn door() -> Arc<Door> {
    Arc::new(Door::new(&Arc::default()))
}

fn overload(door: &Door, now: Instant) {
    door.state.lock().overload = OverloadState::Overloaded { last_above: now };
}

/// Returns the ticket of a placement with the default deadline.
fn ticket(tenant: &str, arrived: Instant) -> DoorTicket {
    DoorTicket::new(PLACEMENT, tenant, arrived, arrived + 2 * SECOND)
}

fn queue(door: &Door, ticket: DoorTicket, count: usize) -> Vec<oneshot::Receiver<Pass>> {
    (0..count).map(|_| door.join_line(ticket)).collect()
}

fn passes(waiters: &mut [oneshot::Receiver<Pass>]) -> Vec<Pass> {
    waiters.iter_mut().filter_map(|waiter| waiter.try_recv().ok()).collect()
}

#[test]
fn new_work_waits_once_a_turn_is_long_and_knows_its_lag() {
    run(async {
        let door = door();
        let began = runtime::now();
        assert!(door.approach(began).is_clear);
        assert!(door.approach(began + TURN_MAX / 2).is_clear);
        assert!(!door.approach(began + TURN_MAX).is_clear);
        assert_eq!(door.end_turn(began + SECOND), NextTurn::AtOnce);
        let next = door.approach(began + SECOND);
        assert_eq!((next.is_clear, next.lag), (false, SECOND));
        assert_eq!(door.end_turn(began + SECOND), NextTurn::AtNextUse);
        assert!(door.approach(began + 9 * SECOND).is_clear);
    });
}

#[test]
fn turn_starts_few_requests_and_a_quiet_tenant_is_among_them() {
    run(async {
        let door = door();
        let now = runtime::now();
        let mut crowd = queue(&door, ticket("crowd", now), 100);
        let mut quiet = queue(&door, ticket("quiet", now), 1);
        assert!(!door.approach(now).is_clear, "nobody overtakes the line");
        door.end_turn(now);
        assert_eq!(passes(&mut quiet).len(), 1);
        assert_eq!(passes(&mut crowd[..PER_TURN - 1]).len(), PER_TURN - 1);
        assert_eq!(passes(&mut crowd).len(), 0);
    });
}

#[test]
fn request_that_has_used_half_of_its_time_is_passed_over_only_in_an_overload() {
    run(async {
        for is_overloaded in [false, true] {
            let door = door();
            let began = runtime::now();
            let now = began + SECOND + Duration::from_millis(1);
            let mut old = door.join_line(ticket("shop", began));
            let mut fresh = door.join_line(ticket("shop", began + SECOND / 2));
            if is_overloaded {
                overload(&door, now);
            }
            door.end_turn(now);
            assert_eq!(old.try_recv().err(), is_overloaded.then_some(TryRecvError::Closed));
            assert!(fresh.try_recv().is_ok());
        }
    });
}

#[test]
fn wait_that_runs_out_is_shed_only_in_an_overload() {
    run(async {
        let door = door();
        let now = runtime::now();
        let late = DoorTicket::new(PLACEMENT, "shop", now, now);
        assert!(door.wait(late).await.is_some());
        overload(&door, now);
        assert!(door.wait(late).await.is_none());
    });
}

#[test]
fn refusals_let_the_next_turn_start_more_and_a_batch_fewer() {
    run(async {
        let door = door();
        let now = runtime::now();
        let mut crowd = queue(&door, ticket("shop", now), 2_000);
        let mut started = 0;
        for _ in 0..20 {
            door.end_turn(now);
            let all = passes(&mut crowd);
            started = all.len();
            all.into_iter().for_each(|pass| pass.end(StatusCode::CONFLICT));
        }
        assert!((PER_TURN * 4 - 1..=PER_TURN * 4).contains(&started), "{started}");

        let door = self::door();
        let work = Work { size: 3 * PER_TURN as u32, ..PLACEMENT };
        let batch = DoorTicket { work, ..ticket("shop", now) };
        let mut batches = queue(&door, batch, 9);
        let by_turn = [(); 4].map(|()| {
            door.end_turn(now);
            passes(&mut batches).len()
        });
        assert_eq!(by_turn, [1, 0, 0, 1]);
    });
}

#[test]
fn backlog_that_stands_is_an_overload_although_no_request_waits() {
    run(async {
        let door = door();
        let began = runtime::now();
        door.note_backlog(Some(began));
        for tenth in 0..15 {
            door.end_turn(began + SECOND * tenth / 10);
        }
        assert!(door.is_overloaded());
    });
}

/// A shop at 0.4 of its capacity stood still for 2 s, and then shed a hundred orders.
#[test]
fn queue_after_a_standstill_is_no_overload_unless_it_lasts_or_the_standstills_repeat() {
    run(async {
        let node = Arc::new(DoorFigures::default());
        let seconds_until_overload = |stopped: Instant, lasted: Duration| {
            let door = Arc::new(Door::new(&node));
            let resumed = stopped + lasted;
            node.note_running(stopped);
            node.note_running(resumed);
            door.note_backlog(Some(stopped));
            (0..9).find(|&second| {
                (0..=10).for_each(|tenth| {
                    door.end_turn(resumed + SECOND * second + SECOND * tenth / 10);
                });
                door.is_overloaded()
            })
        };
        let began = runtime::now();
        assert_eq!(seconds_until_overload(began, SECOND / 2), Some(0));
        assert_eq!(seconds_until_overload(began + SECOND, 2 * SECOND), Some(5));
        assert_eq!(seconds_until_overload(began + 3 * SECOND, 6 * SECOND), Some(0));
        assert_eq!(seconds_until_overload(began + 9 * SECOND, 30 * SECOND), Some(5));
    });
}

#[test]
fn overload_is_reported_from_its_first_thread_to_its_last() {
    run(async {
        let node = Arc::new(DoorFigures::default());
        let threads = [node.add_thread(), node.add_thread()];
        threads[0].note_turn(SECOND, true);
        threads[1].note_turn(2 * SECOND, true);
        threads[1].count_shed(7);
        threads[0].note_turn(Duration::ZERO, false);
        let report = node.report();
        assert_eq!((report.delay, report.overloads), (2 * SECOND, 1));
        assert_eq!(report.overload.map(|it| it.shed), Some(7));
        threads[1].note_turn(Duration::ZERO, false);
        assert_eq!((node.report().overload, node.report().shed), (None, 7));
    });
}
