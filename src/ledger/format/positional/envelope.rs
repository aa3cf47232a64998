//! The envelopes that carry the commands of schema version 5, and their replies.
//!
//! A command travels as an `OpenBucket`, which no HTTP route builds:
//!
//! | field | content |
//! |---|---|
//! | `region_name` | [`MARKER`] |
//! | `place` | the command's kind, and the type of its destination |
//! | `revision` | the schema version that the command needs |
//! | `bucket`, `name` | the destination |
//! | `definition.metadata` | the packed command, under [`PAYLOAD`] |
//!
//! A reply travels as an `Answer::Hold` whose `region` is [`MARKER`] and whose `reference` is the
//! packed reply. It does not name its type, so only the sender of the command can decode it.

use serde::Serialize;

use super::packing::{pack, unpack, unpack_exactly};
use super::sale::FinishUnits;
use super::section::{SectionReply, SetSection};
use super::{Answer, Definition, Freeze, HoldView, LAST, OpenBucket, unfreeze};
use crate::collect::CollectTree;
use crate::format::page::value;
use crate::{
    self as engine, BucketRef, Command, Destination, HoldRules, ItemName, Refusal, RegionOrdinal,
    SchemaVersion,
};

/// Not a valid region name in any version.
const MARKER: &str = "\0envelope";
const PAYLOAD: &str = "payload";

// The types of destination.
const UNSPECIFIED: u16 = 0;
const SHARD: u16 = 1;
const HOME: u16 = 2;
// 3 was reserved, and no command has it.
const BUCKET: u16 = 4;

// The kinds of the commands that the engine has in another form.
const SET_SECTION: u16 = 30;
const FINISH_UNITS: u16 = 31;

/// Generates the code that lists the commands, from their kinds.
macro_rules! kinds {
    ($($kind:literal $variant:ident,)*) => {
        /// Returns the command in an envelope.
        pub(super) fn open(carrier: &OpenBucket) -> Result<Command, Refusal> {
            let command = match (carrier.place.0, carrier.definition.metadata.get(PAYLOAD)) {
                $(($kind, Some(payload)) => unpack(payload).map(Command::$variant),)*
                (SET_SECTION, Some(payload)) => {
                    unpack::<SetSection>(payload).map(|old| Command::SetSection(old.into()))
                }
                (FINISH_UNITS, Some(payload)) => unpack::<FinishUnits>(payload).map(Command::from),
                _ => {
                    let rule = "is not known to this version of Holdfast";
                    return Err(Refusal::invalid("command", rule));
                }
            };
            command.ok_or_else(|| Refusal::invalid("command", "is malformed"))
        }

        /// Returns the envelope of a command of version 5. That of an oversized command is empty,
        /// and every replica refuses it.
        pub(super) fn seal(command: &Command) -> Option<OpenBucket> {
            let (kind, payload) = match command {
                $(Command::$variant(it) => ($kind, pack(it)),)*
                Command::SetSection(it) => (SET_SECTION, pack(&SetSection::from(it.clone()))),
                Command::Confirm(_) | Command::Return(_) => {
                    (FINISH_UNITS, pack(&FinishUnits::of(command)?))
                }
                _ => return None,
            };
            Some(envelope(kind, command.destination(), payload))
        }

        impl Command {
            /// Refuses a command that is too large for the log.
            pub fn check_size(&self) -> Result<(), Refusal> {
                let fits = match self {
                    $(Command::$variant(it) => value::size_of(it).is_some(),)*
                    Command::SetSection(it) => value::size_of(it).is_some(),
                    _ => true,
                };
                let rule = "must be at most 64 KiB when encoded";
                if fits { Ok(()) } else { Err(Refusal::invalid("command", rule)) }
            }
        }
    };
}

kinds! {
    1 SetAccess,
    2 RecordActions,
    20 SetWebhook,
    21 RemoveWebhook,
    22 WebhookReached,
    40 Gathered,
    41 EndLine,
    42 LinesEnded,
    43 ReadLine,
    60 DrawValue,
    61 SetMark,
}

/// Returns whether `carrier` is an envelope rather than a real `OpenBucket`.
pub(super) fn is_in(carrier: &OpenBucket) -> bool {
    carrier.region_name == MARKER
}

/// Returns the schema version that an envelope asks for.
pub(super) fn since(carrier: &OpenBucket) -> SchemaVersion {
    SchemaVersion(u16::try_from(carrier.revision).unwrap_or(u16::MAX))
}

fn envelope(kind: u16, destination: Destination<'_>, payload: Option<String>) -> OpenBucket {
    let no_bucket = BucketRef::default();
    let no_name = ItemName::default();
    let (destination, bucket, name) = match destination {
        Destination::Shard(home) | Destination::Item(engine::ItemRef { home, .. }) => {
            (SHARD, BucketRef { home, ..no_bucket }, no_name)
        }
        Destination::Home(name) => (HOME, no_bucket, name.owned()),
        Destination::Bucket(bucket, _) => (BUCKET, bucket, no_name),
        _ => (UNSPECIFIED, no_bucket, no_name),
    };
    OpenBucket {
        bucket,
        name,
        region: RegionOrdinal(0),
        region_name: MARKER.to_owned(),
        default_region: false,
        place: (kind, destination),
        floor: 0,
        definition: Definition {
            rules: HoldRules::default(),
            limit_per_buyer: None,
            opens_at: None,
            closes_at: None,
            metadata: payload.into_iter().map(|it| (PAYLOAD.to_owned(), it)).collect_tree(),
        },
        revision: LAST.0.into(),
    }
}

pub(super) fn pack_reply(reply: &impl Serialize) -> Answer {
    Answer::Hold { hold: Box::new(reply_carrier(pack(reply))), replayed: false }
}

pub(super) fn reply_carrier(reference: Option<String>) -> HoldView {
    HoldView { region: MARKER.to_owned(), reference, ..engine::HoldView::default().roughly() }
}

/// Returns the packed reply if `hold` carries one.
pub(super) fn packed_reply(hold: &HoldView) -> Option<String> {
    let packed = hold.reference.as_ref().filter(|_| hold.region == MARKER)?;
    (*hold == reply_carrier(Some(packed.clone()))).then(|| packed.clone())
}

/// Decodes the packed reply to one kind of command.
#[derive(Debug, Clone, Copy)]
pub struct ReplyDecoder(fn(&str) -> Option<engine::Answer>);

impl ReplyDecoder {
    /// Replaces an [`engine::Answer::Undecoded`] by its meaning.
    pub fn decode(self, answer: &mut engine::Answer) {
        if let engine::Answer::Undecoded(packed) = answer
            && let Some(decoded) = self.0(packed)
        {
            *answer = decoded;
        }
    }
}

impl Command {
    /// Returns the decoder for an answer to this command that arrives in its old form.
    pub fn reply_decoder(&self) -> Option<ReplyDecoder> {
        use engine::Answer::{Access, Draw, Section, Webhook};
        Some(ReplyDecoder(match self {
            Command::SetAccess(_) | Command::RemoveTenant(_) => {
                |packed| unpack_exactly(packed).map(Access)
            }
            Command::SetWebhook(_) => |packed| unpack_exactly(packed).map(Webhook),
            Command::SetSection(_) => {
                |packed| unpack_exactly::<Box<SectionReply>>(packed).map(unfreeze).map(Section)
            }
            Command::DrawValue(_) => |packed| unpack_exactly(packed).map(Draw),
            _ => return None,
        }))
    }
}
