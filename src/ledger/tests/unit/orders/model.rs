//! Random orders, edits, late confirms, changes, exchanges and moves, among waits and due holds.
//!
//! The model predicts each decision from the holds that a caller could read before it.

use super::*;

const SEEDS: u64 = 16;
const ITEMS: [&str; 4] = ["a", "b", "c", "pass"];
const BUYERS: [&str; 3] = ["ann", "bob", "cy"];
const TOTAL: u64 = 5;
const LIMIT: u64 = 3;

/// The units of an item that a request takes, or gives back if negative, and their buyer.
type UnitChange = (String, i64, Option<String>);

fn change(hold: &HoldView, units: i64) -> UnitChange {
    (hold.name.item.clone(), units, hold.buyer.clone())
}

fn holds(shop: &OrderShop, name: ItemName) -> Vec<HoldView> {
    let query = Query::Holds { name, buyer: None, state: None, after: None, limit: 9_999 };
    let Found::Holds { holds, .. } = shop.ledger.run_query(&query) else { panic!("no item") };
    holds
}

/// Returns whether stock and limits allow these changes together.
fn allows(shop: &OrderShop, buyer: &str, changes: &[UnitChange]) -> bool {
    ITEMS.into_iter().all(|item| {
        let changes = || changes.iter().filter(|it| it.0 == item);
        let is_own = |owner: &Option<String>| owner.as_deref() == Some(buyer);
        let units =
            |it: &HoldView| if matches!(it.state, Held | Waiting) { it.quantity } else { it.sold };
        let has: u64 =
            holds(shop, named(item)).iter().filter(|it| is_own(&it.buyer)).map(units).sum();
        let more: i64 = changes().filter(|it| is_own(&it.2)).map(|it| it.1).sum();
        changes().map(|it| it.1).sum::<i64>() <= shop.free(item) as i64
            && (item == "pass" || has as i64 + more <= LIMIT as i64)
    })
}

/// Returns the kind of a request about an earlier order, its command, and whether it is allowed.
fn request(
    shop: &OrderShop,
    old: Option<&HoldView>,
    random: &mut Random,
) -> (&'static str, Command, bool) {
    let lines =
        (0..=random.below(2)).map(|_| format!("{}*{}", random.pick(&ITEMS), 1 + random.below(2)));
    let text = Vec::from_iter(lines).join(" ");
    let unsold = old.filter(|it| matches!(it.state, Held | Expired));
    let changed = old.filter(|it| it.state == Sold && random.chance(60));
    let buyer =
        unsold.or(changed).and_then(|it| it.buyer.as_deref()).unwrap_or(*random.pick(&BUYERS));
    let order = shop.order(buyer, &text);
    let wanted =
        order.lines.iter().map(|it| (it.name.item.clone(), it.quantity as i64, it.buyer.clone()));
    let mut changes = Vec::from_iter(wanted);
    let lines = old.map(|old| shop.lines(old)).unwrap_or_default();
    let in_state = |state| lines.iter().filter(move |it| it.state == state);
    let (kind, command) = if let Some(old) = unsold.filter(|_| random.chance(50)) {
        changes.extend(in_state(Held).map(|it| change(it, -(it.quantity as i64))));
        ("edit", shop.edit(old, &text))
    } else if let Some(old) = unsold {
        changes = in_state(Expired).map(|it| change(it, it.quantity as i64)).collect();
        (if old.state == Held { "confirm" } else { "late" }, pay(old))
    } else if let Some(sale) =
        in_state(Sold).filter(|it| !it.is_part()).max_by_key(|it| it.bundle_parts().len())
    {
        let parts = sale.bundle_parts().into_iter().map(|it| &lines[usize::from(it.line)]);
        changes
            .extend(parts.filter(|it| it.unshipped() > 0).chain([sale]).map(|it| change(it, -1)));
        match changed {
            Some(old) => ("change", shop.change(old, &sale.id.to_string(), &text).into()),
            None => ("exchange", shop.exchange(sale.id, RESTOCK, buyer, &text)),
        }
    } else {
        ("order", order.whole())
    };
    (kind, command, allows(shop, buyer, &changes))
}

