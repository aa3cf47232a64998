//! A fixture for distinct items whose requests and answers are short texts.

#[cfg(test)]
mod model;
#[cfg(test)]
mod on_request;
#[cfg(test)]
mod rules;

use super::*;
use crate::shop::seats::on_request::OnRequest;
use crate::shop::seats::plan::{RowPlaces, RowPlan, SectionRecord};
use crate::shop::seats::reads::{MapRevision, UnitMap};
use crate::shop::seats::{Section, UnitChoice, UnitFilter, UnitIds};

/// An item of total 0, whose holds last 500 ms. No hold is swept unless a command needs its units.
struct Theatre {
    shard: Shard,
    now: u64,
    /// The holds by their keys.
    holds: BTreeMap<String, HoldId>,
}

fn unswept() -> Settings {
    Settings { sweep_max: 0, ..settings() }
}

fn row(name: &str, last: u32) -> RowPlan<'_> {
    let places = RowPlaces::Numbers { first: 1, last, step: 1 };
    RowPlan { name: Some(name), places, ..RowPlan::default() }
}

fn section(name: &str, rows: &[RowPlan<'_>]) -> SectionRecord {
    let mut record = SectionRecord { name: name.into(), resale: true, ..SectionRecord::default() };
    rows.iter().for_each(|row| row.append_to(&mut record.rows));
    record
}

fn ids(units: &str) -> (UnitIds, u64) {
    (UnitIds(units.replace(' ', "\n")), units.split(' ').count() as u64)
}

fn create() -> Command {
    let Command::Define(mut define) = define(0) else { unreachable!() };
    define.definition.limit_per_buyer = None;
    Command::Define(define)
}

impl Theatre {
    fn new(sections: &[SectionRecord]) -> Theatre {
        let mut theatre = Theatre { shard: Shard::new(unswept()), now: 1, holds: BTreeMap::new() };
        theatre.run(create());
        for section in sections {
            assert_eq!(theatre.put(section.clone(), None), "created");
        }
        theatre
    }

    /// One row, `S.A.1` and up.
    fn of_one_row(seats: u32) -> Theatre {
        Theatre::new(&[section("S", &[row("A", seats)])])
    }

    /// Applies a command, and checks its precheck and the invariants.
    fn apply(&mut self, command: Command) -> Answer {
        self.shard.one(self.now, Command::Advance);
        let precheck = self.shard.ledger.precheck(&command);
        let answer = self.shard.one(self.now, command);
        if let Precheck::Answer(expected) = precheck {
            assert_eq!(expected, answer);
        }
        assert_eq!(self.shard.ledger.figures().invariant_broken, 0);
        answer
    }

    fn run(&mut self, command: Command) -> String {
        describe(self.apply(command))
    }

    fn put(&mut self, record: SectionRecord, if_revision: Option<u64>) -> String {
        let if_revision = if_revision.map(|revision| vec![revision]);
        let set = SetSection { name: name(), record, if_revision, ..SetSection::default() };
        self.run(set.into())
    }

    fn records(&self) -> Vec<SectionRecord> {
        self.shard
            .ledger
            .hall_view(name().borrowed())
            .expect("an item")
            .records()
            .cloned()
            .collect()
    }

    /// Changes the first section.
    fn edit(&mut self, change: impl FnOnce(&mut SectionRecord)) -> String {
        let mut record = self.records().remove(0);
        let revision = record.revision;
        change(&mut record);
        self.put(record, Some(revision))
    }

    fn place(&mut self, key: &str, quantity: u64, choice: Option<UnitChoice>) -> String {
        let Command::Place(plain) = place(key, key, quantity) else { unreachable!() };
        let options = PlaceOptions { choice, ..Default::default() };
        let answer = self.apply(Command::Place(Place { options, ..plain }));
        if let Answer::Hold { hold, .. } = &answer {
            self.holds.insert(key.to_owned(), hold.id);
        }
        describe(answer)
    }

    fn take(&mut self, key: &str, units: &str) -> String {
        let (ids, count) = ids(units);
        self.place(key, count, Some(UnitChoice::Named(ids)))
    }

    fn best(&mut self, key: &str, quantity: u64, filter: UnitFilter) -> String {
        self.place(key, quantity, Some(UnitChoice::Best(Box::new(filter))))
    }

    /// Confirms the units, and reacquires them if the hold has expired.
    fn sell(&mut self, hold: &str, key: &str, units: &str) -> String {
        let (ids, count) = ids(units);
        let Command::Confirm(confirm) = confirm(self.holds[hold], key, Some(count), true) else {
            unreachable!()
        };
        self.run(Command::Confirm(Confirm { units: Some(ids), ..confirm }))
    }

    fn give_back(&mut self, hold: &str, key: &str, units: &str) -> String {
        let ((ids, count), hold) = (ids(units), self.holds[hold]);
        let returned = Return {
            hold,
            tenant: "t".into(),
            key: key.into(),
            quantity: Some(count),
            ..Return::default()
        };
        self.run(Command::Return(Return { units: Some(ids), ..returned }))
    }

    fn holder(&self, unit: &str) -> Option<String> {
        self.shard.ledger.hold_of_unit(name().borrowed(), unit).expect("a unit")?.buyer
    }

    fn free_on_request(&self) -> Option<u64> {
        self.shard.ledger.stock_here(name().borrowed())?.0.facts?.on_request
    }

    fn map(&self, since: Option<MapRevision>) -> UnitMap {
        self.shard.ledger.hall_view(name().borrowed()).expect("an item").map(since)
    }

    /// Draws the map: `.` free, `h` held, `S` sold, `x` blocked.
    fn picture(&self) -> String {
        let sections = self.records().into_iter().zip(self.map(None).sections);
        let codes = sections.flat_map(|(record, (_, bytes))| {
            let units = Section::new(record).expect("a stored section").unit_count();
            (0..units).map(move |at| (bytes[at / 4] >> (6 - 2 * (at % 4))) & 3)
        });
        codes.map(|code| ['.', 'h', 'S', 'x'][usize::from(code)]).collect()
    }

    fn restart(&mut self) {
        let ledger = loaded(&whole(&mut self.shard.ledger), unswept()).expect("its own pages");
        assert_eq!(ledger.digest(), self.shard.ledger.digest());
        assert_eq!(ledger.context.forget, self.shard.ledger.context.forget);
        self.shard.ledger = ledger;
    }
}

fn describe(answer: Answer) -> String {
    match answer {
        Answer::Section(reply) => match *reply {
            SectionReply::Stored { created: true, .. } => "created".into(),
            SectionReply::Stored { .. } => "stored".into(),
            SectionReply::NeedsRevision => "needs a revision".into(),
        },
        Answer::Hold { hold, replayed } => {
            let units = hold.facts.and_then(|facts| facts.units).unwrap_or_default().join(" ");
            format!("{} {units}{}", hold.state.word(), if replayed { " again" } else { "" })
        }
        Answer::Refused(refusal) => match refusal {
            Refusal::UnitsTaken { units, .. } => format!("taken {}", units.join(" ")),
            Refusal::Invalid { field, .. } | Refusal::Infeasible { field, .. } => {
                format!("invalid {field}")
            }
            Refusal::KeyReused { field } => format!("reused {field}"),
            other => format!("{other:?}").split(' ').take(1).collect(),
        },
        _ => "done".into(),
    }
}
