//! The options of a placement in the golden scripts.
//!
//! ```text
//! place shop/x key=k qty=3 replaces=A           releases A; `tag=wrong` forges its id
//! place shop/x key=k qty=1 returns=A back=1     returns one unit of A
//! place shop/x key=k buyer=ann wait=1h          needs `define … limit=2 waiting`
//! ```

use super::*;

impl World {
    pub(super) fn place_options(&self, line: &Line) -> Result<PlaceOptions, String> {
        let hold = |word: &str| {
            let named = |name| Line { verb: word, places: vec![name], values: line.values.clone() };
            line.values.get(word).map(|name| self.hold(&named(*name))).transpose()
        };
        let quantity = line.number_or("back", 1)?;
        let returns = hold("returns")?.map(|hold| ReturnedUnits {
            hold,
            quantity,
            units: None,
            ..ReturnedUnits::default()
        });
        Ok(PlaceOptions {
            wait_ms: line.number("wait")?,
            replaces: hold("replaces")?,
            returns: returns.map(Box::new),
            ..PlaceOptions::default()
        })
    }
}
