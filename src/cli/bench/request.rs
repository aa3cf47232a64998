//! Writes the load's requests from prepared heads, and scans response bodies without a JSON parser.

use std::io::Write;

use holdfast_client::{Credentials, NewHold, Purchase, Selection, path_segment};

use super::goods::{Goods, seat_id};
use super::items::item_name;
use super::tally::{KeyRange, LoadTally};

/// Lifetime of the bench's holds, in ms: none may expire before the audit.
pub(super) const TTL_MS: u64 = 3_600_000;

/// The parts that all requests of a run share. They may contain a token, so there is no `Debug`.
#[derive(Clone)]
pub(super) struct RequestWriter {
    /// The name of the first item.
    item: String,
    /// That name as a JSON string, without the closing quote.
    item_json: String,
    /// That name as a path segment.
    item_segment: String,
    /// The number of items, which operations take in turn.
    items: u64,
    goods: Goods,
    /// The end of the request line, and the headers of every request.
    head: String,
    key_prefix: String,
    pub(super) buyers: u64,
    /// Operations per batch.
    pub(super) batch: u64,
    /// Number of regions, assigned round-robin. With only one, requests name no region.
    regions: u64,
    /// Percentage of placements that come from a single buyer.
    skew: u64,
}

impl RequestWriter {
    /// Prepares the heads. `buyers` and `batch` are at least 1.
    pub(super) fn new(item: &str, tenant: Option<&str>, buyers: u64, batch: u64) -> RequestWriter {
        let tenant = tenant.map(|name| format!("holdfast-tenant: {name}\r\n")).unwrap_or_default();
        let head = format!(
            " HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n\
             prefer: redirect\r\nholdfast-deadline-ms: 4000\r\n{tenant}"
        );
        let mut item_json = serde_json::Value::from(item).to_string();
        item_json.pop();
        RequestWriter {
            item: item.to_owned(),
            item_json,
            item_segment: path_segment(item),
            items: 1,
            goods: Goods::Counted,
            head,
            key_prefix: format!("bench-{:08x}", rand::random::<u32>()),
            buyers,
            batch,
            regions: 1,
            skew: 0,
        }
    }

    /// Sets the regions and the skew, and lets nodes forward requests instead of redirecting them.
    pub(super) fn spread(self, regions: u64, skew: u64) -> RequestWriter {
        RequestWriter { regions, skew, ..self.forwarded() }
    }

    /// Lets nodes forward requests instead of redirecting them.
    pub(super) fn forwarded(self) -> RequestWriter {
        RequestWriter { head: self.head.replace("prefer: redirect\r\n", ""), ..self }
    }

    /// Sets the goods, and distributes the operations over `items` items.
    pub(super) fn selling(self, goods: Goods, items: u64) -> RequestWriter {
        RequestWriter { goods, items, ..self }
    }

    /// Returns the items of placement `number`, without the first.
    pub(super) fn lines(&self, number: u64) -> impl ExactSizeIterator<Item = String> {
        self.goods.lines(number, self.items).into_iter().map(|index| item_name(&self.item, index))
    }

    /// Adds the token, if there is one, to every request.
    pub(super) fn authorized(mut self, credentials: &Credentials) -> RequestWriter {
        if let Some(Ok(value)) = credentials.authorization().map(|value| value.to_str()) {
            self.head.extend(["authorization: ", value, "\r\n"]);
        }
        self
    }

    /// Returns the idempotency key of operation `number`.
    pub(super) fn key(&self, number: u64) -> String {
        format!("{}-{number}", self.key_prefix)
    }

    /// Returns the item of operation `number`.
    pub(super) fn item(&self, number: u64) -> String {
        item_name(&self.item, self.item_index(number))
    }

    pub(super) fn item_index(&self, number: u64) -> u64 {
        self.goods.item(number, self.items)
    }

    /// Writes the text that follows the first item's name in the name of this operation's item.
    fn write_item_suffix(&self, number: u64, out: &mut Vec<u8>) {
        if let index @ 1.. = self.item_index(number) {
            out.push(b'-');
            out.extend_from_slice(itoa::Buffer::new().format(index).as_bytes());
        }
    }

    /// Returns placement `number` for the client library.
    pub(super) fn new_hold(&self, number: u64) -> NewHold {
        let (ttl_ms, region) = (Some(TTL_MS), self.region(number));
        NewHold { ttl_ms, region, ..NewHold::new(1, self.buyer(number)) }
    }

    /// Returns placement `number` of a shop for the client library.
    pub(super) fn purchase(&self, number: u64) -> Purchase {
        let (first, buyer) = (self.item(number), self.buyer(number));
        let mut purchase = if self.goods == Goods::Orders {
            Purchase::order(buyer).with_line(first, Selection::any(1))
        } else {
            Purchase::of(first, Selection::any(1), buyer)
        };
        purchase.ttl_ms = Some(TTL_MS);
        self.lines(number).fold(purchase, |all, item| all.with_line(item, Selection::any(1)))
    }

