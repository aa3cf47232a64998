//! A section in memory: its validated plan, and the state and holder of each unit.

use std::collections::BTreeSet;
use std::ops::Range;

use super::plan::*;
use super::{UnitCounts, UnitState};
use crate::format::page::value;
use crate::format::page::varint::VarintReader;
use crate::{LogIndex, Refusal};

/// Units per word of a bitmap.
const WORD: usize = 64;

/// A section. Positions count its units from 0, row by row.
#[derive(Debug)]
pub struct Section {
    pub record: SectionRecord,
    /// The entry that last changed a unit, or at which the section was loaded.
    pub(super) changed: LogIndex,
    rows: Box<[RowIndex]>,
    /// Empty while no unit is held or sold.
    words: Box<[UnitWord]>,
}

/// The facts about a row that are needed without decoding it.
#[derive(Debug, Clone, Copy)]
struct RowIndex {
    /// The row's start in [`SectionRecord::rows`].
    offset: u16,
    /// The position after the row's last unit.
    end: u16,
    rank: u16,
    name: NameTag,
}

/// A short hash of a name. It only saves comparisons.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NameTag(u16);

impl NameTag {
    pub(super) fn of(name: Option<&str>) -> NameTag {
        NameTag(xxhash_rust::xxh3::xxh3_64(name.unwrap_or_default().as_bytes()) as u16)
    }
}

/// The state of 64 consecutive units.
#[derive(Debug, Default)]
struct UnitWord {
    held: u64,
    sold: u64,
    /// Allocated while any of the units is held or sold.
    holders: Option<Box<[Holder; WORD]>>,
}

/// A hold's slot and the low bits of its sequence, in six bytes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Holder {
    pub(super) slot: u16,
    pub(super) sequence: [u8; 4],
}

impl Section {
    /// Validates and indexes a record. No unit has a buyer yet.
    pub fn new(mut record: SectionRecord) -> Result<Section, Refusal> {
        check_part("section", Some(&record.name))?;
        check_text("category", record.category.as_deref(), NAME_BYTES_MAX)?;
        let rows = index_rows(&record.rows)?;
        let rule = "must name rows of the section";
        require(record.on_request.is_valid(rows.len()), "on_request", rule)?;
        let units = rows.last().map_or(0, |row| usize::from(row.end));
        record.blocked.resize(units.div_ceil(WORD), 0);
        if let Some(last) = record.blocked.last_mut() {
            *last &= u64::MAX >> (units.next_multiple_of(WORD) - units);
        }
        Ok(Section { record, changed: LogIndex(0), rows: rows.into(), words: Box::default() })
    }

    // The plan.

    pub fn unit_count(&self) -> usize {
        self.rows.last().map_or(0, |row| row.end.into())
    }

