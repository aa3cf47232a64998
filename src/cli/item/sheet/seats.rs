//! Reads a venue's sheet, which has one seat in each row, and returns its hall.
//!
//! The sheet has no aisles, so numbers decide who is a neighbour. A gap or another category begins
//! a new part of the row.

use std::collections::HashMap;

use clap::Args;
use serde_json::{Value, json};

use super::cells::{excerpt, is_digits, is_sum_label};
use super::header::SheetHeader;
use super::mapping::ColumnFlag;
use super::table::{TableRow, read_rows};
use super::{CsvRecord, SheetError, parse_sheet};
use crate::CliError;
use crate::item::findings::{AcceptedFindings, Notes};
use crate::output::Console;
use crate::output::format::listed;

/// Each field with its usual headers. The first two are required.
const FIELDS: [(&str, &[&str]); 4] = [
    ("section", &["section", "block"]),
    ("seat", &["seat"]),
    ("row", &["row"]),
    ("category", &["category"]),
];
/// Two numbers that are two apart may have a gap between them. This many are one side of a row.
const SIDE_SEATS_MIN: usize = 3;

#[derive(Debug, Args)]
pub(crate) struct SeatColumns {
    /// In a CSV file, read `section`, `row`, `seat` or `category` from the column HEADER.
    #[arg(long = "column", value_name = "FIELD=HEADER", value_parser = column, requires = "file")]
    columns: Vec<ColumnFlag>,
}

struct Seat {
    section: String,
    row: String,
    name: String,
    /// The number that the name spells, also with leading zeros.
    number: Option<u32>,
    category: String,
}

fn column(text: &str) -> Result<ColumnFlag, &'static str> {
    ColumnFlag::among(FIELDS.iter().map(|(field, _)| *field), text)
        .ok_or("must be section=HEADER, row=HEADER, seat=HEADER or category=HEADER")
}

impl SeatColumns {
    /// Returns the sheet as a hall file.
    pub(crate) fn read(&self, bytes: Vec<u8>, console: Console) -> Result<Value, CliError> {
        let accepted = AcceptedFindings::default();
        let sheet =
            parse_sheet(bytes, "nothing was changed", &accepted, console, |text, notes| {
                let header = self.header(text)?;
                let ignored = listed(header.unread().map(|(_, cell)| excerpt(cell)));
                if !ignored.is_empty() {
                    notes.push(format!("these columns are ignored: {ignored}"));
                }
                Ok((read_seats(&header, notes)?, Vec::new()))
            })?;
        let sections = grouped(sheet.rows, |seat| &seat.section).into_iter().map(section_of);
        Ok(json!({"sections": Vec::from_iter(sections)}))
    }

    fn header<'a>(&self, text: &'a str) -> Result<SheetHeader<'a>, SheetError> {
        let position = |record: &CsvRecord<'_>, (field, usual): (&str, &[&str])| {
            let flag = self.columns.iter().find(|flag| flag.field == field);
            match flag {
                Some(flag) => record.position(&flag.header),
                None => usual.iter().find_map(|name| record.position(name)),
            }
        };
        let found = SheetHeader::find(text, |record| {
            FIELDS[..2].iter().all(|field| position(record, *field).is_some())
                && self.columns.iter().all(|flag| record.position(&flag.header).is_some())
        });
        let columns = "the columns `section` and `seat`, and any that --column names. For other \
                       names, add --column section=HEADER --column row=HEADER --column seat=HEADER";
        let mut header = found.ok_or_else(|| SheetHeader::missing(text, columns))?;
        header.check_shape(&header.record)?;
        let bound = FIELDS.iter().filter_map(|it| Some((position(&header.record, *it)?, it.0)));
        header.columns = bound.collect();
        Ok(header)
    }
}

/// Reads at least one seat, and none twice.
fn read_seats(header: &SheetHeader<'_>, notes: &mut Notes) -> Result<Vec<Seat>, Vec<SheetError>> {
    let mut first_rows = HashMap::new();
    let mut has_rows = HashMap::new();
    let seats = read_rows(header, notes, |row, errors| {
        let seat = Seat::of(row).map_err(|error| errors.push(error)).ok()?;
        // `01` and `1` are one seat.
        let name = seat.number.map_or_else(|| seat.name.clone(), |number| number.to_string());
        let id = [seat.section.clone(), seat.row.clone(), name];
        if *has_rows.entry(seat.section.clone()).or_insert(!seat.row.is_empty())
            == seat.row.is_empty()
        {
            let rule =
                "is empty in only some seats of the section, as with merged cells: fill it in";
            errors.push(row.error("row", rule));
        }
        let first = *first_rows.entry(id).or_insert(row.number());
        if first != row.number() {
            errors.push(row.error("seat", &format!("is already in row {first}")));
        }
        Some(seat)
    })?;
    if seats.is_empty() {
        return Err(
            SheetError::new(None, "the file has no seats below its header".to_owned()).into()
        );
    }
    Ok(seats)
}

