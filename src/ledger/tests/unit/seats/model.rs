//! Random sales in random halls, compared with a list of seats that is searched by brute force.

use super::*;

#[derive(Debug)]
struct ModelSeat {
    id: String,
    /// The row's rank and the section.
    tier: (u16, usize),
    /// The position of the row's first seat.
    row: usize,
    /// Twice the signed distance from the focus.
    offset: i64,
    is_gold: bool,
    is_blocked: bool,
    /// 0 for any request, 1 if only its section is on request, 2 if its row is.
    mark: u8,
    /// The hold's key and its deadline, which a sale does not have.
    owner: Option<(String, Option<u64>)>,
}

impl ModelSeat {
    fn is_free(&self) -> bool {
        self.owner.is_none() && !self.is_blocked
    }
}

fn random_hall(random: &mut Random) -> (Theatre, Vec<ModelSeat>) {
    let (mut sections, mut seats) = (Vec::new(), Vec::new());
    let rows_max = [2, 4, 24][random.below(3) as usize];
    let has_marks = random.below(2) == 0;
    for number in 0..3 {
        let mut record = section(&number.to_string(), &[]);
        record.on_request.section = has_marks && random.below(4) == 0;
        for at in 1..=1 + random.below(rows_max) as u16 {
            let length = if random.below(24) == 0 { 62 } else { 1 } + random.below(9);
            let focus = (random.below(3) == 0).then(|| random.below(length) as u16);
            let rank = (random.below(2) == 0).then(|| random.below(3) as u16);
            let category = (random.below(3) == 0).then_some("gold");
            let is_marked = has_marks && random.below(4) < if category.is_some() { 3 } else { 1 };
            record.on_request.rows.extend(is_marked.then_some(at as u8 - 1));
            let mark = if is_marked { 2 } else { record.on_request.section.into() };
            RowPlan { focus, rank, category, ..row(&at.to_string(), length as u32) }
                .append_to(&mut record.rows);
            let (row, length) = (seats.len(), length as i64);
            seats.extend((0..length).map(|place| ModelSeat {
                id: format!("{number}.{at}.{}", place + 1),
                tier: (rank.unwrap_or(at), number),
                row,
                offset: 2 * place - focus.map_or(length - 1, |focus| 2 * i64::from(focus)),
                is_gold: category.is_some(),
                is_blocked: false,
                mark,
                owner: None,
            }));
        }
        sections.push(record);
    }
    (Theatre::new(&sections), seats)
}

/// The rule for the best units, as `docs/reference/sections.md` states it.
fn best(seats: &[ModelSeat], size: usize, filter: &UnitFilter) -> Option<Vec<usize>> {
    let has = |seat: &ModelSeat, part, name: &Option<String>| {
        name.is_none() || seat.id.split('.').nth(part) == name.as_deref()
    };
    let in_section = |seat: &ModelSeat| has(seat, 0, &filter.section);
    let in_row = |seat: &ModelSeat| in_section(seat) && has(seat, 1, &filter.row);
    let least_mark = |name: &Option<String>, is_named: &dyn Fn(&ModelSeat) -> bool| {
        let named = seats.iter().filter(|seat| name.is_some() && is_named(seat));
        named.map(|seat| seat.mark).min().unwrap_or(0)
    };
    let opened = least_mark(&filter.section, &in_section)
        .max(least_mark(&filter.row, &in_row))
        .max(2 * least_mark(&filter.category, &|seat| seat.is_gold));
    let is_wanted = |seat: &ModelSeat| {
        in_row(seat) && (seat.is_gold || filter.category.is_none()) && seat.mark <= opened
    };
    let mut free: Vec<usize> =
        (0..seats.len()).filter(|at| seats[*at].is_free() && is_wanted(&seats[*at])).collect();
    let groups = free.iter().filter_map(|&at| {
        let beside = |seat: &&ModelSeat| seat.is_free() && seat.row == seats[at].row;
        let right = seats[at..].iter().take_while(beside).count().checked_sub(size)?;
        let left = seats[..at].iter().rev().take_while(beside).count();
        let distance = (seats[at].offset + seats[at + size - 1].offset).abs();
        Some((left == 1 || right == 1, seats[at].tier, distance, at))
    });
    if let Some((.., at)) = groups.min() {
        return Some((at..at + size).collect());
    }
    free.sort_by_key(|at| (seats[*at].tier, seats[*at].offset.abs()));
    free.truncate(size);
    free.sort_unstable();
    (free.len() == size && !filter.adjacent).then_some(free)
}

