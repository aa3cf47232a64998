//! Lines of the golden scripts about orders. They need `schema 7` or later, and one shard.
//!
//! A tenant without an item means its orders, also in `void`, `receipt` and `pause`. The lines of
//! an order `O` are called `O.1`, `O.2` and so on. The verbs of a hold work on both. An order
//! shows `qty=1`, and `left` counts its extensions. A line shows its latest possible deadline.
//!
//! ```text
//! book shop                                   opens the tenant's orders
//! order shop lines=x*2,y|z key=k as=O         takes z if y is short; the options of `place` apply
//! order shop lines=x*2@eu,x@us key=k          lines with their regions
//! change O key=k back=x*1 lines=y final       takes units back from a paid order, and adds lines
//! change O … write_off after_shipment         of the units that come back
//! refund shop key=k buyer=ann                 records a refund
//! lines O                                     a query
//! bill O                                      a query: the billable and the undeliverable units
//! to_ship shop                                a query: each order's units to ship, and short ones
//! define shop/kit total=5 includes=x*2,y      a bundle; `no_shipping` is `ships: false`
//! ```

use holdfast_ledger::shop::cart::{BundlePart, CartOrder, WholeLine};
use holdfast_ledger::shop::order::ShelfCover;

use super::*;

impl Line<'_> {
    /// Reads a list of goods as lines of `order`.
    fn goods(&self, name: &str, order: &Place) -> Vec<Place> {
        let texts = self.value(name).into_iter().flat_map(|list| list.split(','));
        let line = |text: &str| {
            let (goods, region) =
                text.split_once('@').map_or((text, None), |it| (it.0, Some(it.1)));
            let buyer = order.buyer.clone();
            let region = region.map(String::from);
            Place { buyer, region, ..kit::line(&order.name.tenant, goods) }
        };
        texts.map(line).collect()
    }

    pub(super) fn parts(&self) -> Option<Vec<BundlePart>> {
        let part = |it: Place| BundlePart { item: it.name.item, quantity: it.quantity };
        let parts = self.goods("includes", &Place::default()).into_iter().map(part);
        self.values.contains_key("includes").then(|| parts.collect())
    }
}

impl World {
    pub(super) fn on_orders(&self, line: &Line, key: String) -> Result<Command, String> {
        Ok(match line.verb {
            "book" => Command::SetOrderBook(SetOrderBook::open(line.place(0)?)),
            "refund" => Command::RecordRefund(RecordRefund { scope: World::scope(line)? }),
            "change" => Command::ChangeOrder(Box::new(self.change(line, key)?)),
            _ => {
                let (cart, ledger) = (self.placement(line, key)?, &self.shards[self.on].ledger);
                let mut order = CartOrder { lines: line.goods("lines", &cart), cart };
                order.expand(|_, it| {
                    ledger.includes_of(it.name.borrowed()).unwrap_or_default().to_vec()
                });
                order.whole()
            }
        })
    }

    fn change(&self, line: &Line, key: String) -> Result<ChangeOrder, String> {
        let returned = |it: Place| ChangedUnits {
            line: LineSelector::Item(it.name.item),
            quantity: it.quantity,
            units: None,
            write_off: line.flag("write_off"),
            after_shipment: line.flag("after_shipment"),
        };
        Ok(ChangeOrder {
            order: self.hold(line)?,
            tenant: World::tenant(line),
            key,
            returns: line.goods("back", &Place::default()).into_iter().map(returned).collect(),
            lines: line.goods("lines", &Place::default()).iter().map(WholeLine::of).collect(),
            is_final: line.flag("final"),
            may_record: false,
            carried: None,
            referrals: Vec::new(),
            exhausted: None,
        })
    }

    /// Names the lines of an order after it.
    pub(super) fn name_lines(&mut self, order: &HoldView) {
        let name = self.naming()(&order.id);
        for (number, line) in (1..).zip(self.lines_of(order)) {
            self.name_hold(format!("{name}.{number}"), line.id);
        }
    }

    /// Answers the query `lines`.
    pub(super) fn show_lines(&self, line: &Line) -> Result<Vec<String>, String> {
        let order = self.order(line)?;
        let show =
            |it: &HoldView| format!("{}: {}", it.name.item, notation::view(it, &self.naming()));
        Ok(self.lines_of(&order).iter().map(show).collect())
    }

    /// Answers the query `bill`.
    pub(super) fn show_bill(&self, line: &Line) -> Result<Vec<String>, String> {
        let (order, mut words) = (self.order(line)?, Vec::new());
        for line in self.lines_of(&order) {
            let units = order.billable(&line).map_or("unknown".to_owned(), |it| it.to_string());
            words.push(format!("{}={units}", line.name.item));
        }
        let erased = order.erased_lines().into_iter().flat_map(|it| &it.goods);
        words.extend(erased.map(|(item, units)| format!("undeliverable:{item}={units}")));
        Ok(vec![words.join(" ")])
    }

    /// Answers the query `to_ship`.
    pub(super) fn show_orders_to_ship(&self, line: &Line) -> Result<Vec<String>, String> {
        let (ledger, mut cover) = (&self.shards[self.on].ledger, ShelfCover::default());
        let show = |order: &HoldView| {
            let lines = self.lines_of(order);
            let (waits, short) = order.shortfall(&lines, |it| cover.short(ledger, it));
            let mut text = self.naming()(&order.id) + if waits { " waits" } else { "" };
            for (line, short) in lines.iter().zip(short) {
                let short = if short > 0 { format!("(short {short})") } else { String::new() };
                text += &format!(" {}={}{short}", line.name.item, line.units_to_ship());
            }
            text
        };
        Ok(ledger.unshipped_orders(line.place(0)?, None, 100).orders.iter().map(show).collect())
    }

    fn order(&self, line: &Line) -> Result<HoldView, String> {
        let query = Query::Hold { id: self.hold(line)?, tenant: World::tenant(line) };
        let found = self.shards[self.on].ledger.run_query(&query);
        let Found::Hold(order) = found else { return Err(format!("no order: {found:?}")) };
        Ok(*order)
    }

    fn lines_of(&self, order: &HoldView) -> Vec<HoldView> {
        let ledger = &self.shards[self.on].ledger;
        order.lines().iter().filter_map(|it| ledger.line_view(it)).map(|it| *it).collect()
    }
}
