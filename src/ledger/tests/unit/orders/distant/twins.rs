//! Two shops, one of them with spread items, take one random history after a sale.

use super::*;

const CALLS: usize = 10;

/// One of the two shops, with its order and its calls so far.
struct TwinShop {
    shop: DistantShop,
    order: HoldView,
    past: Vec<Command>,
}

fn figures(hold: &HoldView) -> String {
    let HoldView { name, state, sold, .. } = hold;
    let (shipped, back, kept) = (hold.shipped(), hold.came_back(), stayed_sold(hold));
    format!("{} {state:?} {sold}/{shipped}/{back} {kept:?}", name.item)
}

/// Returns an answer without its ids.
fn outline(answer: &Answer) -> String {
    match answer {
        Answer::Hold { hold, replayed } => {
            let leaves_lines = hold.facts.as_ref().is_some_and(|it| it.leaves_lines);
            format!("{} {replayed} {leaves_lines}", figures(hold))
        }
        Answer::Refused(Refusal::Invalid { field, rule }) => {
            format!("{field} {:?}", rule.split(':').next())
        }
        Answer::Refused(Refusal::HoldShipped { hold }) => {
            format!("shipped {} {}/{}", hold.name.item, hold.sold, hold.shipped())
        }
        // The router says this for an erased copy.
        Answer::Refused(Refusal::NotOwner) => outline(&Answer::Refused(Refusal::HoldNotFound)),
        other => format!("{other:?}").chars().take_while(|it| *it != '{').collect(),
    }
}

fn any_lines(random: &mut Random, count: u64) -> String {
    let line = |_| format!("{}*{}", random.pick(&CATALOG).0, 1 + random.below(3));
    Vec::from_iter((0..count).map(line)).join(" ")
}

impl TwinShop {
    /// Returns a call and its description.
    fn any_call(&self, random: &mut Random) -> Option<(Command, String)> {
        let (shop, order) = (&self.shop, self.shop.read(&self.order));
        let lines = shop.lines(&order);
        let at = random.below(lines.len().max(1) as u64) as usize;
        let (how, sign) =
            *random.pick(&[(RESTOCK, ""), (WRITE_OFF, "!"), (PARCEL, "<"), (DAMAGED_PARCEL, "<!")]);
        let (line, units) = (lines.get(at), 1 + random.below(3) / 2);
        Some(match random.below(16) {
            0 => (ship_order(&order, None), "ship".into()),
            1 | 2 => {
                let units = HoldView::unit_count(&lines) + random.below(4) / 3;
                (packed(&order, units), format!("ship {units} units"))
            }
            3..6 => (ship(line?.id, units), format!("ship #{at}*{units}")),
            6 => (shop.give_back(order.id, None, how), format!("return {sign}")),
            7..10 => {
                // See `bundle_that_never_ships_trusts_the_caller_that_a_distant_part_has_shipped`.
                let line = line.filter(|it| it.name.item != "pass" || !how.after_shipment)?;
                (shop.give_back(line.id, Some(units), how), format!("return {sign}#{at}*{units}"))
            }
            10 => {
                let at = random.below(self.past.len().max(1) as u64) as usize;
                (self.past.get(at)?.clone(), format!("repeat {at}"))
            }
            roll => {
                let name = if roll < 13 { line?.name.item.clone() } else { line?.id.to_string() };
                let other = if random.chance(25) { &random.pick(&lines).name.item } else { "" };
                // A distant part that lacks units prefers write-offs, so a change has one kind.
                let other =
                    if how.write_off && !other.is_empty() { &format!("!{other}") } else { other };
                let added = any_lines(random, roll % 2);
                let change = shop.change(&order, &format!("{sign}{name}*{units} {other}"), &added);
                (change, format!("change {sign}#{at}*{units} {other} for {added}"))
            }
        })
    }

    /// Takes a step, and describes it with its answer.
    fn step(&mut self, random: &mut Random, longest_days: u64) -> String {
        if random.chance(20) {
            self.shop = self.shop.restarted();
        }
        if random.chance(3) {
            let item = random.pick(&CATALOG).0;
            self.shop.delete(item);
            format!("delete {item}")
        } else if random.chance(8) {
            let days = *random.pick(&[2, longest_days]);
            self.shop.wait_days(days);
            format!("wait {days}")
        } else if let Some((command, text)) = self.any_call(random) {
            self.past.push(command.clone());
            format!("{text} -> {}", outline(&self.shop.call(command)))
        } else {
            String::new()
        }
    }

    fn state(&mut self) -> String {
        let (listed, order) = (self.shop.list_to_ship().len(), self.shop.read(&self.order));
        // A filed order with erased lines is listed while it is recalled, which a call by the id of
        // a distant line does not do.
        let listed =
            if order.erased_lines().is_some() && self.shop.now > 90 * DAY { 0 } else { listed };
        let line = |it: &HoldView| format!("{} {:?}", figures(it), order.billable(it));
        let lines = Vec::from_iter(self.shop.lines(&order).iter().map(line));
        let sums = CATALOG.map(|(item, ships, _)| {
            let mut sums = self.shop.sums(item);
            // A distant line that never ships is filed without its order, and counts as shipped.
            if !ships && self.shop.now > 90 * DAY {
                sums[3] = 0;
            }
            sums
        });
        let mut erased = order.erased_lines().cloned();
        erased.iter_mut().for_each(|it| it.goods.sort());
        format!("{} listed={listed} {lines:?} {sums:?} {erased:?}", figures(&order))
    }
}

/// Returns the history up to the first difference, if it has one.
fn difference(seed: u64) -> Option<Vec<String>> {
    let mut random = Random(seed.wrapping_mul(0x2545_f491_4f6c_dd1d));
    let mut spread = CATALOG.map(|it| (it.0, *random.pick(&[0, 1, 1, 2, 2]))).to_vec();
    spread.retain(|_| random.chance(70));
    let (lines, has_history) = (any_lines(&mut random, 1 + seed % 3), random.chance(80));
    let mut twins = [&[][..], &spread[..]].map(|spread| {
        let mut shop = DistantShop::new(spread);
        if !has_history {
            shop.keep_history(0);
        }
        (TwinShop { order: shop.sell(&lines).0, shop, past: Vec::new() }, Random(random.0))
    });
    let mut story = vec![format!("seed {seed}: {lines}, spread {spread:?}, history {has_history}")];
    for _ in 0..CALLS {
        let days = if has_history { 100 } else { 8 };
        let [plain, spread] =
            twins.each_mut().map(|(it, random)| [it.step(random, days), it.state()]);
        if plain != spread {
            story.extend(plain.into_iter().chain(spread));
            return Some(story);
        }
        story.push(plain[0].clone());
    }
    None
}

#[test]
fn order_with_spread_lines_answers_like_one_without() {
    let seeds = 1..=kit::share_of(240);
    let mut stories = Vec::from_iter(seeds.inspect(|it| print!("{it} ")).filter_map(difference));
    stories.sort_by_key(Vec::len);
    stories.iter().for_each(|story| println!("\n\n{}", story.join("\n")));
    assert_eq!(stories.len(), 0);
}
