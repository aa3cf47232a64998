//! Omits parts of a seed's run, for shrinking.
//!
//! Faults and decisions are numbered in the order of drawing, and each has its own random stream,
//! so omitting one does not change the others. It does change their timing, so a smaller run may
//! pass.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// A selection of numbers, written as `all`, `0-4,9` or `none`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Keep(pub(crate) Option<BTreeSet<u32>>);

/// A continuous disturbance that can be disabled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Unease {
    /// Answers and requests that are lost or late.
    Impatience,
    /// A slow and spiky network.
    Wire,
    /// Tasks that yield at random.
    Unrest,
    /// Slow syncs.
    Sync,
    /// Frequent checkpoints.
    Checkpoints,
}

impl Unease {
    pub(crate) const ALL: [Unease; 5] =
        [Unease::Impatience, Unease::Wire, Unease::Unrest, Unease::Sync, Unease::Checkpoints];

    fn name(self) -> &'static str {
        match self {
            Unease::Impatience => "impatience",
            Unease::Wire => "wire",
            Unease::Unrest => "unrest",
            Unease::Sync => "sync",
            Unease::Checkpoints => "checkpoints",
        }
    }
}

impl FromStr for Unease {
    type Err = String;

    fn from_str(text: &str) -> Result<Unease, String> {
        let found = Unease::ALL.into_iter().find(|one| one.name() == text);
        found.ok_or_else(|| {
            let texts: Vec<_> = Unease::ALL.iter().map(|one| one.name()).collect();
            format!("{text:?} is none of {}", texts.join(", "))
        })
    }
}

/// The parts of a run to keep. The default keeps everything.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Cut {
    /// The faults that are kept.
    pub(crate) faults: Keep,
    /// The clients' decisions that are kept.
    pub(crate) decisions: Keep,
    /// The maximum number of clients.
    pub(crate) clients: Option<u64>,
    /// The disabled disturbances.
    pub(crate) calm: BTreeSet<Unease>,
    /// Varies the random choices during the run, for the same plan.
    pub(crate) salt: u64,
}

impl Keep {
    /// Keeps only these numbers.
    pub(crate) fn only(numbers: impl IntoIterator<Item = u32>) -> Keep {
        Keep(Some(numbers.into_iter().collect()))
    }

    /// Returns whether a number is kept.
    pub(crate) fn has(&self, number: u32) -> bool {
        self.0.as_ref().is_none_or(|kept| kept.contains(&number))
    }

    /// Returns whether nothing from this number on is kept.
    pub(crate) fn is_over(&self, number: u32) -> bool {
        self.0.as_ref().is_some_and(|kept| kept.range(number..).next().is_none())
    }
}

impl fmt::Display for Keep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(kept) = &self.0 else { return f.write_str("all") };
        if kept.is_empty() {
            return f.write_str("none");
        }
        let mut ranges: Vec<(u32, u32)> = Vec::new();
        for number in kept {
            match ranges.last_mut() {
                Some((_, last)) if last.checked_add(1) == Some(*number) => *last = *number,
                Some(_) | None => ranges.push((*number, *number)),
            }
        }
        let texts = ranges.iter().map(|(first, last)| match first == last {
            true => first.to_string(),
            false => format!("{first}-{last}"),
        });
        f.write_str(&texts.collect::<Vec<_>>().join(","))
    }
}

impl FromStr for Keep {
    type Err = String;

    fn from_str(text: &str) -> Result<Keep, String> {
        match text {
            "all" => return Ok(Keep(None)),
            "none" => return Ok(Keep::only([])),
            _ => {}
        }
        let number = |text: &str| {
            text.trim().parse::<u32>().map_err(|_| format!("{text:?} is not a number or a range"))
        };
        let mut kept = BTreeSet::new();
        for part in text.split(',') {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            kept.extend(number(first)?..=number(last)?);
        }
        Ok(Keep(Some(kept)))
    }
}

impl fmt::Display for Cut {
    /// Writes the options of the `replay` command.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.faults.0.is_some() {
            write!(f, " --faults {}", self.faults)?;
        }
        if self.decisions.0.is_some() {
            write!(f, " --decisions {}", self.decisions)?;
        }
        if let Some(clients) = self.clients {
            write!(f, " --clients {clients}")?;
        }
        if !self.calm.is_empty() {
            let texts: Vec<_> = self.calm.iter().map(|one| one.name()).collect();
            write!(f, " --calm {}", texts.join(","))?;
        }
        if self.salt > 0 {
            write!(f, " --salt {}", self.salt)?;
        }
        Ok(())
    }
}