    /// Returns the path of the receipt of placement `number`.
    pub(super) fn receipt_path(&self, number: u64) -> String {
        let scope = if self.goods.uses_orders() {
            "order=true".to_owned()
        } else {
            format!("item={}", path_segment(&self.item(number)))
        };
        let (key, buyer) = (self.key(number), self.buyer(number));
        let region = self.region(number).filter(|_| !self.goods.uses_orders());
        let region = region.map(|region| format!("&region={region}"));
        format!("/v1/receipts/{key}?{scope}&buyer={buyer}{}", region.unwrap_or_default())
    }

    /// Returns the buyer of operation `number`.
    pub(super) fn buyer(&self, number: u64) -> String {
        format!("b{}", self.buyer_number(number))
    }

    fn buyer_number(&self, number: u64) -> u64 {
        if number % 100 < self.skew { 0 } else { number % self.buyers }
    }

    /// Returns the region name of operation `number`, if there are several regions.
    pub(super) fn region(&self, number: u64) -> Option<String> {
        (self.regions > 1).then(|| format!("r{}", self.region_at(number)))
    }

    /// Returns the region index of operation `number`.
    pub(super) fn region_at(&self, number: u64) -> usize {
        (self.buyer_number(number) % self.regions) as usize
    }

    /// Returns the body's `region`, `units` or `lines` with a leading comma, or an empty string.
    fn extra_member(&self, number: u64) -> String {
        match self.goods {
            Goods::Counted | Goods::BestSeats(_) | Goods::OneLine => {
                let region = self.region(number);
                region.map(|region| format!(",\"region\":\"{region}\"")).unwrap_or_default()
            }
            Goods::NamedSeats(seats) => [",\"units\":[\"", &seat_id(number, seats), "\"]"].concat(),
            Goods::Carts | Goods::HoldsAndCarts | Goods::Orders => {
                let line = |item| format!(r#"{{"item":"{item}","quantity":1}}"#);
                let lines = Vec::from_iter(self.lines(number).map(line)).join(",");
                if lines.is_empty() { lines } else { format!(",\"lines\":[{lines}]") }
            }
        }
    }

    /// Returns a GET request.
    pub(super) fn get(&self, path: &str) -> Vec<u8> {
        format!("GET {path}{}\r\n", self.head).into_bytes()
    }

    /// Completes a request whose method and path are in `out`.
    fn write_rest(&self, number: u64, body: &[&str], out: &mut Vec<u8>) {
        let (head, prefix) = (&self.head, &self.key_prefix);
        let length: usize = body.iter().map(|part| part.len()).sum();
        write!(out, "{head}idempotency-key: {prefix}-{number}\r\ncontent-length: {length}\r\n\r\n")
            .expect("a Vec takes every write");
        body.iter().for_each(|part| out.extend_from_slice(part.as_bytes()));
    }

    /// Writes a placement of one unit of each of its items.
    pub(super) fn place(&self, number: u64, out: &mut Vec<u8>) {
        out.clear();
        if self.goods == Goods::Orders {
            out.extend_from_slice(b"POST /v1/orders");
            let body = serde_json::to_string(&self.purchase(number)).expect("a purchase is JSON");
            return self.write_rest(number, &[&body], out);
        }
        let (buyer, extra) = (self.buyer_number(number), self.extra_member(number));
        let end = format!(r#","buyer":"b{buyer}","ttl_ms":{TTL_MS}}}"#);
        if self.goods == Goods::OneLine {
            out.extend_from_slice(b"POST /v1/orders");
            let item = item_name(&self.item_json, self.item_index(number));
            let body = [r#"{"lines":[{"item":"#, &item, r#"","quantity":1"#, &extra, "}]", &end];
            return self.write_rest(number, &body, out);
        }
        out.extend_from_slice(b"POST /v1/items/");
        out.extend_from_slice(self.item_segment.as_bytes());
        self.write_item_suffix(number, out);
        out.extend_from_slice(b"/holds");
        self.write_rest(number, &[r#"{"quantity":1"#, &extra, &end], out);
    }

    /// Writes a batch of single-unit placements, with keys numbered from `first`.
    pub(super) fn place_batch(&self, first: u64, out: &mut Vec<u8>) {
        /// Digits reserved for the content length, which is filled in last.
        const LENGTH_DIGITS: usize = 10;
        out.clear();
        write!(out, "POST /v1/holds:batch{}content-length: ", self.head)
            .expect("a Vec takes every write");
        let length_at = out.len();
        out.extend_from_slice(&[b'0'; LENGTH_DIGITS]);
        out.extend_from_slice(b"\r\n\r\n");
        let body_at = out.len();
        out.extend_from_slice(br#"{"operations":["#);
        // The loop avoids `write!`: the generator competes with local nodes for the CPU.
        let before_key = format!("{{\"op\":\"place\",\"key\":\"{}-", self.key_prefix);
        let item = format!("\",\"item\":{}", self.item_json);
        let behind_buyer = format!("\",\"ttl_ms\":{TTL_MS}");
        let mut digits = itoa::Buffer::new();
        for number in first..first + self.batch {
            if number > first {
                out.push(b',');
            }
            out.extend_from_slice(before_key.as_bytes());
            out.extend_from_slice(digits.format(number).as_bytes());
            out.extend_from_slice(item.as_bytes());
            self.write_item_suffix(number, out);
            out.extend_from_slice(br#"","quantity":1,"buyer":"b"#);
            out.extend_from_slice(digits.format(self.buyer_number(number)).as_bytes());
            out.extend_from_slice(behind_buyer.as_bytes());
            out.extend_from_slice(self.extra_member(number).as_bytes());
            out.push(b'}');
        }
        out.extend_from_slice(b"]}");
        let length = format!("{:0LENGTH_DIGITS$}", out.len() - body_at);
        out[length_at..length_at + LENGTH_DIGITS].copy_from_slice(length.as_bytes());
    }

    /// Writes a change of a hold.
    pub(super) fn change(&self, id: &str, verb: &str, number: u64, out: &mut Vec<u8>) {
        out.clear();
        write!(out, "POST /v1/holds/{id}/{verb}").expect("a Vec takes every write");
        self.write_rest(number, &["{}"], out);
    }
}

/// Finds the first string field with this name in compact JSON.
pub(super) fn field<'a>(body: &'a str, name: &str) -> Option<&'a str> {
    let mut rest = body;
    loop {
        let at = rest.find(name)?;
        let behind = &rest[at + name.len()..];
        if rest[..at].ends_with('"')
            && let Some(value) = behind.strip_prefix("\":\"")
        {
            return value.split('"').next();
        }
        rest = behind;
    }
}

/// Returns a problem's slug, or an empty string.
pub(super) fn slug_of(body: &str) -> &str {
    field(body, "type").and_then(|uri| uri.rsplit_once('/')).map_or("", |(_, slug)| slug)
}

/// Finds the hold id in the text after a result's status. It is usually the next field.
fn id_of(rest: &str) -> Option<&str> {
    match rest.strip_prefix(",\"hold\":{\"id\":\"") {
        Some(id) => id.split('"').next(),
        None => field(rest, "id"),
    }
}

/// The number of results in the response to one batch.
#[derive(Debug, Default)]
pub(super) struct BatchCounts {
    pub(super) count: u64,
    pub(super) granted: u64,
    pub(super) unknown: u64,
}

/// Scans the compact JSON results of a batch whose first key is `first`, and records their ids,
/// refusals and unknown keys in `tally`.
///
/// A result looks like `{"status":201,"hold":{…}}` or `{"status":409,"problem":{…,"status":409}}`:
/// only a `status` that opens an object is a result's own.
pub(super) fn scan_results(body: &str, first: u64, tally: &mut LoadTally) -> BatchCounts {
    const MARK: &str = "{\"status\":";
    let mut results = BatchCounts::default();
    for at in memchr::memmem::find_iter(body.as_bytes(), MARK) {
        let rest = &body[at + MARK.len()..];
        let status: u16 = rest.get(..3).and_then(|text| text.parse().ok()).unwrap_or(0);
        let number = first + results.count;
        results.count += 1;
        match status {
            200 | 201 => {
                results.granted += 1;
                if tally.has_room()
                    && let Some(id) = id_of(&rest[3..])
                {
                    tally.keep(id);
                }
            }
            503 | 429 | 400..=428 => {
                let slug = slug_of(&rest[..rest.find(MARK).unwrap_or(rest.len())]);
                tally.refused(slug, 1);
            }
            _ => {
                results.unknown += 1;
                tally.unknown.push(KeyRange { first: number, count: 1 });
            }
        }
    }
    results
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requests(batch: u64) -> RequestWriter {
        RequestWriter::new("it \"em", Some("shop"), 1_000, batch)
    }

    fn split(bytes: &[u8]) -> (String, serde_json::Value) {
        let text = String::from_utf8(bytes.to_vec()).expect("text");
        let (head, body) = text.split_once("\r\n\r\n").expect("a head and a body");
        let report = field_of_head(head, "content-length").parse::<usize>().expect("a number");
        assert_eq!(report, body.len(), "{head}");
        (head.to_owned(), serde_json::from_str(body).expect("JSON"))
    }

    fn field_of_head<'a>(head: &'a str, name: &str) -> &'a str {
        let line = head.lines().find(|line| line.starts_with(name)).expect("the header is there");
        line.split_once(": ").expect("a value").1
    }

    #[test]
    fn placement_carries_its_length_key_and_buyer() {
        for number in [0, 9, 10, 99_999] {
            let mut out = Vec::new();
            requests(1).place(number, &mut out);
            let (head, body) = split(&out);
            assert!(head.starts_with("POST /v1/items/it%20%22em/holds HTTP/1.1\r\n"), "{head}");
            assert!(field_of_head(&head, "idempotency-key").ends_with(&format!("-{number}")));
            assert_eq!(body["buyer"], requests(1).buyer(number));
            assert_eq!(body["quantity"], 1);
        }
    }

    #[test]
    fn order_has_every_item_as_a_line_and_its_receipt_names_none() {
        let (requests, mut out) = (requests(1).selling(Goods::Orders, 5), Vec::new());
        for (number, lines) in [(2, 1), (6, 3)] {
            requests.place(number, &mut out);
            let (head, body) = split(&out);
            assert!(head.starts_with("POST /v1/orders HTTP/1.1\r\n"), "{head}");
            assert_eq!(body["lines"].as_array().map(Vec::len), Some(lines));
            assert_eq!(body["lines"][0]["item"], requests.item(number));
            let key = field_of_head(&head, "idempotency-key");
            let path = format!("/v1/receipts/{key}?order=true&buyer=b{number}");
            assert_eq!(requests.receipt_path(number), path);
        }
    }

    #[test]
    fn spread_buyers_name_their_regions_and_ask_any_node() {
        let spread = requests(2).spread(3, 50);
        let mut out = Vec::new();
        for number in [7, 70, 171] {
            spread.place(number, &mut out);
            let (head, body) = split(&out);
            assert!(!head.contains("redirect"), "{head}");
            assert_eq!(body["buyer"], spread.buyer(number));
            assert_eq!(
                Some(body["region"].as_str().expect("a region").to_owned()),
                spread.region(number)
            );
        }
        assert_eq!(spread.buyer(49), "b0", "half of them are one buyer's");
        spread.place_batch(70, &mut out);
        let (_, body) = split(&out);
        assert_eq!(body["operations"][1]["region"], "r2");
    }

    #[test]
    fn a_batch_has_one_key_an_operation() {
        let requests = requests(3);
        let mut out = Vec::new();
        requests.place_batch(7, &mut out);
        let (_, body) = split(&out);
        let keys: Vec<_> = (0..3).map(|n| body["operations"][n]["key"].clone()).collect();
        assert_eq!(keys, [requests.key(7), requests.key(8), requests.key(9)]);
        assert_eq!(body["operations"][0]["item"], "it \"em");
    }

    #[test]
    fn operations_take_the_items_in_turn() {
        let (requests, mut out) = (requests(4).selling(Goods::Counted, 3), Vec::new());
        requests.place_batch(0, &mut out);
        for (number, item) in ["it \"em", "it \"em-1", "it \"em-2", "it \"em"].iter().enumerate() {
            assert_eq!(split(&out).1["operations"][number]["item"], *item);
            assert_eq!(requests.item(number as u64), *item);
        }
        requests.place(5, &mut out);
        assert!(out.starts_with(b"POST /v1/items/it%20%22em-2/holds HTTP/1.1\r\n"));
    }

    #[test]
    fn results_are_counted_and_the_problems_own_status_is_not() {
        let body = r#"{"results":[{"status":201,"hold":{"id":"hld_1","state":"held"}},
            {"status":409,"problem":{"type":"/problems/sold-out","status":409,"id":"x"}},
            {"status":504,"problem":{"type":"/problems/outcome-unknown","status":504}},
            {"status":201,"hold":{"id":"hld_2"}},
            {"status":503,"problem":{"type":"/problems/item-paused"}}]}"#;
        let mut tally = LoadTally::new(10);
        let results = scan_results(body, 40, &mut tally);
        assert_eq!((results.count, results.granted, results.unknown), (5, 2, 1));
        assert_eq!(tally.refused["sold-out"], 1);
        assert_eq!(tally.refused["item-paused"], 1);
        assert_eq!(tally.unknown, [KeyRange { first: 42, count: 1 }]);
        assert_eq!(tally.ids, ["hld_1", "hld_2"]);
    }

    #[test]
    fn a_field_is_found_by_its_whole_name() {
        let body = r#"{"grid":"no","id":"yes"}"#;
        assert_eq!(field(body, "id"), Some("yes"));
        assert_eq!(field(body, "none"), None);
        assert_eq!(slug_of(r#"{"type":"/problems/sold-out"}"#), "sold-out");
        assert_eq!(slug_of("<html>"), "");
    }
}
