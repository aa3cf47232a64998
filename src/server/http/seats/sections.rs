//! Section routes: create, change, read and list.

use std::borrow::Cow;

use axum::http::{StatusCode, header};
use holdfast_client::api::ProblemKind;
use holdfast_ledger::shop::seats::Section;
use holdfast_ledger::shop::seats::on_request::OnRequest;
use holdfast_ledger::shop::seats::plan::*;
use holdfast_ledger::{Answer, Command, SectionReply, SetSection};
use utoipa::openapi::Required;

use super::bodies::{SectionBody, SectionList};
use super::choice::{lines, name};
use super::read_at_home;
use crate::http::items::conditions::IfMatch;
use crate::http::openapi::route_doc::{NOT_MODIFIED, RouteDoc};
use crate::http::problem::{BrokenRule, HttpError, not_found};
use crate::http::request::fields::{Fields, whole_number};
use crate::http::request::json::Json;
use crate::http::request::names::NameRule;
use crate::http::request::{HttpCall, percent_encode};
use crate::http::response::{self, HandlerResult, tagged, to_json};
use crate::http::state::HttpState;

/// `PUT /v1/items/{item}/sections/{section}`
pub(crate) async fn put(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let name = call.item()?;
    let section = call.id_in_path(4, "section")?;
    let location =
        format!("/v1/items/{}/sections/{}", percent_encode(&name.item), percent_encode(&section));
    // `*` would let a late request undo a newer change.
    let if_revision = match IfMatch::of(call)? {
        Some(IfMatch::OneOf(revisions)) => Some(revisions),
        Some(IfMatch::Any) | None => None,
    };
    let fields = call.fields()?;
    let has_blocked = fields.has("blocked");
    let SentSection { section, mentions_on_request: clears_on_request } =
        read_section(section, fields)?;
    let record = section.record;
    // Sending the original plan again must not put returned units back on sale.
    let keeps_blocked = !has_blocked && !record.resale;
    let set = SetSection { name, record, keeps_blocked, if_revision, clears_on_request };
    let command = Command::SetSection(set);
    let (answer, origin) = state.change(call, command).await.map_err(about_the_section)?;
    let Answer::Section(reply) = answer else { return Err(HttpError::unexpected(&answer)) };
    let (record, created) = match *reply {
        SectionReply::Stored { record, created } => (record, created),
        SectionReply::NeedsRevision => {
            let detail = "The section exists with another plan. To change it, send If-Match with \
                          the section's ETag. `*` is not enough.";
            return Err(HttpError::new(ProblemKind::PreconditionRequired, detail));
        }
    };
    let etag = response::etag(record.revision);
    let status = if created { StatusCode::CREATED } else { StatusCode::OK };
    let mut response = response::json(status, &SectionBody::from(record), &origin);
    response.headers_mut().insert(header::ETAG, etag);
    if created {
        response::set_location(&mut response, location);
    }
    Ok(response)
}

pub(crate) fn put_doc() -> RouteDoc {
    RouteDoc::change("seats", "Adds a section of named units to an item, or changes one")
        .conditional()
        .body::<SectionBody>(Required::True)
        .returns::<SectionBody>(201, "Created.")
        .returns::<SectionBody>(200, "Changed, or already as requested.")
        .or(&[ProblemKind::PreconditionRequired])
}

/// Rewords a `revision-mismatch`, whose usual subject is the item.
fn about_the_section(mut failure: HttpError) -> HttpError {
    failure.problem.detail = match failure.problem.revision {
        None => return failure,
        Some(0) => "There is no such section. To create it, leave out If-Match.".into(),
        Some(revision) => format!("The section's revision is {revision}. Read it again.").into(),
    };
    failure
}

/// `GET /v1/items/{item}/sections/{section}`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let name = call.item()?;
    let section = call.id_in_path(4, "section")?;
    let read = |home| state.gateway.section(home, name.borrowed(), &section);
    let record = read_at_home(state, call, &name, call.consistency()?, read).await?;
    let record = record.ok_or_else(|| not_found("section"))?;
    Ok(tagged(call, &record.revision.to_string(), || to_json(&SectionBody::from(record))))
}

pub(crate) fn read_doc() -> RouteDoc {
    RouteDoc::lookup::<SectionBody>("seats", "Reads a section").returns_text(304, NOT_MODIFIED)
}

/// `GET /v1/items/{item}/sections`
pub(crate) async fn list(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let name = call.item()?;
    let read = |home| state.gateway.sections(home, name.borrowed());
    let (tag, records) = read_at_home(state, call, &name, call.consistency()?, read).await?;
    let sections = records.into_iter().map(SectionBody::from);
    Ok(tagged(call, &tag, || to_json(&SectionList { sections: sections.collect() })))
}

pub(crate) fn list_doc() -> RouteDoc {
    RouteDoc::lookup::<SectionList>("seats", "Lists an item's sections")
        .returns_text(304, NOT_MODIFIED)
}

/// The body of a `PUT`.
pub(super) struct SentSection {
    pub(super) section: Section,
    /// Whether the section or any row has `on_request`, true or false.
    mentions_on_request: bool,
}