    pub fn rows(&self) -> impl ExactSizeIterator<Item = RowPlan<'_>> {
        (0..self.rows.len()).map(|row| self.row(row))
    }

    pub(super) fn row(&self, row: usize) -> RowPlan<'_> {
        self.encoded_row(row).and_then(value::decode).unwrap_or_default()
    }

    /// Returns a row's name and places: the first fields of its plan.
    fn names_in(&self, row: usize) -> (Option<&str>, RowPlaces<'_>) {
        self.encoded_row(row).and_then(value::decode_head).unwrap_or_default()
    }

    fn encoded_row(&self, row: usize) -> Option<&[u8]> {
        VarintReader::new(&self.record.rows[self.rows[row].offset.into()..]).bytes()
    }

    pub(super) fn row_at(&self, position: usize) -> usize {
        self.rows.partition_point(|row| usize::from(row.end) <= position)
    }

    pub(super) fn positions(&self, row: usize) -> Range<usize> {
        let start = row.checked_sub(1).map_or(0, |before| self.rows[before].end);
        start.into()..self.rows[row].end.into()
    }

    pub(super) fn rank(&self, row: usize) -> u16 {
        self.rows[row].rank
    }

    pub(super) fn name_tag(&self, row: usize) -> NameTag {
        self.rows[row].name
    }

    pub(super) fn category(&self, row: usize) -> Option<&str> {
        self.row(row).category.or(self.record.category.as_deref())
    }

    /// Finds a unit by `row.place`, or by `place` if the only row has no name.
    pub fn position_of(&self, id: &str) -> Option<usize> {
        if self.rows.len() == 1
            && let (None, places) = self.names_in(0)
        {
            return places.offset_of(id);
        }
        let (name, place) = id.split_once('.')?;
        let tag = NameTag::of(Some(name));
        (0..self.rows.len()).filter(|row| self.rows[*row].name == tag).find_map(|row| {
            let (_, places) = Some(self.names_in(row)).filter(|names| names.0 == Some(name))?;
            Some(self.positions(row).start + places.offset_of(place)?)
        })
    }

    /// Appends the text that [`Section::position_of`] reads.
    pub fn write_id(&self, position: usize, out: &mut String) {
        let row = self.row_at(position);
        let (name, places) = self.names_in(row);
        if let Some(name) = name {
            out.extend([name, "."]);
        }
        places.write_name(position - self.positions(row).start, out);
    }

    /// Refuses a plan unless each position has the same id as in `old`. Aisles may differ.
    pub fn check_same_units(&self, old: &Section) -> Result<(), Refusal> {
        let is_same = self.record.rows == old.record.rows
            || self.rows().flat_map(ids).eq(old.rows().flat_map(ids));
        let rule = "must keep the section's units and their order. Block the units that are gone, \
                    and put new ones in a new section";
        require(is_same, "rows", rule)
    }

    // The units.

    pub fn is_blocked(&self, position: usize) -> bool {
        self.record.blocked[position / WORD] & bit(position) != 0
    }

    pub fn block(&mut self, position: usize) {
        self.record.blocked[position / WORD] |= bit(position);
    }

    pub(super) fn unblock(&mut self, position: usize) {
        self.record.blocked[position / WORD] &= !bit(position);
    }

    fn word(&self, at: usize) -> &UnitWord {
        self.words.get(at).unwrap_or(&UnitWord { held: 0, sold: 0, holders: None })
    }

    pub(super) fn state(&self, position: usize) -> UnitState {
        let word = self.word(position / WORD);
        if word.held & bit(position) != 0 {
            UnitState::Held
        } else if word.sold & bit(position) != 0 {
            UnitState::Sold
        } else if self.is_blocked(position) {
            UnitState::Blocked
        } else {
            UnitState::Free
        }
    }

    pub(super) fn holder(&self, position: usize) -> Option<Holder> {
        let word = self.word(position / WORD);
        let holders =
            word.holders.as_ref().filter(|_| (word.held | word.sold) & bit(position) != 0);
        Some(holders?[position % WORD])
    }

    pub(super) fn occupy(&mut self, position: usize, holder: Holder, is_sold: bool) {
        if self.words.is_empty() {
            self.words = self.record.blocked.iter().map(|_| UnitWord::default()).collect();
        }
        let word = &mut self.words[position / WORD];
        *(if is_sold { &mut word.sold } else { &mut word.held }) |= bit(position);
        let holders = word.holders.get_or_insert_with(|| Box::new([Holder::default(); WORD]));
        holders[position % WORD] = holder;
    }

    pub(super) fn vacate(&mut self, position: usize) {
        let Some(word) = self.words.get_mut(position / WORD) else { return };
        word.held &= !bit(position);
        word.sold &= !bit(position);
        if word.held | word.sold == 0 {
            word.holders = None;
            if self.words.iter().all(|word| word.holders.is_none()) {
                self.words = Box::default();
            }
        }
    }

    pub(super) fn take_buyers_from(&mut self, old: &mut Section) {
        std::mem::swap(&mut self.words, &mut old.words);
    }

    pub(super) fn counts(&self) -> UnitCounts {
        let count = |state: usize| -> u64 {
            self.bitmaps().map(|word| u64::from(word[state].count_ones())).sum()
        };
        let [held, sold, blocked] = [0, 1, 2].map(count);
        [self.unit_count() as u64 - held - sold - blocked, held, sold, blocked]
    }

    /// Returns the disjoint bitmaps of held, sold and blocked units, word by word.
    pub(super) fn bitmaps(&self) -> impl Iterator<Item = [u64; 3]> {
        self.record.blocked.iter().enumerate().map(|(at, blocked)| {
            let UnitWord { held, sold, .. } = self.word(at);
            [*held, sold & !held, blocked & !(held | sold)]
        })
    }

    /// Returns the maximal runs of free units in a row.
    pub(super) fn free_runs(&self, row: usize) -> impl Iterator<Item = Range<usize>> {
        self.runs(self.positions(row), true)
    }

    /// Returns the maximal runs of units that are free once every hold has ended.
    pub(super) fn unsold_runs(&self, within: Range<usize>) -> impl Iterator<Item = Range<usize>> {
        self.runs(within, false)
    }

    /// Returns a copy without buyers, in which sold units are blocked, and held ones if they count.
    pub(super) fn with_taken_blocked(&self, held_is_taken: bool) -> Section {
        let words = 0..self.record.blocked.len();
        let blocked = words.map(|at| self.taken(at, held_is_taken)).collect();
        let record = SectionRecord { blocked, ..self.record.clone() };
        Section { record, changed: self.changed, rows: self.rows.clone(), words: Box::default() }
    }

    fn runs(
        &self,
        mut rest: Range<usize>,
        held_is_taken: bool,
    ) -> impl Iterator<Item = Range<usize>> {
        std::iter::from_fn(move || {
            let start = self.first_in(rest.clone(), true, held_is_taken);
            rest.start = self.first_in(start..rest.end, false, held_is_taken);
            (start < rest.start).then_some(start..rest.start)
        })
    }

    /// Returns the bits of a word's units that are not free.
    fn taken(&self, at: usize, held_is_taken: bool) -> u64 {
        let UnitWord { held, sold, .. } = self.word(at);
        (if held_is_taken { *held } else { 0 }) | sold | self.record.blocked[at]
    }

    /// Returns the first position that is free, or that is not. Returns the end if there is none.
    fn first_in(&self, within: Range<usize>, is_free: bool, held_is_taken: bool) -> usize {
        let Range { mut start, end } = within;
        while start < end {
            let at = start / WORD;
            let taken = self.taken(at, held_is_taken);
            let matches = (if is_free { !taken } else { taken }) >> (start % WORD);
            if matches != 0 {
                return end.min(start + matches.trailing_zeros() as usize);
            }
            start = (at + 1) * WORD;
        }
        end
    }
}

