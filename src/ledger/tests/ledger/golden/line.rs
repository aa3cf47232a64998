//! The words of a script's line.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::{ItemName, OrderBook, QUANTITY_MAX};

/// One script line, split into a verb, positional arguments and `name=value` pairs.
pub(super) struct Line<'a> {
    pub(super) verb: &'a str,
    places: Vec<&'a str>,
    pub(super) values: BTreeMap<&'a str, &'a str>,
    /// The arguments and names that the verb has asked for.
    read: RefCell<BTreeSet<String>>,
}

impl<'a> Line<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Line<'a>, String> {
        let mut words = text.split_whitespace();
        let verb = words.next().ok_or("an empty line is no command")?;
        let mut line =
            Line { verb, places: Vec::new(), values: BTreeMap::new(), read: RefCell::default() };
        for word in words {
            match word.split_once('=') {
                Some((name, value)) => {
                    line.values.insert(name, value);
                }
                None => line.places.push(word),
            }
        }
        Ok(line)
    }

    pub(super) fn place(&self, at: usize) -> Result<&'a str, String> {
        self.read.borrow_mut().extend(self.places.get(at).map(|it| it.to_string()));
        self.places.get(at).copied().ok_or(format!("`{}` wants {} words", self.verb, at + 1))
    }

    /// Refuses a word without an effect, which is probably misspelt. Names with a dot are lists.
    pub(super) fn check_all_read(&self) -> Result<(), String> {
        let mut words = self.places.iter().chain(self.values.keys().filter(|it| !it.contains('.')));
        let unread = words.find(|word| !self.read.borrow().contains(**word));
        unread.map_or(Ok(()), |word| Err(format!("`{}` takes no `{word}`", self.verb)))
    }

    pub(super) fn value(&self, name: &str) -> Option<&&'a str> {
        self.read.borrow_mut().insert(name.to_owned());
        self.values.get(name)
    }

    pub(super) fn text(&self, name: &str) -> Option<String> {
        self.value(name).map(|value| value.to_string())
    }

    pub(super) fn number(&self, name: &str) -> Result<Option<u64>, String> {
        self.value(name).map(|value| number(value)).transpose()
    }

    pub(super) fn number_or(&self, name: &str, default: u64) -> Result<u64, String> {
        Ok(self.number(name)?.unwrap_or(default))
    }

    pub(super) fn needed(&self, name: &str) -> Result<u64, String> {
        self.number(name)?.ok_or(format!("`{}` wants {name}=", self.verb))
    }

    pub(super) fn flag(&self, name: &str) -> bool {
        self.read.borrow_mut().insert(name.to_owned());
        self.places.contains(&name)
    }

    pub(super) fn item(&self) -> Result<ItemName, String> {
        let Some((tenant, item)) = self.place(0)?.split_once('/') else {
            return Ok(OrderBook::of(self.place(0)?).owned());
        };
        Ok(ItemName { tenant: tenant.to_string(), item: item.to_string() })
    }
}

/// Reads `max`, `u64max`, or a sum such as `24h+5m+1`: numbers with an optional unit of time.
pub(super) fn number(text: &str) -> Result<u64, String> {
    let mut sum = 0_u64;
    for part in text.split('+') {
        let digits = part.trim_end_matches(|c: char| c.is_ascii_alphabetic());
        let unit = match &part[digits.len()..] {
            "" => 1,
            "ms" => 1,
            "s" => 1_000,
            "m" => 60_000,
            "h" => 3_600_000,
            "d" => 86_400_000,
            "max" => {
                sum += QUANTITY_MAX;
                continue;
            }
            "umax" => return Ok(u64::MAX),
            unit => return Err(format!("no such unit: {unit}")),
        };
        sum += unit * digits.parse::<u64>().map_err(|e| format!("{text}: {e}"))?;
    }
    Ok(sum)
}