/// Reads a section's body, and checks every rule that needs no other section.
pub(super) fn read_section(
    section: String,
    mut fields: Fields<'_>,
) -> Result<SentSection, HttpError> {
    if name(&mut fields, "section").is_some_and(|given| given != section) {
        fields.reject("section", "must be the section in the path");
    }
    for output_only in ["revision", "units"] {
        fields.integer(output_only, 0, u64::MAX);
    }
    let category = name(&mut fields, "category").map(Cow::into_owned);
    let resale = !fields.has("resale") | fields.flag("resale");
    let mut record = SectionRecord { name: section, category, resale, ..SectionRecord::default() };
    let mut mentions_on_request = fields.has("on_request");
    record.on_request.section = fields.flag("on_request");
    for (at, row) in bounded(fields.required(), "rows", SECTION_ROWS_MAX).into_iter().enumerate() {
        fields.element(("rows", at), row, |row| {
            mentions_on_request |= row.has("on_request");
            read_on_request(row, at, &mut record.on_request);
            read_row(row, &mut record.rows);
        });
    }
    let blocked = bounded(&mut fields, "blocked", SECTION_UNITS_MAX);
    let blocked = lines(&mut fields, "blocked", blocked);
    fields.finish()?;
    let mut section = Section::new(record)?;
    for (at, id) in blocked.lines().enumerate() {
        let rule = "must be a unit of the section, written without the section's name";
        let unknown = || HttpError::invalid(&format!("blocked.{at}"), rule);
        section.block(section.position_of(id).ok_or_else(unknown)?);
    }
    Ok(SentSection { section, mentions_on_request })
}

/// Reads the `on_request` of the row `at`, and adds it to the section's marks.
fn read_on_request(fields: &mut Fields<'_>, at: usize, marks: &mut OnRequest) {
    let is_given = fields.has("on_request");
    if fields.flag("on_request") {
        marks.rows.extend(u8::try_from(at));
    } else if is_given && marks.section && fields.is_valid() {
        let rule = "cannot be false in a section that is on request: set it on the other rows \
                    instead of the section";
        fields.reject("on_request", BrokenRule::Predicate(rule.into()));
    }
}

/// Reads a list of at most `max` values. An absent list is empty.
fn bounded<'a>(fields: &mut Fields<'a>, field: &str, max: usize) -> Vec<Json<'a>> {
    let list = fields.list(field).unwrap_or_default();
    if list.len() > max {
        let rule = format!("must have at most {max} entries; got {}", list.len());
        fields.reject(field, BrokenRule::Predicate(rule));
        return Vec::new();
    }
    list
}

/// Reads a row and appends it to `rows`. [`Section::new`] checks the remaining rules.
fn read_row(fields: &mut Fields<'_>, rows: &mut Vec<u8>) {
    if fields.has("numbers") == fields.has("names") {
        fields.reject("numbers", "must be given, or else `names`, but not both");
    } else if fields.has("names") && fields.has("step") {
        fields.reject("step", "must be left out with `names`");
    }
    let numbers = fields.read("numbers", |json| first_and_last(&json));
    let step = fields.integer("step", 1, u32::MAX).unwrap_or(1);
    let names = read_names(fields);
    let numbered = |(first, last)| RowPlaces::Numbers { first, last, step };
    let places = numbers.map_or(RowPlaces::Names(&names), numbered);
    // Without its places, a row's focus cannot be judged.
    let has_places = numbers.is_some() || !names.is_empty();
    let focus = fields.read("focus", |json| {
        let place = number(&json).map(|it| Cow::Owned(it.to_string())).or_else(|| json.into_text());
        let offset = place.and_then(|it| places.offset_of(&NameRule::Unicode.read(it).ok()?));
        let offset = offset.and_then(|offset| u16::try_from(offset).ok());
        offset.or((!has_places).then_some(0)).ok_or("must be a place of the row")
    });
    let rank = fields.integer("rank", 0, u16::MAX);
    let texts =
        [name(fields, "row"), name(fields, "category"), fields.text("label", LABEL_BYTES_MAX)];
    let [name, category, label] = texts.each_ref().map(Option::as_deref);
    RowPlan { name, places, focus, rank, category, label }.append_to(rows);
}

/// Reads the names of a row's places, one per line.
fn read_names(fields: &mut Fields<'_>) -> String {
    let is_given = fields.has("names");
    let list = bounded(fields, "names", SECTION_UNITS_MAX);
    let count = list.len();
    let names = lines(fields, "names", list);
    if is_given && count == 0 && fields.is_valid() {
        fields.reject("names", "must list at least one place");
    }
    // A rejected name has no line, which would shift the positions.
    if names.lines().count() == count {
        for (at, _) in names.lines().enumerate().filter(|(_, name)| name.len() > NAME_BYTES_MAX) {
            fields.reject(&format!("names.{at}"), format!("must be 1 to {NAME_BYTES_MAX} bytes"));
        }
    }
    names
}

fn first_and_last(json: &Json<'_>) -> Result<(u32, u32), &'static str> {
    let shape = "must be only the first and the last number, like [1, 10] (`names` lists places)";
    let Json::List(list) = json else { return Err(shape) };
    let [first, last] = list.as_slice() else { return Err(shape) };
    let end = |json: &Json<'_>| {
        let Json::Text(text) = json else {
            return number(json).ok_or("must be whole numbers from 0 to 4294967295");
        };
        Err(match text.trim().parse::<u32>() {
            Ok(_) => "must be numbers without quotes, like [1, 10]",
            Err(_) => "must be numbers, like [1, 10] (`names` lists places with letters)",
        })
    };
    Ok((end(first)?, end(last)?))
}

fn number(json: &Json<'_>) -> Option<u32> {
    whole_number(json.number()?)?.try_into().ok()
}