/// Refuses another section for an item that has this many.
pub fn check_room_for_section(sections: usize) -> Result<(), Refusal> {
    let rule = "cannot be added: an item has at most 1024 sections";
    require(sections < SECTIONS_MAX, "section", rule)
}

/// Refuses a section with which an item would have this many rows.
pub fn check_item_rows(rows: usize) -> Result<(), Refusal> {
    require(rows <= ITEM_ROWS_MAX, "rows", "cannot be added: an item has at most 65536 rows")
}

fn bit(position: usize) -> u64 {
    1 << (position % WORD)
}

/// Returns the row name and the place name of each unit.
fn ids(row: RowPlan<'_>) -> impl Iterator<Item = (Option<&str>, String)> {
    row.places.names().into_iter().map(move |place| (row.name, place))
}

/// Validates the encoded rows and returns their index.
fn index_rows(bytes: &[u8]) -> Result<Vec<RowIndex>, Refusal> {
    let rule = "must be at most 12 KiB of names and labels in all; split the section";
    require(bytes.len() <= ROWS_BYTES_MAX, "rows", rule)?;
    let mut reader = VarintReader::new(bytes);
    let mut end = 0_usize;
    let mut plans = Vec::new();
    let mut index = Vec::new();
    while !reader.is_done() {
        let offset = (bytes.len() - reader.rest().len()) as u16;
        let row: RowPlan<'_> = reader.bytes().and_then(value::decode).unwrap_or_default();
        end = end.saturating_add(check_row(&row).map_err(|it| in_row(plans.len(), it))?);
        let rule = "must have at most 4096 units in all; split the section";
        require(end <= SECTION_UNITS_MAX, "rows", rule)?;
        plans.push(row);
        let rank = row.rank.unwrap_or(plans.len() as u16);
        let name = NameTag::of(row.name);
        index.push(RowIndex { offset, end: end as u16, rank, name });
    }
    require((1..=SECTION_ROWS_MAX).contains(&plans.len()), "rows", "must have 1 to 256 rows")?;
    let mut seen = BTreeSet::new();
    for (at, row) in plans.iter().enumerate() {
        let rule = "is required in a section of several rows";
        require(row.name.is_some() || plans.len() == 1, "row", rule)
            .map_err(|it| in_row(at, it))?;
        let may_repeat = matches!(row.places, RowPlaces::Names(_))
            || index.iter().filter(|other| other.name == index[at].name).count() > 1;
        if may_repeat && let Some((_, place)) = ids(*row).find_map(|id| seen.replace(id)) {
            let rule = format!("must not repeat the place `{place}`");
            return Err(Refusal::Invalid { field: format!("rows.{at}"), rule });
        }
    }
    Ok(index)
}

