//! Runs seeded fuzzing rounds for a fixed time, and mutates bytes. Campaigns run one at a time so
//! that their memory can be measured.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use peak_alloc::PeakAlloc;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

#[global_allocator]
pub(crate) static MEMORY: PeakAlloc = PeakAlloc;

/// Memory is measured for the whole process, so rounds must not overlap.
pub(crate) static TURN: Mutex<()> = Mutex::new(());

/// The default duration of a campaign.
const SECONDS: u64 = 5;
/// Fewer rounds prove nothing, so a busy machine takes longer.
const ROUNDS_MIN: u64 = 21;

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} is a number, not {text:?}")))
}

/// Runs rounds until the time is over, each with a generator of its own seed.
pub(crate) fn campaign(name: &str, mut round: impl FnMut(&mut SmallRng)) {
    let _turn = TURN.lock();
    let mut once = |seed: u64| {
        let ran = catch_unwind(AssertUnwindSafe(|| round(&mut SmallRng::seed_from_u64(seed))));
        if let Err(panic) = ran {
            eprintln!("replay it with: FUZZ_SEED={seed} cargo test --test fuzz {name}");
            resume_unwind(panic);
        }
    };
    if let Some(seed) = number("FUZZ_SEED") {
        return once(seed);
    }
    let requested = number("FUZZ_SECONDS");
    let time = Duration::from_secs(requested.unwrap_or(SECONDS));
    // The default run is reproducible; a long run explores new seeds.
    let first: u64 = if requested.is_some() { rand::random::<u64>() >> 16 } else { 1 };
    let (began, mut rounds) = (Instant::now(), 0);
    while began.elapsed() < time || rounds < ROUNDS_MIN {
        once(first + rounds);
        rounds += 1;
    }
    println!("{name}: {rounds} rounds from seed {first} in {:?}", began.elapsed());
}

/// Runs a step and asserts that its peak allocation is at most `bytes_max`.
pub(crate) fn bounded<T>(bytes_max: usize, step: impl FnOnce() -> T) -> T {
    let before = MEMORY.current_usage();
    MEMORY.reset_peak_usage();
    let done = step();
    let held = MEMORY.peak_usage().saturating_sub(before);
    assert!(held <= bytes_max, "{held} bytes were held where {bytes_max} should do");
    done
}

/// Boundary values for lengths and counters.
const EDGES: [u64; 14] = [
    0,
    1,
    2,
    0x7f,
    0xff,
    0xffff,
    0x1_0000,
    0x7fff_ffff,
    0xffff_ffff,
    0x1_0000_0000,
    (1 << 53) - 1,
    1 << 53,
    i64::MAX as u64,
    u64::MAX,
];

/// Picks a random position within `length`.
pub(crate) fn place(rng: &mut SmallRng, length: usize) -> usize {
    if length == 0 { 0 } else { rng.random_range(0..length) }
}

/// Applies one to eight mutations, which may splice in bytes from `others`.
pub(crate) fn bend(rng: &mut SmallRng, bytes: &mut Vec<u8>, others: &[Vec<u8>]) {
    for _ in 0..rng.random_range(1..=8) {
        bend_once(rng, bytes, others);
    }
}

fn bend_once(rng: &mut SmallRng, bytes: &mut Vec<u8>, others: &[Vec<u8>]) {
    let at = place(rng, bytes.len());
    let some = rng.random_range(1..=64).min(bytes.len() - at.min(bytes.len()));
    match rng.random_range(0..10) {
        0 | 1 if !bytes.is_empty() => bytes[at] ^= 1 << rng.random_range(0..8),
        2 if !bytes.is_empty() => bytes[at] = rng.random(),
        3 | 4 => {
            let edge =
                EDGES[place(rng, EDGES.len())].wrapping_add(rng.random_range(0..3)).wrapping_sub(1);
            let edge = edge.to_le_bytes();
            let width = [1, 2, 4, 8][place(rng, 4)];
            for (byte, new) in bytes.iter_mut().skip(at).zip(&edge[..width]) {
                *byte = *new;
            }
        }
        5 => bytes.truncate(at),
        6 => drop(bytes.drain(at..at + some)),
        7 => {
            let again = bytes[at..at + some].to_vec();
            bytes.splice(at..at, again);
        }
        8 => {
            let new: Vec<u8> = (0..rng.random_range(1..16)).map(|_| rng.random()).collect();
            bytes.splice(at..at, new);
        }
        _ => {
            let Some(other) = others.get(place(rng, others.len())) else { return };
            let from = place(rng, other.len());
            bytes.truncate(at);
            bytes.extend_from_slice(&other[from..]);
        }
    }
}
