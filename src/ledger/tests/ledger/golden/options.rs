//! The options of a placement in the golden scripts.
//!
//! ```text
//! place shop/x key=k qty=3 replaces=A           releases A; `tag=wrong` forges its id
//! place shop/x key=k qty=1 returns=A back=1     returns one unit of A
//! place shop/x key=k buyer=ann wait=1h          needs `define … limit=2 waiting`
//! order shop … returns=O.1 confirm              an exchange, which is sold at once
//! order shop … pay_within=30m                   begins the payment
//! order shop … reacquire | paid                 renews the key's order, or records its sale
//! ```

use super::*;

impl World {
    pub(super) fn placement(&self, line: &Line, key: String) -> Result<Place, String> {
        Ok(Place {
            name: line.item()?,
            region: line.text("region"),
            buyer: line.text("buyer"),
            key,
            quantity: line.number_or("qty", 1)?,
            ttl_ms: line.number("ttl")?,
            reference: line.text("ref"),
            options: self.place_options(line)?,
        })
    }

    fn place_options(&self, line: &Line) -> Result<PlaceOptions, String> {
        let hold = |word| line.value(word).map(|name| self.hold_called(name, line)).transpose();
        let quantity = line.number_or("back", 1)?;
        let returns = hold("returns")?.map(|hold| ReturnedUnits {
            hold,
            quantity,
            after_shipment: line.flag("after_shipment"),
            ..ReturnedUnits::default()
        });
        Ok(PlaceOptions {
            wait_ms: line.number("wait")?,
            replaces: hold("replaces")?,
            returns: returns.map(Box::new),
            confirm: line.flag("confirm"),
            paid: line.flag("paid"),
            reacquire: line.flag("reacquire"),
            pay_within_ms: line.number("pay_within")?,
            ..PlaceOptions::default()
        })
    }
}
