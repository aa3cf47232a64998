//! The delay program: holds packets in user space, so that slow networks do not need netem.
//!
//! The nemesis starts one in each sending node's namespace and directs packets to its netfilter
//! queue. The program prints a line when it is ready and another when it has had an effect. When
//! its input closes, it releases all packets and prints its totals. It drops no packet.
//! Each line of input stalls the link for [`STALL_MS`], including the packets in transit.
#![cfg_attr(not(target_os = "linux"), allow(dead_code))]

use std::collections::BTreeMap;
use std::io;

use crate::rng::Rng;

/// The netfilter queue. Every network namespace has its own set.
pub(crate) const QUEUE: u16 = 77;
/// The length of a stall: about as long as a leader's lease.
const STALL_MS: u64 = 400;

/// How a link treats packets.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct Shape {
    /// The least delay of a packet
    pub(crate) delay_ms: u64,
    /// The greatest random addition to that delay
    pub(crate) jitter_ms: u64,
    /// Let packets overtake each other
    #[arg(long)]
    pub(crate) reorder: bool,
}

/// The packets in transit.
struct DelayLine<P> {
    shape: Shape,
    rng: Rng,
    /// By due time in ms, then by order of arrival.
    packets: BTreeMap<(u64, u64), P>,
    stalled_until: u64,
    arrived: u64,
    newest_released: u64,
    released: u64,
    overtaken: u64,
}

impl<P> DelayLine<P> {
    fn new(shape: Shape) -> Self {
        let (rng, packets) = (Rng::new(shape.jitter_ms, "jitter"), BTreeMap::new());
        DelayLine {
            shape,
            rng,
            packets,
            stalled_until: 0,
            arrived: 0,
            newest_released: 0,
            released: 0,
            overtaken: 0,
        }
    }

    fn push(&mut self, now_ms: u64, packet: P) {
        let mut due = now_ms + self.shape.delay_ms + self.rng.between(0, self.shape.jitter_ms);
        if !self.shape.reorder
            && let Some(((last, _), _)) = self.packets.last_key_value()
        {
            due = due.max(*last);
        }
        self.arrived += 1;
        self.packets.insert((due, self.arrived), packet);
    }

    /// Removes the next packet that is due.
    fn pop(&mut self, now_ms: u64) -> Option<P> {
        let first = self
            .packets
            .first_entry()
            .filter(|first| first.key().0.max(self.stalled_until) <= now_ms)?;
        let ((_, number), packet) = first.remove_entry();
        self.released += 1;
        self.overtaken += u64::from(number < self.newest_released);
        self.newest_released = self.newest_released.max(number);
        Some(packet)
    }

    fn had_effect(&self) -> bool {
        if self.shape.reorder { self.overtaken > 0 } else { self.released > 0 }
    }
}

/// Delays the packets of [`QUEUE`] until standard input closes.
///
/// # Errors
///
/// Fails if the kernel has no NFQUEUE or refuses the queue.
#[cfg(target_os = "linux")]
pub(crate) fn serve(shape: Shape) -> io::Result<()> {
    use std::time::{Duration, Instant};

    /// Packets beyond this many pass without delay.
    const PACKETS_MAX: u32 = 16_384;

    let mut queue = nfq::Queue::open()?;
    queue.bind(QUEUE)?;
    queue.set_copy_range(QUEUE, 0)?;
    queue.set_queue_max_len(QUEUE, PACKETS_MAX)?;
    queue.set_fail_open(QUEUE, true)?;
    queue.set_nonblocking(true);
    println!("ready");
    let (stall, stalls) = std::sync::mpsc::channel();
    let input = std::thread::spawn(move || {
        io::stdin().lines().map_while(Result::ok).try_for_each(|_| stall.send(()))
    });
    let (began, mut line, mut reported) = (Instant::now(), DelayLine::new(shape), false);
    loop {
        let (closing, now_ms) = (input.is_finished(), crate::history::millis(began.elapsed()));
        loop {
            match queue.recv() {
                Ok(packet) => line.push(now_ms, packet),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        if stalls.try_recv().is_ok() {
            line.stalled_until = now_ms + STALL_MS;
        }
        while let Some(mut packet) = line.pop(if closing { u64::MAX } else { now_ms }) {
            packet.set_verdict(nfq::Verdict::Accept);
            queue.verdict(packet)?;
        }
        if closing {
            println!("{} packets delayed, {} overtaken", line.released, line.overtaken);
            return Ok(());
        }
        if !reported && line.had_effect() {
            println!("effective");
            reported = true;
        }
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn serve(_: Shape) -> io::Result<()> {
    Err(io::Error::other("NFQUEUE needs Linux"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packets_wait_their_delay_and_overtake_only_when_allowed() {
        for reorder in [false, true] {
            let mut line = DelayLine::new(Shape { delay_ms: 20, jitter_ms: 30, reorder });
            let mut delivered = Vec::new();
            for now in 0..200 {
                if now < 100 {
                    line.push(now, now);
                }
                while let Some(sent) = line.pop(now) {
                    assert!((20..=50).contains(&(now - sent)));
                    delivered.push(sent);
                }
                assert!(!line.had_effect() || now >= 20);
            }
            assert_eq!(delivered.len(), 100);
            assert_eq!((delivered.is_sorted(), line.overtaken == 0), (!reorder, !reorder));
            assert!(line.had_effect());
        }
    }
}
