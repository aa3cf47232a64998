//! Tests the listener on real sockets, with turns that the test ends.

use std::io::Write;
use std::net::{Ipv4Addr, Shutdown, TcpStream};
use std::pin::pin;

use futures_util::FutureExt;

use super::*;
use crate::http::server::listen::SHORT_BACKLOG;
use crate::http::{bind, listen};

/// A burst that a short backlog cannot take.
const BURST: usize = 200;

fn listener<'a>(door: &'a Door, connections: &'a Connections, has_tls: bool) -> PacedListener<'a> {
    let socket = bind((Ipv4Addr::LOCALHOST, 0).into()).and_then(listen).expect("a free port");
    PacedListener::new(socket, door, connections, has_tls).expect("a runtime")
}

fn crowd(connections: &Connections) -> impl Sized {
    callers(connections, CROWD_MIN)
}

fn callers(connections: &Connections, count: usize) -> impl Sized {
    Vec::from_fn(count, |_| connections.admit(usize::MAX, Ipv4Addr::LOCALHOST.into()))
}

/// Returns `None` if the kernel ignores the attempt, which it would repeat only after a second.
fn connect(listener: &PacedListener<'_>) -> Option<TcpStream> {
    let address = listener.listener.local_addr().expect("it is bound");
    TcpStream::connect_timeout(&address, Duration::from_millis(900)).ok()
}

/// Accepts a connection that waits. Returns it with the number of turns that this took.
fn accept(listener: &mut PacedListener<'_>) -> (Accepted, usize) {
    let door = listener.door;
    let mut accepting = pin!(listener.accept());
    for turns in 0..BURST {
        if let Some(accepted) = accepting.as_mut().now_or_never() {
            return (accepted, turns);
        }
        door.pass_turn();
    }
    panic!("no connection is accepted");
}

/// Returns the turns in which the listener takes `count` connections, one after the other.
fn turns_for(listener: &mut PacedListener<'_>, count: usize) -> usize {
    listener.allowance = 0;
    let turns = |_| {
        let _caller = connect(listener).expect("the backlog is empty");
        listener.door.note_backlog(None);
        accept(listener).1
    };
    (0..count).map(turns).sum()
}

/// Lets the listener take one connection, and so choose its backlog. Then connects until the
/// kernel ignores an attempt, and empties the backlog again.
fn connections_that_can_wait(listener: &mut PacedListener<'_>) -> usize {
    turns_for(listener, 1);
    let waiting = Vec::from_iter(std::iter::from_fn(|| connect(listener)).take(BURST));
    while SockRef::from(&listener.listener).accept().is_ok() {}
    waiting.len()
}

#[tokio::test]
async fn backlog_is_short_only_while_a_crowd_overloads_the_node() {
    let connections = Connections::default();
    let door = Door::new(connections.doors());
    let mut listener = listener(&door, &connections, false);
    // Linux takes one more than the length.
    let short = SHORT_BACKLOG as usize + 1;

    door.report_overload(true);
    assert_eq!(connections_that_can_wait(&mut listener), BURST, "few callers");
    let first_crowd = crowd(&connections);
    assert_eq!(connections_that_can_wait(&mut listener), short);
    drop(first_crowd);
    assert_eq!(connections_that_can_wait(&mut listener), short, "the crowd is hidden");
    door.report_overload(false);
    let _crowd = crowd(&connections);
    assert_eq!(connections_that_can_wait(&mut listener), BURST, "the node keeps up");
}

#[tokio::test]
async fn turn_takes_few_connections_of_a_crowd_and_fewest_beside_a_line() {
    for (has_tls, calm, crowded, beside_line) in [(false, 0, 4, 32), (true, 16, 16, 125)] {
        let connections = Connections::default();
        let door = Door::new(connections.doors());
        let mut listener = listener(&door, &connections, has_tls);
        assert_eq!(turns_for(&mut listener, 32), calm);
        let _crowd = crowd(&connections);
        let _request = door.queue_placement();
        assert_eq!(turns_for(&mut listener, 32), crowded);
        door.report_overload(true);
        turns_for(&mut listener, 1);
        assert_eq!(turns_for(&mut listener, 32), beside_line);
    }
}

/// Slow nodes with 500 callers each accepted all of them, and answered none in time for 12 s.
#[tokio::test]
async fn fewer_callers_are_a_crowd_if_they_make_the_turns_long() {
    let connections = Connections::default();
    let door = Door::new(connections.doors());
    let mut listener = listener(&door, &connections, false);
    let _few = callers(&connections, SLOW_CROWD_MIN - 1);
    door.report_turn(CROWDED_TURN_MIN);
    assert_eq!(turns_for(&mut listener, 32), 0, "too few callers");
    let _one_more = callers(&connections, 1);
    door.report_turn(CROWDED_TURN_MIN / 2);
    assert_eq!(turns_for(&mut listener, 32), 0, "short turns");
    door.report_turn(CROWDED_TURN_MIN);
    assert_eq!(turns_for(&mut listener, 32), 4);
    assert_eq!(connections_that_can_wait(&mut listener), BURST, "a stall is no overload");
    door.report_overload(true);
    assert_eq!(connections_that_can_wait(&mut listener), SHORT_BACKLOG as usize + 1);
}

#[tokio::test]
async fn caller_that_has_closed_is_dropped_only_from_a_standing_backlog() {
    for is_standing in [false, true] {
        let connections = Connections::default();
        let door = Door::new(connections.doors());
        let mut listener = listener(&door, &connections, false);
        let mut closed = connect(&listener).expect("the backlog is empty");
        closed.write_all(b"GET /livez HTTP/1.1\r\n\r\n").expect("the buffer has room");
        closed.shutdown(Shutdown::Write).expect("it is connected");
        let open = connect(&listener).expect("the backlog has room");
        door.note_backlog(is_standing.then(|| runtime::now() - 2 * STANDING_MIN));
        let expected = if is_standing { &open } else { &closed };
        assert_eq!(accept(&mut listener).0.from, expected.local_addr().expect("it is bound"));
    }
}
