//! Reads the members of an object field by field, and collects all violations.
//!
//! An integer may have any spelling of its exact value (`2`, `2.0`, `2e0`); strings, fractions and
//! values out of range are refused with the field's name. `null` means absent. An unknown member is
//! refused. Rules say what a field must be; `explain.rs` adds the value received.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Display;

use holdfast_client::api::{self, Timestamp, UNITS_MAX};
use holdfast_ledger::UnixMs;

use super::json::{Json, Members};
use super::names::NameRule;
use crate::http::problem::{BrokenRule, HttpError, Violations};

/// A JSON object that is being read. Each reader returns `None` for an absent or invalid field.
#[derive(Default)]
pub(crate) struct Fields<'a> {
    unread: Members<'a>,
    next_is_required: bool,
    violations: Violations,
}

impl<'a> Fields<'a> {
    /// Starts to read a top-level value. The failure for a non-object calls the value `name`.
    pub(crate) fn of(json: Json<'a>, name: &str) -> Result<Fields<'a>, HttpError> {
        let Json::Object(unread) = json else {
            return Err(HttpError::invalid(name, "must be an object"));
        };
        Ok(Fields { unread, ..Fields::default() })
    }

    /// Returns whether a field is present, not `null`, and not yet read.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.unread.iter().any(|(known, value)| known == name && !matches!(value, Json::Null))
    }

    /// Returns whether an unread member is present, even as `null`. `a.b` names a member of `a`,
    /// and an `a` that is `null` has them all.
    pub(crate) fn mentions(&self, path: &str) -> bool {
        let (name, inner) = path.split_once('.').map_or((path, None), |(a, b)| (a, Some(b)));
        let Some((_, value)) = self.unread.iter().find(|(known, _)| known == name) else {
            return false;
        };
        if let (Json::Object(members), Some(inner)) = (value, inner) {
            return members.iter().any(|(known, _)| known == inner);
        }
        true
    }