impl Seat {
    fn of(row: &TableRow<'_>) -> Result<Seat, SheetError> {
        let text = |field| without_fraction(row.text(field).unwrap_or_default()).to_owned();
        if is_sum_label(row.cell("section").unwrap_or_default().trim()) {
            let rule = "looks like a row of sums: delete it. If it is a section, write ' before it";
            return Err(row.error("section", rule));
        }
        if let Some(field) = ["section", "seat"].into_iter().find(|it| text(it).is_empty()) {
            return Err(row.error(field, "is empty"));
        }
        if let Some(field) = ["section", "row"].into_iter().find(|it| text(it).contains('.')) {
            let other = text(field).replace('.', "-");
            let rule =
                format!("has a dot, which separates the parts of a seat's id: write {other}");
            return Err(row.error(field, &rule));
        }
        let name = text("seat");
        if is_range(&name) {
            let rule = "looks like a range: write one seat in each row. For such a name, use JSON";
            return Err(row.error("seat", rule));
        }
        let number = name.parse().ok().filter(|_| is_digits(&name));
        Ok(Seat {
            section: text("section"),
            row: text("row"),
            name,
            number,
            category: text("category"),
        })
    }

    /// Returns the distance to the next seat, if both have numbers.
    fn step_to(&self, next: &Seat) -> Option<i64> {
        Some(i64::from(next.number?) - i64::from(self.number?))
    }
}

/// Some programs write every number of a column with a fraction, as in `12.0`.
fn without_fraction(text: &str) -> &str {
    text.strip_suffix(".0").filter(|number| is_digits(number)).unwrap_or(text)
}

fn is_range(name: &str) -> bool {
    let ends = name.split_once(['-', '–']);
    ends.is_some_and(|(first, last)| is_digits(first.trim()) && is_digits(last.trim()))
}

/// Groups seats by a name, in the order in which the file first has each.
fn grouped(seats: Vec<Seat>, name: impl Fn(&Seat) -> &String) -> Vec<Vec<Seat>> {
    let mut positions = HashMap::new();
    let mut groups = Vec::<Vec<Seat>>::new();
    for seat in seats {
        let at = *positions.entry(name(&seat).clone()).or_insert(groups.len());
        if at == groups.len() {
            groups.push(Vec::new());
        }
        groups[at].push(seat);
    }
    groups
}

fn section_of(seats: Vec<Seat>) -> Value {
    let section = seats[0].section.clone();
    let mut rows = Vec::new();
    for (rank, mut seats) in grouped(seats, |seat| &seat.row).into_iter().enumerate() {
        // A sheet may be sorted as text, or not at all. Only its order shows the sides of a row.
        let is_side = |run: &&[Seat]| run.len() >= SIDE_SEATS_MIN && step_of(run).abs() == 2;
        if !runs(&seats).iter().any(is_side) {
            seats.sort_by_key(|seat| seat.number);
        }
        rows.extend(runs(&seats).into_iter().map(|run| row_of(run, rank)));
    }
    json!({"section": section, "rows": rows})
}

fn step_of(run: &[Seat]) -> i64 {
    run.get(1).and_then(|second| run[0].step_to(second)).unwrap_or(1)
}

/// Divides the seats of a row into runs of neighbours. Seats without numbers follow the file.
fn runs(mut seats: &[Seat]) -> Vec<&[Seat]> {
    let mut runs = Vec::new();
    while let [first, rest @ ..] = seats {
        let step = step_of(seats);
        let are_neighbours = |(left, right): &(&Seat, &Seat)| {
            let is_next = match left.step_to(right) {
                Some(own) => own == step && matches!(step.abs(), 1 | 2),
                None => left.number == right.number,
            };
            is_next && right.category == first.category
        };
        let length = 1 + seats.iter().zip(rest).take_while(are_neighbours).count();
        let is_gap = step.abs() == 2 && length < SIDE_SEATS_MIN;
        let (run, later) = seats.split_at(if is_gap { 1 } else { length });
        runs.push(run);
        seats = later;
    }
    runs
}

fn row_of(run: &[Seat], rank: usize) -> Value {
    let first = &run[0];
    let last = &run[run.len() - 1];
    let mut row = json!({"rank": rank});
    if run.iter().all(|seat| seat.number.is_some_and(|number| number.to_string() == seat.name)) {
        row["numbers"] = json!([first.number, last.number]);
        if step_of(run).abs() == 2 {
            row["step"] = 2.into();
        }
    } else {
        row["names"] = run.iter().map(|seat| seat.name.as_str()).collect();
    }
    for (member, text) in [("row", &first.row), ("category", &first.category)] {
        if !text.is_empty() {
            row[member] = text.as_str().into();
        }
    }
    row
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_seats_without_a_gap_between_them_are_neighbours() {
        for (names, expected) in [
            ("12 13 21", "12-13 21-21"),
            ("1 10 11 2 3", "1-3 10-11"),
            ("11 12 14 15", "11-12 14-15"),
            ("12 14", "12-12 14-14"),
            ("5 3 1 2 4 6", "5-1 2-6"),
            ("A B 09 10", "A,B 09,10"),
        ] {
            let seat = |name: &str| Seat {
                section: "s".to_owned(),
                row: "A".to_owned(),
                name: name.to_owned(),
                number: name.parse().ok(),
                category: String::new(),
            };
            let section = section_of(names.split(' ').map(seat).collect());
            let rows: Vec<holdfast_client::SectionRow> =
                serde_json::from_value(section["rows"].clone()).expect("rows");
            let parts = rows.into_iter().map(|row| match row.numbers {
                Some([first, last]) => format!("{first}-{last}"),
                None => row.names.unwrap_or_default().join(","),
            });
            assert_eq!(Vec::from_iter(parts).join(" "), expected, "{names}");
        }
    }
}