/// Returns a command that changes the stock around the orders.
fn background(shop: &OrderShop, old: Option<&HoldView>, random: &mut Random) -> Command {
    let [from, to] = [(); 2].map(|()| *random.pick(&ITEMS[..3]));
    match (random.below(8), old) {
        (0, Some(old)) => take_back(old.id, None, PARCEL),
        (1..=3, Some(old)) => shop
            .lines(old)
            .pop()
            .filter(HoldView::is_part)
            .map_or(Command::Advance, |it| ship(it.id, 1)),
        (4, _) => Command::AdjustMany(shop.adjustment(&[(from, -1), (to, 1)])),
        _ => {
            shop.single(&shop.key(), &format!("{from}*{}", 1 + random.below(3)), random.chance(50))
        }
    }
}

fn check_laws(shop: &OrderShop, orders: &[HoldView]) {
    let listed = listed_ids(&shop.ledger);
    for order in orders {
        let has_units = shop.lines(order).iter().any(|line| line.unshipped() > 0);
        assert_eq!(listed.contains(&order.id), has_units, "{order:?}");
        let allowed: &[HoldState] = match order.state {
            Held | Waiting => &[Held],
            Sold | Returned => &[Sold, Returned],
            Expired => &[Held, Expired],
            Released => &[Released, Expired],
        };
        assert!(shop.lines(order).iter().all(|line| allowed.contains(&line.state)), "{order:?}");
        assert!(order.replaced_by().is_none() || order.state == Released, "{order:?}");
    }
    let Figures { units_available, units_held, units_sold, .. } = shop.ledger.figures();
    assert_eq!(units_available + units_held + units_sold, 4 * TOTAL + 4);
}

#[test]
fn order_is_granted_exactly_if_its_credits_and_the_free_units_cover_it() {
    let mut seen = std::collections::BTreeSet::new();
    for seed in 1..=SEEDS {
        let mut random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let mut shop =
            OrderShop::new(TOTAL, &Definition { limit_per_buyer: Some(LIMIT), ..listed() });
        shop.define("pass", Some(TOTAL), bundle_of(&[("a", 1), ("b", 1)]));
        let orders = |shop: &OrderShop| holds(shop, OrderBook::of("t").owned());
        for step in 0..50 {
            let pick = |shop: &OrderShop, random: &mut Random| {
                let mut open = orders(shop);
                open.retain(|it| !matches!(it.state, Released | Returned));
                open.get(random.below(open.len() as u64 + 2) as usize).cloned()
            };
            shop.sweeps = 99;
            shop.send(background(&shop, pick(&shop, &mut random).as_ref(), &mut random));
            shop.wait(random.below(300), *random.pick(&[0, 0, 99]));
            shop.ledger.context.settings.sweep_max = 0;
            shop.sweeps = *random.pick(&[1, 99, 99]);
            let is_exact = shop.sweeps == 99 && !shop.ledger.has_list_backlog();
            let (kind, command, is_allowed) =
                request(&shop, pick(&shop, &mut random).as_ref(), &mut random);
            let (before, answer) = (orders(&shop), shop.send(command));
            let is_granted = matches!(answer, Answer::Hold { .. });
            let context = format!("seed {seed}, step {step}, {kind}: {answer:?}");
            assert!(is_granted == is_allowed || (is_allowed && !is_exact), "{context}");
            assert!(is_granted || before == orders(&shop), "{context}");
            check_laws(&shop, &orders(&shop));
            seen.insert((kind, is_granted));
        }
    }
    assert_eq!(seen.len(), 11, "every kind but a timely confirm is also refused: {seen:?}");
}
