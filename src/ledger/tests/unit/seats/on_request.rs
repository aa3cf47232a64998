//! The rules of sections and rows on request.

use super::*;
use crate::format::positional::tests::assert_both_forms_keep;

fn marked(record: SectionRecord, section: bool, rows: &[u8]) -> SectionRecord {
    SectionRecord { on_request: OnRequest { section, rows: rows.to_vec() }, ..record }
}

/// Every row on request ranks before the open rows of its section.
fn house() -> Theatre {
    let of = |name, category| RowPlan { category: Some(category), ..row(name, 2) };
    Theatre::new(&[
        marked(section("vip", &[of("W", "wheel"), of("A", "gold")]), true, &[0]),
        marked(
            section("pit", &[of("W", "wheel"), of("H", "gold"), of("A", "tin")]),
            false,
            &[0, 1],
        ),
        marked(section("box", &[of("B", "tin")]), false, &[0]),
        section("top", &[of("H", "gold")]),
    ])
}

/// Reads `section/row/category`, in which each part may be empty.
fn filter(text: &str) -> UnitFilter {
    let mut parts = text.split('/').map(|it| (!it.is_empty()).then(|| it.to_owned()));
    let [section, row, category] = [(); 3].map(|()| parts.next().flatten());
    UnitFilter { section, row, category, adjacent: false }
}

#[test]
fn request_gets_a_row_on_request_only_by_naming_it() {
    for (wish, rows, end) in [
        ("", "top.H pit.A", "OnRequest"),
        ("pit", "pit.A", "OnRequest"),
        ("vip", "vip.A", "OnRequest"),
        ("box", "box.B", "InsufficientStock"),
        ("vip/W", "vip.W", "InsufficientStock"),
        ("pit/H", "pit.H", "InsufficientStock"),
        ("/W", "vip.W pit.W", "InsufficientStock"),
        ("/H", "top.H", "OnRequest"),
        ("/A", "pit.A", "OnRequest"),
        ("//wheel", "vip.W pit.W", "InsufficientStock"),
        ("pit//wheel", "pit.W", "InsufficientStock"),
        ("//gold", "top.H", "OnRequest"),
        ("vip//gold", "vip.A", "InsufficientStock"),
        ("pit//gold", "", "OnRequest"),
        ("top//wheel", "", "invalid category"),
    ] {
        let mut hall = house();
        for row in rows.split_whitespace() {
            assert_eq!(hall.best(row, 2, filter(wish)), format!("held {row}.1 {row}.2"), "{wish}");
            hall.restart();
        }
        assert_eq!(hall.best("more", 1, filter(wish)), end, "{wish}");
    }
}

#[test]
fn refusal_does_not_count_units_on_request_as_available() {
    let mut hall = Theatre::new(&[marked(section("S", &[row("A", 1), row("W", 2)]), false, &[1])]);
    for quantity in [2, 3, 4] {
        let refused = hall.apply(place("ann", "k", quantity));
        assert_eq!(refused, Answer::Refused(Refusal::OnRequest { available: 1 }));
    }
    assert_eq!(hall.take("ann", "S.W.1 S.A.1"), "held S.A.1 S.W.1");
    assert_eq!(hall.free_on_request(), Some(1));
    hall.take("bob", "S.W.2");
    assert_eq!(hall.place("cy", 1, None), "SoldOut");
    hall.now += 500;
    assert_eq!(hall.place("cy", 2, None), "OnRequest");
}

#[test]
fn plan_that_is_silent_about_on_request_keeps_it() {
    let plain = section("S", &[row("A", 2), row("W", 2)]);
    let mut hall = Theatre::new(&[marked(plain.clone(), false, &[1])]);
    assert_eq!(hall.put(plain, None), "stored");
    let second = RowPlan { places: RowPlaces::Names("2"), ..row("A", 1) };
    let with_aisle = section("S", &[row("A", 1), second, row("W", 2)]);
    assert_eq!(hall.edit(|record| *record = with_aisle.clone()), "stored");
    assert_eq!(hall.records()[0].on_request.rows, [2]);
    assert_eq!(hall.place("ann", 3, None), "OnRequest");

    let if_revision = Some(vec![hall.records()[0].revision]);
    let clear = SetSection { name: name(), record: with_aisle, if_revision, ..Default::default() };
    assert_eq!(hall.run(SetSection { clears_on_request: true, ..clear }.into()), "stored");
    assert_eq!(hall.free_on_request(), None);
    assert!(hall.place("ann", 3, None).starts_with("held"));
}

#[test]
fn only_marks_and_their_removal_need_version_6_and_every_form_survives_the_wire() {
    let mut hall = Theatre::new(&[]);
    let plain = section("S", &[row("A", 2)]);
    for (record, clears_on_request, version) in [
        (plain.clone(), false, 5),
        (marked(plain.clone(), true, &[0]), false, 6),
        (plain.clone(), false, 5),
        (plain.clone(), true, 6),
    ] {
        let if_revision = hall.records().first().map(|it| vec![it.revision]);
        let command = Command::from(SetSection {
            name: name(),
            record,
            keeps_blocked: false,
            if_revision,
            clears_on_request,
        });
        assert_eq!(command.since(), SchemaVersion(version));
        assert_both_forms_keep((&command, &hall.apply(command.clone())));
        hall.restart();
    }
    for rows in [&[1][..], &[0, 0]] {
        assert_eq!(hall.put(marked(plain.clone(), false, rows), None), "invalid on_request");
    }
}

#[test]
fn largest_section_fits_its_page_with_every_row_on_request() {
    let names = Vec::from_iter((0..256).map(|number| format!("{number:032}")));
    let rows = names.iter().map(|name| RowPlan { label: Some("door"), ..row(name, 16) });
    let mut record = section(&"s".repeat(32), &Vec::from_iter(rows));
    record.blocked = vec![u64::MAX; 64];
    let mut hall = Theatre::new(&[marked(record, true, &Vec::from_iter(0..=255))]);
    let largest = whole(&mut hall.shard.ledger).values().map(Vec::len).max();
    assert!(
        largest.is_some_and(|bytes| (12 << 10..=PAGE_BYTES_MAX).contains(&bytes)),
        "{largest:?}"
    );
    hall.restart();
}
