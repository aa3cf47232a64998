//! The text of server-sent events.
//!
//! Every message has data. Some readers drop the `id:` of a message without data, and others pass
//! its empty text on to the application's JSON parser. The text is ASCII: Python's `requests` reads
//! a stream as Latin-1, and `splitlines` breaks at U+0085 and U+2028.

use std::io::Write;
use std::time::Duration;

use holdfast_ledger::events::EventCursor;

use super::bodies::position_event;
use crate::feed::EventPage;

const INFALLIBLE: &str = "writing to a Vec cannot fail";

/// A part of a stream.
#[derive(Debug, Default)]
pub(super) struct StreamText(pub Vec<u8>);

impl StreamText {
    /// Begins a stream with the pause that its reader makes before it reconnects.
    pub(super) fn opening(retry: Duration) -> StreamText {
        StreamText(format!("retry: {}\n", retry.as_millis()).into_bytes())
    }

    /// Appends each event with the cursor after it. An empty page still moves the reader's cursor,
    /// which would otherwise expire behind a narrow filter.
    pub(super) fn page(mut self, page: &EventPage) -> StreamText {
        if page.events.is_empty() {
            return self.position(&page.next);
        }
        self.0.reserve(page.bytes() * 5 / 4);
        let mut cursor = page.from.clone();
        for (count, event) in (1..).zip(&page.events) {
            event.pass(&mut cursor);
            let id = if count == page.events.len() { &page.next } else { &cursor };
            write!(self.0, "id: {id}\ndata: ").expect(INFALLIBLE);
            self.end_with_json(&event.json);
        }
        self
    }

    /// Appends a cursor. The name keeps the message from `onmessage`. The optional space after
    /// `data:` is left out, so that scripts which select the lines with `data: ` get only events.
    pub(super) fn position(mut self, cursor: &EventCursor) -> StreamText {
        let event = position_event(cursor);
        write!(self.0, "id: {cursor}\nevent: position\ndata:{event}\n\n").expect(INFALLIBLE);
        self
    }

    pub(super) fn problem(mut self, json: &[u8]) -> StreamText {
        self.0.extend_from_slice(b"event: problem\ndata: ");
        self.end_with_json(json);
        self
    }

    /// Appends a position that lacks its closing blank line, and that readers therefore discard.
    /// Python's `sseclient` takes the end of HTTP's chunks for a blank line, and would make an
    /// empty message of it.
    pub(super) fn closing(self, cursor: &EventCursor) -> StreamText {
        let mut text = self.position(cursor);
        text.0.pop();
        text
    }

    /// Appends JSON with other characters than ASCII as escapes, and ends the message.
    fn end_with_json(&mut self, json: &[u8]) {
        if json.is_ascii() {
            self.0.extend_from_slice(json);
        } else {
            for unit in String::from_utf8_lossy(json).encode_utf16() {
                match u8::try_from(unit).ok().filter(u8::is_ascii) {
                    Some(byte) => self.0.push(byte),
                    None => write!(self.0, "\\u{unit:04x}").expect(INFALLIBLE),
                }
            }
        }
        self.0.extend_from_slice(b"\n\n");
    }
}