    /// Returns whether every member has been read.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.unread.is_empty()
    }

    /// Returns whether no rule has been broken so far.
    pub(crate) fn is_valid(&self) -> bool {
        self.violations.0.is_empty()
    }

    /// Records that a field of this object breaks a rule.
    pub(crate) fn reject(&mut self, name: &str, rule: impl Into<BrokenRule>) {
        self.violations.add(name, rule);
    }

    /// Makes the next field mandatory: `fields.required().units("quantity")`.
    pub(crate) fn required(&mut self) -> &mut Self {
        self.next_is_required = true;
        self
    }

    fn take(&mut self, name: &str) -> Option<Json<'a>> {
        let at = self.unread.iter().position(|(known, _)| known == name);
        let value = at.map(|at| self.unread.swap_remove(at).1);
        let value = value.filter(|value| !matches!(value, Json::Null));
        if std::mem::take(&mut self.next_is_required) && value.is_none() {
            self.reject(name, "is required");
        }
        value
    }

    /// Reads a field with `convert`, whose error is the broken rule.
    pub(crate) fn read<T, E: Into<BrokenRule>>(
        &mut self,
        name: &str,
        convert: impl FnOnce(Json<'a>) -> Result<T, E>,
    ) -> Option<T> {
        convert(self.take(name)?).map_err(|rule| self.reject(name, rule)).ok()
    }

    /// Reads an integer from `min` to `max`.
    pub(crate) fn integer<T>(&mut self, name: &str, min: T, max: T) -> Option<T>
    where
        T: TryFrom<u64> + PartialOrd + Display,
    {
        self.read(name, |json| {
            let value = json.number().and_then(whole_number).and_then(|n| T::try_from(n).ok());
            let value = value.filter(|value| min <= *value && *value <= max);
            value.ok_or_else(|| format!("must be an integer from {min} to {max}"))
        })
    }

    /// Reads a non-zero integer from −(2^53 − 1) to 2^53 − 1.
    pub(crate) fn delta(&mut self, name: &str) -> Option<i64> {
        let rule = || format!("must be an integer from -{UNITS_MAX} to {UNITS_MAX} and not 0");
        self.read(name, |json| signed_units(&json).filter(|value| *value != 0).ok_or_else(rule))
    }

    /// Reads an integer from −(2^53 − 1) to 2^53 − 1.
    pub(crate) fn signed(&mut self, name: &str) -> Option<i64> {
        let rule = || format!("must be an integer from -{UNITS_MAX} to {UNITS_MAX}");
        self.read(name, |json| signed_units(&json).ok_or_else(rule))
    }

    /// Reads a quantity: an integer from 1 to 2^53 − 1.
    pub(crate) fn units(&mut self, name: &str) -> Option<u64> {
        self.integer(name, 1, UNITS_MAX)
    }

    /// Reads a lifetime in ms.
    pub(crate) fn ttl(&mut self, name: &str) -> Option<u64> {
        self.integer(name, 1, api::TTL_MS_MAX)
    }

    /// Reads a boolean that defaults to `false`.
    pub(crate) fn flag(&mut self, name: &str) -> bool {
        self.boolean(name).unwrap_or(false)
    }

    pub(crate) fn boolean(&mut self, name: &str) -> Option<bool> {
        self.read(name, |json| {
            if let Json::Bool(value) = json { Ok(value) } else { Err("must be true or false") }
        })
    }

    /// Reads an id under the [`NameRule`] of its field.
    pub(crate) fn id(&mut self, name: &str) -> Option<String> {
        self.id_text(name).map(Cow::into_owned)
    }

    /// As [`Fields::id`], but borrows from the body where possible.
    pub(crate) fn id_text(&mut self, name: &str) -> Option<Cow<'a, str>> {
        self.read(name, |json| NameRule::of(name).read(json.into_text().ok_or("must be a string")?))
    }

    /// Reads a string of 1 to `max` bytes without control characters.
    pub(crate) fn text(&mut self, name: &str, max: usize) -> Option<Cow<'a, str>> {
        let rule = || format!("must be a string of 1 to {max} bytes, no control characters");
        self.read(name, |json| json.into_text().filter(|text| is_text(text, max)).ok_or_else(rule))
    }

    /// Reads 16 bytes in lower-case hex.
    pub(crate) fn hex16(&mut self, name: &str) -> Option<[u8; 16]> {
        self.read(name, |json| {
            let text = json.into_text().unwrap_or_default();
            let value = u128::from_str_radix(&text, 16).ok();
            let value = value.filter(|value| format!("{value:032x}") == text);
            value.map(u128::to_be_bytes).ok_or("must be 32 lower-case hexadecimal digits")
        })
    }

    /// Reads an RFC 3339 time.
    pub(crate) fn time(&mut self, name: &str) -> Option<UnixMs> {
        let at = self.read(name, |json| Timestamp::read(&json.into_text().unwrap_or_default()))?;
        Some(UnixMs(at.0))
    }

    /// Reads a `host:port` of at most `max` bytes.
    pub(crate) fn address(&mut self, name: &str, max: usize) -> Option<String> {
        let address = self.text(name, max)?;
        if !crate::config::is_authority(&address) {
            self.reject(name, "must be host:port, reachable from other machines");
            return None;
        }
        Some(address.into_owned())
    }

    /// Reads a list of any values.
    pub(crate) fn list(&mut self, name: &str) -> Option<Vec<Json<'a>>> {
        self.read(name, |json| {
            if let Json::List(values) = json { Ok(values) } else { Err("must be a list") }
        })
    }

    /// Reads a nested object with `read`, and rejects the members that remain.
    pub(crate) fn object<T>(&mut self, name: &str, read: impl FnOnce(&mut Self) -> T) -> Option<T> {
        let json = self.take(name)?;
        self.nested(name, json, read)
    }

    /// As [`Fields::object`], for a value that was taken from a list or a map.
    pub(crate) fn nested<T>(
        &mut self,
        name: impl Display,
        json: Json<'a>,
        read: impl FnOnce(&mut Self) -> T,
    ) -> Option<T> {
        let Json::Object(members) = json else {
            self.reject(&name.to_string(), "must be an object");
            return None;
        };
        let outer = std::mem::replace(&mut self.unread, members);
        let known = self.violations.0.len();
        let value = read(self);
        self.reject_unread();
        self.unread = outer;
        for (field, _) in &mut self.violations.0[known..] {
            *field = format!("{name}.{field}");
        }
        Some(value)
    }

    /// As [`Fields::nested`], for the object at a position of a list.
    pub(crate) fn element<T>(
        &mut self,
        (list, at): (&str, usize),
        json: Json<'a>,
        read: impl FnOnce(&mut Self) -> T,
    ) -> Option<T> {
        self.nested(format_args!("{list}.{at}"), json, read)
    }

    /// Reads a map from plain names to objects. An absent map is empty.
    pub(crate) fn objects<T>(
        &mut self,
        name: &str,
        read: fn(&mut Self) -> T,
    ) -> BTreeMap<String, T> {
        let mut values = BTreeMap::new();
        self.object(name, |map| {
            for (key, json) in std::mem::take(&mut map.unread) {
                if let Err(rule) = NameRule::Plain.read(Cow::Borrowed(&key)) {
                    map.reject(&key, BrokenRule::Sentence(format!("its name {rule}")));
                } else if let Some(value) = map.nested(&key, json, read) {
                    values.insert(key.into_owned(), value);
                }
            }
        });
        values
    }

    /// Reads a map of strings of at most `max` bytes, keys included. An absent map is empty.
    pub(crate) fn texts(&mut self, name: &str, max: usize) -> BTreeMap<String, String> {
        let mut texts = BTreeMap::new();
        self.object(name, |map| {
            for (key, json) in std::mem::take(&mut map.unread) {
                match json.into_text() {
                    Some(text) => drop(texts.insert(key.into_owned(), text.into_owned())),
                    None => map.reject(&key, "must be a string"),
                }
            }
        });
        let bytes: usize = texts.iter().map(|(key, text)| key.len() + text.len()).sum();
        if bytes > max {
            let rule = format!("must be at most {max} bytes in all; got {bytes}");
            self.reject(name, BrokenRule::Predicate(rule));
        }
        texts
    }

    /// Rejects every unread member as unknown.
    pub(crate) fn reject_unread(&mut self) {
        for (name, _) in std::mem::take(&mut self.unread) {
            self.reject(&name, BrokenRule::Predicate("is not a field of this request".into()));
        }
    }

    /// Drops the unread members without validating them.
    pub(crate) fn ignore_unread(&mut self) {
        self.unread.clear();
    }

    /// Ends the reading. Fails with `validation` if a rule was broken or a member is unknown.
    pub(crate) fn finish(self) -> Result<(), HttpError> {
        self.finish_with(Some(()))
    }

    /// Reads the whole object with `read`, and ends the reading as [`Fields::finish_with`] does.
    pub(crate) fn parse<T>(
        mut self,
        read: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Result<T, HttpError> {
        let value = read(&mut self);
        self.finish_with(value)
    }

    /// As [`Fields::finish`], and unwraps a value that was built from required fields.
    pub(crate) fn finish_with<T>(mut self, value: Option<T>) -> Result<T, HttpError> {
        self.reject_unread();
        self.violations.check(value)
    }
}

