//! Lines of the golden scripts about shipments, returns and counts.
//!
//! ```text
//! ship A shipped=2                 an order takes `line_count=2` instead
//! return A key=k qty=1 after_shipment
//! count shop/x key=k on_hand=3 shipped=4 allowance=-1 revision=7    the current one by default
//! write_off A key=k qty=1          a return that does not restock
//! stock shop/x                     a query
//! ```

use super::*;

impl World {
    pub(super) fn shelf(&self, line: &Line, key: String) -> Result<Command, String> {
        let tenant = World::tenant(line);
        Ok(match line.verb {
            "count" => Command::Count(self.count(line, key)?),
            "ship" => Command::Ship(Ship {
                hold: self.hold(line)?,
                tenant,
                shipped: line.number("shipped")?,
                line_count: line.number("line_count")?.map(|it| it as usize),
                ..Ship::default()
            }),
            _ => {
                let (hold, quantity) = (self.hold(line)?, line.number("qty")?);
                let returned = Return { hold, tenant, key, quantity, ..Return::default() };
                let options = ReturnOptions {
                    write_off: line.verb == "write_off",
                    after_shipment: line.flag("after_shipment"),
                    lines: false,
                };
                Command::Return(Return { options, ..returned })
            }
        })
    }

    fn count(&self, line: &Line, key: String) -> Result<Count, String> {
        let signed = |name| {
            let text = line.value(name).map(|it| it.replace("max", "9007199254740991"));
            text.map(|text| text.parse::<i64>().map_err(|error| error.to_string())).transpose()
        };
        let shipped = line.number_or("shipped", 0)?;
        let counted = signed("on_hand")?.map(|on_hand| CountedUnits { on_hand, shipped });
        let report = ShelfReport { counted, allowance: signed("allowance")? };
        let (name, reason) = (line.item()?, line.text("reason").unwrap_or_default());
        let found = self.shards[self.on].ledger.run_query(&Query::Item(name.clone()));
        let current = if let Found::Item(item) = found { item.revision } else { 0 };
        Ok(Count {
            name,
            key,
            if_revision: line.number_or("revision", current)?,
            report,
            reason,
            shipped_elsewhere: None,
            promised_elsewhere: None,
        })
    }
}