fn named(seats: &[ModelSeat], chosen: &[usize]) -> String {
    chosen.iter().map(|at| seats[*at].id.as_str()).collect::<Vec<_>>().join(" ")
}

fn place_some(hall: &mut Theatre, seats: &mut [ModelSeat], key: &str, random: &mut Random) {
    let (answer, expected) = if random.below(3) == 0 {
        let first = random.below(seats.len() as u64) as usize;
        let chosen: Vec<usize> = (first..seats.len()).step_by(2).take(2).collect();
        let are_free = chosen.iter().all(|at| seats[*at].is_free());
        (hall.take(key, &named(seats, &chosen)), are_free.then_some(chosen))
    } else {
        let size = if random.below(12) == 0 { 61 } else { 1 } + random.below(4);
        let [category, section, row] =
            ["gold", "1", "2"].map(|name| (random.below(5) == 0).then(|| name.to_owned()));
        let filter = UnitFilter { category, section, row, adjacent: random.below(2) == 0 };
        (hall.best(key, size, filter.clone()), best(seats, size as usize, &filter))
    };
    let units = expected.as_ref().map(|chosen| named(seats, chosen));
    assert_eq!(answer.strip_prefix("held "), units.as_deref(), "{key}: {answer}");
    for at in expected.unwrap_or_default() {
        seats[at].owner = Some((key.to_owned(), Some(hall.now + 500)));
    }
}

/// Blocks or unblocks a seat, returns it, sells it alone, or releases its hold.
fn change_one(hall: &mut Theatre, seats: &mut [ModelSeat], key: &str, random: &mut Random) {
    let at = random.below(seats.len() as u64) as usize;
    if seats[at].tier.1 == 0 && random.below(2) == 0 {
        seats[at].is_blocked ^= true;
        hall.edit(|record| record.blocked[at / 64] ^= 1 << (at % 64));
    } else if let Some((hold, deadline)) = seats[at].owner.clone() {
        seats.iter_mut().for_each(|seat| drop(seat.owner.take_if(|owner| owner.0 == hold)));
        if deadline.is_none() {
            hall.give_back(&hold, key, &seats[at].id);
        } else if random.below(2) == 0 {
            hall.run(release(hall.holds[&hold], key));
        } else {
            hall.sell(&hold, key, &seats[at].id);
            seats[at].owner = Some((hold, None));
        }
    }
}

#[test]
fn unit_is_never_in_two_holds() {
    for seed in 1..=36_u64 {
        let random = &mut Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let (mut hall, mut seats) = random_hall(random);
        for step in 1..=120 {
            hall.now += random.below(16);
            for seat in &mut seats {
                seat.owner.take_if(|owner| owner.1.is_some_and(|deadline| deadline <= hall.now));
            }
            let act = if random.below(3) == 0 { change_one } else { place_some };
            act(&mut hall, &mut seats, &format!("seed {seed}, step {step}"), random);
            let marks = seats.iter().map(|seat| seat.mark);
            let drawn = hall.picture();
            let free = drawn.chars().zip(marks).filter(|(state, mark)| *state == '.' && *mark > 0);
            assert_eq!(hall.free_on_request().unwrap_or(0), free.count() as u64, "seed {seed}");
            if step % 40 == 0 {
                hall.run(Command::Advance);
                let before = (hall.picture(), hall.shard.stock());
                hall.restart();
                assert_eq!((hall.picture(), hall.shard.stock()), before, "seed {seed}");
            }
        }
        for ModelSeat { id, owner, .. } in seats {
            assert_eq!(hall.holder(&id), owner.map(|owner| owner.0), "seed {seed}: {id}");
        }
    }
}