/// Returns whether a string has 1 to `bytes_max` bytes and no control characters.
pub(crate) fn is_text(text: &str, bytes_max: usize) -> bool {
    (1..=bytes_max).contains(&text.len()) && !text.contains(char::is_control)
}

fn signed_units(json: &Json<'_>) -> Option<i64> {
    let spelling = json.number()?;
    let value = match spelling.strip_prefix('-') {
        Some(digits) => 0_i64.checked_sub_unsigned(whole_number(digits)?)?,
        None => i64::try_from(whole_number(spelling)?).ok()?,
    };
    (value.unsigned_abs() <= UNITS_MAX).then_some(value)
}

/// Returns the exact value of a JSON number if it is a `u64`. Floats would round `1.0…01` to 1.
pub(crate) fn whole_number(spelling: &str) -> Option<u64> {
    if let Ok(plain) = spelling.parse() {
        return Some(plain);
    }
    let (mantissa, exponent) = spelling.split_once(['e', 'E']).unwrap_or((spelling, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    let significant = digits.trim_end_matches('0');
    if significant.is_empty() {
        return Some(0);
    }
    let length = whole.len().checked_add_signed(exponent.parse().ok()?)?;
    let zeros = u32::try_from(length.checked_sub(significant.len())?).ok()?;
    significant.parse::<u64>().ok()?.checked_mul(10_u64.checked_pow(zeros)?)
}