/// Validates a row and returns the number of its units.
fn check_row(row: &RowPlan<'_>) -> Result<usize, Refusal> {
    check_part("row", row.name)?;
    check_text("category", row.category, NAME_BYTES_MAX)?;
    check_text("label", row.label, LABEL_BYTES_MAX)?;
    if let RowPlaces::Names(names) = row.places {
        names.split('\n').try_for_each(|name| check_text("names", Some(name), NAME_BYTES_MAX))?;
    }
    let count = row.places.count().unwrap_or(0);
    require(count > 0, "step", "must lead from the first number exactly to the last")?;
    let is_within = row.focus.is_none_or(|focus| usize::from(focus) < count);
    require(is_within, "focus", "must be a place of the row").map(|()| count)
}

/// Prefixes the field of a refusal with its row.
fn in_row(at: usize, mut refusal: Refusal) -> Refusal {
    if let Refusal::Invalid { field, .. } = &mut refusal {
        *field = format!("rows.{at}.{field}");
    }
    refusal
}

/// Validates the name of a section or row.
fn check_part(field: &str, name: Option<&str>) -> Result<(), Refusal> {
    check_text(field, name, NAME_BYTES_MAX)?;
    let rule = "must not contain a dot, which separates the parts of a unit's id";
    require(name.is_none_or(|name| !name.contains('.')), field, rule)
}

fn check_text(field: &str, text: Option<&str>, max: usize) -> Result<(), Refusal> {
    if text.is_none_or(|text| (1..=max).contains(&text.len()) && !text.contains(char::is_control)) {
        return Ok(());
    }
    let rule = format!("must be 1 to {max} bytes without control characters");
    Err(Refusal::Invalid { field: field.to_owned(), rule })
}

fn require(is_valid: bool, field: &str, rule: &str) -> Result<(), Refusal> {
    if is_valid { Ok(()) } else { Err(Refusal::Invalid { field: field.into(), rule: rule.into() }) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shop::seats::Hall;

    /// Counts the heap bytes of a hall. The ranking's summaries take less than a byte a row.
    fn bytes(hall: &Hall) -> usize {
        let sections = hall.sections.iter().map(|Section { record, rows, words, changed: _ }| {
            let holders = words.iter().flat_map(|word| word.holders.as_deref()).map(size_of_val);
            let plan = record.name.len() + record.rows.len() + size_of_val(&record.blocked[..]);
            plan + size_of_val(&rows[..]) + size_of_val(&words[..]) + holders.sum::<usize>()
        });
        let ranking = size_of_val(hall.ranking.all()) + hall.ranking.len();
        sections.sum::<usize>() + hall.sections.capacity() * size_of::<Section>() + ranking
    }

    #[test]
    fn hall_takes_two_bytes_a_seat_and_seven_more_while_it_is_full() {
        let mut hall = Hall::default();
        for name in 0..50 {
            let mut record = SectionRecord { name: name.to_string(), ..SectionRecord::default() };
            for row in (1..=40).map(|row: u32| row.to_string()) {
                let places = RowPlaces::Numbers { first: 1, last: 25, step: 1 };
                RowPlan { name: Some(&row), places, ..RowPlan::default() }
                    .append_to(&mut record.rows);
            }
            hall.put(Section::new(record).expect("a valid plan"), LogIndex(1));
        }
        let empty = bytes(&hall);
        (0..50_000).for_each(|at| hall.sections[at % 50].occupy(at / 50, Holder::default(), false));
        let full = bytes(&hall);
        println!("50,000 seats: {empty} bytes when empty, {full} when full");
        assert!(empty <= 2 * 50_000 && full - empty <= 7 * 50_000);
        (0..50_000).for_each(|at| hall.sections[at % 50].vacate(at / 50));
        assert_eq!(bytes(&hall), empty);
    }
}
