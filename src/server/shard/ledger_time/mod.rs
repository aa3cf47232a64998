//! Computes the ledger time with which a leader stamps its entries.
//!
//! A leadership starts from the last applied stamp plus the monotonic time since that stamp
//! arrived. It then counts from when it made its own stamps, not from when they were applied.
//! Otherwise the duration of each commit would be lost, and time would nearly stop under load.
//!
//! Time is slewed towards the wall clock by at most 1 %, so a clock jump neither expires all holds
//! nor freezes expiry. It jumps to the wall clock only if there is no monotonic base, as after a
//! restart of the whole cluster, and a majority of the members' clocks agrees. Monotonic time
//! includes suspensions of the machine.
//!
//! The calendar follows the wall clock at once. An entry moves it whenever the two disagree.
//! `agreed_time.rs` says which clock either time may follow.

use std::time::Duration;

use holdfast_ledger::{LeaderId, UnixMs};

use super::agreed_time::AgreedTime;
use crate::runtime::{Instant, suspend};

/// The maximum slew is the elapsed time divided by this.
const SLEW_PART: u64 = 100;
/// The time that a leader without a monotonic base waits for clock agreement before it continues
/// from applied time. Two polls of the other clocks take less than half of it.
const CLOCK_WAIT_MAX: Duration = Duration::from_secs(3);

/// A ledger time and the corresponding local instant.
#[derive(Debug, Clone, Copy)]
struct Anchor {
    /// In microseconds, so that fractions of a millisecond accumulate.
    us: u64,
    at: Instant,
    /// Whether the time comes from entries or agreed clocks, rather than from stale applied time.
    is_reliable: bool,
}

/// The times of a replica.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AppliedTime {
    pub(crate) now: UnixMs,
    pub(crate) calendar_offset_ms: i64,
    /// The last applied stamp and its arrival, which is unknown for entries recovered at startup.
    pub(crate) stamped: Option<(UnixMs, Instant)>,
}

impl AppliedTime {
    fn calendar_at(&self, time: UnixMs) -> UnixMs {
        UnixMs(time.0.saturating_add_signed(self.calendar_offset_ms))
    }
}

/// The times of a new entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EntryTime {
    pub(crate) stamp: UnixMs,
    /// The calendar's new offset, if the entry changes it.
    pub(crate) calendar_offset_ms: Option<i64>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct StampSource {
    leader: Option<LeaderId>,
    anchor: Option<Anchor>,
    last: UnixMs,
    /// The start of this leadership's wait for a time source.
    waiting_since: Option<Instant>,
}

impl StampSource {
    /// Returns the times of the next entry, or `None` while there is no time source.
    pub(crate) fn stamp(
        &mut self,
        leader: LeaderId,
        now: Instant,
        applied: AppliedTime,
        clocks: Option<&AgreedTime>,
    ) -> Option<EntryTime> {
        if self.leader != Some(leader) {
            *self = StampSource { last: self.last, leader: Some(leader), ..StampSource::default() };
        }
        let base = |(base, at)| Anchor { us: us(base), at, is_reliable: true };
        let known = self.anchor.or_else(|| applied.stamped.map(base));
        if known.is_none() && self.should_wait(now, applied, clocks) {
            return None;
        }
        let known = known.unwrap_or(Anchor { us: us(applied.now), at: now, is_reliable: false });
        let unslewed = slewed(known, now, None);
        let calendar = applied.calendar_at(UnixMs(unslewed.us / 1_000));
        let (anchor, wall) = if known.is_reliable {
            let wall = clocks.and_then(|clocks| clocks.followed_from(calendar));
            (slewed(known, now, wall), wall)
        } else {
            let is_new = applied.now == UnixMs(0);
            let wall = clocks.map(|it| if is_new { it.now } else { it.after_stop(calendar) });
            (jump_to_wall(unslewed, wall, applied.calendar_offset_ms), wall)
        };
        // Two entries may be in flight: the second is never stamped before the first.
        self.last = UnixMs((anchor.us / 1_000).max(applied.now.0).max(self.last.0));
        self.anchor = Some(Anchor { us: anchor.us.max(us(self.last)), ..anchor });
        let calendar_offset_ms = wall.zip(clocks).and_then(|(wall, clocks)| {
            new_offset_ms(applied, self.last, wall, clocks.tolerance_ms)
        });
        Some(EntryTime { stamp: self.last, calendar_offset_ms })
    }

    /// Returns whether to keep waiting for the members' clocks. A new ledger has no other time
    /// source, and always waits for a majority.
    fn should_wait(
        &mut self,
        now: Instant,
        applied: AppliedTime,
        clocks: Option<&AgreedTime>,
    ) -> bool {
        if applied.now == UnixMs(0) {
            return clocks.is_none();
        }
        if clocks.is_some_and(|it| !it.needs_more_members(applied.calendar_at(applied.now))) {
            return false;
        }
        let since = *self.waiting_since.get_or_insert(now);
        now <= since || now - since < CLOCK_WAIT_MAX
    }
}

/// Returns the offset that makes the calendar agree with `wall`, unless it does.
fn new_offset_ms(
    applied: AppliedTime,
    stamp: UnixMs,
    wall: UnixMs,
    tolerance_ms: u64,
) -> Option<i64> {
    if applied.calendar_at(stamp).0.abs_diff(wall.0) <= tolerance_ms {
        return None;
    }
    let offset_ms = wall.0.checked_signed_diff(stamp.0)?;
    Some(if offset_ms.unsigned_abs() <= tolerance_ms { 0 } else { offset_ms })
}

fn us(ms: UnixMs) -> u64 {
    ms.0.saturating_mul(1_000)
}

/// Jumps forward over a stop that has lasted until `wall`. An earlier step of the clocks is no part
/// of that stop, and would end holds early.
fn jump_to_wall(anchor: Anchor, wall: Option<UnixMs>, calendar_offset_ms: i64) -> Anchor {
    let Some(wall) = wall else { return anchor };
    let end = UnixMs(wall.0.saturating_sub_signed(calendar_offset_ms.max(0)));
    Anchor { us: anchor.us.max(us(end)), is_reliable: true, ..anchor }
}

fn slewed(anchor: Anchor, now: Instant, wall: Option<UnixMs>) -> Anchor {
    let since = suspend::elapsed(anchor.at, now);
    let since = u64::try_from(since.as_micros()).unwrap_or(u64::MAX);
    let plain = anchor.us.saturating_add(since);
    let slack = since / SLEW_PART;
    let us = match wall {
        None => plain,
        Some(wall) => us(wall).clamp(plain.saturating_sub(slack), plain.saturating_add(slack)),
    };
    Anchor { us, at: if now > anchor.at { now } else { anchor.at }, ..anchor }
}

#[cfg(test)]
mod tests;
